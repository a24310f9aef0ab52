"""Converts the fields of Celery's events into Cyme's events, and keeps each within its bounds."""

from __future__ import annotations

import math
from collections.abc import Callable
from datetime import datetime
from functools import lru_cache, partial
from typing import Any, Final

import msgspec

from cyme.base.text.arguments import VALUE_CHARS_MAX, Unmasked
from cyme.base.text.values import cut
from cyme.brokers.events.exceptions import exception_of
from cyme.brokers.events.own_states import own_state
from cyme.brokers.events.raw_events import RawEvent, RawStatement
from cyme.models.celery_versions import VERSION_CHARS_MAX
from cyme.models.names import worker_id_of
from cyme.models.running_workers import release_name
from cyme.models.task_events import (
    CONCLUDED,
    NAME_CHARS_MAX,
    NO_STATEMENT,
    NODE_CHARS_MAX,
    PLAN_CHARS_MAX,
    QUEUE_CHARS_MAX,
    QUEUED_URL_TASK,
    SUCCEEDED,
    UUID_CHARS_MAX,
    Follower,
    OwnState,
    Statement,
    TaskEvent,
    TaskEventKind,
    Usage,
    WorkerEvent,
    frames_of,
    moment_of,
    url_in,
    why_returned,
)
from cyme.worker_protocol.additions import STATED_QUEUES_MAX
from cyme.worker_protocol.cancelled_ids import is_tombstone
from cyme.worker_protocol.commands import (
    COPIED_RECEIPT,
    DESTINATION_EVENT,
    FREED_EVENT,
    IGNORED_EVENT,
    OWN_STATE_EVENT,
    PRIVATE_EVENT,
    REPEATED_RECEIPT,
    RETURNED_EVENT,
    TOMBSTONES_AN_EVENT,
    TYPES_AT_BROKER,
)

RETRIES_MAX: Final = 1_000_000
FOLLOWERS_MAX: Final = 50
IDENTITY_CHARS_MAX: Final = 32
USAGE_MAX: Final = 2**50
ETA_MAX: Final = 2**37  # in the year 6325, so that every reply can write it as a date

_KINDS: Final = {f"task-{kind}": kind for kind in TaskEventKind if kind not in CONCLUDED}
_OWN_TYPES: Final = {at_broker: own for own, at_broker in TYPES_AT_BROKER.items()}
_NAMES_WITHOUT_ARGUMENTS: Final = frozenset({None, QUEUED_URL_TASK})
_WORKER_EVENTS: Final = {"worker-online": True, "worker-heartbeat": True, "worker-offline": False}


class Sender(msgspec.Struct, frozen=True, gc=False):
    """The worker or the client that has sent an event."""

    node: str
    statement: Statement
    shows_arguments: bool


class Senders(dict[tuple[str, int | None, RawStatement | None], Sender]):
    """The senders of some messages, by host name, pid and statement. Each is asked about once.

    Args:
        shows_arguments: Takes a worker's id, and returns whether users may see the arguments of its
            tasks.
        note_app: Called with the id of a worker, and the app that it names or none.
    """

    def __init__(
        self, shows_arguments: Callable[[str], bool], note_app: Callable[[str, str], None]
    ) -> None:
        self._shows_arguments = shows_arguments
        self._note_app = note_app

    def __missing__(self, key: tuple[str, int | None, RawStatement | None]) -> Sender:
        hostname, pid, raw_statement = key
        stated = _statement(raw_statement) if raw_statement else NO_STATEMENT
        node = _shared(hostname[:NODE_CHARS_MAX])
        worker_id = worker_id_of(node, stated.identity or pid)
        self._note_app(worker_id, stated.app)  # first, because the app decides what is shown
        sender = self[key] = Sender(node, stated, self._shows_arguments(worker_id))
        return sender


@lru_cache(maxsize=1_024)  # a worker repeats it in each message
def _statement(raw: RawStatement) -> Statement:
    return Statement(
        identity=raw.identity[:IDENTITY_CHARS_MAX] if raw.identity.isalnum() else "",
        app=raw.app[:NAME_CHARS_MAX],
        group=release_name(raw.group),
        release=release_name(raw.release),
        queues=tuple(each[:QUEUE_CHARS_MAX] for each in raw.queues[:STATED_QUEUES_MAX]),
    )


@lru_cache(maxsize=4_096)
def _shared(label: str) -> str:
    """Return one object for equal names. That saves memory, and makes each lookup quicker."""
    return label


def event_of(
    raw: RawEvent, sender: Sender, now: float, text: Callable[[Any], Any]
) -> TaskEvent | WorkerEvent | None:
    """Return an event; None if it is of an unknown kind. ``text`` decodes a raw field."""
    kind = _KINDS.get(raw.type) or _renamed_kind(raw)
    at = moment_of(raw.timestamp, now)
    if kind is None:
        return _other_event(raw, sender.statement, sender.node, at, text)
    if not 1 <= len(raw.uuid) <= UUID_CHARS_MAX or raw.cyme_receipt == COPIED_RECEIPT:
        return None
    has_texts = raw.args or raw.result or raw.exception or raw.expired or raw.traceback
    event = TaskEvent(
        kind,
        raw.uuid,
        sender.node,
        at,
        runtime_s=raw.runtime and _positive(raw.runtime),
        retries=raw.retries and min(max(0, raw.retries), RETRIES_MAX),
        group=raw.group_id[:UUID_CHARS_MAX] if raw.group_id else "",
        pid=raw.pid,
        has_eta=bool(raw.eta),
        eta=_eta(raw.eta) if raw.eta else None,
        followers=_followers(raw) if raw.cyme_followers else (),
        usage=_usage(*raw.cyme_usage) if raw.cyme_usage else None,
        clock=raw.clock,
        is_expected=raw.cyme_expected,
        kept_alone_bytes=raw.cyme_kept and _usage(None, kept_kib=raw.cyme_kept).kept_bytes,
        unmasked=_unmasked(raw, kind, text, sender.shows_arguments) if has_texts else None,
        statement=sender.statement,
        is_repeated=raw.cyme_receipt == REPEATED_RECEIPT,
    )
    return event if raw.name is None else _named(event, raw, text)


def _renamed_kind(raw: RawEvent) -> TaskEventKind | None:
    """Give one of Cyme's events its own type back, and return its kind if it is about a task."""
    if raw.type == PRIVATE_EVENT:
        raw.type = raw.cyme_type
    elif raw.type in _OWN_TYPES:
        raw.type = _OWN_TYPES[raw.type]
    return _KINDS.get(raw.type)


def _other_event(
    raw: RawEvent, stated: Statement, node: str, at: float, text: Callable[[Any], Any]
) -> TaskEvent | WorkerEvent | None:
    if raw.type == RETURNED_EVENT:
        return _return(raw, at)
    if raw.type == OWN_STATE_EVENT or is_own_type(raw.type):
        state = _own_state(raw, text)
        return None if state is None else WorkerEvent(node, at, online=True, own_state=state)
    return _worker_event(raw, stated, node, at)


def is_own_type(name: str) -> bool:
    return name not in _KINDS and name.startswith("task-") and name not in TYPES_AT_BROKER


def _own_state(raw: RawEvent, text: Callable[[Any], Any]) -> OwnState | None:
    if raw.type == OWN_STATE_EVENT:
        return own_state(raw.uuid, raw.cyme_state, _text(raw.result, text))
    return own_state(raw.uuid, raw.type.partition("-")[2].upper(), raw.cyme_fields, raw.type)


def _unmasked(
    raw: RawEvent, kind: TaskEventKind, text: Callable[[Any], Any], is_shown: bool
) -> Unmasked | None:
    """Return the texts of an event that users may see; None if it has none."""
    args = kwargs = result = ""
    if is_shown and raw.args and (raw.cyme_task or raw.name) not in _NAMES_WITHOUT_ARGUMENTS:
        args = cut(_text(raw.cyme_args or raw.args, text), VALUE_CHARS_MAX)
        kwargs = cut(_text(raw.cyme_kwargs or raw.kwargs, text), VALUE_CHARS_MAX)
    if is_shown and kind is SUCCEEDED:
        result = cut(_text(raw.result, text), VALUE_CHARS_MAX)
    exception = exception_of(raw) if raw.exception or raw.expired else ""
    traceback = frames_of(raw.traceback) if raw.traceback else ""
    if args or kwargs or result or exception or traceback:
        return Unmasked(args, kwargs, result, exception, traceback)
    return None


def _return(raw: RawEvent, at: float) -> TaskEvent | None:
    """Return the event of a task that has returned from a dead worker, which ``worker`` names."""
    if not 1 <= len(raw.uuid) <= UUID_CHARS_MAX:
        return None
    node = str(raw.worker or raw.hostname)[:NODE_CHARS_MAX]
    return TaskEvent(
        TaskEventKind.REQUEUED,
        raw.uuid,
        node,
        at,
        name=(raw.name or "")[:NAME_CHARS_MAX],
        queue=(raw.queue or "")[:QUEUE_CHARS_MAX],
        returned=why_returned(node, str(raw.reason)),
        deaths=min(max(0, raw.deaths), RETRIES_MAX) if isinstance(raw.deaths, int) else 0,
    )


def _eta(text: object) -> float | None:
    try:
        moment = datetime.fromisoformat(str(text))
    except ValueError:
        return None
    return min(max(0.0, moment.timestamp()), ETA_MAX) if moment.tzinfo else None


def _followers(raw: RawEvent) -> tuple[Follower, ...]:
    return tuple(
        Follower(uuid[:UUID_CHARS_MAX], name[:NAME_CHARS_MAX], is_callback)
        for uuid, name, is_callback in raw.cyme_followers[:FOLLOWERS_MAX]
    )


def _usage(
    cpu_us: int | None, peak_kib: int | None = None, kept_kib: int | None = None, *_later: object
) -> Usage:
    """Read the figures of ``cyme.inside.worker.task_usage``. An impossible one is unknown."""
    return Usage(
        cpu_us / 1e6 if cpu_us is not None and 0 <= cpu_us < USAGE_MAX else None,
        peak_kib * 1024 if peak_kib is not None and 0 <= peak_kib < USAGE_MAX else None,
        kept_kib * 1024 if kept_kib is not None and abs(kept_kib) < USAGE_MAX else None,
    )


def _named(event: TaskEvent, raw: RawEvent, text: Callable[[Any], Any]) -> TaskEvent:
    """Add the fields that Celery reports when a task is sent or received."""
    name = _shared((raw.cyme_task or raw.name or "")[:NAME_CHARS_MAX])
    return msgspec.structs.replace(
        event,
        name=name,
        is_broadcast=raw.cyme_broadcast,
        shadow=raw.cyme_task and (raw.name or "")[:NAME_CHARS_MAX],
        queue=(raw.queue or "")[:QUEUE_CHARS_MAX],
        url=url_in(_text(raw.kwargs, text)) if name == QUEUED_URL_TASK else "",
        root="" if raw.root_id in (None, raw.uuid) else raw.root_id[:UUID_CHARS_MAX],
        parent=(raw.parent_id or "")[:UUID_CHARS_MAX],
        plan=raw.cyme_plan if len(raw.cyme_plan) <= PLAN_CHARS_MAX else "",
        outer_group=raw.cyme_outer_group[:UUID_CHARS_MAX],
        call=hash((bytes(raw.args), bytes(raw.kwargs))) if raw.parent_id and raw.args else 0,
    )


def _text(raw: msgspec.Raw, read: Callable[[Any], Any]) -> str:
    """Decode a raw field as a string; empty if it is missing or no string."""
    value = read(raw) if raw else ""
    return value if isinstance(value, str) else ""


def _worker_event(raw: RawEvent, stated: Statement, node: str, at: float) -> WorkerEvent | None:
    event = partial(WorkerEvent, node, at, pid=raw.pid, statement=stated)
    if raw.type == DESTINATION_EVENT and node and raw.queue:
        return event(online=True, sends_to=raw.queue[:QUEUE_CHARS_MAX])
    if raw.type == IGNORED_EVENT and node and raw.uuid:
        return event(online=True, ignored=raw.uuid[:UUID_CHARS_MAX])
    if raw.type == FREED_EVENT and node and (tombstones := _tombstones(raw)):
        return event(online=True, tombstones=tombstones)
    online = _WORKER_EVENTS.get(raw.type)
    if online is None or not node:
        return None
    active = None if raw.active is None else min(max(0, raw.active), RETRIES_MAX)
    release = release_name(raw.release or "")
    # Other implementations, such as those for Go or Rust, have versions of their own.
    celery = str(raw.sw_ver)[:VERSION_CHARS_MAX] if raw.sw_ident == "py-celery" else ""
    load = tuple(_positive(each) or 0.0 for each in (raw.loadavg or ())[:3])
    return event(
        online=online,
        active=active,
        period_s=_positive(raw.freq),
        release=release,
        load=load,
        is_start=raw.type == "worker-online",
        celery=celery,
        started=raw.processed,
        deep_s=None if raw.cyme_deep_until is None else raw.cyme_deep_until - raw.timestamp,
        clock=raw.clock,
        moved_s=at - raw.timestamp if 0 < raw.timestamp < ETA_MAX else 0.0,
    )


def _tombstones(raw: RawEvent) -> tuple[tuple[str, float], ...]:
    return tuple(
        (name, at / 1000)
        for name, at in raw.cyme_tombstones[:TOMBSTONES_AN_EVENT]
        if is_tombstone(name) and 0 < at < 1000 * ETA_MAX
    )


def _positive(number: float | None) -> float | None:
    return number if number is not None and math.isfinite(number) and number >= 0 else None
