"""An event as it is on the wire, and what can be saved of one whose fields have odd types."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from typing import Any, Final
from uuid import UUID

import msgspec

_IDS: Final = ("uuid", "root_id", "parent_id", "group_id")


class RawStatement(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A list on the wire, to which later versions may append."""

    identity: str
    app: str
    group: str
    release: str
    queues: tuple[str, ...]


class RawEvent(msgspec.Struct, gc=False):
    """An event on the wire, with only the fields that Cyme reads."""

    type: str
    hostname: str = ""
    timestamp: float = 0.0
    uuid: str = ""
    name: str | None = None
    queue: str | None = None
    runtime: float | None = None
    exception: str | None = None
    retries: int | None = None
    root_id: str | None = None
    parent_id: str | None = None
    group_id: str | None = None
    traceback: str | None = None
    args: msgspec.Raw = msgspec.Raw()
    kwargs: msgspec.Raw = msgspec.Raw()
    result: msgspec.Raw = msgspec.Raw()
    cyme_args: msgspec.Raw = msgspec.Raw()
    cyme_kwargs: msgspec.Raw = msgspec.Raw()
    active: int | None = None
    freq: float | None = None
    pid: int | None = None
    clock: int = 0
    processed: int | None = None
    loadavg: tuple[float, ...] | None = None
    release: str | None = None
    eta: Any = None
    expired: Any = None
    cyme_statement: RawStatement | None = None
    cyme_type: str = ""
    cyme_task: str = ""
    cyme_broadcast: bool = False
    cyme_receipt: str = ""
    cyme_tombstones: tuple[tuple[str, int], ...] = ()
    cyme_state: str = ""
    cyme_fields: str = ""  # the decoder fills it in
    cyme_followers: tuple[tuple[str, str, bool], ...] = ()
    cyme_expected: bool = False
    cyme_plan: str = ""
    cyme_outer_group: str = ""
    cyme_usage: tuple[int | None, ...] = ()
    cyme_kept: int | None = None
    cyme_deep_until: float | None = None
    worker: Any = None
    reason: Any = None
    deaths: Any = None
    sw_ident: Any = None
    sw_ver: Any = None


def salvaged(item: object) -> RawEvent | None:
    """Return an event without its fields of a wrong type; None if the item is no event."""
    if not isinstance(item, dict) or not isinstance(item.get("type"), str):
        return None
    fields = {name: item[name] for name in RawEvent.__struct_fields__ if name in item}
    fields |= {name: _id_text(fields[name]) for name in _IDS if name in fields}
    if raw := _converted(fields):
        return raw
    kind = {"type": item["type"]}
    return _converted({name: it for name, it in fields.items() if _converted({name: it} | kind)})


def _converted(fields: Mapping[str, object]) -> RawEvent | None:
    try:
        return msgspec.json.decode(msgspec.json.encode(fields), type=RawEvent)
    except (ValueError, TypeError, RecursionError):
        return None


def _id_text(value: object) -> object:
    """Return an id as a text. A sender may choose a number, or a UUID as Kombu encodes it."""
    match value:
        case int():
            return str(value)
        case {"__type__": "uuid", "__value__": {"hex": str(digits)}}:
            with suppress(ValueError):
                return str(UUID(digits))
    return value
