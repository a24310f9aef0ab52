"""Converts records to rows and back.

A plain field has a column of the same name. The stamp has three columns, and the spec has one for
each of its fields. Brokers are references, and other values are JSON. A release contains two specs,
so most of it is one JSON object, and a new field of a spec needs no column there.
"""

from __future__ import annotations

import hashlib
import json
import math
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Any, TypeVar, get_type_hints

import msgspec

from cyme.base.text.urls import parts_of
from cyme.errors import InvalidRequest
from cyme.models.fields import Kind
from cyme.models.names import NAME_CHARS_MAX
from cyme.models.records import (
    App,
    Broker,
    Instance,
    Policy,
    Queue,
    Record,
    Release,
    Schedule,
    Stamp,
    WorkerSpec,
    parameters_of_kind,
)
from cyme.models.unknown import UnknownFields, known_fields
from cyme.values import replace

#: A value for each field of a model. The driver decides the types on reading, hence Any.
Row = dict[str, Any]

T = TypeVar("T")

#: Lists, which are JSON in their columns.
_LISTS: Mapping[type, str] = {
    App: "paused_queues",
    Schedule: "earlier",
    Instance: "queues",
}
#: The parameters of workers that are JSON objects in their columns, and those that are JSON lists.
_SPEC_MAPS = parameters_of_kind(Kind.ENV, Kind.LABELS, Kind.LINKS)
_SPEC_LISTS = parameters_of_kind(Kind.CHOICES, Kind.NAMES) - {"queues"} | {"operator_urls"}
_NOT_PLAIN = frozenset({"stamp", "spec", "broker", *_SPEC_MAPS, *_SPEC_LISTS, *_LISTS.values()})
_PLAIN: Mapping[type, Sequence[str]] = {
    kind: tuple(name for name in known_fields(kind) if name not in _NOT_PLAIN)
    for kind in (App, Queue, Schedule, Instance, Policy, WorkerSpec)
} | {Release: ("app", "name", "version", "created_at", "updated_at", "deleted")}

#: The parts of a broker's URL, in separate columns for people who read the database.
_BROKER_COLUMNS = ("url", "hostname", "port", "userid", "password", "virtual_host")

#: Columns of a bounded length.
_NAMES = frozenset({"name", "app", "home", "owner", "stamp_origin"})

INTEGER_MAX = 2**63 - 1


def broker_digest(url: str) -> str:
    """Return the key of the broker with this URL."""
    return hashlib.sha256(url.encode(errors="surrogatepass")).hexdigest()


def row_of(record: Record) -> Row:
    """Return the row of a record; raise ``InvalidRequest`` if a value cannot be stored."""
    row: Row = _plain(record)
    row["stamp_ms"] = record.stamp.time_ms
    row["stamp_counter"] = record.stamp.counter
    row["stamp_origin"] = record.stamp.origin
    if isinstance(record, App | Instance):
        spec = record.spec
        row |= _plain(spec)
        row["broker"] = broker_digest(spec.broker.url) if spec.broker else None
        row |= {name: _text_of(dict, getattr(spec, name)) for name in _SPEC_MAPS}
        row |= {name: _text_of(list, getattr(spec, name)) for name in _SPEC_LISTS}
        row["unknown_parameters"] = _unknown_text(spec.unknown)
    if isinstance(record, App | Instance | Queue | Schedule):
        row["unknown_fields"] = _unknown_text(record.unknown)
    if name := _LISTS.get(type(record)):
        row[name] = json.dumps(getattr(record, name))
    if isinstance(record, Release):
        content = msgspec.to_builtins(record).items()
        row["content"] = json.dumps({k: v for k, v in content if k not in (*row, "stamp")})
    _check(row)
    return row


def record_of(kind: type[Record], row: Row, brokers: Mapping[str, Broker]) -> Record:
    """Return the record of a row; ``brokers`` has all brokers by digest."""
    values = {name: row[name] for name in _PLAIN[kind]}
    values["stamp"] = Stamp(row["stamp_ms"], row["stamp_counter"], row["stamp_origin"])
    if kind is Release:
        content = json.loads(row["content"]) | msgspec.to_builtins(values)
        return _upgraded(msgspec.convert(content | {"deleted": bool(row["deleted"])}, Release))
    if kind in (App, Instance):
        digest = row["broker"]
        values["spec"] = WorkerSpec(
            broker=None if digest is None else brokers[digest],
            unknown=_unknown_of(row["unknown_parameters"]),
            **{name: _tuple_of(row[name]) for name in _SPEC_MAPS | _SPEC_LISTS},
            **{name: row[name] for name in _PLAIN[WorkerSpec]},
        )
    if name := _LISTS.get(kind):
        values[name] = tuple(json.loads(row[name] or "[]"))
    if unknown := _unknown_of(row.get("unknown_fields")):
        values["unknown"] = unknown
    return _upgraded(kind(**values))


def _upgraded(value: T) -> T:
    """Return a record, or a part of one, with the fields that were unknown when it was stored."""
    parts = ((name, getattr(value, name, None)) for name in ("spec", "before", "after"))
    changes = {name: new for name, old in parts if old and (new := _upgraded(old)) is not old}
    if unknown := getattr(value, "unknown", None):
        kind: type = type(value)
        names = known_fields(kind)
        hints = get_type_hints(kind)
        changes["unknown"] = tuple(pair for pair in unknown if pair[0] >= len(names)) or None
        for name, data in ((names[at], data) for at, data in unknown if at < len(names)):
            with suppress(msgspec.ValidationError):  # its writer had another field there
                changes[name] = msgspec.msgpack.decode(data, type=hints[name])
    return replace(value, **changes) if changes else value  # type: ignore[type-var]


def broker_row(broker: Broker) -> Row:
    """Return the row of a broker; raise the same errors as ``row_of``."""
    if not parts_of(broker.url).scheme:
        raise InvalidRequest.of("broker", "is not a valid URL")
    row: Row = {name: getattr(broker, name) for name in _BROKER_COLUMNS}
    _check(row)
    return {"digest": broker_digest(broker.url), **row}


def _plain(value: Record | WorkerSpec) -> Row:
    return {name: getattr(value, name) for name in _PLAIN[type(value)]}


def _text_of(container: type, members: Sequence[object] | None) -> str | None:
    return None if members is None else json.dumps(container(members))


def _tuple_of(text: str | None) -> Any:
    """Return the members of a JSON list, or the pairs of a JSON object."""
    return None if text is None else tuple(json.loads(text, object_pairs_hook=list))


def _unknown_text(unknown: UnknownFields | None) -> str | None:
    return msgspec.json.encode(unknown).decode() if unknown else None


def _unknown_of(text: str | None) -> UnknownFields | None:
    return msgspec.json.decode(text, type=UnknownFields) if text else None


def _check(row: Row) -> None:
    """Refuse values that a database would refuse, so that the error can name the field.

    PostgreSQL cannot store NUL, and no database stores a lone surrogate. Integers have 64 bits,
    some databases have no infinity, and only SQLite accepts a name that is too long.
    """
    for name, value in row.items():
        if isinstance(value, float) and not math.isfinite(value):
            raise InvalidRequest.of(name, f"is {value}, which cannot be stored")
        if isinstance(value, int) and not -INTEGER_MAX <= value <= INTEGER_MAX:
            raise InvalidRequest.of(name, "takes more than 64 bits, which cannot be stored")
        if not isinstance(value, str):
            continue
        if name in _NAMES and len(value) > NAME_CHARS_MAX:
            raise InvalidRequest.of(name, f"has more than {NAME_CHARS_MAX} characters")
        if "\0" in value:
            raise InvalidRequest.of(name, "contains a NUL character, which cannot be stored")
        try:
            value.encode()
        except UnicodeEncodeError as exc:
            raise InvalidRequest.of(name, f"is not valid Unicode: {exc.reason}") from exc
