"""Describes the workers of ``cyme watch`` with the same facts as the workers of instances.

A supervisor reports the state and the failures of an instance. For other workers, their lives do.

Laws:

* a container may return under another name. So the latest worker with the same queues inherits the
  names and the deaths of those that have ended;
* a worker that has ended stays while it explains a queue without workers, has just died, or
  keeps dying;
* a plain solo worker reports a task only when that has ended. While it is silent and connected, it
  counts as busy with an unreported task;
* what a worker can do follows from the additions that it announces.
"""

from __future__ import annotations

from bisect import bisect_right, insort_left
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence, Set
from math import inf
from operator import attrgetter, itemgetter
from typing import Final, NamedTuple

from cyme.base.text.words import duration
from cyme.models.inspection import HeldTask, Inspection, WorkerAnswer
from cyme.models.running_workers import Life, QueueTraces, RunningWorker
from cyme.models.status import InstanceState
from cyme.models.task_events import TaskEventKind
from cyme.values import replace
from cyme.watching.attempts.seen_task import SeenTask
from cyme.watching.diagnosis.rules.consuming import SETTLED_S
from cyme.watching.diagnosis.rules.findings import LATELY_S
from cyme.watching.diagnosis.rules.holding import LONGER_THAN_ALL
from cyme.watching.diagnosis.rules.inputs import (
    UNREPORTED,
    Facts,
    LeftTask,
    WorkerFacts,
)
from cyme.watching.diagnosis.rules.restarts import has_just_died, keeps_dying
from cyme.watching.diagnosis.rules.rule import Doubt, Note
from cyme.watching.diagnosis.rules.slots import UNKNOWN_S
from cyme.watching.history.missing_periods import Reason, Span
from cyme.watching.ledger.seen_workers import WorkerSeen, workers_seen

#: The successor of a worker may take this many seconds more than ``SETTLED_S`` to appear.
SUCCESSOR_DELAY_S: Final = 10.0

#: A shutdown may take this many seconds after the last task.
USUAL_SHUTDOWN_S_MAX: Final = 60.0

_NO_TRACES: Final = QueueTraces()
_DIED: Final = "has ended without a shutdown, or has lost the broker"
#: A platform starts workers on demand if this many have shut down in a row, within ``LATELY_S``.
ON_DEMAND_MIN: Final = 3

_ENDED_UNHEARD: Final = "has ended or lost the broker, and its last events are missing"
_UNENDED: Final = frozenset({TaskEventKind.STARTED, TaskEventKind.LOST, TaskEventKind.UNKNOWN})
_GONE: Final = frozenset(InstanceState) - {InstanceState.RUNNING, InstanceState.STARTING}


class Signs(NamedTuple):
    """The answers to the diagnosis itself and the task events of workers, both by their ids."""

    answers: Mapping[str, WorkerAnswer]
    events: Mapping[str, WorkerSeen]

    @classmethod
    def of(
        cls,
        workers: Sequence[RunningWorker],
        answers: Mapping[str, WorkerAnswer],
        tasks: Iterable[SeenTask],
        by_node: Mapping[str, WorkerSeen],
        now: float,
    ) -> Signs:
        """Sort the signs of node names. An answer may be from any worker that runs under one."""
        namesakes: dict[str, list[RunningWorker]] = {}
        for each in workers:
            namesakes.setdefault(each.node, []).append(each)
        of_shared = (each for each in tasks if len(namesakes.get(each.worker, ())) > 1)
        events = dict(workers_seen(of_shared, now, attrgetter("worker_id")))
        own_answers = {}
        for node, all_of_name in namesakes.items():
            latest = max(all_of_name, key=lambda each: (each.runs, each.online_since))
            if node in answers and sum(each.runs for each in all_of_name) <= 1:
                own_answers[latest.id] = answers[node]
            if node in by_node and len(all_of_name) == 1:
                events[latest.id] = by_node[node]
        return cls(own_answers, events)

    def events_of(self, worker: RunningWorker) -> WorkerSeen:
        return self.events.get(worker.id) or WorkerSeen()


def names_of_several(workers: Iterable[RunningWorker]) -> set[str]:
    """Return the node names whose workers only their events tell apart, and no answer does."""
    counts = Counter(each.node for each in workers if each.runs and each.is_identified)
    return {node for node, count in counts.items() if count > 1}


def watched_queues(worker: RunningWorker, answer: WorkerAnswer | None = None) -> frozenset[str]:
    """Return the queues of a worker that outlive it."""
    own = set(worker.queues) - set(worker.lasting_queues)
    return frozenset((answer or worker).queues) - own


def queues_by_node(workers: Sequence[RunningWorker]) -> dict[str, frozenset[str]]:
    """Return those queues for each node name: of its running workers, or else of its last one."""
    queues = {it.node: watched_queues(it) for it in sorted(workers, key=attrgetter("seen_at"))}
    running = [each for each in workers if each.runs]
    queues |= {each.node: frozenset() for each in running if each.queues}
    for each in running:
        queues[each.node] |= watched_queues(each)
    return queues


def most_doubtful_first(
    workers: Iterable[RunningWorker], by_node: Mapping[str, WorkerSeen], backlogged: Set[str]
) -> list[str]:
    """Return node names in the order in which a diagnosis needs answers, if it cannot ask all."""

    def rank(worker: RunningWorker) -> tuple[bool, float]:
        began = [it.began_at for it in by_node.get(worker.node, WorkerSeen()).tasks if it.began_at]
        # An idle worker needs an explanation only if tasks wait for it.
        if_idle = inf if backlogged.isdisjoint(watched_queues(worker)) else -inf
        return worker.is_heard and worker.answers, min(began, default=if_idle)

    return list(dict.fromkeys(each.node for each in sorted(workers, key=rank)))


def watched_workers(
    workers: Sequence[RunningWorker],
    signs: Signs,
    now: float,
    dropped: Sequence[Span] = (),
    traces: QueueTraces = _NO_TRACES,
) -> Iterator[WorkerFacts]:
    """Yield the facts of the workers of one app."""
    answers = signs.answers
    families = _families(workers)
    # Most workers may have ended, and of those only the latest of each family is described.
    heirs = {family[-1].id for family in families}
    facts_by_id = {
        it.id: _facts(it, signs, traces, now)
        for it in workers
        if it.id in heirs or it.id in answers or it.runs
    }
    for lost in (it for it in workers if it.is_lost and it.id in heirs and it.id not in answers):
        if _may_have_left(Life(lost.online_since, lost.seen_at), dropped):
            facts_by_id[lost.id] = _ended_unheard(facts_by_id[lost.id])
    served = {name for each in facts_by_id.values() if each.runs for name in each.queues}
    for family in families:
        *others, heir = (facts_by_id[it.id] for it in family if it.id in facts_by_id)
        lives = [life for each in family for life in each.deaths if now - life.ended_at < LATELY_S]
        lives = [life for life in lives if not _may_have_left(life, dropped)]
        deaths_s = tuple(now - each.ended_at for each in reversed(_in_a_row(lives)))
        heir = replace(
            heir,
            queues=heir.queues
            or frozenset().union(*(watched_queues(it, answers.get(it.id)) for it in family)),
            deaths_s=deaths_s,
            is_on_demand=_are_on_demand(family, now),
            failures=len(deaths_s),
            failure=f"it {_DIED}" if deaths_s else "",
        )
        kept = [each for each in others if each.state not in _GONE]
        may_return = heir.state is InstanceState.STOPPING and has_just_died(heir)
        if heir.state not in _GONE or may_return or keeps_dying(heir) or not heir.queues <= served:
            kept.append(heir)
        if kept:
            ended = {it.node for it in family} - {it.instance for it in kept}
            yield from (*kept[:-1], replace(kept[-1], earlier=frozenset(ended)))


def leaving(
    workers: Sequence[RunningWorker],
    signs: Signs,
    now: float,
    longest_s: Mapping[str, float],
) -> Iterator[str]:
    """Yield the workers whose shutdown may still last. They return their tasks at its end.

    Such a worker is silent, so only the run times of its tasks show that it was killed.
    """

    def may_run(task: HeldTask) -> bool:
        limit_s = LONGER_THAN_ALL * longest_s[task.name] if task.name in longest_s else UNKNOWN_S
        return task.began_at is not None and now - task.began_at < limit_s

    for worker in (each for each in workers if each.left_at is not None):
        runs = any(map(may_run, signs.events_of(worker).tasks))
        if runs or now - worker.seen_at < USUAL_SHUTDOWN_S_MAX:
            yield worker.node


def left_behind(
    workers: Sequence[RunningWorker], tasks: Iterable[SeenTask], inspection: Inspection, now: float
) -> Iterator[LeftTask]:
    """Yield the tasks that began in a process which is gone, and that have no outcome."""
    known = {each.node: each for each in workers} | {each.id: each for each in workers}
    unacknowledged = {each.uuid for each in inspection.unacknowledged}
    for task in (each for each in tasks if each.kind in _UNENDED and not each.is_ignored):
        worker = known.get(task.worker_id) or known.get(task.worker)
        if worker and (task.has_died or (task.kind is TaskEventKind.STARTED and not worker.runs)):
            yield LeftTask(
                uuid=task.uuid,
                name=task.name,
                instance=task.worker,
                at_s=max(0.0, now - (task.at if task.has_died else worker.seen_at)),
                may_run=not (task.has_died or worker.is_lost),
                is_unacknowledged=task.uuid in unacknowledged,
            )


def tasks_left_behind(facts: Facts) -> Iterator[Doubt | Note]:
    """Account for those of them that are not known to be stranded."""
    stranded = {each.uuid for each in facts.stranded}
    for task in (it for it in facts.left if it.uuid not in stranded and it.at_s < LATELY_S):
        if task.may_run and task.at_s < USUAL_SHUTDOWN_S_MAX:
            continue
        if task.is_unacknowledged and task.name not in facts.longest_s:
            waits = "if the worker was killed, the task waits for the visibility_timeout"
            yield Doubt(f"whether {task.uuid} still runs ({last_seen(task)}; {waits})")
        else:
            yield Note(last_seen(task), may_be_loss=task.may_run)


def last_seen(task: LeftTask) -> str:
    how = "began to shut down" if task.may_run else "ended"
    return (
        f"{task.instance} {how} {duration(task.at_s)} ago, and has not reported the end of "
        f"{task.name or 'a task'}"
    )


def _families(workers: Sequence[RunningWorker]) -> list[list[RunningWorker]]:
    """Group workers by their queues, the latest last.

    One whose queues are not known joins the worker that had ended last when it began.
    """
    families: dict[frozenset[str], list[RunningWorker]] = {}
    ends: list[tuple[float, frozenset[str]]] = []
    for worker in sorted(workers, key=lambda each: each.online_since):
        key = watched_queues(worker)
        if not (worker.has_answered or key):
            before = bisect_right(ends, worker.online_since, key=itemgetter(0))
            if before and worker.online_since - ends[before - 1][0] < LATELY_S:
                key = ends[before - 1][1]
        families.setdefault(key, []).append(worker)
        if not worker.runs:
            insort_left(ends, (worker.left_at or worker.seen_at, key), key=itemgetter(0))
    return list(families.values())


def _are_on_demand(family: Sequence[RunningWorker], now: float) -> bool:
    ended = (it for it in family if not (it.runs or it.is_lost) and now - it.seen_at < LATELY_S)
    return len(_in_a_row([Life(it.online_since, it.seen_at) for it in ended])) >= ON_DEMAND_MIN


def _may_have_left(life: Life, dropped: Iterable[Span]) -> bool:
    """Return whether the event of a shutdown may be missing, soon after the last sign."""
    of_events = (
        each for each in dropped if each.lacks_events or each.reason == Reason.NOT_RECORDED
    )
    return any(it.since - SUCCESSOR_DELAY_S <= life.ended_at <= it.until for it in of_events)


def _in_a_row(lives: Sequence[Life]) -> list[Life]:
    """Return the most lives that follow each other. Workers that ran side by side count once."""
    row: list[Life] = []
    for life in sorted(lives, key=lambda each: each.ended_at):
        if life.began_at >= (row[-1].ended_at if row else -inf):
            row.append(life)
    return row


def _facts(model: RunningWorker, signs: Signs, traces: QueueTraces, now: float) -> WorkerFacts:
    answer = signs.answers.get(model.id)
    events = signs.events_of(model)
    worker = WorkerFacts(
        model=model,
        has_known_settings=False,
        keeps_messages=answer.keeps_messages if answer else "reliable-fetch" in model.additions,
        queues=watched_queues(model, answer),
        state_s=max(0.0, now - model.online_since),
        loading_s=SUCCESSOR_DELAY_S,
        answer=answer,
        is_heard=model.is_heard,
        seen=tuple(events.tasks),
        took_s=None if events.took_at is None else max(0.0, now - events.took_at),
        done_lately=sum(map(len, events.done.values())),
        **(traces if model.has_answered else _NO_TRACES)._asdict(),
    )
    if answer is not None:
        return worker
    if not model.runs:
        return _ended(worker, now)
    if model.is_solo:
        task = HeldTask(uuid="", name=UNREPORTED, began_at=model.seen_at, is_acknowledged=True)
        is_reported = worker.active and "event-batches" in model.additions
        return replace(
            worker,
            model=replace(model, slots=1),
            is_silent=True,
            seen=worker.seen if is_reported else (task,),
        )
    if not model.has_answered and worker.state_s < SETTLED_S:
        return replace(worker, state=InstanceState.STARTING, reason="has not answered yet")
    return worker


def _ended(worker: WorkerFacts, now: float) -> WorkerFacts:
    model = worker.model
    ended_s = max(0.0, now - (model.left_at or model.seen_at))
    state = InstanceState.STOPPED
    reason = _DIED if model.is_lost else "has shut down"
    if ended_s < SETTLED_S + SUCCESSOR_DELAY_S:
        state = InstanceState.STOPPING
    elif model.is_lost and ended_s < LATELY_S:
        state = InstanceState.UNRESPONSIVE
    if worker.active and not model.is_lost:
        reason = f"is shutting down, and waits for {worker.active[0].name} to end"
    return replace(worker, state=state, state_s=ended_s, reason=reason)


def _ended_unheard(worker: WorkerFacts) -> WorkerFacts:
    """Describe a worker that may have shut down as usual, so that its end alone is no finding."""
    is_settled = worker.state is not InstanceState.STOPPING
    state = InstanceState.STOPPED if is_settled else worker.state
    return replace(worker, state=state, reason=_ENDED_UNHEARD)
