"""Rules: which evidence is missing, because workers are silent or their events do not arrive?

Laws:

* a diagnosis names each recent period with a drop;
* a finding that follows from missing events or from a rate is not given while the rules look back
  on dropped events. If it was open before, it stays open;
* missing rows of the history cost no finding, because the rules read the ledger;
* events that keep failing to arrive are a finding themselves, although they stop no task.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import Final, NamedTuple

from cyme.base.text.words import counted, duration, listed
from cyme.models.status import InstanceState
from cyme.watching.diagnosis.rules.case import STANDSTILL_S, cases_of, names
from cyme.watching.diagnosis.rules.consuming import strangers
from cyme.watching.diagnosis.rules.findings import (
    ASK_AGAIN,
    LATELY_S,
    SHOWN_MAX,
    Cause,
    Evidence,
    Finding,
)
from cyme.watching.diagnosis.rules.holding import LONGER_THAN_ALL
from cyme.watching.diagnosis.rules.inputs import UNREPORTED, Facts, WorkerFacts
from cyme.watching.diagnosis.rules.remedies import Remedy, RemedyAction
from cyme.watching.diagnosis.rules.rule import Doubt, Fallback, Note, RuledOut, Statement
from cyme.watching.diagnosis.rules.slots import UNKNOWN_S
from cyme.watching.history.missing_periods import Reason
from cyme.watching.ledger.reconciliation.losses import OPEN_S
from cyme.watching.ledger.reconciliation.worker import Shortfall
from cyme.worker_protocol.outbox import BLOCKED, REFUSED, UNREACHABLE

#: The rules for rates and standstills look back for at most this many seconds.
BLIND_S: Final = 90.0

_OF_WORKERS: Final = frozenset({Reason.EVENTS_LOST, Reason.EVENTS_DELAYED})

_OWN_DROPS: Final[dict[str, str]] = {
    Reason.DROPPED: "dropped rows of the task history",
    Reason.ROWS_DROPPED: "dropped rows of the task history",
    Reason.WRITE_REFUSED: "dropped rows of the task history",
    Reason.EVENTS_DROPPED: "dropped task events",
}


def silences(facts: Facts) -> Iterator[Doubt | Fallback]:
    """Yield what is not known because workers do not answer."""
    cases = cases_of(facts)
    concerned = {each.instance for case in cases for each in case.workers} | {*facts.instances}
    if mute := [it for it in facts.workers if it.instance in concerned and _is_mute(facts, it)]:
        yield Doubt(f"the state of {listed(names(mute))} (no answer in time)")
    unserved = [each for each in cases if each.queue.app in facts.watched_apps and not each.running]
    if not unserved:
        return
    queues = listed([each.queue.name for each in unserved])
    if unknown := strangers(facts):
        yield Doubt(
            f"whether {listed(names(unknown))} will take the tasks of {queues} (no answer yet)"
        )
    elif facts.watched_apps.isdisjoint(each.app for each in facts.workers):
        yield Doubt(f"whether any worker consumes from {queues} (none has answered)")
    elif waiting := [it.queue.name for it in unserved if it.workers and it.queue.depth]:
        for queue in waiting:
            doubt = Doubt(
                f"whether a worker will take the tasks of {queue} (its last one has ended)"
            )
            yield Fallback(doubt, partial(_names_missing_consumer, queue))


def _names_missing_consumer(queue: str, finding: Finding) -> bool:
    return finding.cause is Cause.NO_CONSUMER and finding.queue == queue


def _is_mute(facts: Facts, worker: WorkerFacts) -> bool:
    if worker.answer is not None or not worker.runs:
        return False
    if worker.is_silent:
        # Only the length of its silence tells a busy solo worker from one that is blocked.
        limit_s = max(UNKNOWN_S, LONGER_THAN_ALL * max(facts.longest_s.values(), default=0.0))
        return any(
            it.name == UNREPORTED and facts.age(it.began_at) > limit_s for it in worker.active
        )
    if worker.is_heard and not worker.is_asked:  # as in a large fleet; its events are the evidence
        return False
    return not worker.model.is_supervised  # a supervisor reports its own worker as unresponsive


# --- dropped events ------------------------------------------------------------------------------


def dropped_events(facts: Facts) -> Iterator[Doubt | Note]:
    if _is_blind(facts) and not _is_gap_elsewhere(facts):
        yield Doubt("whether tasks end as usual (task events were missing a moment ago)")
    for each in facts.dropped[-1:]:
        yield Note(f"Cyme {_OWN_DROPS.get(each.reason, 'lacks task events')} {each.period}")


def dropped_periods(facts: Facts) -> Iterator[str]:
    """Yield what is not known. Unlike a note, this is also shown beside a finding."""
    for each in facts.dropped[-SHOWN_MAX:]:
        yield f"some tasks {each.period} ({each.detail})"


def _is_blind(facts: Facts) -> bool:
    return facts.age(facts.dropped_at) < BLIND_S


def _is_gap_elsewhere(facts: Facts) -> bool:
    """Return whether only events of workers are missing that the question is not about."""
    recent = (
        each for each in facts.dropped if each.lacks_events and facts.age(each.until) < BLIND_S
    )
    if not facts.lacking_queues or any(each.reason not in _OF_WORKERS for each in recent):
        return False
    asked = {each.name for each in facts.queues}.union(*(each.queues for each in facts.concerned))
    return bool(asked) and asked.isdisjoint(facts.lacking_queues)


def rests_on_gap(facts: Facts, statement: Statement) -> bool:
    if not isinstance(statement, Finding):
        return isinstance(statement, RuledOut) and _may_lack_events(facts)
    if statement.cause is Cause.INSTANCE_NOT_RUNNING:
        return _may_be_reconnecting(facts, statement)
    return statement.cause.entry.needs_events and _may_lack_events(facts)


def _may_be_reconnecting(facts: Facts, finding: Finding) -> bool:
    """After an outage, a worker and the branch's listener each need some seconds to connect."""
    unknown = (it for it in facts.workers if it.state is InstanceState.UNKNOWN)
    unreached = {each.instance for each in unknown if not each.lost_branch}
    is_in_doubt = not finding.is_certain or not unreached.isdisjoint(finding.instances)
    is_still_away = facts.outage is not None and not facts.outage.is_refused
    return is_in_doubt and (is_still_away or _is_just_back(facts))


def _may_lack_events(facts: Facts) -> bool:
    is_missing = _is_blind(facts) or facts.has_overdue_events or facts.outage is not None
    return is_missing or _is_just_back(facts)


def _is_just_back(facts: Facts) -> bool:
    outages = (each for each in facts.dropped if each.reason == Reason.NOT_RECORDED)
    return any(facts.age(each.until) < STANDSTILL_S for each in outages)


# --- events and copies that do not arrive --------------------------------------------------------


class _Words(NamedTuple):
    """A cause as a clause, and what to do about it."""

    cause: str
    advice: str


_PERMISSIONS: Final = (
    "On RabbitMQ, the user needs all three permissions for names that begin with celeryev. On "
    "Redis, it needs PUBLISH, PSUBSCRIBE and the channels of celeryev."
)

#: By the trouble that an outbox reports. A later release may know more of them.
_REPORTED: Final = {
    REFUSED: _Words("the broker refuses them", "Grant what the broker's error names."),
    BLOCKED: _Words("the broker accepts no messages", "End the broker's memory or disk alarm."),
    UNREACHABLE: _Words(
        "the broker does not answer", "Check the broker's nodes, and any proxy in front of it."
    ),
}
_SLOW: Final = _Words("the broker takes them too slowly", "Check the broker's load and network.")
_UNREADABLE: Final = _Words(
    "messages arrive that Cyme cannot read", "Set event_serializer to json or msgpack."
)
_SILENT: Final = _Words(
    "the broker refuses them, or their connection is broken",
    f"{_PERMISSIONS} A worker with --without-heartbeat does not notice that a proxy has closed its "
    "idle connection, and needs a restart. Also compare event_exchange with that of Cyme.",
)
_OFF: Final = _Words(
    "heartbeats arrive, so task events are switched off or refused",
    f"Restart them with -E, and check whether a program sends disable_events. {_PERMISSIONS}",
)
_SOME: Final = _Words(
    "the broker has dropped them, or their connection was broken for a while",
    "Check the broker's log, and its limit on the size of a message.",
)

#: Workers by their names.
_Workers = Sequence[tuple[str, Shortfall]]


def events_not_received(facts: Facts) -> Iterator[Finding | Doubt]:
    """The broker answers, and yet the branch gets none of its events, or not all of them."""
    if (outage := facts.outage) is not None and outage.is_refused:
        yield Finding(
            cause=Cause.EVENTS_MISSING,
            broker=facts.broker,
            reason=f"Cyme sees no tasks on {facts.broker}: the broker refuses it their events.",
            evidence=(
                Evidence(f"the broker answers: {outage.reason}"),
                Evidence(f"no event has arrived for {duration(facts.age(outage.since))}"),
            ),
            advice=f"Check the permissions of Cyme's user. {_PERMISSIONS}",
        )
    elif outage is not None:
        yield Doubt(f"how tasks end (Cyme cannot receive their events: {outage.reason})")
    drops = [each for each in facts.dropped if each.reason == Reason.BROKER_DROPPED]
    if drops and facts.age(drops[-1].until) < OPEN_S:
        yield Finding(
            cause=Cause.EVENTS_MISSING,
            broker=facts.broker,
            reason=f"Cyme lacks some tasks on {facts.broker}: the broker drops their events.",
            evidence=(Evidence(f"it has dropped events from Cyme's queue {drops[-1].period}"),),
            advice="Probably a policy with max-length, max-length-bytes or message-ttl covers "
            "that queue. Exclude the names that begin with celeryev from its pattern.",
        )


def events_not_sent(facts: Facts) -> Iterator[Finding | Doubt]:
    """Workers have started tasks whose events have not arrived."""

    def words_of(each: Shortfall) -> _Words | None:
        return None if each.since is None else _cause_of(facts, each)

    for (app, words), workers in _grouped(facts, words_of).items():
        names = tuple(name for name, _ in workers)
        yield Finding(
            cause=Cause.EVENTS_MISSING,
            app=app,
            reason=f"Cyme lacks task events of {listed(names)}: {words.cause}.",
            evidence=tuple(_evidence(facts, workers[:SHOWN_MAX])),
            remedy=Remedy(RemedyAction.LOGS, app=app, instances=names),
            advice=words.advice,
            instances=names,
            is_certain=words in _REPORTED.values(),
        )
    shortfalls = ((it.instance, it.shortfall) for it in facts.concerned if it.runs)
    if names := tuple(name for name, it in shortfalls if it and it.doubted and it.since is None):
        yield Doubt(f"the latest tasks of {listed(names)} (their events are overdue; {ASK_AGAIN})")


def events_off(facts: Facts) -> Iterator[Note]:
    names = [
        it.instance for it in facts.concerned if it.runs and it.shortfall and it.shortfall.are_off
    ]
    if names:
        unseen = f"Cyme cannot see the tasks of {listed(names)} (no task events arrive)"
        yield Note(unseen, is_unknown=True)


def _cause_of(facts: Facts, shortfall: Shortfall) -> _Words:
    outbox = shortfall.outbox
    if outbox.events_trouble or shortfall.is_delayed:
        return _REPORTED.get(outbox.events_trouble, _SLOW)
    if facts.unreadable_at >= (shortfall.since or 0.0):
        return _UNREADABLE
    if outbox.dropped_events and not shortfall.is_silent:
        return _SOME._replace(cause="the broker did not take them for a while")
    if shortfall.is_silent:
        return _SILENT
    return _OFF if shortfall.only_beats else _SOME


def _evidence(facts: Facts, workers: _Workers) -> Iterator[Evidence]:
    for name, each in workers:
        outbox = each.outbox
        if each.lost:
            yield Evidence(
                f"{name} has started {counted(each.lost, 'task')} without an event in the last "
                f"{duration(facts.age(each.since))}"
            )
        if each.is_delayed:
            waiting = counted(outbox.waiting_events, "event")
            yield Evidence(f"{name} keeps {waiting}, to send them later")
        if outbox.dropped_events:
            yield Evidence(
                f"{name} has given up {counted(outbox.dropped_events, 'event')} since its start, "
                f"{outbox.dropped_failures} of them of failures"
            )
    yield from _errors(each.outbox.events_error for _, each in workers)


def failures_not_kept(facts: Facts) -> Iterator[Finding | Note]:
    """The broker takes no copies of failed tasks, or a worker has given some up lately."""

    def words_of(each: Shortfall) -> _Words | None:
        return _REPORTED.get(each.outbox.copies_trouble, _SLOW) if each.cannot_copy else None

    for (app, words), workers in _grouped(facts, words_of).items():
        names = tuple(name for name, _ in workers)
        dropped = (
            _dropped_copies(*it) for it in workers[:SHOWN_MAX] if it[1].outbox.dropped_copies
        )
        yield Finding(
            cause=Cause.FAILURES_NOT_KEPT,
            app=app,
            reason=f"'cyme retry' lacks the copies of failed tasks of {listed(names)}: "
            f"{words.cause}.",
            evidence=(
                *map(Evidence, dropped),
                *_errors(each.outbox.copies_error for _, each in workers[:SHOWN_MAX]),
            ),
            remedy=Remedy(RemedyAction.LOGS, app=app, instances=names),
            advice=words.advice,
            instances=names,
        )
    for worker in facts.concerned:
        if worker.shortfall and facts.age(worker.shortfall.copies_dropped_at) < LATELY_S:
            yield Note(_dropped_copies(worker.instance, worker.shortfall))


def _dropped_copies(name: str, shortfall: Shortfall) -> str:
    tasks = counted(shortfall.outbox.dropped_copies, "failed task")
    return f"{name} has kept no copy of {tasks} for 'cyme retry'"


def _errors(errors: Iterator[str]) -> Iterator[Evidence]:
    return (Evidence(f"the error is: {each}") for each in dict.fromkeys(errors) if each)


def _grouped(
    facts: Facts, words_of: Callable[[Shortfall], _Words | None]
) -> dict[tuple[str, _Words], _Workers]:
    """Group the running workers that have a fault by their app and its cause."""
    groups: dict[tuple[str, _Words], _Workers] = {}
    for worker in facts.concerned:
        if worker.runs and worker.shortfall and (words := words_of(worker.shortfall)):
            key = worker.app, words
            groups[key] = [*groups.get(key, ()), (worker.instance, worker.shortfall)]
    return groups
