"""Reads the task in a message of a queue."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from typing import Any, Final

import msgspec

from cyme.base.text.arguments import VALUE_CHARS_MAX, Unmasked, arguments_in
from cyme.base.text.values import CUT, cut
from cyme.brokers.queues.readers import sent_at
from cyme.brokers.surveys import Needed
from cyme.models.open_tasks import OpenTask

#: A pass reads this many messages, and then lets other greenlets run.
PAGE: Final = 100

#: Decoding the arguments of a larger body would block the event loop.
BODY_BYTES_MAX: Final = 1024 * 1024


#: Masks lengthen a text, so longer arguments may be cut before a search reads them.
_WHOLE_CHARS_MAX: Final = VALUE_CHARS_MAX // 2


class _Headers(msgspec.Struct, gc=False):
    id: str
    task: str
    shadow: str | None = None
    retries: int = 0
    argsrepr: str | None = None
    kwargsrepr: str | None = None


class _Envelope(msgspec.Struct, gc=False):
    """The part of a message that decides whether it is needed. msgspec skips the rest quickly."""

    headers: _Headers


_decode_envelope = msgspec.json.Decoder(_Envelope).decode


def is_needed(message: bytes, queue: str, needed: Needed) -> bool:
    """Return whether a message, as kombu writes it to Redis, may be one of the needed ones."""
    if needed.names is None and not needed.word:
        return True
    try:
        headers = _decode_envelope(message).headers
    except (ValueError, RecursionError):  # Celery's first protocol has the task in the body
        return True
    has_name = needed.has_name(headers.task, headers.shadow)
    return (has_name and _may_have(needed.word, headers, queue)) or needed.has_id(headers.id)


def _may_have(word: str, headers: _Headers, queue: str) -> bool:
    if not word or headers.retries or not (headers.argsrepr and headers.kwargsrepr):
        return True
    text = f"{headers.id} {headers.task} {headers.shadow} {queue} "
    arguments = f"{headers.argsrepr} {headers.kwargsrepr}"
    if CUT in arguments or len(arguments) > _WHOLE_CHARS_MAX:
        return True
    return word in (text + arguments).lower()


def task_in(
    headers: Mapping[str, Any], properties: Mapping[str, Any], body: str | bytes, queue: str
) -> OpenTask | None:
    """Return the task in a message; None if it has none. A body is read only if it is JSON."""
    fields = headers
    groups = [headers.get("group")]
    if "task" not in headers:  # Celery's first protocol
        decoded = json_or_none(body)
        fields = decoded if isinstance(decoded, dict) else {}
        groups = [fields.get("group") or fields.get("taskset")]
    elif isinstance(body, bytes) and b'"group_id"' in body:
        groups += _groups_of_chain(json_or_none(body))
    uuid = fields.get("id") or properties.get("correlation_id")
    if not isinstance(uuid, str):
        return None
    return OpenTask(
        uuid,
        str(fields.get("task") or ""),
        queue,
        tuple(each for each in groups if isinstance(each, str)),
        sent_at=sent_at(headers),
        is_retry=bool(fields.get("retries")),
        unmasked=_arguments(headers, body),
        shadow=str(fields.get("shadow") or ""),
    )


def _arguments(headers: Mapping[str, Any], body: str | bytes) -> Unmasked:
    """Return the texts of the headers, or else of the body. A gap stands for what neither has.

    Senders in other languages and Celery's first protocol write no texts. An empty one is a
    sender's way to hide the arguments.
    """
    described = arguments_in(headers)
    has_args = headers.get("argsrepr") is not None
    has_kwargs = headers.get("kwargsrepr") is not None
    if has_args and has_kwargs:
        return described
    args, kwargs = _arguments_in_body(body)
    return Unmasked(
        described.args if has_args else args, described.kwargs if has_kwargs else kwargs
    )


def _arguments_in_body(body: str | bytes) -> tuple[str, str]:
    match json_or_none(body) if len(body) <= BODY_BYTES_MAX else None:
        case [args, kwargs, *_]:
            pass
        case dict(fields):
            args = fields.get("args")
            kwargs = fields.get("kwargs")
        case _:
            return CUT, CUT
    # PHP writes an empty mapping as a list, and Go an empty one as null.
    positional = tuple(args) if isinstance(args, list) else args or ()
    try:
        return cut(repr(positional), VALUE_CHARS_MAX), cut(repr(kwargs or {}), VALUE_CHARS_MAX)
    except RecursionError:
        return CUT, CUT


def _groups_of_chain(body: object) -> Iterator[object]:
    match body:
        case [_, _, {"chain": list(links)}]:
            for link in links:
                match link:
                    case {"options": {"group_id": group}}:
                        yield group


def json_or_none(text: str | bytes) -> object:
    try:
        try:
            return msgspec.json.decode(text)
        except ValueError:  # kombu also writes NaN and lone surrogates, which are no JSON
            return json.loads(text)
    except (ValueError, RecursionError):
        return None
