"""Check: does a task that is acknowledged early get lost when its workers stop?"""

from __future__ import annotations

from typing import Final

from cyme.base.text.words import counted, duration, fine_duration
from cyme.watching.accounts.kinds import LOST, kind_id
from cyme.watching.review.rules.inputs import ReviewedTask, ReviewedWorker, ReviewFacts
from cyme.watching.review.rules.items import Check, Item
from cyme.watching.review.rules.redelivery import outlasted_timeout
from cyme.watching.review.rules.rule import Fine, Statement

#: One kill may hit any task. So a short task must have been lost this often.
LOSSES_MIN: Final = 2

#: Docker kills a container this many seconds after TERM. Other platforms wait longer.
SHORTEST_STOP_S: Final = 10.0

_LOST: Final = kind_id(LOST, "", "")


def lost_at_stops(facts: ReviewFacts, task: ReviewedTask) -> Statement:
    workers = [worker for worker, options in task.options() if not options.acks_late]
    if not workers:
        return Fine()
    known = task.errors(_LOST).failed
    lost = known + task.unended
    if lost >= (1 if task.longest_s > SHORTEST_STOP_S else LOSSES_MIN):
        span = duration(facts.now - task.account.periods[0].first_at)
        seen = f"Workers that ended have lost {known} of its runs in the last {span}."
        if not known:
            seen = f"Workers have shut down, and have not reported the end of {lost} of its runs."
        distance = "Each stop of a worker can lose more."
        return _item(facts, task, seen, distance, lost, is_certain=known > 0)
    for worker in workers:
        if cut_off := _cut_off(task, worker):
            limit = duration(worker.stop_timeout_s or 0.0)
            seen = f"{counted(cut_off, 'run')} took longer than the stop_timeout of {worker.name}."
            return _item(facts, task, seen, f"A stop drops a run that needs more than {limit}.", 0)
    return Fine()


def _cut_off(task: ReviewedTask, worker: ReviewedWorker) -> int:
    """Return how many runs a stop at their start would have ended."""
    if not worker.stop_timeout_s:
        return 0
    sampled = sum(each.run_s > worker.stop_timeout_s for each in task.runs)
    return max(sampled, task.run_times.longer_than(worker.stop_timeout_s))


def _item(
    facts: ReviewFacts,
    task: ReviewedTask,
    seen: str,
    distance: str,
    lost: int,
    *,
    is_certain: bool = True,
) -> Item:
    cure = "@app.task(acks_late=True)"
    advice = "Add the option to the task, if it may run twice. The broker then delivers it again."
    if timeout := outlasted_timeout(facts, task):
        cure = ""
        advice = (
            f"First raise the {timeout} well above the task's longest run, or the broker repeats "
            "runs that still go on. Then give the task acks_late, if it may run twice."
        )
    runs = f"runs for up to {fine_duration(task.longest_s)} and " if task.longest_s else ""
    return Item(
        check=Check.EARLY_ACK,
        app=task.app,
        subject=task.name,
        reason=f"{task.name} {runs}is acknowledged early.",
        evidence=(seen,),
        distance=distance,
        cure=cure,
        advice=f"{advice} Otherwise, give its workers more time to stop.",
        is_certain=is_certain,
        weight=lost,
    )
