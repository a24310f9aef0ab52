"""Check: does a task without a time limit hang, or sometimes run far longer than usual?"""

from __future__ import annotations

from typing import Final

from cyme.base.text.words import counted, duration, fine_duration
from cyme.models.inspection import Holding
from cyme.watching.performance.run_times import RunTimes
from cyme.watching.review.rules.inputs import ReviewedTask, ReviewedWorker, ReviewFacts
from cyme.watching.review.rules.items import Check, Item
from cyme.watching.review.rules.rule import Doubt, Fine, Statement, rounded_up

#: So many runs show what is usual. The longest part of them does not count as usual.
RUNS_MIN: Final = 20
UNUSUAL_PART: Final = 0.1

#: A run is far beyond the usual ones if it takes this many times as long, and so many seconds.
FAR_FACTOR: Final = 30
FAR_S_MIN: Final = 30.0

#: The proposed limit is at least so many seconds, and twice the longest success.
LIMIT_S_MIN: Final = 20.0


def unbounded(facts: ReviewFacts, task: ReviewedTask) -> Statement:
    runs = task.run_times.runs
    if runs < RUNS_MIN:
        return Fine()
    workers = [
        worker
        for worker, options in task.options()
        if not (options.has_time_limit or worker.settings.has_time_limit)
    ]
    if not workers:
        return Fine()
    usual_s = task.run_times.longest_s(without=int(UNUSUAL_PART * runs))
    far_s = max(FAR_FACTOR * usual_s, FAR_S_MIN)
    hung_s = [it for each in workers if each.facts.active for it in _running_s(facts, task, each)]
    hung_s = [each for each in hung_s if each >= far_s]
    if not hung_s and task.longest_s < far_s:
        return Fine()
    if all(each.settings.has_time_limit is None for each in workers):
        return Doubt(f"{task.name} has very long runs, and its pool does not report a time limit")
    return _item(task, workers, usual_s, hung_s)


def _running_s(facts: ReviewFacts, task: ReviewedTask, worker: ReviewedWorker) -> list[float]:
    active = (each for each in task.held_by(worker) if each.holding is Holding.ACTIVE)
    return [facts.broker.age(each.began_at) for each in active]


def _item(
    task: ReviewedTask, workers: list[ReviewedWorker], usual_s: float, hung_s: list[float]
) -> Item:
    longest_s = max([task.longest_s, *hung_s])
    evidence = [f"Nine of ten runs take less than {fine_duration(usual_s)}."]
    if hung_s:
        evidence.append(f"Its workers hold {counted(len(hung_s), 'such run')} now.")
    slots = sum(each.facts.slots_max or 1 for each in workers)
    successes = RunTimes.together(each.work.run_times for each in task.account.periods)
    soft_s = rounded_up(max(LIMIT_S_MIN, 2 * successes.least_of_longest_s))
    return Item(
        check=Check.NO_TIME_LIMIT,
        app=task.app,
        subject=task.name,
        reason=f"{task.name} has no time limit, and has run for {duration(longest_s)}.",
        evidence=tuple(evidence),
        distance=f"Each run that hangs keeps a slot for good, and its workers have {slots}.",
        cure=f"@app.task(soft_time_limit={soft_s}, time_limit={soft_s + soft_s // 2})",
        advice="Add the options to the task. They allow each run that has succeeded so far. Give "
        "its network calls a timeout too.",
        weight=longest_s,
    )
