"""Serializes the error of a call between branches: its classes, its message and its fields."""

from __future__ import annotations

import logging
import secrets
from collections.abc import Mapping
from typing import Any

from cyme import errors
from cyme.errors import (
    CymeError,
    Fault,
    InvalidRequest,
    NotFound,
    NotOwner,
    ProtocolError,
    Remedy,
    Unavailable,
)
from cyme.hosting.cluster.codec.calls import unpacked, untagged
from cyme.hosting.cluster.codec.messages import (
    SHORT_CHARS_MAX,
    WORDS_CHARS_MAX,
)
from cyme.hosting.cluster.codec.rows import (
    DURATION_S_MAX,
    WHOLE_MAX,
    RowFormat,
    converted,
    listed,
    pair,
    real,
    text,
    whole,
)
from cyme.hosting.cluster.codec.wire import packed
from cyme.values import astuple

logger = logging.getLogger(__name__)

#: An error is sent with at most this many faults, each truncated to this many characters.
FAULTS_MAX = 100
FAULT_CHARS_MAX = 1_000

#: The most class names in an error: its own class and the base classes.
CLASSES_MAX = 16

_INCIDENT_BYTES = 4

_CLASSES: Mapping[str, type[CymeError]] = {
    name: cls
    for name, cls in vars(errors).items()
    if isinstance(cls, type) and issubclass(cls, CymeError)
}

_error = pair(listed(text(SHORT_CHARS_MAX), CLASSES_MAX), text(WORDS_CHARS_MAX))
_fault = RowFormat(Fault, parameter=text(FAULT_CHARS_MAX), detail=text(FAULT_CHARS_MAX))

_remedies = listed(RowFormat(Remedy).type, FAULTS_MAX)
#: The fields that an error carries besides its message, by the class that defines them.
_FIELDS: Mapping[type[CymeError], Mapping[str, Any]] = {
    InvalidRequest: {"faults": listed(_fault.type, FAULTS_MAX)},
    NotFound: {"kind": text(WORDS_CHARS_MAX), "name": text(WORDS_CHARS_MAX)},
    Unavailable: {"retry_after_s": real(DURATION_S_MAX)},
    NotOwner: {"owner": text(WORDS_CHARS_MAX), "epoch": whole(WHOLE_MAX)},
}


def encode_error(error: Exception) -> bytes:
    """Return an error as bytes: its class, its message and its fields.

    An unexpected error is logged here with its traceback and an id. The other branch receives only
    that id.
    """
    if not isinstance(error, CymeError):
        incident = secrets.token_hex(_INCIDENT_BYTES)
        logger.error("Error %s in a call of another branch", incident, exc_info=error)
        error = CymeError(
            "This is an internal error of the other branch. Its log has the details under the id "
            f"{incident}."
        )
    classes = [cls.__name__ for cls in type(error).__mro__]
    fields = {name: _cut(getattr(error, name)) for name in _fields_of(type(error))}
    fields["remedies"] = [astuple(each) for each in error.remedies[:FAULTS_MAX]]
    return packed([classes, error.detail[:WORDS_CHARS_MAX], fields])


def decode_error(data: bytes) -> CymeError:
    """Deserialize an error, for the caller to raise.

    An error of an unknown class becomes an instance of its nearest known base class.

    Raises:
        ProtocolError: The bytes do not encode an error.
    """
    match unpacked(data):
        case [names, detail, fields, *_]:
            (names, detail) = converted([names, detail], _error)
            attributes = untagged(fields)
        case _:
            raise ProtocolError("must be an error")
    cls = next((_CLASSES[name] for name in names if name in _CLASSES), CymeError)
    # Skip the constructor: it would build the message, which is already complete.
    error = cls.__new__(cls)
    CymeError.__init__(error, detail)
    for name, type_ in _fields_of(cls).items():
        setattr(error, name, converted(attributes.get(name), type_))
    return error.suggesting(*converted(attributes.get("remedies", ()), _remedies))


def _fields_of(cls: type[CymeError]) -> dict[str, Any]:
    return {name: type_ for each in cls.__mro__ for name, type_ in _FIELDS.get(each, {}).items()}


def _cut(value: object) -> object:
    match value:
        case str():
            return value[:WORDS_CHARS_MAX]
        case tuple():
            return [
                (fault.parameter[:FAULT_CHARS_MAX], fault.detail[:FAULT_CHARS_MAX])
                for fault in value[:FAULTS_MAX]
            ]
    return value
