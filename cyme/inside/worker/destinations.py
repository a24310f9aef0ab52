"""Makes a worker name the queues that its tasks send tasks to.

RabbitMQ does not list its queues. A branch would therefore never measure a queue that the code
chooses at run time, and would miss that no worker consumes from it. On Redis, the event shows which
app fills such a queue.

The event describes no task, so it changes no history and no count. Any process of the pool may send
a task, and only the main process has the outbox. So the names travel there through a pipe, and a
name that does not fit into it is left out.
"""

from __future__ import annotations

import logging
import os
import time
from functools import partial
from math import inf
from typing import Any

from cyme.inside.worker.error_texts import error_text
from cyme.inside.worker.hooks import Hooks
from cyme.inside.worker.life.lifecycle import LifecycleEvent
from cyme.inside.worker.life.pipe_reports import LinePipe, PipeReports
from cyme.worker_protocol import local_channel
from cyme.worker_protocol.commands import DESTINATION_EVENT

logger = logging.getLogger(__name__)

#: Within this many seconds, a process names each queue once, and at most this many queues.
DESTINATION_REPORT_PERIOD_S = 30.0
QUEUES_MAX = 20


def install(hooks: Hooks) -> None:
    app = hooks.app
    worker = hooks.worker
    if local_channel.VARIABLE in os.environ or not worker.task_events:
        return  # a branch searches a relayed broker for no queues
    pipe = LinePipe()
    reports = PipeReports(pipe, _send_names)

    def start(consumer: Any) -> None:
        reports.start(consumer)  # an error belongs to the addition whose module is in its traceback

    hooks.on(LifecycleEvent.CONSUMING, start)
    hooks.on(LifecycleEvent.CONSUMER_STOPPED, reports.stop)
    send = _Destinations(app, pipe).send
    # Celery builds its sender for the first task, from the settings of that moment.
    if "send_task_message" in vars(app.amqp):
        hooks.wrap(app.amqp, "send_task_message", send)
    else:
        hooks.wrap(app.amqp, "_create_task_sender", lambda create: partial(send, create()))


def _send_names(dispatcher: Any, names: list[str]) -> None:
    for name in names:
        dispatcher.send(DESTINATION_EVENT, queue=name)


class _Destinations:
    def __init__(self, app: Any, pipe: LinePipe) -> None:
        self._app = app
        self._pipe = pipe
        self._named: set[str] = set()
        self._began_at = -inf

    def send(self, original: Any, producer: Any, *args: Any, **options: Any) -> Any:
        result = original(producer, *args, **options)
        try:
            self._name(producer, options)
        except Exception as exc:  # noqa: BLE001 - the task is sent, so its sender must not fail
            logger.warning("Cyme: the event about a task's queue was not sent: %s", error_text(exc))
        return result

    def _name(self, producer: Any, options: dict[str, Any]) -> None:
        if (now := time.monotonic()) - self._began_at >= DESTINATION_REPORT_PERIOD_S:
            self._began_at = now
            self._named = set()
        queue = options.get("queue")
        name = getattr(queue, "name", queue)
        if not name or name in self._named or len(self._named) >= QUEUES_MAX:
            return
        if _needs_consumer(queue, options) and self._is_own(producer.connection):
            self._named.add(name)
            self._pipe.write(name)

    def _is_own(self, connection: Any) -> bool:
        """Return whether a connection leads to the worker's broker. A task may open another."""
        own = self._app.pool.connection
        # With a list of URLs, each connection may be at another of them.
        return bool(set(own.alt) & set(connection.alt)) or connection.as_uri() == own.as_uri()


def _needs_consumer(queue: Any, options: dict[str, Any]) -> bool:
    """Return False for a broadcast, and for a queue that only delays its messages."""
    arguments = getattr(queue, "queue_arguments", None) or {}
    expires = (
        getattr(queue, "message_ttl", None)
        or arguments.get("x-message-ttl")
        or options.get("expiration")
    )
    is_delay = expires and "x-dead-letter-exchange" in arguments
    return not (is_delay or getattr(queue, "alias", None))
