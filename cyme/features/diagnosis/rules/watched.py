"""Describes the workers of ``cyme watch`` with the same facts as the workers of instances.

A supervisor reports the state and the failures of an instance. For a watched worker, its past does.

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
from collections.abc import Iterable, Iterator, Mapping, Sequence, Set
from dataclasses import replace
from math import inf
from operator import itemgetter
from typing import Final

from cyme.features.diagnosis.rules.consuming import SETTLED_S
from cyme.features.diagnosis.rules.findings import LATELY_S
from cyme.features.diagnosis.rules.holding import LONGER_THAN_ALL
from cyme.features.diagnosis.rules.inputs import (
    UNREPORTED,
    Facts,
    LeftTask,
    WorkerFacts,
)
from cyme.features.diagnosis.rules.restarts import has_just_died, keeps_dying
from cyme.features.diagnosis.rules.rule import Doubt, Note
from cyme.features.diagnosis.rules.slots import UNKNOWN_S
from cyme.models.inspection import HeldTask, Inspection, WorkerAnswer
from cyme.models.running_workers import Presence, WorkerProfile
from cyme.models.status import InstanceState
from cyme.models.task_events import TaskEventKind
from cyme.monitoring.lost_tasks import ORDER_MARGIN_S
from cyme.monitoring.missing_periods import Reason, Span
from cyme.monitoring.recent_tasks import SeenTask
from cyme.monitoring.roster import Life, WorkerPast
from cyme.monitoring.seen_workers import WorkerSeen
from cyme.text.words import duration

#: The successor of a worker may take this many seconds more than ``SETTLED_S`` to appear.
SUCCESSOR_DELAY_S: Final = 10.0

#: A shutdown may take this many seconds after the last task.
USUAL_SHUTDOWN_S_MAX: Final = 60.0

_NO_PROFILE: Final = WorkerProfile()
_DIED: Final = "has ended without a shutdown, or has lost the broker"
_ENDED_UNHEARD: Final = "has ended or lost the broker, and its last events are missing"
_GONE: Final = frozenset(InstanceState) - {InstanceState.RUNNING, InstanceState.STARTING}


def watched_queues(past: WorkerPast, answer: WorkerAnswer | None = None) -> frozenset[str]:
    """Return the queues of a worker that outlive it."""
    profile = past.profile or _NO_PROFILE
    own = set(profile.queues) - set(profile.lasting_queues)
    return frozenset((answer or profile).queues) - own


def most_doubtful_first(
    pasts: Iterable[WorkerPast], by_node: Mapping[str, WorkerSeen], backlogged: Set[str], now: float
) -> list[str]:
    """Return node names in the order in which a diagnosis needs answers, if it cannot ask all."""

    def rank(past: WorkerPast) -> tuple[bool, float]:
        is_heard = past.heard is not None and past.heard.is_heard
        began = [it.began_at for it in by_node.get(past.node, WorkerSeen()).tasks if it.began_at]
        # An idle worker needs an explanation only if tasks wait for it.
        if_idle = inf if backlogged.isdisjoint(watched_queues(past)) else -inf
        return is_heard and past.presence(now) is Presence.RUNNING, min(began, default=if_idle)

    return [each.node for each in sorted(pasts, key=rank)]


def watched_workers(
    app: str,
    pasts: Sequence[WorkerPast],
    answers: Mapping[str, WorkerAnswer],
    by_node: Mapping[str, WorkerSeen],
    now: float,
    dropped: Sequence[Span] = (),
) -> Iterator[WorkerFacts]:
    """Yield the facts of the workers. ``answers`` are those to the diagnosis itself."""
    families = _families(pasts)
    # Most workers may have ended, and of those only the latest of each family is described.
    heirs = {family[-1].node for family in families}
    facts_by_node = {
        it.node: _facts(app, it, answers.get(it.node), by_node.get(it.node, WorkerSeen()), now)
        for it in pasts
        if it.node in heirs or it.node in answers or not it.has_ended
    }
    for past in (it for it in pasts if it.is_lost and it.node in heirs and it.node not in answers):
        if _may_have_left(Life(past.began_at, past.seen_at), dropped):
            facts_by_node[past.node] = _ended_unheard(facts_by_node[past.node])
    served = {name for each in facts_by_node.values() if each.runs for name in each.queues}
    for family in families:
        *others, heir = (facts_by_node[it.node] for it in family if it.node in facts_by_node)
        lives = [life for each in family for life in each.deaths if now - life.ended_at < LATELY_S]
        lives = [life for life in lives if not _may_have_left(life, dropped)]
        deaths_s = tuple(now - each.ended_at for each in reversed(_in_a_row(lives)))
        heir = replace(
            heir,
            queues=heir.queues
            or frozenset().union(*(watched_queues(it, answers.get(it.node)) for it in family)),
            deaths_s=deaths_s,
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
    pasts: Sequence[WorkerPast],
    by_node: Mapping[str, WorkerSeen],
    now: float,
    longest_s: Mapping[str, float],
) -> Iterator[str]:
    """Yield the workers whose shutdown may still last. They return their tasks at its end.

    Such a worker is silent, so only the run times of its tasks show that it was killed.
    """

    def may_run(task: HeldTask) -> bool:
        limit_s = LONGER_THAN_ALL * longest_s[task.name] if task.name in longest_s else UNKNOWN_S
        return task.began_at is not None and now - task.began_at < limit_s

    for past in pasts:
        runs = any(map(may_run, by_node.get(past.node, WorkerSeen()).tasks))
        if past.left_at is not None and (runs or now - past.seen_at < USUAL_SHUTDOWN_S_MAX):
            yield past.node


def left_behind(
    pasts: Sequence[WorkerPast], tasks: Iterable[SeenTask], inspection: Inspection, now: float
) -> Iterator[LeftTask]:
    """Yield the tasks that began in a process which is gone, and that have no outcome."""
    by_node = {each.node: each for each in pasts}
    unacknowledged = {each.uuid for each in inspection.unacknowledged}
    for task in (each for each in tasks if not each.is_ignored):
        past = by_node.get(task.worker)
        if past is None or task.kind not in {TaskEventKind.STARTED, TaskEventKind.LOST}:
            continue
        # A container returns with the same name and pid. Only its uptime shows that.
        ends = [
            it.began_at for it in past.processes if it.began_at > task.heard_at + ORDER_MARGIN_S
        ]
        ends += [task.at] if task.kind is TaskEventKind.LOST else []
        if ends or past.presence(now) is Presence.GONE:
            yield LeftTask(
                uuid=task.uuid,
                name=task.name,
                instance=task.worker,
                at_s=max(0.0, now - min(ends, default=past.seen_at)),
                may_run=not (ends or past.is_lost),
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
            yield Note(last_seen(task))


def last_seen(task: LeftTask) -> str:
    how = "began to shut down" if task.may_run else "ended"
    return (
        f"{task.instance} {how} {duration(task.at_s)} ago, and has not reported the end of "
        f"{task.name or 'a task'}"
    )


def _families(pasts: Sequence[WorkerPast]) -> list[list[WorkerPast]]:
    """Group workers by their queues, the latest last.

    One that has never answered joins the worker that had ended last when it began.
    """
    families: dict[frozenset[str], list[WorkerPast]] = {}
    ends: list[tuple[float, frozenset[str]]] = []
    for past in sorted(pasts, key=lambda each: each.began_at):
        key = watched_queues(past)
        if past.profile is None:
            before = bisect_right(ends, past.began_at, key=itemgetter(0))
            if before and past.began_at - ends[before - 1][0] < LATELY_S:
                key = ends[before - 1][1]
        families.setdefault(key, []).append(past)
        if past.has_ended:
            insort_left(ends, (past.left_at or past.seen_at, key), key=itemgetter(0))
    return list(families.values())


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


def _facts(
    app: str, past: WorkerPast, answer: WorkerAnswer | None, events: WorkerSeen, now: float
) -> WorkerFacts:
    profile = past.profile or _NO_PROFILE
    additions = profile.announcement.additions
    worker = WorkerFacts(
        model=past.as_worker(profile, app, now),
        has_known_settings=False,
        keeps_messages=answer.keeps_messages if answer else "reliable-fetch" in additions,
        queues=watched_queues(past, answer),
        state_s=max(0.0, now - past.began_at),
        loading_s=SUCCESSOR_DELAY_S,
        answer=answer,
        is_heard=past.heard is not None and past.heard.is_heard,
        seen=tuple(events.tasks),
        took_s=None if events.took_at is None else max(0.0, now - events.took_at),
        done_lately=sum(map(len, events.done.values())),
        vanished=past.vanished,
        unvisited=past.unvisited,
        deliveries=past.deliveries,
    )
    if answer is not None:
        return worker
    if past.presence(now) is Presence.GONE:
        return _ended(worker, past, now)
    if past.is_solo:
        task = HeldTask(uuid="", name=UNREPORTED, began_at=past.seen_at, is_acknowledged=True)
        is_reported = worker.active and "event-batches" in additions
        return replace(
            worker,
            model=replace(worker.model, slots=1),
            is_silent=True,
            seen=worker.seen if is_reported else (task,),
        )
    if past.profile is None and worker.state_s < SETTLED_S:
        return replace(worker, state=InstanceState.STARTING, reason="has not answered yet")
    return worker


def _ended(worker: WorkerFacts, past: WorkerPast, now: float) -> WorkerFacts:
    ended_s = max(0.0, now - (past.left_at or past.seen_at))
    state = InstanceState.STOPPED
    reason = _DIED if past.is_lost else "has shut down"
    if ended_s < SETTLED_S + SUCCESSOR_DELAY_S:
        state = InstanceState.STOPPING
    elif past.is_lost and ended_s < LATELY_S:
        state = InstanceState.UNRESPONSIVE
    if worker.active and not past.is_lost:
        reason = f"is shutting down, and waits for {worker.active[0].name} to end"
    return replace(worker, state=state, state_s=ended_s, reason=reason)


def _ended_unheard(worker: WorkerFacts) -> WorkerFacts:
    """Describe a worker that may have shut down as usual, so that its end alone is no finding."""
    is_settled = worker.state is not InstanceState.STOPPING
    state = InstanceState.STOPPED if is_settled else worker.state
    return replace(worker, state=state, reason=_ENDED_UNHEARD)
