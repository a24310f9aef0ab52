"""Corrects the arguments in a kept message. All else in it stays, also the rest of its workflow.

A branch reads JSON and MessagePack, and never unpickles. It builds no date or decimal that a body
names, so such a value goes back as it came.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from typing import Any, Final, NamedTuple

import msgspec
from kombu.compression import decompress
from kombu.utils.json import loads

from cyme.base.greenlets.late_import import late_import
from cyme.base.text.urls import MASK
from cyme.brokers.task_interfaces import Corrected
from cyme.errors import InvalidRequest
from cyme.models.tasks import CallShape
from cyme.worker_protocol.arguments import HEADER_CHARS_MAX, is_same_text

#: Decoding a larger body would block the event loop.
BODY_BYTES_MAX: Final = 4 * 1024 * 1024

#: The fields that tie a task to others, in the headers or the body of either protocol.
_TIES: Final = ("group", "taskset", "parent_id", "chain", "chord", "callbacks")


class _Format(NamedTuple):
    read: Callable[[bytes], Any]
    write: Callable[[Any], bytes]
    as_sent: Callable[[bytes], Any]  # with the sender's dates and decimals


_FORMATS: Final = {
    "application/json": _Format(json.loads, lambda body: json.dumps(body).encode(), loads),
    "application/x-msgpack": _Format(
        msgspec.msgpack.decode, msgspec.msgpack.encode, msgspec.msgpack.decode
    ),
}


class Message(NamedTuple):
    headers: Mapping[str, Any]
    content_type: str
    body: bytes


def shape_of(message: Message) -> CallShape | None:
    """Return the shape of a message; None if a branch cannot correct it."""
    try:
        args, kwargs, rest = _parts(_FORMATS[message.content_type].read(_unpacked(message)))
    except Exception:  # noqa: BLE001 - the errors of the decoders have no common base class
        return None
    is_in_workflow = any(message.headers.get(each) or rest.get(each) for each in _TIES)
    return CallShape(count=len(args), names=tuple(map(str, kwargs)), is_in_workflow=is_in_workflow)


def corrected_message(message: Message, corrected: Corrected) -> Message:
    """Return a message that has a shape with other arguments, or raise ``InvalidRequest``."""
    form = _FORMATS[message.content_type]
    original = _unpacked(message)
    payload = form.read(original)
    args, kwargs, rest = _parts(payload)
    args = corrected.correction.positional(args)
    kwargs = corrected.correction.keywords(kwargs)
    if isinstance(payload, dict):  # Celery's first protocol
        payload = {**payload, "id": corrected.successor, "args": args, "kwargs": kwargs}
    else:
        payload = [args, kwargs, rest]
    try:
        body = form.write(payload)
    except (OverflowError, UnicodeError) as exc:
        raise InvalidRequest(f"The serializer of this task cannot carry a value: {exc}.") from exc
    headers = {name: value for name, value in message.headers.items() if name != "compression"}
    for name in ("id", "root_id"):
        if headers.get(name) == corrected.correction.uuid:
            headers[name] = corrected.successor
    headers |= _descriptions(headers, _as_sent(form, original), _as_sent(form, body))
    return Message(headers, message.content_type, body)


def corrected_copy(
    about: Mapping[str, Any], body: bytes, corrected: Corrected | None
) -> tuple[Mapping[str, Any], bytes]:
    """Correct a copy that consists of a description and a body, as on AMQP."""
    if corrected is None:
        return about, body
    message = corrected_message(Message(about["headers"], about["content_type"], body), corrected)
    properties = {**about["properties"], "correlation_id": corrected.successor}
    about = {**about, "headers": message.headers, "properties": properties}
    if queue := corrected.correction.queue:
        about |= {"queue": queue, "exchange": "", "routing_key": queue}
    return about, message.body


def _unpacked(message: Message) -> bytes:
    method = message.headers.get("compression")
    body: bytes = decompress(message.body, method) if method else message.body
    if len(body) > BODY_BYTES_MAX:
        raise ValueError("the body is too large")
    return body


def _parts(payload: object) -> tuple[list[Any], dict[str, Any], dict[str, Any]]:
    match payload:
        case [list(args), dict(kwargs), dict() | None as rest]:
            return args, kwargs, rest or {}
        case {"task": str()}:
            assert isinstance(payload, dict)
            return list(payload.get("args") or ()), dict(payload.get("kwargs") or {}), payload
    raise ValueError("the body is not that of a task")


def _as_sent(form: _Format, body: bytes) -> tuple[tuple[Any, ...], dict[str, Any]]:
    try:
        payload = form.as_sent(body)
    except (ValueError, TypeError, LookupError, ArithmeticError):  # a type of the application
        payload = form.read(body)
    args, kwargs, _ = _parts(payload)
    return tuple(args), kwargs


def _descriptions(
    headers: Mapping[str, Any], before: tuple[Any, Any], after: tuple[Any, Any]
) -> dict[str, str]:
    """Return ``argsrepr`` and ``kwargsrepr``. Arguments that the sender has hidden stay hidden."""
    saferepr = late_import("celery.utils.saferepr").saferepr
    args, kwargs = after
    masks = ((MASK,) * len(args), dict.fromkeys(kwargs, MASK))
    texts = {}
    for name, old, new, masked in zip(
        ("argsrepr", "kwargsrepr"), before, after, masks, strict=True
    ):
        if name in headers and repr(old) != repr(new):
            is_open = is_same_text(headers[name], saferepr(old, HEADER_CHARS_MAX))
            texts[name] = saferepr(new if is_open else masked, HEADER_CHARS_MAX)
    return texts
