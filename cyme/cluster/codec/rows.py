"""Encodes values as rows: lists of fields, each with its limits.

msgspec checks types, lengths and ranges while it reads, before it builds a value. That matters
because four bytes can announce four billion elements. An error gives the position of a fault but
not the content, because records contain passwords.
"""

from __future__ import annotations

from collections.abc import Callable
from operator import attrgetter
from types import NoneType
from typing import Annotated, Any, Generic, TypeVar, get_args, get_type_hints

import msgspec
from msgspec import Meta

from cyme.errors import ProtocolError

T_co = TypeVar("T_co", covariant=True)

#: The largest integer that every language reads exactly.
WHOLE_MAX = 2**53 - 1

#: The end of the year 9999: the last moment that has a date, in seconds since 1970 UTC.
MOMENT_S_MAX = 253_402_300_799

#: The maximum of a call's budget, a period or an age, in seconds.
DURATION_S_MAX = 1e9

#: The maximum length of a record's field, or of a variable's value.
FIELD_CHARS_MAX = 65_536


def whole(highest: int) -> Any:
    return Annotated[int, Meta(ge=0, le=highest)]


def real(highest: float) -> Any:
    return Annotated[float, Meta(ge=0, le=highest)]


def text(chars_max: int, pattern: str | None = None) -> Any:
    return Annotated[str, Meta(max_length=chars_max, pattern=pattern)]


def listed(of: Any, most: int, least: int = 0) -> Any:
    return Annotated[tuple[of, ...], Meta(min_length=least, max_length=most)]


def pair(one: Any, other: Any) -> Any:
    return tuple[one, other]


#: The wire type for each Python type. An optional field is also optional on the wire.
TYPES: dict[object, Any] = {
    bool: bool,
    int: whole(WHOLE_MAX),
    float: real(MOMENT_S_MAX),
    str: text(FIELD_CHARS_MAX),
    bytes: bytes,
}

#: For each msgspec struct, the function that converts it to Cyme's own value.
_MAKERS: dict[type, Callable[[Any], object]] = {}


class RowFormat(Generic[T_co]):
    """The wire format of a class: the list of its fields.

    ``special`` overrides the wire types of single fields. Extra fields at the end are ignored,
    because later versions append fields. Older branches omit the last ``appended`` fields, which
    then take their defaults.
    """

    def __init__(self, cls: type[T_co], *, appended: int = 0, **special: Any) -> None:
        self.cls = cls
        hints = get_type_hints(cls)
        self.names = tuple(hints)
        self.plain: Callable[[Any], object] = attrgetter(*hints)
        types: list[Any] = [
            (name, special.get(name) or _type_of(hint)) for name, hint in hints.items()
        ]
        for place in range(len(types) - appended, len(types)):
            types[place] += (cls.__dataclass_fields__[self.names[place]].default,)  # type: ignore[attr-defined]
        self.type = TYPES[cls] = shape(cls.__name__, types, self.made)

    def made(self, read: Any) -> T_co:
        return self.cls(**{name: made_of(getattr(read, name)) for name in self.names})


def shape(name: str, fields: list[Any], maker: Callable[[Any], object]) -> Any:
    """Return a struct type that is encoded as a list, and register ``maker`` to convert it."""
    struct = msgspec.defstruct(name, fields, array_like=True)
    _MAKERS[struct] = maker
    return struct


def _type_of(hint: object) -> Any:
    if hint in TYPES:
        return TYPES[hint]
    kind, none = get_args(hint)
    assert none is NoneType
    return TYPES[kind] | None


def made_of(read: object) -> Any:
    if type(read) is tuple:
        return tuple(map(made_of, read))
    maker = _MAKERS.get(type(read))
    return read if maker is None else maker(read)


def _read(read: Callable[[], object]) -> Any:
    try:
        return made_of(read())
    except (msgspec.DecodeError, RecursionError) as exc:
        # Drop the cause, because it could reveal the content.
        where = str(exc).partition(" - at ")[2] or "its beginning"
        raise ProtocolError(f"The message is invalid at {where}.") from None


def decoded(data: bytes, type_: Any) -> Any:
    """Decode bytes as a value of a wire type.

    Raises:
        ProtocolError: The bytes are invalid, or exceed a limit.
    """
    return _read(lambda: msgspec.msgpack.decode(data, type=type_))


def converted(plain: object, type_: Any) -> Any:
    """Like ``decoded``, for data that is already unpacked into plain types."""
    return _read(lambda: msgspec.convert(plain, type_, builtin_types=(bytes,)))
