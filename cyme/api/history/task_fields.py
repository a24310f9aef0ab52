"""The fields of a task in replies and filters, as their declarations in ``TaskSnapshot`` say."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import datetime
from typing import Any, Final, get_type_hints

import msgspec

from cyme.api.inputs import Texts
from cyme.watching.attempts.fields import Kind, Shown
from cyme.watching.attempts.snapshot import FIELDS, TaskSnapshot

_TYPES: Final = get_type_hints(TaskSnapshot)
_FILTERED: Final = [name for name, each in FIELDS.items() if each.filter is True]


def with_fields(shown: Shown, base: type = msgspec.Struct) -> Any:
    """Return a base class for a reply, with the fields that are first shown there."""
    fields = [(name, _type_of(name)) for name, each in FIELDS.items() if each.shown is shown]
    return msgspec.defstruct("TaskFields", fields, bases=(base,), frozen=True, kw_only=True)


def _type_of(name: str) -> Any:
    if FIELDS[name].kind is not Kind.MOMENT:
        return _TYPES[name]
    return datetime if _TYPES[name] is float else datetime | None


def hidden_from_viewers(reply: type[msgspec.Struct]) -> dict[str, None]:
    own = (name for name in reply.__struct_fields__ if name in FIELDS)
    return dict.fromkeys(name for name in own if FIELDS[name].is_for_operators)


def with_filters(base: type) -> Any:
    """Return a base class for parameters, with one for each field that declares a filter."""
    fields: list[Any] = [(name, Texts | None, None) for name in _FILTERED]
    return msgspec.defstruct("FieldFilters", fields, bases=(base,), kw_only=True)


def chosen_values(given: Mapping[str, Any]) -> tuple[tuple[str, tuple[str, ...]], ...]:
    """Return those parameters of a request as ``TaskFilter.fields``."""
    return tuple((name, given[name]) for name in _FILTERED if given.get(name) is not None)
