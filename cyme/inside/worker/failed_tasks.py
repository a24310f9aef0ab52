"""Keeps the message of each task that fails for good, so that it can be run again as it was sent.

Laws:

* an error here is logged once, and does not affect the task;
* the body is kept byte for byte, and only the ids of its workflow are read from it;
* a message is kept with its queue, because its exchange may also lead to queues where it succeeded;
* the worker only puts a copy into its outbox, and does not touch a body that is too large.

On AMQP the copies are in queues, each as a line of JSON that describes how it was sent, and its
body. On Redis each is one JSON object, within the budget of ``cyme.worker_protocol.storage``. On a
relayed broker they are files in the local channel, in the same form as on AMQP. Other transports
keep nothing.

Celery's task that polls a chord succeeds when it finds the chord failed. Its message is kept then
too, because only it lists the members, and Celery needs it to send the callback later.
"""

from __future__ import annotations

import logging
import os
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any
from urllib.parse import quote

from celery import current_task
from celery.backends.base import Backend
from celery.exceptions import Reject
from kombu.utils.json import dumps

from cyme.inside.worker.announcement import attached_app
from cyme.inside.worker.deliveries import fields_of, note_queues, queue_of
from cyme.inside.worker.hooks import Hooks
from cyme.inside.worker.life.lifecycle import Life
from cyme.inside.worker.outbox.backlog import Backlog, Item, new_item
from cyme.inside.worker.outbox.copies import (
    COPIES_BYTES_MAX,
    STUCK_COPIES_BYTES_MAX,
    largest_share_first,
)
from cyme.inside.worker.outbox.outbox import outbox_of
from cyme.inside.worker.outbox.sender import Route, Sender
from cyme.inside.worker.spool import Spool
from cyme.inside.worker.storage.amqp_copies import AmqpCopies
from cyme.inside.worker.storage.redis_copies import RedisCopies
from cyme.inside.worker.workflows import outline_of
from cyme.worker_protocol import local_channel
from cyme.worker_protocol.failed_tasks import BYTES_MAX, INSTANCE_APP_VARIABLE, ROUTE_HEADER
from cyme.worker_protocol.rabbitmq import body_sent
from cyme.worker_protocol.storage.store import Copy
from cyme.worker_protocol.workflows import UNLOCK_TASK

logger = logging.getLogger(__name__)

#: Is ``0`` for the workers of a branch that keeps none; the application's own setting wins.
VARIABLE = "CYME_KEEP_FAILED_TASKS"
SETTING = "cyme_keep_failed_tasks"

#: The result of the task that polls a chord, by which the worker learns this from its pool.
CHORD_FAILED = "the chord has failed"

MESSAGE_BYTES_MAX = 1024 * 1024
#: Kombu has decompressed a body. Compressing a larger one again would stall the worker.
DECOMPRESSED_BYTES_MAX = 4 * MESSAGE_BYTES_MAX
#: The bounds in the local channel, whose files must fit into calls between branches.
FILES_MAX = 5_000
SPOOLED_BYTES_MAX = 192 * 1024

_ROUTES: dict[str, Callable[[Any], Route]] = {"amqp": AmqpCopies, "redis": RedisCopies}


def install(hooks: Hooks) -> None:
    """Make a starting worker keep the messages of failed tasks, unless that is switched off."""
    if not _is_wanted(hooks.app):
        return
    keeper = FailedTaskKeeper(hooks.worker, hooks.life)

    def on_failure(request: Any, exc_info: Any) -> None:
        exception = exc_info.exception
        # A rejected message is left to its queue.
        request.is_rejected = isinstance(getattr(exception, "exc", exception), Reject)

    # Celery sends this event only for final failures, not for retries or requeued tasks.
    def on_final_failure(request: Any, _fields: object) -> None:
        if not getattr(request, "is_rejected", False):
            keeper.keep(request)

    def on_success(request: Any, fields: dict[str, Any]) -> None:
        if request.type == UNLOCK_TASK and CHORD_FAILED in str(fields.get("result")):
            keeper.keep(request)

    note_queues(hooks)
    hooks.on_message(_restore_route)
    hooks.wrap(Backend, "chord_error_from_stack", _fail_chord)
    hooks.wrap(type(hooks.app.tasks[UNLOCK_TASK]), "run", _unlock)
    hooks.on_event(["task-succeeded"], on_success)
    hooks.extend_consumer(_Keeping, failed_task_keeper=keeper)
    hooks.after(partial(setattr, outbox_of(hooks), "copies", keeper.sender))
    hooks.on_failure(on_failure)
    hooks.on_event(["task-failed"], on_final_failure)


def _restore_route(consumer: Any, message: Any) -> bool:
    """Show a task that was sent again the exchange and routing key of its first delivery."""
    if message.headers and ROUTE_HEADER in message.headers:
        with suppress(TypeError, ValueError):  # no branch wrote it
            exchange, routing_key = message.headers.pop(ROUTE_HEADER)
            queue_of(consumer, message)  # the route may be what shows it
            message.delivery_info.update(exchange=exchange, routing_key=routing_key)
    return False


def _is_wanted(app: Any) -> bool:
    own = app.conf.get(SETTING)
    return os.environ.get(VARIABLE) != "0" if own is None else bool(own)


class _Keeping:
    """A mixin for Celery's ``Consumer``, at which other additions find the keeper."""

    failed_task_keeper: FailedTaskKeeper


class FailedTaskKeeper:
    """Makes the copies, for the broker from which the worker consumes.

    Attributes:
        sender: None if the copies are files, or if that broker keeps none.
    """

    def __init__(self, worker: Any, life: Life) -> None:
        self._worker = worker
        self._app = worker.app
        self._has_warned = False
        with self._app.connection_for_read() as connection:  # it is not opened
            self._driver = connection.get_transport_cls().driver_type
        self._backlog = Backlog(COPIES_BYTES_MAX, largest_share_first)
        self._spool: Spool | None = None
        self.sender: Sender | None = None
        if local_channel.VARIABLE in os.environ:
            self._spool = Spool(local_channel.FAILED, files_max=FILES_MAX, bytes_max=BYTES_MAX)
        elif self._driver in _ROUTES:
            route = _ROUTES[self._driver](self._app)
            self.sender = Sender("copies of failed tasks", self._backlog, route, life)

    def keep(self, request: Any) -> None:
        """Keep the message of a request that has failed for good; never raises."""
        # Celery reports a timed-out task twice.
        if getattr(request, "is_kept_by_cyme", False):
            return
        request.is_kept_by_cyme = True
        is_expected = getattr(request, "cyme_is_expected", False)
        self.keep_message(request.id, request.message, is_expected=is_expected)

    def keep_message(self, task_id: str, message: Any, *, is_expected: bool = False) -> None:
        """Keep a message under the id of its task; never raises."""
        try:
            self._keep(task_id, message, is_expected)
        except Exception:  # noqa: BLE001 - the worker goes on all the same
            self._warn_once("The message of a failed task could not be kept", exc_info=True)

    def _keep(self, task_id: str, message: Any, is_expected: bool) -> None:
        exchange = message.delivery_info.get("exchange") or ""
        if self._exchange_type(exchange) == "fanout":
            return  # a retry would make all workers run it
        about = {
            "id": task_id,
            "worker": self._worker.hostname,
            "queue": queue_of(self._worker.consumer, message),
            "is_expected": is_expected,
        }
        if app := attached_app():
            about["app"] = app
        elif app := os.environ.get(INSTANCE_APP_VARIABLE, ""):
            about["instance_app"] = app
        name = self._name_of(message)
        if self._spool:
            if data := _described(about, message, SPOOLED_BYTES_MAX):
                self._spool.add(data, suffix=quote(task_id, safe=""))
                self._spool.trim()
        elif self._driver == "amqp":
            if data := _described(about, message, MESSAGE_BYTES_MAX):
                self._put(new_item(name, task_id, data, len(data)))
        elif self._driver == "redis":
            if data := _entry(about, message, self._exchange_type(exchange)):
                copy = Copy(task_id, name, time.time(), data)
                self._put(new_item(name, task_id, copy, len(data)))
        else:
            self._warn_once(f"Messages of failed tasks are not kept on a {self._driver} broker")

    def _put(self, item: Item) -> None:
        assert self.sender is not None
        is_stuck = bool(self.sender.trouble.cause)
        self._backlog.bytes_max = STUCK_COPIES_BYTES_MAX if is_stuck else COPIES_BYTES_MAX
        self.sender.put(item)

    def _name_of(self, message: Any) -> str:
        """Return the name of a message's task. Unknown tasks share one, as their number is open."""
        with suppress(Exception):  # a refused message may contain anything
            return str(self._app.tasks[fields_of(message)["task"]].name)
        return ""

    def _exchange_type(self, name: str) -> str:
        queues = self._app.amqp.queues.consume_from.values()
        exchange_types = (queue.exchange.type for queue in queues if queue.exchange.name == name)
        return next(exchange_types, "direct")

    def _warn_once(self, what: str, *, exc_info: bool = False) -> None:
        if not self._has_warned:
            self._has_warned = True
            logger.warning("%s; this is logged only once", what, exc_info=exc_info)


def _is_too_large(task_id: str, size: int, bytes_max: int) -> bool:
    if size > bytes_max:
        logger.info("The message of the failed task %s is too large to be kept", task_id)
    return size > bytes_max


def _entry(about: dict[str, Any], message: Any, exchange_type: str) -> bytes | None:
    """Return a message as Redis keeps it; None if it is too large."""
    raw = message._raw  # noqa: SLF001 - as kombu keeps what is not acknowledged
    size = len(raw.get("body") or "") * 3 // 4  # it is in base64
    if _is_too_large(about["id"], size, MESSAGE_BYTES_MAX):
        return None
    kept = {"message": raw, "exchange_type": exchange_type, "other_queues": []}
    return bytes(dumps({**about, **_workflow_of(message), **kept}).encode())


def _described(about: dict[str, Any], message: Any, bytes_max: int) -> bytes | None:
    """Return a line that describes how a message was sent, and its body; None if too large."""
    if _is_too_large(about["id"], len(message.body), DECOMPRESSED_BYTES_MAX):
        return None
    body = body_sent(message)
    if _is_too_large(about["id"], len(body), bytes_max):
        return None
    described = {"application_headers", "content_type", "content_encoding"}
    sent = {
        **about,
        **_workflow_of(message),
        "at": time.time(),
        "exchange": message.delivery_info.get("exchange") or "",
        "routing_key": message.delivery_info.get("routing_key") or "",
        "content_type": message.content_type,
        "content_encoding": message.content_encoding,
        "headers": message.headers,
        "properties": {
            name: value
            for name, value in (message.properties or {}).items()
            if name not in described
        },
    }
    return bytes(dumps(sent).encode() + b"\n" + body)


def _workflow_of(message: Any) -> dict[str, Any]:
    """Return what waits for a task. A branch may be unable to decode the message itself."""
    outline = outline_of(message)
    if outline is None or not outline.chords:
        return {"is_in_chord": False}
    return {
        "is_in_chord": outline.own.name != UNLOCK_TASK,
        "chords": outline.chords,
        "later": [each.uuid for each in outline.later if each.uuid],
    }


def _fail_chord(original: Any, *args: Any, **kwargs: Any) -> Any:
    if current_task:
        current_task.request.update(cyme_has_failed_chord=True)
    return original(*args, **kwargs)


def _unlock(original: Any, task: Any, *args: Any, **kwargs: Any) -> Any:
    result = original(task, *args, **kwargs)
    return CHORD_FAILED if task.request.get("cyme_has_failed_chord") else result
