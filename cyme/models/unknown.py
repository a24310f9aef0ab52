"""The fields that a later version of Cyme has appended to a record.

A branch keeps them in the record's field ``unknown``, stores them, and sends them on in their
positions. After its own upgrade it reads them from there. A nil is not kept, so a later field that
may be None must have that default.
"""

from __future__ import annotations

from dataclasses import field, fields
from functools import cache
from typing import Any

#: The position of each field on the wire, with its value as MessagePack; sorted.
UnknownFields = tuple[tuple[int, bytes], ...]


def unknown_fields() -> Any:
    """Return the field ``unknown`` of a record. Its values may be secrets."""
    return field(default=None, repr=False)


@cache
def known_fields(kind: type) -> tuple[str, ...]:
    """Return the names of the other fields of a dataclass, in their order on the wire."""
    return tuple(each.name for each in fields(kind) if each.name != "unknown")


def with_same_change(
    current: UnknownFields | None, before: UnknownFields | None, after: UnknownFields | None
) -> UnknownFields | None:
    """Apply the change from ``before`` to ``after`` to the fields that have not changed since."""
    values, old, new = (dict(each or ()) for each in (current, before, after))
    unchanged = {at for at in {*old, *new} if values.get(at) == old.get(at)}
    kept = [pair for pair in values.items() if pair[0] not in unchanged]
    return tuple(sorted([*kept, *(pair for pair in new.items() if pair[0] in unchanged)])) or None
