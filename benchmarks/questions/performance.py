"""The question how quickly a branch reports the performance of a week's tasks."""

from __future__ import annotations

import random
import time
from functools import partial
from uuid import uuid4

from benchmarks.run import APP, Run
from cyme.branch.directory import TASKS_FILE
from cyme.monitoring.history.writer import DAY_S, HistoryWriter
from cyme.monitoring.performance import runs

NAMES = 1_000
SPANS = {"an hour": 1, "a day": 24, "a week": 168}
WRITES = 100


def performance(run: Run) -> None:
    """How long do the ranking and the figures of one name take, after a million tasks?

    The tasks are spread evenly over 1,000 names and a week. That is the worst case, because each
    name then has a row for most steps.
    """
    count, rounds = run.either((1_000_000, 5), (100_000, 2))
    path = run.directory / "one" / TASKS_FILE
    path.parent.mkdir(mode=0o700, exist_ok=True)
    writer = HistoryWriter(path, kept_s=7 * DAY_S, bytes_max=1 << 30)
    now, size = time.time(), count // WRITES
    for first in range(0, count, size):
        ages_s = (7 * DAY_S * number / count for number in range(first, first + size))
        writer.write([], now, runs=[_task_run(now - age_s, now - DAY_S) for age_s in ages_s])
    writer.close()
    run.add("the stored figures, MB", path.stat().st_size / 1e6)

    (branch,) = run.branches("one")
    branch.client.add(APP, run.broker).releases.add().wait()
    figures = branch.client.performance
    for span, hours in [*SPANS.items()] * rounds:
        questions = {
            "the ranking": partial(figures.ranking, hours=hours),
            "one name": partial(figures.task, f"shop.tasks.task{hours}", hours=hours),
        }
        for what, ask in questions.items():
            since = time.perf_counter()
            ask()
            run.add(f"{what} of {span}, ms", 1e3 * (time.perf_counter() - since))


def _task_run(at: float, deployed_at: float) -> runs.Run:
    run_s = random.lognormvariate(-2, 1)
    return runs.Run(
        runs.Series(APP, f"shop.tasks.task{random.randrange(NAMES)}", int(at > deployed_at)),
        str(uuid4()),
        at,
        wait_s=random.expovariate(2),
        run_s=run_s,
        cpu_s=run_s * random.random(),
        peak_bytes=int(random.lognormvariate(15, 1)),
        kept_bytes=4096 * random.randrange(-3, 4),
    )
