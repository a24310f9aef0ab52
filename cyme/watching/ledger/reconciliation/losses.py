"""The periods in which the events of one process were lost. Losses in a row form one *gap*."""

from __future__ import annotations

from math import inf
from typing import Final, NamedTuple

from msgspec import Struct

from cyme.watching.history.missing_periods import IN_FLIGHT_S, Reason, Span

#: A gap stays open for this many seconds after a loss, and for so many without any event.
OPEN_S: Final = 30.0
SILENT_OPEN_S: Final = 600.0


class Gap(NamedTuple):
    since: float
    checked_at: float  # the time of the report that showed the last loss
    found_at: float  # when a later report confirmed that loss
    lost: int


class Losses(Struct):
    """``heard_at`` is always the time when any event of the process last arrived.

    Attributes:
        spans: Where it puts the periods. All processes of a broker share that list.
        lost_at: The end of the last period in which events were lost.
    """

    spans: list[Span]
    gap: Gap | None = None
    lost_at: float = -inf

    def note_off(self, since: float, until: float) -> None:
        self.spans.append(Span(since, until, Reason.EVENTS_OFF.value))

    def note_lost(self, since: float, until: float) -> None:
        self.lost_at = max(self.lost_at, until)
        self.spans.append(Span(since, until, Reason.EVENTS_LOST.value))

    def add(self, loss: Gap, heard_at: float) -> None:
        """Add a loss to the open gap, or begin a gap with it."""
        if (gap := self.open_gap(heard_at, loss.found_at)) is not None:
            self.gap = loss._replace(since=gap.since, lost=gap.lost + loss.lost)
        else:
            self.gap = loss._replace(since=loss.since - IN_FLIGHT_S)
        self.note_lost(self.gap.since, loss.found_at)

    def extend_silence(self, heard_at: float, now: float) -> None:
        """Extend a gap while no event arrives, because the ends of tasks may be lost too."""
        if self.gap is not None and _is_silent(self.gap, heard_at, now):
            self.note_lost(self.gap.since, now)

    def open_gap(self, heard_at: float, now: float) -> Gap | None:
        gap = self.gap
        is_open = gap and (now - gap.found_at < OPEN_S or _is_silent(gap, heard_at, now))
        return gap if is_open else None


def _is_silent(gap: Gap, heard_at: float, now: float) -> bool:
    return heard_at < gap.checked_at and now - gap.found_at < SILENT_OPEN_S
