"""Accounts for the recent tasks of a broker: which have ended, which wait, and which are gone."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from functools import cache, partial
from itertools import accumulate, pairwise, takewhile
from typing import Final

from cyme.models.task_events import EXPIRED, RECEIVED, SUCCEEDED, TaskEventKind
from cyme.values import replace
from cyme.watching.attempts.record import TRIES_MAX
from cyme.watching.attempts.seen_task import SeenTask
from cyme.watching.diagnosis.rules import piles
from cyme.watching.diagnosis.rules.case import MINUTE_S, OLD_S, STALLED_AFTER_S, STANDSTILL_S, Case
from cyme.watching.diagnosis.rules.drops import LOST_MIN
from cyme.watching.diagnosis.rules.findings import LATELY_S
from cyme.watching.diagnosis.rules.inputs import (
    Facts,
    FreshFailures,
    PutOff,
    QueueFacts,
    QueueProgress,
    Removal,
    SlotUse,
    TroubledTask,
)
from cyme.watching.diagnosis.rules.seen import in_trouble, instance_of, last_event_at
from cyme.watching.ledger.baselines import SAMPLES_MIN
from cyme.watching.ledger.outcomes import RETRIES_MIN, Outcomes

_ENDED: Final = frozenset({TaskEventKind.SUCCEEDED, TaskEventKind.FAILED, TaskEventKind.REVOKED})
_FAILED: Final = frozenset({TaskEventKind.FAILED, TaskEventKind.REJECTED})
_MAY_HAVE_DIED: Final = frozenset({TaskEventKind.LOST, TaskEventKind.UNKNOWN})

#: A worker reports a task that it has received within this many seconds.
RECEIPT_DELAY_S_MAX: Final = 10.0

#: The id of a task, and when one of its runs began and ended.
_Run = tuple[str, float, float]

#: By name and queue, from when on ``SAMPLES_MIN`` of its tasks there have had their last event.
_Times = Mapping[str, Mapping[str, float]]


def by_queue(
    facts: Facts,
    tasks: Collection[SeenTask],
    polled: Callable[[str], Sequence[tuple[float, int]]] = lambda _queue: (),
    known_s: float = 0.0,
) -> dict[str, QueueProgress]:
    """Return the progress of each queue in the facts.

    Args:
        polled: Returns the ages in seconds and the depths of a queue's polls, the oldest first.
        known_s: For how many seconds the tasks are complete.
    """
    grouped = _grouped(facts, tasks)
    runs = cache(partial(_runs_by_worker, tasks, facts.now))  # only a backlog needs them
    by_name = cache(partial(_times_by_name, grouped))
    reserved = {task.uuid for worker in facts.workers if worker.runs for task in worker.waiting}

    def of_queue(queue: QueueFacts) -> QueueProgress:
        facts.give_way()
        case = Case.of(facts, queue)
        own = grouped[queue.name]
        due = _without_countdowns(own)
        depths = polled(queue.name)
        return replace(
            _progress(facts, due, reserved),
            is_announced=_is_announced(own, facts.now),
            pile=piles.of_queue(case, due, depths, known_s),
            empty_s=_empty_s(depths),
            peak=_peak(facts, due, depths),
            unfallen_s=_unfallen_s(depths),
            unreported=_newest_first(_unreported(facts, queue.name, due), facts.now),
            use=None if _is_polled(due) else _slot_use(case, runs, known_s),
            removals=tuple(_removals(facts, own, depths, known_s)),
            shares=_shares(due, facts.now) if queue.depth else {},
            moved_from=_moved_from(own, by_name(), facts.now) if queue.depth else {},
            batch_s=_batch_s(due, depths, facts.now),
        )

    return {each.name: of_queue(each) for each in facts.queues}


def _without_countdowns(tasks: Iterable[SeenTask]) -> list[SeenTask]:
    """Leave out the tasks that only wait for their first ETA. They may be most of all."""
    return [
        each
        for each in tasks
        if not (each.has_eta and each.kind is RECEIVED)
        or (each.retries or each.starts or each.tries or each.deaths or each.exception)
    ]


def _is_announced(tasks: Iterable[SeenTask], now: float) -> bool:
    sent_at = (each.sent_at for each in tasks if RECEIPT_DELAY_S_MAX < now - each.at < LATELY_S)
    return next(sent_at, None) is not None and None not in sent_at


def _shares(tasks: Iterable[SeenTask], now: float) -> Mapping[str, float]:
    by_name: defaultdict[str, float] = defaultdict(float)
    for task in (each for each in tasks if each.name and not each.is_ignored):
        for _, began, ended, _ in task.tries_with_last(now):
            by_name[task.name] += max(0.0, ended - max(began, now - MINUTE_S))
    total_s = sum(by_name.values())
    return {name: run_s / total_s for name, run_s in by_name.items() if run_s}


def _times_by_name(grouped: Mapping[str, Sequence[SeenTask]]) -> _Times:
    times: defaultdict[str, dict[str, float]] = defaultdict(dict)
    for queue, tasks in grouped.items():
        by_name: defaultdict[str, list[float]] = defaultdict(list)
        for task in tasks:
            by_name[task.name].append(task.at)
        for name, moments in by_name.items():
            if len(moments) >= SAMPLES_MIN:
                times[name][queue] = sorted(moments)[SAMPLES_MIN - 1]
    return times


def _moved_from(tasks: Iterable[SeenTask], times: _Times, now: float) -> Mapping[str, str]:
    first_at: dict[str, float] = {}
    for task in tasks:
        first_at[task.name] = min(task.received_at or task.at, first_at.get(task.name, now))
    return {
        name: other
        for name, first in first_at.items()
        for other, at in times[name].items()
        if max(at, now - LATELY_S) < first
    }


def _batch_s(
    tasks: Sequence[SeenTask], polled: Sequence[tuple[float, int]], now: float
) -> float | None:
    filled = list(takewhile(lambda it: it[1], polled[::-1]))
    if not 1 < len(filled) < len(polled):
        return None
    (last_s, depth) = filled[0]
    (burst_s, size) = filled[-1]
    (empty_s, _) = polled[-len(filled) - 1]
    # The other tasks pile up behind a burst, but far more slowly than it came.
    if size < LOST_MIN or size * (burst_s - last_s) < 2 * (depth - size) * (empty_s - burst_s):
        return None
    at = now - burst_s
    size += sum(
        (it.received_at or now) < at < (it.ended_at or now) for it in tasks if not it.has_eta
    )
    ends = [each.ended_at for each in tasks if each.ended_at and each.ended_at > at]
    # The figures of the queue need a moment to show that it drains afterwards.
    is_over = sum(each < now - STANDSTILL_S for each in ends) >= size
    return None if is_over or not ends else burst_s * size / len(ends)


def _runs_by_worker(tasks: Iterable[SeenTask], now: float) -> Mapping[str, Sequence[_Run]]:
    """Return the runs of the last minute, under the node's name and that of its instance."""
    runs: defaultdict[str, list[_Run]] = defaultdict(list)
    for task in (each for each in tasks if each.started_at is not None or each.tries):
        for _, began, ended, _ in task.tries_with_last(now):
            for name in {task.worker, instance_of(task.worker)} if now - ended < MINUTE_S else ():
                runs[name].append((task.uuid, began, ended))
    return runs


def _is_polled(tasks: Iterable[SeenTask]) -> bool:
    """Return whether open tasks have had more tries than they remember, so runs are missing."""
    return any(not each.is_over for each in tasks if each.retries >= TRIES_MAX)


def _slot_use(
    case: Case, by_worker: Callable[[], Mapping[str, Sequence[_Run]]], known_s: float
) -> SlotUse | None:
    """Measure the runs of a queue's workers, also those of their other queues."""
    workers = case.consuming
    now = case.facts.now
    waited_s = (case.queue.depth and case.queue.oldest_s) or 0.0
    within_s = min(MINUTE_S, waited_s, known_s, *(each.state_s for each in workers))
    if within_s < STANDSTILL_S or not all(each.is_heard for each in workers):
        return None
    # A long task may have begun before the events did.
    running = {task.uuid: task.began_at or 0.0 for each in workers for task in each.active}
    reported = (run for each in workers for run in by_worker().get(each.instance, ()))
    runs = [(began, now) for began in running.values()]
    runs += ((began, ended) for uuid, began, ended in reported if uuid not in running)
    lately = [ended - max(began, now - within_s) for began, ended in runs if ended > now - within_s]
    return SlotUse(within_s=within_s, runs=len(lately), busy_s=sum(lately))


def _removals(
    facts: Facts, tasks: Sequence[SeenTask], polled: Sequence[tuple[float, int]], known_s: float
) -> Iterator[Removal]:
    for (earlier_s, before), (later_s, after) in pairwise(polled):
        least = max(LOST_MIN, before / 2)
        if before - after >= least and earlier_s < min(known_s, LATELY_S):
            # The clocks of workers differ a little.
            ages = (facts.age(each.received_at) for each in tasks if each.received_at)
            taken = sum(
                later_s - STALLED_AFTER_S <= each <= earlier_s + STALLED_AFTER_S for each in ages
            )
            if (count := before - after - taken) >= least:
                yield Removal(count=count, earlier_s=earlier_s, later_s=later_s)


def _peak(facts: Facts, tasks: Iterable[SeenTask], polled: Sequence[tuple[float, int]]) -> int:
    """A short backlog falls between two polls, but shows in the tasks that workers reserve."""
    steps: list[tuple[float, int]] = []
    for task in (each for each in tasks if facts.now - each.at < OLD_S and not each.has_eta):
        if task.received_at and task.started_at:
            steps += (task.received_at, 1), (task.started_at, -1)
    reserved = accumulate(step for _, step in sorted(steps))
    return max([0, *reserved, *(depth for age_s, depth in polled if age_s < OLD_S)])


def _empty_s(polled: Sequence[tuple[float, int]]) -> float:
    return max((age_s for age_s, _ in takewhile(lambda it: not it[1], polled[::-1])), default=0.0)


def _unfallen_s(polled: Sequence[tuple[float, int]]) -> float:
    steps = takewhile(lambda it: 0 < it[1][1] <= it[0][1], pairwise(reversed(polled)))
    return max((age_s for _, (age_s, _) in steps), default=0.0)


def _unreported(facts: Facts, queue: str, tasks: Sequence[SeenTask]) -> Iterator[SeenTask]:
    """Yield the tasks that were sent a while ago, and that no worker has reported."""
    since = max(facts.missed_at, facts.now - LATELY_S)
    sent = (each for each in tasks if each.queue == queue and not each.has_eta)
    for task in sent:
        if task.is_unreceived and since < last_event_at(task) <= facts.now - RECEIPT_DELAY_S_MAX:
            yield task


def _grouped(facts: Facts, tasks: Iterable[SeenTask]) -> defaultdict[str, list[SeenTask]]:
    """Group tasks by queue. A task whose queue is unknown counts for all queues of its worker."""
    queue_names = frozenset(each.name for each in facts.queues)
    consumed = {name: each.queues for each in facts.workers if each.queues for name in each.names}
    by_id = {each.model.id: each.queues for each in facts.workers if each.model.id}
    grouped: defaultdict[str, list[SeenTask]] = defaultdict(list)
    for task in tasks:
        if task.is_broadcast and task.queue not in queue_names:
            continue  # it has come through a queue of its worker alone
        own = by_id.get(task.worker_id) or consumed.get(task.worker)  # a namesake has other queues
        own = own or consumed.get(task.worker.partition("@")[0], queue_names)
        # The queue of an event may be a routing key that names no queue.
        for name in (task.queue,) if task.queue in queue_names or task.queue in own else own:
            grouped[name].append(task)
    return grouped


def _progress(facts: Facts, tasks: Sequence[SeenTask], reserved: Collection[str]) -> QueueProgress:
    # A run that ends with a retry has given its slot to the next task too.
    ends = [each.heard_at for each in tasks if each.kind in _ENDED or each.retries]
    receipts = [each.heard_at for each in tasks if each.uuid in reserved and not each.has_eta]
    last_success = max([each.heard for each in tasks if each.kind is SUCCEEDED], default=0)
    failed = [
        each
        for each in tasks
        if (each.kind in _FAILED or each.exception == EXPIRED) and each.heard > last_success
    ]
    in_doubt = [each for each in tasks if each.deaths or each.kind in _MAY_HAVE_DIED]
    return QueueProgress(
        ended_at=max(ends, default=None),
        reserved_at=min(receipts, default=None),
        interrupted=_newest_first(filter(_was_cut_off, in_doubt), facts.now),
        failed=_newest_first(failed, facts.now),
    )


def _newest_first(tasks: Iterable[SeenTask], now: float) -> tuple[TroubledTask, ...]:
    return tuple(in_trouble(each, now) for each in sorted(tasks, key=last_event_at, reverse=True))


def _was_cut_off(task: SeenTask) -> bool:
    if task.has_died:
        return task.started_at is not None
    return task.deaths > 0 and not task.is_over


def ended_lately(facts: Facts, tasks: Iterable[SeenTask], queues: Collection[str] | None) -> int:
    """Return how many tasks of some queues, or of all, have ended within the last minute."""
    ended = [it for it in tasks if it.kind in _ENDED and facts.age(it.heard_at) < MINUTE_S]
    if queues is None:
        return len(ended)
    grouped = _grouped(facts, ended)
    return len({task.uuid for name in queues for task in grouped[name]})


def fresh_failures(outcomes: Outcomes, now: float) -> Mapping[str, FreshFailures]:
    """Return the failures of each name that are recent, and have not run again."""
    failed: Counter[str] = Counter()
    succeeded: dict[str, int] = {}
    for name, at, successes in outcomes.failed.values():
        if now - at < LATELY_S and name in outcomes.by_name:
            failed[name] += 1
            succeeded.setdefault(name, outcomes.by_name[name].succeeded - successes)
    return {name: FreshFailures(count, max(0, succeeded[name])) for name, count in failed.items()}


def put_off(tasks: Iterable[SeenTask], now: float) -> Mapping[str, PutOff]:
    """Compare the open tasks of each name that have retried with those that have succeeded."""
    succeeded: defaultdict[str, list[SeenTask]] = defaultdict(list)
    unfinished: defaultdict[str, list[SeenTask]] = defaultdict(list)
    for task in tasks:
        if task.kind is SUCCEEDED:
            succeeded[task.name].append(task)
        elif task.retries and not task.is_over and now - task.heard_at < LATELY_S:
            unfinished[task.name].append(task)
    return {name: _put_off(own, succeeded[name]) for name, own in unfinished.items()}


def _put_off(tasks: Sequence[SeenTask], succeeded: Sequence[SeenTask]) -> PutOff:
    if len(succeeded) < SAMPLES_MIN:
        return PutOff(polling=tuple(each.uuid for each in tasks if each.retries >= SAMPLES_MIN))
    most = max(each.retries for each in succeeded)
    far_more = 2 * most + SAMPLES_MIN if most else RETRIES_MIN
    return PutOff(
        retrying=tuple(each.uuid for each in tasks if each.retries > most),
        circling=tuple(each.uuid for each in tasks if each.retries >= far_more),
    )
