"""Converts between a branch's limits, pauses and cancelled ids, and the documents' entries."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Any, Final

import msgspec

from cyme.errors import InvalidRequest
from cyme.models.limits import TaskLimit
from cyme.models.names import check_name
from cyme.models.policies import Declaration, value_of
from cyme.models.records import Policy
from cyme.store.pauses import QueuePause
from cyme.values import asdict
from cyme.watching.limits.rules import changed_limit, with_pause
from cyme.worker_protocol.stored_rules.documents import merged_ids, milliseconds, packed

#: Ids differ in how well they compress, so an estimate of how many fit aims at this part.
_FILLED_PART: Final = 0.98


def is_part_of(part: Mapping[str, Any], whole: Mapping[str, Any]) -> bool:
    """Return whether ``whole`` has each key of ``part``, with the same value."""
    return part.items() <= whole.items()


def entries_of(policies: Iterable[Policy]) -> dict[str, dict[str, Any]]:
    """Return the entry of each limit by its task, also of a removed one."""
    entries = {}
    for policy in policies:
        if limit := value_of(policy, TaskLimit):
            with suppress(InvalidRequest):  # a later Cyme may know other rates
                change = {"rate": limit.rate, "at": milliseconds(policy.updated_at)}
                entries[limit.task] = _fields_of(policy.app, limit) | change | _declared(policy)
    return entries


def _fields_of(app: str, limit: TaskLimit) -> dict[str, Any]:
    fields = dict(limit.fields_beside_pause(app))
    if limit.is_paused:
        fields["is_paused"] = True
    return fields


def _declared(policy: Policy) -> dict[str, str]:
    declaration = value_of(policy, Declaration)
    return asdict(declaration) if declaration and declaration.declared else {}


def declaration_of(entry: Mapping[str, Any]) -> Declaration:
    """Return what a fleet file has last declared of an entry's limit."""
    declared = entry.get("declared")
    declared_by = entry.get("declared_by")
    if isinstance(declared, str) and isinstance(declared_by, str):
        return Declaration(declared=declared, declared_by=declared_by)
    return Declaration()


def task_limit_of(task: str, entry: Mapping[str, Any]) -> TaskLimit | None:
    """Return the limit of an entry; None if this branch would refuse it or write it otherwise."""
    fields = {name: entry.get(name) for name in ("at_once", "rate", "per", "total")}
    limit = TaskLimit(task=task)
    try:
        if any(fields.values()):
            limit = changed_limit(limit, fields)
        for only in entry.get("paused_for", ()):
            limit = with_pause(limit, only)
        if entry.get("is_paused") is True:
            limit = with_pause(limit, None)
    except InvalidRequest:
        return None
    as_written_here = _fields_of(entry.get("app", ""), limit)
    return limit if is_part_of(as_written_here, entry) else None


def entry_of_pause(pause: QueuePause) -> dict[str, Any]:
    entry: dict[str, Any] = msgspec.to_builtins(pause)
    del entry["queue"]
    return entry


def pause_of(queue: str, entry: Mapping[str, Any]) -> QueuePause | None:
    """Return the pause of an entry; None if this branch cannot read it, or have that queue."""
    try:
        check_name("queue", queue)
        return msgspec.convert({**entry, "queue": queue}, QueuePause)
    except (InvalidRequest, msgspec.ValidationError):
        return None


def fitting(ids: dict[str, int], room_bytes: int) -> tuple[dict[str, int], bytes]:
    """Return the latest ids that fit into a snapshot of some size, and that snapshot."""
    # The order changes the compressed size, and another result would cause another write.
    ids = dict(sorted(ids.items(), key=lambda each: (-each[1], each[0])))
    snapshot = packed(ids)
    while ids and len(snapshot) > room_bytes:
        count = int(_FILLED_PART * len(ids) * room_bytes / len(snapshot))
        ids = merged_ids([ids], count)
        snapshot = packed(ids)
    return ids, snapshot
