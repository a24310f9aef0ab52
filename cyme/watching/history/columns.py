"""Turns tasks into the columns of their rows and back, as the declarations of their fields say."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Mapping, Sequence
from hashlib import blake2b
from itertools import repeat
from typing import Any, Final, NamedTuple

from msgspec.structs import asdict, astuple

from cyme.models.task_events import Try, location_in
from cyme.models.tasks import TaskState
from cyme.watching.attempts.fields import Field, Kind
from cyme.watching.attempts.snapshot import BLANK, FIELDS, VALUES, TaskSnapshot
from cyme.watching.listing.positions import ID_BITS, moment_at
from cyme.watching.performance.runs import RUN_S_MAX

_HASH_BYTES: Final = 8

_UUID: Final = re.compile(r"[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}")

#: A task in one of these states may still change.
UNDER_WAY: Final = frozenset(state.value for state in TaskState if not state.is_final)


def packed_id(uuid: str) -> bytes | str:
    """Return the stored form of an id: 16 bytes if it is a UUID in Celery's format."""
    return bytes.fromhex(uuid.replace("-", "")) if _UUID.fullmatch(uuid) else uuid


def id_text(kept: bytes | str) -> str:
    """Return the id that ``packed_id`` packed."""
    if isinstance(kept, str):
        return kept
    text = kept.hex()  # several times as fast as ``UUID``
    return f"{text[:8]}-{text[8:12]}-{text[12:16]}-{text[16:20]}-{text[20:]}"


def text_id(text: str | None) -> int | None:
    """Return the key of a text, or None if the text is empty or None."""
    if not text:
        return None
    digest = blake2b(text.encode("utf-8", "replace"), digest_size=_HASH_BYTES).digest()
    return int.from_bytes(digest, signed=True)


def ms_before(at: float, moment: float | None) -> int | None:
    """Return how many milliseconds ``moment`` was before ``at``, or None without a moment."""
    return None if moment is None else round((at - moment) * 1000)


def tries_in(text: str | None) -> tuple[Try, ...]:
    return tuple(map(tuple, json.loads(text))) if text else ()


#: ``id_text`` and ``moment_at`` in SQL.
_UUID_PARTS: Final = ((1, 4), (5, 2), (7, 2), (9, 2), (11, 6))
_HEX: Final = " || '-' || ".join(f"hex(substr({{0}}, {at}, {size}))" for at, size in _UUID_PARTS)
_ID_TEXT: Final = f"CASE typeof({{0}}) WHEN 'blob' THEN lower({_HEX}) ELSE {{0}} END"
MOMENT_AT: Final = f"({{}} >> {ID_BITS}) / 1e3"

_AT: Final = MOMENT_AT.format("tasks.position")


class _Storage(NamedTuple):
    """How a kind of value is stored. None stays None, and so does a value without a function.

    Attributes:
        as_json: The same as ``read`` in SQL, for ``task_as_json``.
    """

    type: str
    write: Callable[[Any], object] | None = None
    read: Callable[[Any], object] | None = None
    as_json: str = "{}"
    select: str = "tasks.{}"


_STORAGES: Final[Mapping[Kind, _Storage]] = {
    Kind.TEXT: _Storage("TEXT"),
    Kind.COUNT: _Storage("INTEGER", lambda count: count or None),
    Kind.FLAG: _Storage(
        "INTEGER", lambda flag: flag or None, bool, "json(CASE WHEN {} THEN 'true' END)"
    ),
    Kind.ID: _Storage("BLOB", lambda uuid: packed_id(uuid) if uuid else None, id_text, _ID_TEXT),
    # Milliseconds before the moment of the row's position.
    Kind.MOMENT: _Storage("INTEGER", as_json=f"{_AT} - {{}} / 1e3"),
    Kind.SECONDS: _Storage(
        "INTEGER",
        lambda seconds: round(min(seconds, RUN_S_MAX) * 1e6),
        lambda us: us / 1e6,
        "{} / 1e6",
    ),
    Kind.BYTES: _Storage("INTEGER", lambda size: size // 1024, lambda kib: kib * 1024, "{} * 1024"),
    Kind.ROWS: _Storage(
        "TEXT", lambda rows: json.dumps(rows) if rows else None, tries_in, "json({})"
    ),
    Kind.LABEL: _Storage("TEXT", as_json="nullif({}, '')", select='labels."{}"'),
    Kind.SHARED_TEXT: _Storage(
        "INTEGER", text_id, select="(SELECT text FROM texts WHERE id = tasks.{})"
    ),
}

_STORED: Final = {name: each for name, each in FIELDS.items() if each.column}
_IN_TASKS: Final = {name: each for name, each in _STORED.items() if each.kind is not Kind.LABEL}

#: Zero is a value of these kinds. An empty value of any other kind is stored as null.
_MEASURES: Final = frozenset({Kind.MOMENT, Kind.SECONDS, Kind.BYTES})

#: The type of each column of ``tasks`` that stores a field.
TYPES: Final = {each.column: _STORAGES[each.kind].type for each in _IN_TASKS.values()}


def selected(name: str) -> str:
    """Return the SQL expression of a stored field."""
    return _STORAGES[_STORED[name].kind].select.format(_STORED[name].column)


# --- writing ------------------------------------------------------------------------------------


def columns_of(tasks: Sequence[TaskSnapshot]) -> dict[str, Sequence[Any]]:
    """Return the values of ``tasks`` by column, without the columns that have only nulls.

    Each null takes time in a statement, and most tasks have few of the fields.
    """
    all_values = zip(*map(astuple, tasks), strict=True)
    by_field = dict(zip(TaskSnapshot.__struct_fields__, all_values, strict=False))
    columns = {}
    for name, declaration in _IN_TASKS.items():
        values = by_field.get(name, ())
        if not any(values) and (declaration.kind not in _MEASURES or set(values) <= {None}):
            continue
        if name == "outer_group":  # null stands for the group itself
            own = [None if it.outer_group == it.group else it.outer_group for it in tasks]
            columns[declaration.column] = _written(declaration, own, tasks)
        else:
            columns[declaration.column] = _written(declaration, values, tasks)
    return columns


def _written(
    declaration: Field, values: Sequence[Any], tasks: Sequence[TaskSnapshot]
) -> Sequence[Any]:
    if declaration.kind is Kind.MOMENT:
        pairs = zip(tasks, values, strict=True)
        return [None if at is None else round((task.at - at) * 1000) for task, at in pairs]
    write = _STORAGES[declaration.kind].write
    return values if write is None else [None if it is None else write(it) for it in values]


# --- reading ------------------------------------------------------------------------------------

DUE: Final = "(SELECT due FROM due_times WHERE task = tasks.position)"

# A list needs the traceback for the place of a failure.
_LISTED: Final = [name for name, it in _STORED.items() if not it.is_for_lookups] + ["traceback"]
_DETAILED: Final = [name for name in _STORED if name not in _LISTED]

#: The columns of a task as ``snapshot`` reads them; ``DETAILS`` follow for a single task.
COLUMNS: Final = ", ".join(["tasks.position", DUE, *map(selected, _LISTED)])
DETAILS: Final = ", ".join(map(selected, _DETAILED))

#: The same with null for the values of a task, which are most of its size.
_BRIEF: Final = ["NULL" if name in VALUES else selected(name) for name in _LISTED]
BRIEF_COLUMNS: Final = ", ".join(["tasks.position", DUE, *_BRIEF])

#: The fields of a row after its position.
_READ: Final = ("due_at", *_LISTED, *_DETAILED)

#: The column of each field, if no task has a value there.
_BLANKS: Final = {name: repeat(value) for name, value in asdict(BLANK).items()}


def snapshot(row: Sequence[Any]) -> TaskSnapshot:
    return snapshots([row])[0]


def snapshots(rows: Sequence[Sequence[Any]]) -> list[TaskSnapshot]:
    """Return the tasks of rows of ``COLUMNS``, with or without ``DETAILS``.

    It works column by column, so the fields that no task has cost next to nothing.
    """
    if not rows:
        return []
    positions, *stored = zip(*rows, strict=True)
    times = list(map(moment_at, positions))
    fields: dict[str, Sequence[Any]] = {"at": times}
    for name, values in zip(_READ, stored, strict=False):
        if values.count(None) < len(values) or name in {"uuid", "name", "state"}:
            fields[name] = _read(name, values, times)
    states = zip(fields["state"], times, strict=True)
    fields["ended_at"] = [None if state in UNDER_WAY else at for state, at in states]
    if "traceback" in fields:
        failures = zip(fields["traceback"], fields["name"], strict=True)
        fields["place"] = [(text and location_in(text, name)) or None for text, name in failures]
    if "parent" in fields:  # an earlier release has stored a retry as its own parent
        pairs = zip(fields["parent"], fields["uuid"], strict=True)
        fields["parent"] = [None if parent == uuid else parent for parent, uuid in pairs]
    if len(stored) < len(_READ):
        fields.pop("traceback", None)
    in_order = [fields.get(name, blanks) for name, blanks in _BLANKS.items()]
    return list(map(TaskSnapshot, *in_order))


def _read(name: str, values: Sequence[Any], times: Sequence[float]) -> Sequence[Any]:
    kind = FIELDS[name].kind
    if kind is Kind.MOMENT:
        pairs = zip(times, values, strict=True)
        return [None if ms is None else at - ms / 1000 for at, ms in pairs]
    blank = getattr(BLANK, name)
    read = _STORAGES[kind].read
    if read is None:
        return [each or blank for each in values]
    return [blank if each is None or each == "" else read(each) for each in values]


def task_as_json() -> str:
    """Return the SQL expression of a row as the JSON of a ``TaskSnapshot``."""
    values = {
        name: _STORAGES[each.kind].as_json.format(selected(name)) for name, each in _STORED.items()
    }
    values["at"] = _AT
    values["due_at"] = _STORAGES[Kind.MOMENT].as_json.format(DUE)
    values["ended_at"] = f"CASE WHEN state NOT IN {tuple(sorted(UNDER_WAY))} THEN {_AT} END"
    pairs = ", ".join(f"'{name}', {value}" for name, value in values.items())
    return f"json_object({pairs})"
