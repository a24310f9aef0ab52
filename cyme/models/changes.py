"""Derives the next version of a record from the previous one."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TypeVar

from cyme.models.fields import choices_in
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
from cyme.models.worker_spec import WORKER_PARAMETERS
from cyme.values import replace

R = TypeVar("R", App, Queue, Schedule, Instance, Release, Policy)
#: The values that a tombstone has for the fields that may contain secrets.
_EMPTIED: Mapping[str, object] = {
    "spec": WorkerSpec(),
    "queues": (),
    "arguments": "[[], {}]",
    "message": None,
    "unknown": None,
    "content": "{}",
    "before": Revision(spec=WorkerSpec()),
    "after": Revision(spec=WorkerSpec()),
}


def spec_with(spec: WorkerSpec, changes: Mapping[str, object]) -> WorkerSpec:
    """Return a spec with validated changes applied. Other names are ignored."""
    parameters = WORKER_PARAMETERS
    normal = {name: _normal(name, value) for name, value in changes.items() if name in parameters}
    return replace(spec, **normal)  # type: ignore[arg-type]  # checked by cyme.models.parameters


def instance_spec_with(spec: WorkerSpec, changes: Mapping[str, object]) -> WorkerSpec:
    """Like ``spec_with``, for an instance. A change of ``env`` alone unsets no variable."""
    after = spec_with(spec, changes)
    unset = (after.unset_env or ()) if "unset_env" in changes else (spec.unset_env or ())
    if spec.env is not None and after.env is not None:
        is_same = "unset_env" not in changes or unset == spec.unset_variables
        return replace(after, unset_env=spec.unset_env if is_same else unset)
    return replace(after, unset_env=unset if unset or after.env is not None else None)


def _normal(name: str, value: object) -> object:
    """Return the stored form of a value, so that equivalent values compare equal."""
    match name, value:
        case (("env" | "links"), Mapping() | list() | tuple()):
            return tuple(sorted(dict(value).items()))
        case (("arguments" | "extra_config" | "labels"), str()) if not value.strip():
            return None
        case "labels", str() | Mapping() | list() | tuple():
            return read_labels(value)
        case "disabled_additions", list() | tuple():
            return tuple(choices_in(value))
        case "unset_env", list() | tuple():
            return tuple(dict.fromkeys(value))
    return value


def what_changed(before: WorkerSpec, after: WorkerSpec) -> list[str]:
    """Return the names of the parameters in which two specs differ, sorted."""
    return sorted(
        name for name in WORKER_PARAMETERS if getattr(before, name) != getattr(after, name)
    )


def next_version(record: R, stamp: Stamp, now: float, **changes: object) -> R:
    changes |= {"stamp": stamp, "version": record.version + 1, "updated_at": now}
    return replace(record, **changes)  # type: ignore[arg-type]  # callers pass field types


def tombstone(record: R, stamp: Stamp, now: float) -> R:
    """Return the tombstone of a record, without the fields that may contain secrets."""
    emptied = {name: value for name, value in _EMPTIED.items() if hasattr(record, name)}
    return next_version(record, stamp, now, deleted=True, **emptied)
