"""Check: do short tasks wait because the runs of a long task fill the slots of their workers?"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import chain, count
from statistics import median
from typing import Final

from cyme.base.text.words import counted, duration, fine_duration
from cyme.watching.review.rules.inputs import ReviewedTask, ReviewFacts
from cyme.watching.review.rules.items import Check, Item
from cyme.watching.review.rules.rule import Fine, Statement

#: A long task typically runs for at least so many seconds, and has run so often.
LONG_S: Final = 5.0
LONG_RUNS_MIN: Final = 3

#: A short task typically runs for at most this part of that time.
SHORT_PART: Final = 0.05

#: A task was held up if it waited so many seconds, while the long one had this part of the slots.
WAIT_S_MIN: Final = 3.0
FILLED_PART: Final = 0.75
HELD_UP_MIN: Final = 5


def holds_up_short_tasks(facts: ReviewFacts, long: ReviewedTask) -> Statement:
    typical_s = long.run_times.typical_s
    if typical_s < LONG_S or long.run_times.runs < LONG_RUNS_MIN or not long.runs:
        return Fine()
    others = (each for each in facts.tasks if each.app == long.app and each.run_times.runs)
    shorts = [each for each in others if each.run_times.typical_s <= SHORT_PART * typical_s]
    if _has_own_workers(facts, long, shorts):
        return Fine()
    # If a route has moved it, its latest run is on a worker that takes none of them.
    latest = long.runs[-1]
    waits_s = {
        short.name: list(_waits_s(facts, long, short))
        for short in shorts
        if any(each.worker == latest.worker for each in short.runs)
    }
    if sum(map(len, waits_s.values())) < HELD_UP_MIN:
        return Fine()
    worst = max((it for it in shorts if it.name in waits_s), key=lambda it: len(waits_s[it.name]))
    return _item(long, worst, waits_s[worst.name])


def _has_own_workers(
    facts: ReviewFacts, long: ReviewedTask, shorts: Sequence[ReviewedTask]
) -> bool:
    """Return whether a task names a queue whose workers take nothing else."""
    named = {options.queue for _, options in long.options()}
    own = [each.facts for each in facts.workers if named & each.facts.queues]
    busy = {run.worker for short in shorts for run in short.runs}
    return bool(own) and all(it.model.node not in busy and it.queues <= named for it in own)


def _waits_s(facts: ReviewFacts, long: ReviewedTask, short: ReviewedTask) -> Iterator[float]:
    """Yield the wait of each short run that the long task has held up."""
    slots = max(each.facts.slots_max or 1 for each in long.workers)
    spans = _spans(facts, long)
    for run in short.runs:
        if run.started_at is None or run.started_at - run.ready_at < WAIT_S_MIN:
            continue
        wait_s = run.started_at - run.ready_at
        beside = spans.get(run.worker, ())
        shared_s = (min(end, run.started_at) - max(start, run.ready_at) for start, end in beside)
        if sum(each for each in shared_s if each > 0) >= FILLED_PART * slots * wait_s:
            yield wait_s


def _spans(facts: ReviewFacts, task: ReviewedTask) -> dict[str, list[tuple[float, float]]]:
    """Return the start and the end of each run, by worker. One that still goes on ends now."""
    running = {each.uuid for worker in task.workers for each in task.held_by(worker)}
    spans: dict[str, list[tuple[float, float]]] = {}
    for run in task.runs:
        ended_at = facts.now if run.uuid in running else run.ended_at
        if run.started_at is not None and ended_at is not None:
            spans.setdefault(run.worker, []).append((run.started_at, ended_at))
    return spans


def _item(long: ReviewedTask, short: ReviewedTask, waits_s: Sequence[float]) -> Item:
    taken = {name for each in long.workers for name in each.facts.queues}
    queue = next(each for each in _queue_names() if each not in taken)
    if all(each.facts.model.is_supervised for each in long.workers):
        start = (
            f"'cyme create queue {queue} -a {long.app} && "
            f"cyme create instance -a {long.app} --queues {queue}'"
        )
    else:
        start = f"one like the others, with a name of its own and only {queue} in its option -Q"
    runs = counted(len(waits_s), "recent run")
    waited = f"{runs} of {short.name} waited for about {duration(median(waits_s))}"
    return Item(
        check=Check.SHORT_BEHIND_LONG,
        app=long.app,
        subject=long.name,
        reason=f"{short.name} takes {fine_duration(short.run_times.typical_s)}, and waits behind "
        f"{long.name}, which takes {duration(long.run_times.typical_s)}.",
        evidence=(f"{waited}, while {long.name} filled the slots.",),
        distance=f"The longest wait was {duration(max(waits_s))}. It grows with each long task.",
        cure=f'@app.task(queue="{queue}")',
        advice=f"First start a worker for that queue alone: {start}. Then add the option to "
        f"{long.name}, and deploy its senders. A call of send_task must name the queue itself.",
        weight=sum(waits_s),
    )


def _queue_names() -> Iterator[str]:
    return chain(["slow"], (f"slow-{number}" for number in count(2)))
