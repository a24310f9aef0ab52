"""How long a deletion is remembered.

A branch cannot tell a record that the others have deleted from one that they never got. Only the
tombstone shows that. So tombstones do not expire with time: only their number is bounded, and new
branches inherit them. This needs no clock and no order of starts, and drops no living record.
"""

from __future__ import annotations

from collections.abc import Iterable

from cyme.models.records import Record

#: No tombstone is forgotten within this many seconds.
TOMBSTONE_S = 7 * 24 * 3600.0

#: The latest tombstones of each kind of record are kept at any age, up to this many.
KEPT_MAX = 5_000


def is_old(record: Record, now: float) -> bool:
    """Return whether a record is a tombstone that some branch may have forgotten."""
    return record.deleted and record.updated_at < now - TOMBSTONE_S


def forgettable(records: Iterable[Record], now: float) -> list[Record]:
    """Return the old tombstones that exceed the bound. All branches choose the same."""
    by_kind: dict[type, list[Record]] = {}
    for record in records:
        if record.deleted:
            by_kind.setdefault(type(record), []).append(record)
    return [
        record
        for tombstones in by_kind.values()
        for record in sorted(tombstones, key=age_order, reverse=True)[KEPT_MAX:]
        if is_old(record, now)
    ]


def age_order(tombstone: Record) -> tuple[float, str, str]:
    """Return the sort key that puts the oldest tombstone of a kind first."""
    return tombstone.updated_at, tombstone.name, getattr(tombstone, "app", "")
