"""Rule: does the memory of a worker grow so fast that it cannot wait for the alert?

The supervisor needs half an hour to tell a leak from a task that gathers data. The diagnosis knows
the running tasks, so five minutes are enough.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import chain, pairwise
from typing import Final

from cyme.base.text.sizes import rounded_size
from cyme.watching.diagnosis.rules.case import MINUTE_S
from cyme.watching.diagnosis.rules.findings import Cause, Evidence, Finding
from cyme.watching.diagnosis.rules.inputs import Facts, RecentMemory, WorkerFacts
from cyme.watching.diagnosis.rules.remedies import RemedyAction

#: The least memory of this many minutes is compared. It must rise in each, and by this much in all.
MINUTES: Final = 5
STEP_BYTES_MIN: Final = 16 * 1024**2
RISE_BYTES_MIN: Final = 400 * 1024**2

LEAK_ADVICE: Final = (
    "Find the leak. Until then, set max_memory, so that Cyme replaces the worker before the "
    "machine runs out of memory."
)


def leaks(facts: Facts) -> Iterator[Finding]:
    return filter(None, (_leak(facts, each) for each in facts.workers))


def _leak(facts: Facts, worker: WorkerFacts) -> Finding | None:
    memory = facts.memory.get(worker.instance, RecentMemory())
    floors = memory.floors
    if len(floors) < MINUTES or floors[-1] - floors[0] < RISE_BYTES_MIN:
        return None
    is_steady = all(later - earlier >= STEP_BYTES_MIN for earlier, later in pairwise(floors))
    running_s = (facts.age(task.began_at) for task in worker.active)
    # Memory is measured seldom, so it may still be that of a task that has ended.
    longest_s = max(chain(running_s, *facts.runs_on(worker.instance)), default=0.0)
    if not is_steady or longest_s > MINUTE_S or not worker.done_lately:
        return None
    hourly = (floors[-1] - floors[0]) * 60 / (MINUTES - 1)
    signs = "; ".join(filter(None, (f"it grows by {rounded_size(hourly)} an hour", memory.keeper)))
    return Finding(
        cause=Cause.MEMORY_GROWING,
        app=worker.app,
        reason=f"{worker.instance} may leak memory: {signs}.",
        evidence=(Evidence(f"minute by minute: {', '.join(map(rounded_size, floors))}"),),
        remedy=worker.remedy(RemedyAction.RESTART),
        advice=LEAK_ADVICE,
        instances=(worker.instance,),
    )
