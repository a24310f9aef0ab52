"""The question whether a machine costs more in a larger cluster."""

from __future__ import annotations

import time

import psutil

from benchmarks.run import APP, BenchmarkFailed, Run, used_s

_APPLICATION = "from celery import Celery\napp = Celery('shop')\n"


def growth(run: Run) -> None:
    """What do an idle branch and an idle worker cost among ten branches, beside one alone?

    Each branch has 20 workers with threads and 'preload'. Both clusters run side by side, each on
    its embedded broker. The large one then deploys, a quarter of its workers at a time.
    """
    workers, seconds = run.either((20, 60.0), (2, 20.0))
    (directory := run.directory / "alone").mkdir()
    alone = Run(directory=directory, checkout=run.checkout)
    try:
        groups = {**_fleet(alone, 1, workers), **_fleet(run, 10, workers)}
        time.sleep(75.0)  # connections without use close after a minute
        processes = [each for group in groups.values() for each in group]
        for _ in range(3):
            used = dict(zip(processes, used_s(seconds, processes), strict=True))
            for figure, group in groups.items():
                run.add(figure, 100.0 * sum(used[each] for each in group) / len(group) / seconds)
    finally:
        alone.end()
    for kind in ("branch", "worker"):
        run.compare(f"{kind} with 10, %", f"{kind} with 1, %")
    run.add("status, s", _cyme_s(run, "status"))
    run.add("deploy, s", _cyme_s(run, "deploy", APP, "env.X=1", "--watch=1", "--at-a-time=25%"))


def _fleet(run: Run, count: int, workers: int) -> dict[str, list[psutil.Process]]:
    """Start branches with their workers, and return the processes by their figures."""
    ids = [f"b{number}" for number in range(count)]
    branches = run.branches(*ids)
    (project := run.directory / "project").mkdir()
    (project / "shop.py").write_text(_APPLICATION)
    app = branches[0].client.add(
        APP, run.broker, celery_app="shop", workdir=str(project), preload=True, pool="threads"
    )
    for number in range(count * workers):
        app.instances.add(f"w{number}", branch=ids[number % count])

    def pids() -> list[int]:
        return [each.pids[0] for each in app.instances.all() if each.state == "running"]

    run.wait_until(lambda: len(pids()) == count * workers, "all workers run", period_s=2.0)
    return {
        f"branch with {count}, %": [each.process for each in branches],
        f"worker with {count}, %": list(map(psutil.Process, pids())),
    }


def _cyme_s(run: Run, *arguments: str) -> float:
    began = time.monotonic()
    variables = {"CYME_STATE_DIR": str(run.directory / "state")}
    command = run.start(run.python.with_name("cyme"), *arguments, variables=variables)
    printed, _ = command.communicate(timeout=900)
    if command.returncode:
        raise BenchmarkFailed(f"'cyme {arguments[0]}' has failed: {printed}")
    return time.monotonic() - began
