"""Which lost, doubled or late runs a fault explains.

Chance decides which task a fault hits, so the two sides lose different ones. A fault explains a run
only if the ledger shows that the run was exposed to it. A pause, a stall, an alarm and a release
explain nothing, and a graceful restart of a worker explains at most a delay.
"""

from __future__ import annotations

from benchmarks.day.ledger import Attempt, Incident, Ledger, Mark, worker_name
from tests.support.days import FaultKind, Setup

#: An acknowledgement or a message can reach the broker this long after its line in the ledger.
IN_FLIGHT_S = 1.5
CLOSING = {FaultKind.DISCONNECT, FaultKind.RESTART, FaultKind.DATA_LOSS, FaultKind.NODE_LOSS}
#: A reader of events listens again so long after its broker is back. Kombu waits 2, 4 and 6 s.
RECONNECT_S = 8.0


def may_be_lost(attempt: Attempt, ledger: Ledger, setup: Setup) -> bool:
    # A task does not notice if it sends its retry or its next stage into a closed connection.
    if setup.is_amqp and setup.idle_limit_s and attempt.after and not attempt.received:
        return True
    return any(_explains_loss(each, attempt, setup) for each in ledger.incidents)


def _explains_loss(incident: Incident, attempt: Attempt, setup: Setup) -> bool:
    kind = incident.fault.kind
    sent_at = attempt.sent_at
    if sent_at is None:
        return False
    # A task writes its last line before its worker sends the retry or the next stage.
    handoffs = [] if attempt.received else [each.ended[0] for each in attempt.after]
    handoffs = [each for each in handoffs if _is_near(incident, each.at)]
    if kind is FaultKind.WORKER_KILL:
        return not setup.acks_late and _is_on_victim(incident, attempt.started + handoffs)
    if attempt.started:
        return False
    was_sent = (attempt.sending[0].at if attempt.sending else sent_at) <= incident.ended_at
    if kind is FaultKind.EVICTION:
        return was_sent and not attempt.received
    # A plain neighbour strands what it has or is just taking when its connection closes.
    managed = {worker_name(number) for number in range(setup.managed_workers)}
    may_be_stranded = setup.plain_workers > 0 and not any(
        each.worker in managed for each in attempt.received[-1:]
    )
    is_gone = was_sent and (kind is FaultKind.DATA_LOSS or may_be_stranded)
    return kind in CLOSING and (is_gone or bool(handoffs))


def explains_double(
    incident: Incident, attempt: Attempt, setup: Setup, *, redelivers: bool
) -> bool:
    """``redelivers`` is whether plain workers get a message again after their connection closed."""
    acknowledged = (attempt.ended if setup.acks_late else attempt.started)[:1]
    if any(each.at + IN_FLIGHT_S < incident.began_at for each in acknowledged):
        return False
    if incident.fault.kind is FaultKind.WORKER_KILL:
        return _is_on_victim(incident, attempt.started)
    was_sent = attempt.sent_at is not None and attempt.sent_at <= incident.ended_at
    return incident.fault.kind in CLOSING and redelivers and was_sent


def may_be_late(attempt: Attempt, incidents: list[Incident]) -> bool:
    """Return whether a fault hit a worker while it had the attempt, or one that leads to it.

    Args:
        incidents: Those that ``delaying`` returns.
    """
    return any(_explains_delay(each, attempt) for each in incidents)


def delaying(ledger: Ledger, setup: Setup) -> list[Incident]:
    return [each for each in ledger.incidents if _can_delay(each, ledger, setup)]


def _can_delay(incident: Incident, ledger: Ledger, setup: Setup) -> bool:
    """Return whether a fault has held up the tasks of one worker, as it would a plain worker's.

    A worker that a platform stops keeps its tasks until its running ones have ended. A branch
    starts a successor, so its workers have no such excuse.
    """
    if incident.fault.kind is FaultKind.WORKER_RESTART and setup.is_attached:
        begun = [each for each in ledger.attempts.values() if _is_on_victim(incident, each.started)]
        ends = [mark.at for each in begun for mark in each.ended[:1]]
        return max(ends, default=0.0) > incident.ended_at + IN_FLIGHT_S
    return incident.fault.kind is FaultKind.WORKER_KILL


def _explains_delay(incident: Incident, attempt: Attempt) -> bool:
    is_open = all(each.at > incident.began_at for each in attempt.ended)
    return (is_open and _is_on_victim(incident, attempt.received)) or any(
        _explains_delay(incident, each) for each in attempt.after
    )


def explains_silence(incident: Incident, attempt: Attempt) -> bool:
    """Return whether a worker was killed before it could report the end of an attempt."""
    ends = [each for each in attempt.ended[-1:] if _is_near(incident, each.at)]
    return incident.fault.kind is FaultKind.WORKER_KILL and _is_on_victim(incident, ends)


def explains_unread(incident: Incident, attempt: Attempt, mark: Mark, setup: Setup) -> bool:
    """Return whether a fault may keep a reader from counting the event for a line of the ledger."""
    # Only the event of its receipt has a task's name.
    marks = [mark, *attempt.received[:1]]
    near = [each for each in marks if _is_near(incident, each.at)]
    if incident.fault.kind is FaultKind.WORKER_KILL:
        return _is_on_victim(incident, near)
    if incident.fault.kind not in CLOSING:
        return False
    # A plain neighbour reports nothing more of the tasks that it had when its connection closed.
    is_neighbour = mark.worker not in map(worker_name, range(setup.managed_workers))
    if is_neighbour and marks[-1].at <= incident.began_at <= mark.at:
        return True
    return bool(near) or any(reconnects_readers(incident, each.at, setup) for each in marks)


def reconnects_readers(incident: Incident, at: float, setup: Setup) -> bool:
    """Return whether a fault has closed the readers' connections shortly before a time."""
    # On RabbitMQ they use the node that stays, and not the proxy that closes connections.
    kinds = {FaultKind.RESTART, FaultKind.DATA_LOSS} if setup.is_amqp else CLOSING
    is_recent = incident.began_at <= at <= incident.ended_at + RECONNECT_S
    return incident.fault.kind in kinds and is_recent


def _is_near(incident: Incident, at: float) -> bool:
    return incident.began_at - IN_FLIGHT_S <= at <= incident.ended_at + IN_FLIGHT_S


def _is_on_victim(incident: Incident, marks: list[Mark]) -> bool:
    assert incident.fault.worker is not None
    victim = worker_name(incident.fault.worker)
    return any(each.worker == victim and each.at <= incident.ended_at for each in marks)
