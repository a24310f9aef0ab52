"""Keeps and reports the messages that a worker cannot run.

Celery discards a message when its task is not registered, its serializer is not accepted, or its
body or headers are invalid. Here the worker first keeps the message like that of a failed task, and
sends the events of a task that was received and failed. Celery then proceeds as usual.

On Redis, Kombu drops an item of a queue that is not a message at all, and the worker reconnects or
ends. Such an item gets an envelope here, so that it is refused in the same way.
"""

from __future__ import annotations

import json
import logging
import sys
from collections.abc import Mapping
from typing import Any
from uuid import uuid4

from celery.exceptions import InvalidTaskError
from kombu.exceptions import ContentDisallowed, DecodeError
from kombu.transport.virtual import Transport

from cyme.inside.strategies import has_own_strategy
from cyme.inside.worker.deliveries import fields_of, queue_of
from cyme.inside.worker.hooks import Hooks
from cyme.inside.worker.workflows import describe

logger = logging.getLogger(__name__)

#: The body of a task has its args, its kwargs, and the options of its workflow.
_BODY_PARTS = 3

#: The header of a message whose body is an item that had no envelope.
_BARE = "cyme_bare"
_NO_ENVELOPE = "the message is not JSON with the properties that Kombu adds"


def install(hooks: Hooks) -> None:
    hooks.extend_consumer(ReportedRefusals)
    hooks.on_message(_refuse_malformed)
    if redis := sys.modules.get("kombu.transport.redis"):  # it is loaded if the worker uses it
        hooks.wrap(redis, "loads", _json_or_text)
        hooks.wrap(Transport, "_deliver", _deliver_in_envelope)


def _json_or_text(loads: Any, text: Any) -> Any:
    try:
        return loads(text)
    except ValueError:
        return text


def _deliver_in_envelope(deliver: Any, transport: Any, item: Any, queue: str) -> Any:
    try:
        properties = item["properties"]
        route = properties["delivery_info"]
        has_envelope = (
            "delivery_tag" in properties and "exchange" in route and "routing_key" in route
        )
    except (KeyError, TypeError):
        has_envelope = False
    if not has_envelope:
        route = {"exchange": "", "routing_key": queue}
        item = {
            "body": json.dumps(item, default=str),
            "content-type": "application/json",
            "headers": {_BARE: True},
            "properties": {"delivery_tag": str(uuid4()), "delivery_info": route},
        }
    return deliver(transport, item, queue)


class ReportedRefusals:
    """A mixin for Celery's ``Consumer``, with the handlers by which it discards messages."""

    task_consumer: Any

    def on_unknown_task(self, body: Any, message: Any, exc: Exception) -> Any:
        _refuse(self, message, None)  # Celery reports this failure itself
        return super().on_unknown_task(body, message, exc)  # type: ignore[misc]

    def on_invalid_task(self, body: Any, message: Any, exc: Exception) -> Any:
        _refuse(self, message, _described(exc, "InvalidTaskError"))
        return super().on_invalid_task(body, message, exc)  # type: ignore[misc]

    def on_decode_error(self, message: Any, exc: Exception) -> Any:
        # Remote control has this handler too, and gets the commands of other applications.
        if message.channel is getattr(self.task_consumer, "channel", None):
            _refuse(self, message, _described(exc, "DecodeError"))
        return super().on_decode_error(message, exc)  # type: ignore[misc]

    def on_unknown_message(self, body: Any, message: Any) -> Any:
        _refuse(self, message, "UnknownMessage('the message is not a Celery task')")
        return super().on_unknown_message(body, message)  # type: ignore[misc]


def _refuse_malformed(consumer: Any, message: Any) -> bool:
    """Refuse a message of the wrong shape, on which Celery's handler would end the worker."""
    fault = _NO_ENVELOPE if _BARE in (message.headers or ()) else _fault_of(consumer, message)
    if fault:
        consumer.on_invalid_task(None, message, InvalidTaskError(fault))
    return bool(fault)


def _fault_of(consumer: Any, message: Any) -> str:
    """Return why a message of Celery's second protocol is no task; empty if it is one."""
    headers = message.headers or {}
    name = headers.get("task", "")
    task = consumer.app.tasks.get(name) if isinstance(name, str) else None
    if "task" not in headers or has_own_strategy(task):  # which may read messages of any shape
        return ""
    if not isinstance(name, str) or "id" not in headers:
        return "the message lacks the name or the id of its task"
    if name not in consumer.strategies:
        return ""
    try:
        payload = message.payload  # decoded once, and cached for Celery
    except (ContentDisallowed, DecodeError):
        return ""  # Celery meets the same error, and refuses the message
    is_whole = isinstance(payload, (list, tuple)) and len(payload) == _BODY_PARTS
    if is_whole or (isinstance(payload, Mapping) and "args" in payload):  # or a hybrid of protocols
        return ""
    return "the body is not a list of args, kwargs and options"


def _described(exc: Exception, kind: str) -> str:
    """Return an error as events carry it; its ``repr`` could contain the body."""
    return f"{'ContentDisallowed' if isinstance(exc, ContentDisallowed) else kind}({str(exc)!r})"


def _refuse(consumer: Any, message: Any, exception: str | None) -> None:
    """Keep a message and send its events; never raises."""
    report(consumer, message, exception, getattr(consumer, "failed_task_keeper", None))


def report(consumer: Any, message: Any, exception: str | None, keeper: Any = None) -> None:
    """Send the events of a message that has failed on this worker; never raises."""
    try:
        uuid, name = _identity_of(message)
        if keeper is not None:
            keeper.keep_message(uuid, message)
        events = consumer.event_dispatcher
        headers = message.headers or {}
        if not events:
            return
        task = {"uuid": uuid, "name": name, "queue": queue_of(consumer, message)}
        place: dict[str, Any] = {}
        describe(message, place)
        events.send(
            "task-received",
            cyme_type="task-received",  # a plain worker does not send these two
            args=_text(headers.get("argsrepr")),
            kwargs=_text(headers.get("kwargsrepr")),
            root_id=_text(headers.get("root_id")),
            parent_id=_text(headers.get("parent_id")),
            group_id=_text(headers.get("group")),
            **task,
            **place,
        )
        if exception is not None:
            events.send("task-failed", cyme_type="task-failed", exception=exception, **task)
    except Exception:  # the message is the user's and may contain anything; the worker must go on
        logger.exception("A message that cannot be run could not be reported")


def _identity_of(message: Any) -> tuple[str, str]:
    """Return the id and the name of a message's task. A message without an id is given one."""
    try:
        fields = fields_of(message)
    except Exception:  # noqa: BLE001 - the body cannot be decoded, which is why it is refused
        fields = {}
    uuid = _text(fields.get("id")) or _text(message.properties.get("correlation_id"))
    if not uuid:
        # The kept message has the id too, so that it keeps it when it is sent again.
        uuid = message.properties["correlation_id"] = str(uuid4())
    return uuid, _text(fields.get("task")) or ""


def _text(value: object) -> str | None:
    return value if isinstance(value, str) else None
