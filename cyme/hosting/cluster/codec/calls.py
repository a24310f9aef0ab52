"""Serializes the arguments and results of calls between branches.

The decoder is given the type to expect, so the data never selects code to run. The format is
MessagePack. A map whose only key begins with a single ``$`` is a tagged value:

* ``{"$Caller": {field: value}}``: a ``Struct`` or a dataclass, under the original name of its
  class. Unknown fields are ignored, and missing fields take their defaults.
* ``{"$App": [value]}``: a record, with the field order and the limits of the wire format.
* ``{"$Keep": value}``: a member of an enumeration that is not based on ``str`` or ``int``.
* ``{"$int": "-1ff"}``: an integer of more than 64 bits in JSON-like data, in hexadecimal digits.

A value of the type ``object`` is JSON-like data that may also contain a ``Broker``. An ordinary key
that begins with ``$`` is escaped with a second ``$``.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from enum import Enum
from functools import lru_cache, partial
from types import NoneType, UnionType
from typing import Any, Literal, NewType, TypeVar, Union, get_args, get_origin, get_type_hints

import msgpack

from cyme.errors import (
    ProtocolError,
    TooLarge,
)
from cyme.hosting.cluster.codec.messages import (
    APP,
    BUILD,
    CODE,
    COMMAND_RUN,
    INSTANCE,
    POLICY,
    QUEUE,
    RELEASE,
    SCHEDULE,
    SPEC,
    STAMP,
    plain,
)
from cyme.hosting.cluster.codec.rows import (
    DEPTH_MAX,
    ELEMENTS_MAX,
    RowFormat,
    converted,
    count_elements,
    decoded,
)
from cyme.hosting.cluster.codec.wire import packed
from cyme.models.access import Role
from cyme.models.records import Broker
from cyme.models.unknown import OpenEnum
from cyme.values import field_names, has_fields

#: The maximum size of a value. It leaves room for the rest of the message.
VALUE_BYTES_MAX = 768 * 1024


#: The prefix of the key of a tagged value.
_TAG = "$"
_BROKER = _TAG + Broker.__name__
_LARGE_INTEGER = _TAG + int.__name__

#: The old names of renamed classes, which Cyme 0.7 expects.
_NAMES = {
    "CodeLocations": "Places",
    "PlannedMove": "Move",
    "RunningWorker": "UnmanagedWorker",
    "TaskOutcome": "Outcome",
    "TaskSnapshot": "TaskSighting",
}

#: These types are read with the limits of the wire format, because they may be stored like records
#: that arrive by gossip or sync.
_RECORDS: Mapping[object, RowFormat[object]] = {
    row.cls: row for row in (APP, QUEUE, SCHEDULE, INSTANCE, RELEASE, POLICY, SPEC, STAMP)
}

_Read = Callable[[object], object]


def encode(value: object) -> bytes:
    """Serialize a value of a type that ``decode`` supports.

    Raises:
        TooLarge: The value is larger than another branch would accept.
        TypeError: The value contains a type that cannot be sent.
    """
    data = packed(_plain(value, 0), plain)
    if len(data) > VALUE_BYTES_MAX:
        raise TooLarge(
            f"The request to another branch, or its answer, has {len(data)} bytes; the limit is "
            f"{VALUE_BYTES_MAX}. Ask for less."
        )
    if count_elements(msgpack.unpackb(data)) > ELEMENTS_MAX:
        raise TooLarge(
            "The request to another branch, or its answer, has too many items. Ask for less."
        )
    return data


def decode(data: bytes, type_: object) -> object:
    """Deserialize a value of the given type; ``_reader_of`` lists the supported types.

    Raises:
        ProtocolError: The value has another type, or exceeds a limit.
    """
    return _reader_of(type_)(unpacked(data))


def decode_arguments(
    data: bytes, types: Mapping[str, object], required: Collection[str] = ()
) -> dict[str, object]:
    """Return the arguments of a call, encoded as a map.

    Raises:
        ProtocolError: An argument is missing, unknown or of the wrong type.
    """
    given = untagged(unpacked(data))
    if not given.keys() <= types.keys():
        # Ignoring an argument would change the meaning of the call.
        raise ProtocolError("The call has an unknown argument.")
    if not given.keys() >= set(required):
        raise ProtocolError("An argument is missing.")
    return {name: _reader_of(types[name])(value) for name, value in given.items()}


# --- encoding ------------------------------------------------------------------------------------


def _plain(value: object, depth: int) -> object:
    if depth > DEPTH_MAX:
        raise TooLarge(
            f"A value sent to another branch may be nested at most {DEPTH_MAX} levels deep."
        )
    if isinstance(value, Role):
        value = value.stored  # the asked branch has checked what support may read
    match value:
        case Enum():
            return value.value if isinstance(value, str | int) else {_tag(type(value)): value.value}
        case None | bool() | int() | float() | str() | bytes():
            is_large = isinstance(value, int) and not -(2**63) <= value < 2**64
            return {_LARGE_INTEGER: format(value, "x")} if is_large else value
        case Mapping():
            return {_escaped(key): _plain(item, depth + 1) for key, item in value.items()}
        case list() | tuple():
            return [_plain(item, depth + 1) for item in value]
    if type(value) in _RECORDS:
        return {_tag(type(value)): _RECORDS[type(value)].plain(value)}
    if has_fields(type(value)):
        fields = {name: getattr(value, name) for name in field_names(type(value))}
        return {_tag(type(value)): _plain(fields, depth + 1)}
    raise TypeError(f"a {type(value).__name__} cannot be sent to another branch")


def _tag(cls: type) -> str:
    return _TAG + _NAMES.get(cls.__name__, cls.__name__)


def _escaped(key: object) -> str:
    if not isinstance(key, str):
        raise TypeError(f"a map by {type(key).__name__} cannot be sent to another branch")
    return _TAG + key if key.startswith(_TAG) else str(key)


# --- decoding ------------------------------------------------------------------------------------


def unpacked(data: bytes) -> object:
    if len(data) > VALUE_BYTES_MAX:
        raise ProtocolError(f"The value has {len(data)} bytes; the limit is {VALUE_BYTES_MAX}.")
    try:
        return msgpack.unpackb(data)
    except (ValueError, TypeError, msgpack.UnpackException):
        # Drop the cause, because it could reveal the content.
        raise ProtocolError("The bytes are not MessagePack, or contain invalid text.") from None


@lru_cache(maxsize=1_024)
def _reader_of(type_: Any) -> _Read:
    """Return the function that decodes values of a type.

    The type may be a plain type, an enumeration, a class with fields, or a list, tuple, map or
    union of those. ``object`` means JSON-like data.

    Raises:
        TypeError: Values of that type cannot be sent.
    """
    if isinstance(type_, NewType):
        return _reader_of(type_.__supertype__)
    origin: Any = get_origin(type_) or type_
    if origin in _READERS:
        return _READERS[origin](*get_args(type_))
    if isinstance(origin, type) and issubclass(origin, Enum):
        return _member(origin)
    if has_fields(origin):
        return _with_fields(origin, get_args(type_))
    raise TypeError(f"values of the type {type_} cannot be sent to another branch")


def untagged(value: object) -> dict[str, object]:
    """Return an ordinary (untagged) map with its keys unescaped."""
    if type(value) is not dict or any(type(key) is not str for key in value):
        raise ProtocolError("must be a map of texts")
    if any(key.startswith(_TAG) and not key.startswith(_TAG + _TAG) for key in value):
        raise ProtocolError("must be a map")
    return {key.removeprefix(_TAG): item for key, item in value.items()}


def _tagged(cls: type, reader: _Read) -> _Read:
    tag = _tag(cls)

    def read(value: object) -> object:
        if type(value) is not dict or value.keys() != {tag}:
            raise ProtocolError(f"must be of the class {cls.__name__}")
        return reader(value[tag])

    return read


def _anything(value: object) -> object:
    if type(value) is list:
        return [_anything(element) for element in value]
    if type(value) is not dict:
        return value
    if value.keys() == {_BROKER}:
        return _reader_of(Broker)(value)
    if value.keys() == {_LARGE_INTEGER}:
        with suppress(TypeError, ValueError):  # then it is refused as an unknown tag
            return int(value[_LARGE_INTEGER], 16)
    return {key: _anything(item) for key, item in untagged(value).items()}


def _scalar(type_: type, value: object) -> object:
    if type(value) is not type_:
        raise ProtocolError(f"must be of the type {type_.__name__}")
    return value


def _finite_float(value: Any) -> float:
    if type(value) not in (int, float) or not math.isfinite(value):
        raise ProtocolError("must be of the type float")
    return float(value)


def _exactly(member: Any) -> _Read:
    kind: Any = type(member)
    reader = _reader_of(kind)

    def read(value: object) -> object:
        if reader(value) != member:
            raise ProtocolError(f"must be {member}")
        return member

    return read


def _first_of(readers: Iterable[_Read]) -> _Read:
    all_readers = list(readers)

    def read(value: object) -> object:
        for reader in all_readers:
            with suppress(ProtocolError):
                return reader(value)
        raise ProtocolError("must have one of the expected types or values")

    return read


def _list(type_: object) -> _Read:
    reader = _reader_of(type_)

    def read(value: object) -> list[object]:
        if type(value) is not list:
            raise ProtocolError("must be a list")
        return [reader(element) for element in value]

    return read


def _tuple(*types: object) -> _Read:
    if types[1:] == (...,):
        elements: Any = _list(types[0])
        return lambda value: tuple(elements(value))
    readers = [_reader_of(type_) for type_ in types]

    def read(value: object) -> object:
        if type(value) is not list or len(value) != len(readers):
            raise ProtocolError(f"must be a list of {len(readers)} elements")
        return tuple(reader(element) for reader, element in zip(readers, value, strict=True))

    return read


def _map(key: object, type_: object) -> _Read:
    if key is not str:
        raise TypeError(f"maps by {key} cannot be sent to another branch")
    reader = _reader_of(type_)
    return lambda value: {name: reader(item) for name, item in untagged(value).items()}


def _record(row: RowFormat[object]) -> _Read:
    return _tagged(row.cls, lambda value: decoded(packed(value), row.type))


#: For each type, a factory that takes the type's arguments and returns its reader.
_READERS: Mapping[object, Callable[..., _Read]] = {
    object: lambda: _anything,
    Any: lambda: _anything,
    None: lambda: partial(_scalar, NoneType),
    NoneType: lambda: partial(_scalar, NoneType),
    bool: lambda: partial(_scalar, bool),
    int: lambda: partial(_scalar, int),
    float: lambda: _finite_float,
    str: lambda: partial(_scalar, str),
    bytes: lambda: partial(_scalar, bytes),
    **{cls: partial(_record, row) for cls, row in _RECORDS.items()},
    CODE.cls: lambda: partial(converted, type_=CODE.type),
    BUILD.cls: lambda: partial(converted, type_=BUILD.type),
    COMMAND_RUN.cls: lambda: partial(converted, type_=COMMAND_RUN.type),
    Literal: lambda *members: _first_of(map(_exactly, members)),
    Union: lambda *types: _first_of(map(_reader_of, types)),
    UnionType: lambda *types: _first_of(map(_reader_of, types)),
    list: _list,
    Sequence: _list,
    tuple: _tuple,
    dict: _map,
    Mapping: _map,
}


def _member(enum: type[Enum]) -> _Read:
    def read(value: object) -> object:
        if issubclass(enum, OpenEnum) and type(value) is str:
            return enum.read(value)
        for member in enum:
            if type(value) is type(member.value) and value == member.value:
                return member
        raise ProtocolError(f"must be a member of {enum.__name__}")

    return read if issubclass(enum, str | int) else _tagged(enum, read)


def _with_fields(cls: Any, arguments: tuple[object, ...]) -> _Read:
    hints = get_type_hints(cls)
    types_by_variable = dict(zip(getattr(cls, "__parameters__", ()), arguments, strict=True))
    readers = {
        name: _reader_of(_bound(hints[name], types_by_variable)) for name in field_names(cls)
    }

    def read(value: object) -> object:
        given = {
            name: readers[name](item) for name, item in untagged(value).items() if name in readers
        }
        try:
            return cls(**given)
        except TypeError:
            raise ProtocolError(f"{cls.__name__} lacks a field") from None

    return _tagged(cls, read)


def _bound(hint: Any, types_by_variable: Mapping[object, object]) -> object:
    """Return the type of a field of a generic class, with its variables replaced."""
    if isinstance(hint, TypeVar):
        return types_by_variable[hint]
    variables = getattr(hint, "__parameters__", ())
    return hint[tuple(types_by_variable[variable] for variable in variables)] if variables else hint
