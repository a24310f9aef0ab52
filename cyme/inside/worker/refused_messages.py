"""Keeps and reports the messages that a worker cannot run.

Celery discards a message when its task is not registered, its serializer is not accepted, or its
body or headers are invalid. Here the worker first keeps the message like that of a failed task, and
sends the events of a task that was received and failed. Celery then proceeds as usual.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping
from typing import Any
from uuid import uuid4

from celery.exceptions import InvalidTaskError
from celery.worker.consumer import Consumer
from kombu.exceptions import ContentDisallowed, DecodeError

from cyme.inside.worker.deliveries import queue_of

logger = logging.getLogger(__name__)

#: The body of a task has its args, its kwargs, and the options of its workflow.
_BODY_PARTS = 3


def keep_refused_messages(_app: Any) -> None:
    """Wrap the handlers by which Celery's consumer discards messages."""
    on_unknown_task, on_invalid_task = Consumer.on_unknown_task, Consumer.on_invalid_task
    on_decode_error, on_unknown_message = Consumer.on_decode_error, Consumer.on_unknown_message

    def unknown_task(self: Any, body: Any, message: Any, exc: Exception) -> Any:
        _refuse(self, message, None)  # Celery reports this failure itself
        return on_unknown_task(self, body, message, exc)

    def invalid_task(self: Any, body: Any, message: Any, exc: Exception) -> Any:
        _refuse(self, message, _described(exc, "InvalidTaskError"))
        return on_invalid_task(self, body, message, exc)

    def decode_error(self: Any, message: Any, exc: Exception) -> Any:
        _refuse(self, message, _described(exc, "DecodeError"))
        return on_decode_error(self, message, exc)

    def unknown_message(self: Any, body: Any, message: Any) -> Any:
        _refuse(self, message, "UnknownMessage('the message is not a Celery task')")
        return on_unknown_message(self, body, message)

    Consumer.on_unknown_task, Consumer.on_invalid_task = unknown_task, invalid_task
    Consumer.on_decode_error, Consumer.on_unknown_message = decode_error, unknown_message
    Consumer.create_task_handler = _guarding(Consumer.create_task_handler)


def _guarding(create_task_handler: Callable[..., Any]) -> Callable[..., Any]:
    """Refuse messages of the wrong shape, on which Celery's handler would end the worker."""

    def create_guarded_handler(self: Any, *args: Any, **kwargs: Any) -> Any:
        handle = create_task_handler(self, *args, **kwargs)

        def on_task_received(message: Any) -> Any:
            fault = _fault_of(self, message)
            if fault:
                return self.on_invalid_task(None, message, InvalidTaskError(fault))
            return handle(message)

        return on_task_received

    return create_guarded_handler


def _fault_of(consumer: Any, message: Any) -> str:
    """Return why a message of Celery's second protocol is no task; empty if it is one."""
    headers = message.headers or {}
    if "task" not in headers:
        return ""
    if not isinstance(headers["task"], str) or "id" not in headers:
        return "the message lacks the name or the id of its task"
    if headers["task"] not in consumer.strategies:
        return ""
    try:
        payload = message.payload  # decoded once, and cached for Celery
    except (ContentDisallowed, DecodeError):
        return ""  # Celery meets the same error, and refuses the message
    is_hybrid = isinstance(payload, Mapping) and "args" in payload
    if is_hybrid or (isinstance(payload, (list, tuple)) and len(payload) == _BODY_PARTS):
        return ""
    return "the body is not a list of args, kwargs and options"


def _described(exc: Exception, kind: str) -> str:
    """Return an error as events carry it; its ``repr`` could contain the body."""
    return f"{'ContentDisallowed' if isinstance(exc, ContentDisallowed) else kind}({str(exc)!r})"


def _refuse(consumer: Any, message: Any, exception: str | None) -> None:
    """Keep a message and send its events; never raises."""
    try:
        uuid, name = _identity_of(message)
        keeper = getattr(consumer, "failed_task_keeper", None)
        if keeper is not None:
            keeper.keep_message(uuid, message)
        events, headers = consumer.event_dispatcher, message.headers or {}
        if not events:
            return
        task = {"uuid": uuid, "name": name, "queue": queue_of(consumer, message)}
        events.send(
            "task-received",
            args=_text(headers.get("argsrepr")),
            kwargs=_text(headers.get("kwargsrepr")),
            root_id=_text(headers.get("root_id")),
            parent_id=_text(headers.get("parent_id")),
            group_id=_text(headers.get("group")),
            **task,
        )
        if exception is not None:
            events.send("task-failed", exception=exception, **task)
    except Exception:  # the message is the user's and may hold anything; the worker must go on
        logger.exception("A message that cannot be run could not be reported")


def _identity_of(message: Any) -> tuple[str, str]:
    """Return the id and the name of a message's task. A message without an id is given one."""
    fields = message.headers or {}
    if "task" not in fields:
        # Celery's first protocol has both in the body, which Celery has tried to decode by now.
        decoded = getattr(message, "_decoded_cache", None)
        fields = decoded if isinstance(decoded, Mapping) else {}
    uuid = _text(fields.get("id")) or _text(message.properties.get("correlation_id"))
    if not uuid:
        # The kept message has the id too, so that it keeps it when it is sent again.
        uuid = message.properties["correlation_id"] = str(uuid4())
    return uuid, _text(fields.get("task")) or ""


def _text(value: object) -> str | None:
    return value if isinstance(value, str) else None
