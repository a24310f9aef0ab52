"""The format and the merge of the documents.

A snapshot is a compressed JSON object. A reader skips what it cannot use, and keeps the unknown
fields of a limit or a pause. Times are milliseconds since 1970.
"""

from __future__ import annotations

import json
import zlib
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any

from cyme.worker_protocol.limits.definitions import Limit

CANCELLED_DOCUMENT = "cyme.rules.cancelled"

#: The app of a worker that names none. ``cyme watch`` has the same default.
DEFAULT_APP = "watched"

STORED_IDS_MAX = 50_000
#: An app has up to 100 limits and as many removed ones, and two branches may have different ones.
STORED_LIMITS_MAX = 400
#: An app has up to 1,000 paused queues. The rest is for the queues that were resumed last.
STORED_PAUSES_MAX = 1_200
UNPACKED_BYTES_MAX = 32 * 1024 * 1024

_NAME_CHARS_MAX = 255
_NUMBER_MAX = 2**43  # as a time, in the year 2248


def milliseconds(moment: float) -> int:
    return round(moment * 1000)


def limits_document(app: str) -> str:
    return f"cyme.rules.limits.{app}"


def pauses_document(app: str) -> str:
    return f"cyme.rules.pauses.{app}"


def packed(entries: Mapping[str, Any]) -> bytes:
    text = json.dumps({"entries": entries}, separators=(",", ":"))
    return zlib.compress(text.encode(), 1)


def unpacked(snapshots: Mapping[str, bytes]) -> Iterator[Mapping[str, Any]]:
    """Yield the entries of each snapshot that is not damaged."""
    for snapshot in snapshots.values():
        try:
            text = zlib.decompressobj().decompress(snapshot, UNPACKED_BYTES_MAX)
            entries = json.loads(text)["entries"]
        except (zlib.error, ValueError, LookupError, TypeError, RecursionError):
            continue
        if isinstance(entries, dict):
            yield entries


def merged_ids(parts: Iterable[Mapping[str, Any]], most: int = STORED_IDS_MAX) -> dict[str, int]:
    """Return the latest cancelled ids, each with the time of its last cancel."""
    ids: dict[str, int] = {}
    for part in parts:
        for task_id, at in part.items():
            if _is_number(at) and at > ids.get(task_id, 0) and _is_name(task_id):
                ids[task_id] = at
        if len(ids) > most:
            latest_first = sorted(ids.items(), key=lambda each: (-each[1], each[0]))
            ids = dict(latest_first[:most])
    return ids


def merged_limits(parts: Iterable[Mapping[str, Any]]) -> dict[str, dict[str, Any]]:
    """Return the last change of each task's limit. Beyond the bound, removed limits go first."""
    latest = _latest_entries(parts, _is_limit, ("at",))

    def rank(task: str) -> tuple[bool, int, str]:
        entry = latest[task]
        return limit_of("", task, entry).is_removed, -entry["at"], task

    kept = sorted(latest, key=rank)[:STORED_LIMITS_MAX]
    return {task: latest[task] for task in kept}


def merged_pauses(parts: Iterable[Mapping[str, Any]]) -> dict[str, dict[str, Any]]:
    """Return the last pause or resume of each queue. Beyond the bound, resumes go first."""
    latest = _latest_entries(parts, _is_pause, ("at", "revision"))

    def rank(queue: str) -> tuple[bool, int, str]:
        entry = latest[queue]
        return not entry["is_paused"], -entry["at"], queue

    kept = sorted(latest, key=rank)[:STORED_PAUSES_MAX]
    return {queue: latest[queue] for queue in kept}


def _latest_entries(
    parts: Iterable[Mapping[str, Any]],
    is_valid: Callable[[str, object], bool],
    ordered_by: tuple[str, ...],
) -> dict[str, dict[str, Any]]:
    """Return the latest valid entry of each name, by the fields ``ordered_by``."""

    def order(item: tuple[str, Any]) -> tuple[list[int], str]:
        _, entry = item
        # The text breaks a tie, so that all writers choose the same entry.
        return [entry[field] for field in ordered_by], json.dumps(item, sort_keys=True)

    valid = []
    for part in parts:
        valid += [(name, entry) for name, entry in part.items() if is_valid(name, entry)]
    latest_last = sorted(valid, key=order)
    return dict(latest_last)


def limit_of(app: str, task: str, entry: Mapping[str, Any]) -> Limit:
    """Return the limit of an entry. Earlier releases drop a zero, so a pause has its own field."""
    limit = Limit.of({**entry, "app": app, "task": task})
    return limit.at_zero() if entry.get("is_paused") is True else limit


def _is_limit(task: str, entry: object) -> bool:
    if not (_is_name(task) and isinstance(entry, dict) and _is_number(entry.get("at"))):
        return False
    paused_for = entry.get("paused_for", [])
    if not (isinstance(paused_for, list) and all(map(_is_name, paused_for))):
        return False
    limit = Limit.of({**entry, "app": "", "task": task})
    return (
        all(each is None or _is_number(each) for each in (limit.at_once, limit.starts, limit.total))
        and all(each is None or _is_name(each) for each in (limit.per, entry.get("rate")))
        and (limit.period_s == 0 if limit.starts is None else _is_number(limit.period_s))
    )


def _is_pause(queue: str, entry: object) -> bool:
    if not (_is_name(queue) and isinstance(entry, dict) and _is_number(entry.get("at"))):
        return False
    return type(entry.get("is_paused")) is bool and type(entry.get("revision")) is int


def _is_number(value: object) -> bool:
    return type(value) is int and 0 < value < _NUMBER_MAX


def _is_name(value: object) -> bool:
    return isinstance(value, str) and 0 < len(value) <= _NAME_CHARS_MAX and value.isprintable()
