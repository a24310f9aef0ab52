"""The history of the whole cluster, collected from the journal of every branch."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from msgspec import Struct

from cyme.models.records import BranchId
from cyme.store.journal.event import Cursor, Event, EventFilter, Page


class History(Struct, frozen=True):
    """Past events, the oldest first.

    Attributes:
        cursors: The cursor up to which each branch was searched, for those that answered.
    """

    events: tuple[Event, ...]
    cursors: dict[str, Cursor]


def history_of(pages: Mapping[BranchId, Page], wanted: EventFilter, limit: int) -> History:
    """Return the latest matching events of the branches that answered."""
    events = in_order(
        [each for page in pages.values() for each in page.events if wanted.wants(each)]
    )
    return History(
        tuple(events[-limit:] if limit else ()),
        {branch: page.cursor for branch, page in pages.items()},
    )


def in_order(events: Sequence[Event]) -> list[Event]:
    """Return events sorted by time, but keep each branch's events in that branch's order.

    Times alone are not enough, because clocks differ and may be set back.
    """
    latest: dict[str, float] = {}
    keyed: list[tuple[float, str, Cursor, Event]] = []
    for event in sorted(events, key=lambda each: (each.branch, each.cursor)):
        moment = max(event.at, latest.get(event.branch, event.at))
        latest[event.branch] = moment
        keyed.append((moment, event.branch, event.cursor, event))
    keyed.sort(key=lambda each: each[:3])
    return [event for *_, event in keyed]
