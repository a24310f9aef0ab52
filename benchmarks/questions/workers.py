"""Questions about workers and their tasks: how they start, and whether any is lost or costly."""

from __future__ import annotations

import os
import signal
import time
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, suppress
from functools import partial
from importlib.util import find_spec
from itertools import count
from typing import Any

from celery import Celery

from benchmarks.load import loading
from benchmarks.questions import lightness
from benchmarks.run import APP, ROOT, BenchmarkFailed, Branch, Run, used_s
from benchmarks.traffic import at_random, evenly, sending
from cyme.branch.registry import running
from cyme.client import App, Client, Instance
from cyme.hosting.supervisor.rules.running import WORKS
from cyme.watching.history.history import WRITE_PERIOD_S
from tests.support.days import Traffic


def burst(run: Run) -> None:
    """How soon do 20 new instances answer, beside one 'celery multi start'?

    Prefork with one process each; the API is read 20 times a second meanwhile.
    """
    numbers = count()
    (branch,) = run.branches("one")
    app = branch.client.add(APP)
    control = Celery(broker=run.broker, set_as_current=False).control
    nodes = [f"{number}@multi" for number in range(20)]
    (directory := run.directory / "multi").mkdir()
    files = (f"--pidfile={directory}/%n.pid", f"--logfile={directory}/%n%I.log")

    def wait_answers() -> float:
        return run.wait_until(
            lambda: len(control.ping(timeout=0.5, limit=20)) == len(nodes), "all answer"
        )

    def by_cyme() -> float:
        names = [f"b{next(numbers)}" for _ in nodes]
        with (
            loading(run, f"{branch.client.url}/{APP}/", rate=20.0) as reads,
            ThreadPoolExecutor(len(names)) as pool,
        ):
            made = pool.map(app.instances.add, names)
            took_s = wait_answers()
        run.add("the API meanwhile, ms", *reads)
        for each in [each.stop() for each in made]:
            each.wait("stopped")
        return took_s

    def by_multi() -> float:
        command = ("-m", "celery", "multi", "start", *nodes, "-A", "benchmarks.naps", *files)
        run.start(*command, "--concurrency=1", "--loglevel=INFO")
        took_s = wait_answers()
        control.shutdown()
        run.wait_until(lambda: not list(directory.glob("*.pid")), "all nodes end")
        return took_s

    run.alternate(run.either(3, 1), ("Cyme, s", by_cyme), ("celery multi, s", by_multi))


def _naps(run: Run, client: Client, **options: Any) -> App:
    """Create the app whose tasks wait."""
    options |= {"celery_app": "benchmarks.naps", "workdir": str(ROOT)}
    app = client.add("naps", run.broker, **options)
    app.queues.add("naps")
    return app


def _sending(run: Run, traffic: Traffic) -> AbstractContextManager[list[int]]:
    app = Celery(broker=run.broker, set_as_current=False)
    return sending(traffic, lambda *nap: app.send_task("benchmarks.naps.nap", nap, queue="naps"))


def _renewed_s(run: Run, app: App, names: list[str], act: Callable[[], object]) -> float:
    """Act; return after how long all run, and none of those named as the process that it was."""
    old = {(), *(each.pids[:1] for each in app.instances.values() if each.name in names)}
    act()

    def runs_anew(instance: Instance) -> bool:
        return instance.state == "running" and instance.pids[:1] not in old

    return run.wait_until(lambda: all(map(runs_anew, app.instances.values())), "all run anew")


def stops(run: Run) -> None:
    """Are tasks lost by restarts, changes of code and drains?

    20 tasks a second of up to 90 seconds; each time is until all workers run anew.
    """
    restarts, changes, drains = run.either((20, 10, 5), (4, 2, 1))
    client = run.branches("one", "two")[0].client
    # Tasks wait for their time and use no processor, so some workers can run many.
    app = _naps(run, client, pool="gevent", min_concurrency=500, max_concurrency=500)
    names = ["w1", "w2", "w3", "w4"]
    for name in names:
        app.instances.add(name, queues=["naps"], wait_s=60)
    with _sending(run, at_random(20.0, median_s=35.0, longest_s=run.either(90.0, 30.0))) as sent:
        for number in range(restarts):
            name = names[number % len(names)]
            run.add("a restart, s", _renewed_s(run, app, [name], app.instances[name].restart))
            if number < changes:
                change = partial(app.update, env={"VERSION": str(number)})
                run.add("a change of code, s", _renewed_s(run, app, names, change))
            if number < drains:
                home = ("one", "two")[number % 2]
                moved = [each.name for each in app.instances.values() if each.branch == home]
                drain = client.branch(home).drain
                run.add("a drain, s", _renewed_s(run, app, moved, drain))
                client.branch(home).undrain()
    ended = run.directory / "ended"
    with suppress(BenchmarkFailed):  # what has not ended by then is lost
        run.wait_until(lambda: len({*ended.read_text().split()}) == len(sent), "all tasks end")
    times = Counter(ended.read_text().split())
    run.add("tasks sent", len(sent))
    run.add("tasks lost", len(sent) - len(times))
    run.add("tasks run twice", times.total() - len(times))


def overload(run: Run) -> None:
    """Are silent, hung, dead workers and lost brokers distinguished on a busy machine?"""
    rounds, minutes = run.either((4, 10), (1, 1))
    client = run.branches("one")[0].client
    silent = _naps(run, client, pool="solo")
    others = client.add(APP)
    for name in ("s1", "s2", "s3"):
        silent.instances.add(name, queues=["naps"], wait_s=60)
    for name in ("paused", "killed"):
        others.instances.add(name, wait_s=60)
    with _sending(run, evenly(1.0, 3600.0)):
        run.wait_until(
            lambda: {each.reason for each in silent.instances.values()} == {WORKS}, "silence"
        )
    for _ in range(15 * (os.cpu_count() or 1)):
        run.start("-c", "while True: pass")
    for _ in range(rounds):
        for name, signum in (("paused", signal.SIGSTOP), ("killed", signal.SIGKILL)):
            act = partial(os.kill, others.instances[name].pids[0], signum)
            took_s = _renewed_s(run, others, [name], act)
            run.add(f"{name} until its successor answers, s", took_s)
    time.sleep(60.0 * minutes)
    restarts = client.events(kind="instance.restarting", app="naps", limit=1000)
    run.add("brokers held to be lost", len(client.events(kind="broker.lost")))
    run.add("busy solo workers restarted", len(restarts))


def tasks(run: Run) -> None:
    """What does it take to follow a task, beside Flower and a receiver that does nothing?

    Processor time for one of the same tasks, without that for idling.
    """
    (branch,) = run.branches("one")
    _naps(run, branch.client, pool="threads").instances.add("one", queues=["naps"], wait_s=60)
    _beside_flower(run, branch)


def watch(run: Run) -> None:
    """What does 'cyme watch' take for the tasks of a plain worker, beside Flower?

    Needs --broker. The start, an idle time, 10 and 200 tasks a second, and the memory.
    """
    if not run.broker:
        raise BenchmarkFailed("Name the broker of the plain worker with --broker.")
    _check_flower()
    run.start("-m", "celery", "-A", "benchmarks.naps", "worker", "--concurrency=2")
    lightness.measure(run, partial(_sending, run, evenly(10.0)))
    state = run.directory / "state"
    process = run.start("-m", "cyme.cli", "watch", "--port=0", "--state-dir", state)
    run.wait_until(lambda: running(state), "the branch runs")
    (found,) = running(state)
    _beside_flower(run, Branch(Client(str(found.url), token=found.token), process))


def _check_flower() -> None:
    if find_spec("flower") is None:
        raise BenchmarkFailed("Flower is not installed: pip install -e .[benchmarks]")


def _beside_flower(run: Run, branch: Branch) -> None:
    _check_flower()
    rounds, window_s = run.either((5, 30.0), (2, 8.0))
    flower = ("celery", "-A", "benchmarks.naps", "flower", "--address=127.0.0.1", "--port=0")
    followers = {
        "Cyme": branch.process,
        "Flower": run.start("-m", *flower),
        "a receiver that does nothing": run.start("-m", "benchmarks.naps"),
    }
    (ended := run.directory / "ended").touch()

    def used() -> list[float]:
        return [sum(each.cpu_times()[:2]) for each in followers.values()]

    def seen() -> int:
        return int(branch.client.calls.value("GET", "/cluster/tasks/count/")["count"])

    def round_of_tasks() -> int:
        before = len(ended.read_text().split())
        with _sending(run, evenly(200.0)) as sent:
            time.sleep(window_s)
        run.wait_until(lambda: len(ended.read_text().split()) >= before + len(sent), "all end")
        time.sleep(WRITE_PERIOD_S)  # the history's last write belongs to these tasks
        return len(sent)

    with _sending(run, evenly(2.0)):
        run.wait_until(seen, "Cyme sees a task", period_s=0.5)
    round_of_tasks()  # all have connected and warmed up
    expected = seen()
    for _ in range(rounds):
        idle = [each / window_s for each in used_s(window_s, followers.values())]
        began = time.monotonic()
        before = used()
        count = round_of_tasks()
        took_s = time.monotonic() - began
        expected = expected + count
        for name, share, then, now in zip(followers, idle, before, used(), strict=True):
            run.add(f"{name}, us", 1e6 * (now - then - share * took_s) / count)
            run.add(f"{name} at rest, %", 100.0 * share)
            run.add(f"{name} in all, %", 100.0 * (now - then) / took_s)
    run.add("tasks that Cyme missed", expected - seen())  # or it would look cheap
    for peer in list(followers)[1:]:
        run.compare("Cyme, us", f"{peer}, us")
    run.compare("Cyme in all, %", "Flower in all, %")
