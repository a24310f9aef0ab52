"""Derives the next version of a record from the previous one."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import fields, replace
from typing import TypeVar

from cyme.models.labels import read_labels
from cyme.models.records import (
    App,
    Instance,
    Policy,
    Queue,
    Release,
    Revision,
    Schedule,
    Stamp,
    WorkerSpec,
)

R = TypeVar("R", App, Queue, Schedule, Instance, Release, Policy)
#: What a tombstone has in place of what may hold secrets.
_EMPTIED: Mapping[str, object] = {
    "spec": WorkerSpec(),
    "queues": (),
    "arguments": "[[], {}]",
    "message": None,
    "content": "{}",
    "before": Revision(spec=WorkerSpec()),
    "after": Revision(spec=WorkerSpec()),
}


def spec_with(spec: WorkerSpec, changes: Mapping[str, object]) -> WorkerSpec:
    """Return a spec with checked changes applied; what is not a field of it is left out."""
    known = {field.name for field in fields(WorkerSpec)}
    normal = {name: _normal(name, value) for name, value in changes.items() if name in known}
    return replace(spec, **normal)  # type: ignore[arg-type]  # checked by cyme.models.parameters


def _normal(name: str, value: object) -> object:
    """Return the form in which a value is kept: equal things must be equal."""
    match name, value:
        case "env", Mapping():
            return tuple(sorted(value.items()))
        case "env", list() | tuple():
            return tuple(sorted((key, text) for key, text in value))
        case (("arguments" | "extra_config" | "labels"), str()) if not value.strip():
            return None
        case "labels", str() | Mapping() | list() | tuple():
            return read_labels(value)
    return value


def what_changed(before: WorkerSpec, after: WorkerSpec) -> list[str]:
    """Return the names of the fields in which two specs differ, sorted."""
    names = (field.name for field in fields(WorkerSpec))
    return sorted(name for name in names if getattr(before, name) != getattr(after, name))


def next_version(record: R, stamp: Stamp, now: float, **changes: object) -> R:
    changes |= {"stamp": stamp, "version": record.version + 1, "updated_at": now}
    return replace(record, **changes)  # type: ignore[arg-type]  # as its fields have them


def tombstone(record: R, stamp: Stamp, now: float) -> R:
    """Return what is left of a deleted record."""
    emptied = {name: value for name, value in _EMPTIED.items() if hasattr(record, name)}
    return next_version(record, stamp, now, deleted=True, **emptied)
