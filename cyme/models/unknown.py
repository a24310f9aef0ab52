"""What a later version of Cyme has added: fields of a record, and members of an enumeration.

A branch keeps such fields in the record's field ``unknown``, stores them, and sends them on in
their positions. After its own upgrade it reads them from there. A nil is not kept, so a later field
that may be None must have that default.
"""

from __future__ import annotations

from dataclasses import field, fields
from enum import StrEnum
from functools import cache
from typing import Any, Self

#: The position of each field on the wire, with its value as MessagePack; sorted.
UnknownFields = tuple[tuple[int, bytes], ...]


class OpenEnum(StrEnum):
    """An enumeration to which a later version may add members. Those are read as their text."""

    @classmethod
    def read(cls, text: str) -> Self:
        """Return the member with a value, or else a new object that behaves like one."""
        try:
            return cls(text)
        except ValueError:
            unknown = str.__new__(cls, text)
            unknown._name_ = unknown._value_ = text
            return unknown

    @property
    def rank(self) -> int:
        """Its position among the members. An unknown one comes last."""
        ranks = _ranks(type(self))
        return ranks.get(self, len(ranks))


@cache
def _ranks(enum: type[OpenEnum]) -> dict[OpenEnum, int]:
    return {member: rank for rank, member in enumerate(enum)}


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
