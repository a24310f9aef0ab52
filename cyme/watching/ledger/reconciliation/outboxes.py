"""Follows the trouble that the outbox of one process reports: delayed events, and failed copies."""

from __future__ import annotations

from math import inf

from msgspec import Struct

from cyme.models.inspection import OutboxReport
from cyme.watching.history.missing_periods import IN_FLIGHT_S, Reason, Span
from cyme.watching.ledger.reconciliation.balance import CONFIRM_S
from cyme.worker_protocol.outbox import REFUSED


class Delay(Struct, frozen=True):
    """Events wait in an outbox. An answer from ``proven_at`` on shows that this is not brief."""

    span: Span
    proven_at: float


def delay_after(
    before: Delay | None, outbox: OutboxReport, since: float, now: float, *, is_behind: bool
) -> Delay | None:
    """Return the delay that an answer shows.

    Args:
        since: When the events were last known to arrive.
        is_behind: Whether starts of the process are overdue.
    """
    if not (outbox.waiting_events and (outbox.events_trouble or is_behind)):
        return None
    proven_at = now if outbox.events_trouble == REFUSED or is_behind else now + CONFIRM_S
    if before is None:
        return Delay(Span(since - IN_FLIGHT_S, now, Reason.EVENTS_DELAYED.value), proven_at)
    return Delay(before.span._replace(until=now), min(before.proven_at, proven_at))


class Copies(Struct, frozen=True):
    """The trouble with the copies of failed tasks.

    Attributes:
        proven_at: An answer from this moment on shows that the trouble is not brief.
        dropped_at: When the process was last seen to have given up a copy.
    """

    proven_at: float = inf
    dropped_at: float = -inf

    def after(self, outbox: OutboxReport, before: OutboxReport, now: float) -> Copies:
        proven_at = now if outbox.copies_trouble == REFUSED else now + CONFIRM_S
        return Copies(
            min(self.proven_at, proven_at) if outbox.copies_trouble else inf,
            now if outbox.dropped_copies > before.dropped_copies else self.dropped_at,
        )
