"""Questions about releases: whether good ones lose tasks, and how far broken ones get."""

from __future__ import annotations

import signal
import site
import time
import venv
from collections import Counter
from contextlib import suppress
from pathlib import Path

from celery import Celery

from benchmarks.run import ROOT, BenchmarkFailed, Branch, Run
from benchmarks.traffic import at_random, sending
from cyme.client import Release, ReleaseFailed

#: The application that ``broken`` deploys. Its module ``payments`` is part of its environment.
_SHOP = """
import time
import payments
from celery import Celery, signals
app = Celery("shop")
app.conf.task_default_queue = "shop"
{at_import}

@app.task(name="shop.charge", ignore_result=True)
def charge(number):
    {in_task}
"""
_HANG = "time.sleep(3600)"

#: How each kind of broken release differs from the good one.
_BROKEN = {
    "import error": {"at_import": "from celery import nothing_like_this"},
    "missing module": {},
    "failing tasks": {"in_task": "{}['currency']"},
    "hanging tasks": {"in_task": _HANG},
    "hanging start": {"at_import": f"signals.worker_init.connect(lambda **_: {_HANG}, weak=False)"},
}


def releases(run: Run) -> None:
    """Do releases lose or cut tasks, beside as many warm restarts of a plain Celery worker?

    50 tasks a second of up to 120 seconds for each side, short ones more often than long ones.
    """
    rounds, longest_s = run.either((50, 120.0), (3, 20.0))
    client = run.branches("one", "two")[0].client
    celery = Celery(broker=run.broker, set_as_current=False)
    app = client.add(
        "naps", run.broker, celery_app="benchmarks.naps", workdir=str(ROOT), pool="gevent"
    ).update(max_concurrency=1000)
    for name, branch in (("w1", "one"), ("w2", "two")):
        app.instances.add(name, branch=branch, wait_s=60)
    worker = ("-m", "celery", "-A", "benchmarks.naps", "worker", "--queues=plain")
    options = ("--pool=gevent", "--concurrency=2000", "--without-mingle", "--without-gossip")
    plain = run.start(*worker, *options, "--hostname=plain@0")

    def send(number: int, seconds: float) -> None:
        for queue in ("naps", "plain"):
            celery.send_task("benchmarks.naps.nap", (f"{queue}-{number}", seconds), queue=queue)

    first_sent_at = time.monotonic()
    good = 0
    with sending(at_random(50.0, median_s=3.5, sigma=2.0, longest_s=longest_s), send) as sent:
        for number in range(1, rounds + 1):
            began = time.monotonic()
            release = app.releases.add(env={"VERSION": str(number)}, watch=3)
            with suppress(ReleaseFailed):  # its way back must not lose tasks either
                release.wait()
            good += release.state == "done"
            run.add("a release, s", time.monotonic() - began)
            plain.send_signal(signal.SIGTERM)
            plain = run.start(*worker, *options, f"--hostname=plain@{number}")
    run.add("tasks a second", len(sent) / (time.monotonic() - first_sent_at))
    ended = run.directory / "ended"
    with suppress(BenchmarkFailed):  # a task that has not ended by then was lost or cut
        run.wait_until(lambda: len({*ended.read_text().split()}) == 2 * len(sent), "all end", 1.0)
    run.add("releases", len(run.figures["a release, s"]))
    run.add("releases that went back", rounds - good)
    run.add("tasks", len(sent))
    for queue, side in (("naps", "Cyme"), ("plain", "plain Celery")):
        times = Counter(each for each in ended.read_text().split() if each.startswith(queue))
        run.add(f"{side}, tasks lost or cut", len(sent) - len(times))
        run.add(f"{side}, tasks run twice", times.total() - len(times))


def broken(run: Run) -> None:
    """Do broken releases stop at the first worker and go back, also if their driver is killed?

    Three prefork workers on two branches run 10 short tasks a second.
    """
    branches = dict(zip(("one", "two"), run.branches("one", "two"), strict=True))
    good = _shop(run, "good")
    app = branches["one"].client.add("shop", run.broker, celery_app="shop", max_concurrency=2)
    app.write(good)
    for name, branch in (("w1", "one"), ("w2", "two"), ("w3", "one")):
        app.instances.add(name, branch=branch, wait_s=60)
    celery = Celery(broker=run.broker, set_as_current=False)
    with sending(at_random(10.0), lambda n, _: celery.send_task("shop.charge", (n,), queue="shop")):
        time.sleep(5.0)  # releases are compared with the tasks before them
        for is_killed in run.either((False, True), (False,)):
            for kind in _BROKEN:
                before = _pids(run, branches["one"])
                began = time.monotonic()
                shop = branches["one"].client.apps.of("shop")
                release = shop.releases.add(**_shop(run, kind))  # type: ignore[arg-type]
                if is_killed:
                    release, driver = _kill_driver(run, release, branches)
                with suppress(ReleaseFailed):
                    release.wait(300)
                killed = ", its driver killed" if is_killed else ""
                run.add(f"{kind}{killed}, s", time.monotonic() - began)
                run.add("until it has ended, s", time.monotonic() - began)
                if is_killed:
                    branches[driver] = run.restart(driver)
                shop = branches["one"].client.apps.get("shop")
                is_back = release.state != "done" and shop.workdir == good["workdir"]
                run.add("releases that stayed", not is_back)
                run.add("workers restarted", len(before - _pids(run, branches["one"])))


def _shop(run: Run, kind: str) -> dict[str, str]:
    """Write one kind of release with an environment of its own; return its parameters."""
    workdir = run.directory / kind.replace(" ", "-")
    venv.create(workdir / "venv", symlinks=True)
    (packages,) = workdir.glob("venv/lib/*/site-packages")
    (packages / "shared.pth").write_text("\n".join(site.getsitepackages()))
    if kind != "missing module":
        (packages / "payments.py").touch()
    parts = {"at_import": "", "in_task": "time.sleep(0.1)", **_BROKEN.get(kind, {})}
    Path(workdir, "shop.py").write_text(_SHOP.format(**parts))
    return {"workdir": str(workdir), "python": str(workdir / "venv" / "bin" / "python")}


def _pids(run: Run, branch: Branch) -> set[int]:
    instances = branch.client.apps.of("shop").instances
    run.wait_until(lambda: {each.state for each in instances.values()} == {"running"}, "all run")
    return {each.pids[0] for each in instances.values()}


def _kill_driver(run: Run, release: Release, branches: dict[str, Branch]) -> tuple[Release, str]:
    """Kill the driver halfway. Return the release as the other branch has it, and the driver."""
    driver = str(release.info.driver)
    (other,) = (branch for name, branch in branches.items() if name != driver)
    known = other.client.apps.of("shop").releases
    run.wait_until(lambda: known.get(release.number), "the other branch knows the release")
    if "import-error" not in str(release.changes) and "missing" not in str(release.changes):
        run.wait_until(lambda: release.refresh().state != "checking", "the first worker")
    branches[driver].process.kill()
    return known.get(release.number), driver
