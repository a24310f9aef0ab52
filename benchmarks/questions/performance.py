"""The question how quickly a branch reports the performance of a week's tasks."""

from __future__ import annotations

import random
import time
from collections.abc import Callable
from functools import partial
from uuid import uuid4

from benchmarks.run import APP, Run
from cyme.branch.directory import TASKS_FILE
from cyme.watching.history.writer import DAY_S, HistoryWriter
from cyme.watching.performance import runs

NAMES = 1_000
SPANS = {"an hour": 1, "a day": 24, "a week": 168}


def performance(run: Run) -> None:
    """How long do the ranking and the figures of one name take, after a million tasks?

    The tasks are spread evenly over 1,000 names and a week. That is the worst case, because each
    name then has a row for most steps.
    """
    count, rounds = run.either((1_000_000, 5), (100_000, 2))
    path = run.directory / "one" / TASKS_FILE
    path.parent.mkdir(mode=0o700, exist_ok=True)
    writer = HistoryWriter(path, kept_s=7 * DAY_S, bytes_max=1 << 30)
    now = time.time()
    for number in range(NAMES):
        name = f"shop.tasks.task{number}"
        writer.write([], now, runs=[_task_run(name, now) for _ in range(count // NAMES)])
    writer.close()
    run.add("the stored figures, MB", path.stat().st_size / 1e6)

    (branch,) = run.branches("one")
    branch.client.add(APP, run.broker).releases.add().wait()
    figures = branch.client.performance
    for span, hours in [*SPANS.items()] * rounds:
        questions: dict[str, Callable[[], object]] = {
            "the ranking": partial(figures.ranking, hours=hours),
            "one name": partial(figures.task, f"shop.tasks.task{hours}", hours=hours),
        }
        for what, ask in questions.items():
            since = time.perf_counter()
            ask()
            run.add(f"{what} of {span}, ms", 1e3 * (time.perf_counter() - since))


def _task_run(name: str, now: float) -> runs.Run:
    at = now - 7 * DAY_S * random.random()
    run_s = random.lognormvariate(-2, 1)
    release = 1 if at > now - DAY_S else runs.FIRST_CODE
    return runs.Run(
        runs.Series(APP, name, release),
        str(uuid4()),
        at,
        wait_s=random.expovariate(2),
        run_s=run_s,
        cpu_s=run_s * random.random(),
        peak_bytes=int(random.lognormvariate(15, 1)),
        kept_bytes=4096 * random.randrange(-3, 4),
    )
