"""Adapts a worker to Amazon SQS: its direct queue, its stop, and failed requests.

* The application may have ``predefined_queues``, or a user who may not create queues. The worker
  then lists its direct queue, and does not ask SQS for it.
* Without an event loop, Kombu waits for one queue after the other, by default for ten seconds. So
  does version 5.5 inside its event loop. An empty direct queue would add that time to each batch of
  tasks from the other queues.
* With an event loop, a stopping worker abandons its open requests. SQS may still answer them, and
  then hides those tasks for the whole visibility timeout (celery#8875).
* A request also stays open when its consumer is cancelled. Before version 5.7, its answer ends the
  worker. If the consumer is added again in time, Kombu polls that queue twice as often.
* Kombu never treats a failed request of the event loop as a lost connection. In version 5.7, one
  timeout or server error ends the worker.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Callable
from queue import Empty
from typing import Any

import kombu
from celery.exceptions import WorkerShutdown
from celery.worker import state
from kombu.transport import get_transport_cls

from cyme.inside.sqs_errors import is_refused
from cyme.inside.worker.hooks import Hooks

logger = logging.getLogger(__name__)

#: Where a request blocks, the direct queue is read this often and for this long, in seconds.
READ_PERIOD_S = 20.0
READ_S = 1

#: SQS may answer this many seconds after the wait of a request has ended.
ANSWER_S = 3.0

#: A worker counts as disconnected after this many failed requests in a row, until one succeeds or
#: it has made none for this many seconds. Kombu gives up a request after 30 seconds.
FAILURES_MAX = 3
FAILURE_KEPT_S = 60.0


def blocks_event_loop() -> bool:
    return bool(kombu.VERSION[:2] == (5, 5))


def install(hooks: Hooks) -> Callable[[], bool]:
    """Return a function that shows whether the worker reaches SQS."""
    channel = get_transport_cls("sqs").Channel
    direct = _DirectQueue(f"dq.{hooks.worker.hostname.partition('@')[0]}")
    hooks.wrap(channel, "queue_declare", direct.declare)
    hooks.wrap(channel, "basic_consume", direct.consume)
    hooks.wrap(channel, "_get_bulk", direct.read)
    if not hasattr(channel, "_release_messages"):
        hooks.wrap(channel, "_on_messages_ready", _deliver_or_release)
    polls = _OpenPolls()
    hooks.wrap(channel, "_get_async", polls.begin)
    hooks.wrap(channel, "_on_messages_ready", polls.end)
    hooks.wrap(state, "maybe_shutdown", polls.maybe_shutdown)
    if blocks_event_loop():  # around ``polls.begin``, because it may make no request
        hooks.wrap(channel, "_get_async", direct.read_in_loop)
    failures = _FailedPolls()
    hooks.wrap(channel, "_on_messages_ready", failures.on_answer)
    return failures.is_connected


class _DirectQueue:
    def __init__(self, name: str) -> None:
        self._name = name
        self._is_forbidden = False
        self._due_at = 0.0

    def declare(self, original: Any, channel: Any, queue: str, *args: Any, **kwargs: Any) -> Any:
        if queue == self._name and self._is_forbidden:
            return None
        try:
            return original(channel, queue, *args, **kwargs)
        except Exception as exc:
            if queue != self._name or not is_refused(exc):
                raise
            logger.info("This worker runs without its direct queue %s: %s", queue, exc)
            self._is_forbidden = True
            return None

    def consume(self, original: Any, channel: Any, queue: str, *args: Any, **kwargs: Any) -> Any:
        if queue == self._name and self._is_forbidden:
            return None
        return original(channel, queue, *args, **kwargs)

    def read(self, original: Any, channel: Any, queue: str, *args: Any, **kwargs: Any) -> Any:
        if queue != self._name:
            return original(channel, queue, *args, **kwargs)
        if time.monotonic() < self._due_at:
            raise Empty
        usual_s, channel.wait_time_seconds = channel.wait_time_seconds, READ_S
        try:
            return original(channel, queue, *args, **kwargs)
        except Empty:
            self._due_at = time.monotonic() + READ_PERIOD_S
            raise
        finally:
            channel.wait_time_seconds = usual_s

    def read_in_loop(self, original: Any, channel: Any, queue: str, *args: Any, **kw: Any) -> Any:
        if queue != self._name:
            return original(channel, queue, *args, **kw)
        if time.monotonic() < self._due_at:
            return channel.hub.call_later(READ_S, channel._loop1, queue)  # noqa: SLF001 - as after an answer
        taken, usual_s = len(channel.qos._delivered), channel.wait_time_seconds  # noqa: SLF001
        channel.wait_time_seconds = READ_S
        try:
            return original(channel, queue, *args, **kw)
        finally:
            channel.wait_time_seconds = usual_s
            if len(channel.qos._delivered) == taken:  # noqa: SLF001 - nothing else shows it
                self._due_at = time.monotonic() + READ_PERIOD_S


def _deliver_or_release(original: Any, channel: Any, url: str, queue: str, answer: Any) -> Any:
    if queue in channel._active_queues:  # noqa: SLF001 - nothing else shows it
        return original(channel, url, queue, answer)
    try:
        for message in answer.get("Messages") or ():
            channel.sqs(queue=channel.canonical_queue_name(queue)).change_message_visibility(
                QueueUrl=url, ReceiptHandle=message["ReceiptHandle"], VisibilityTimeout=0
            )
    except Exception as exc:  # noqa: BLE001 - they return after the visibility timeout
        logger.warning("Messages of the queue %s could not be returned: %s", queue, exc)
    return None


class _OpenPolls:
    """Allows one open request for each queue, and delays a warm stop until SQS has answered it.

    The worker then returns those tasks at once.
    """

    def __init__(self) -> None:
        self._until: dict[tuple[object, str], float] = {}  # by channel and queue
        self._is_stopping = False

    def begin(self, original: Any, channel: Any, queue: str, *args: Any, **kwargs: Any) -> Any:
        now = time.monotonic()
        self._until = {key: until for key, until in self._until.items() if until > now}
        if self._is_stopping or (channel, queue) in self._until:
            return None
        self._until[channel, queue] = now + channel.wait_time_seconds + ANSWER_S
        return original(channel, queue, *args, **kwargs)

    def end(self, original: Any, channel: Any, url: str, queue: str, answer: Any) -> Any:
        self._until.pop((channel, queue), None)
        return original(channel, url, queue, answer)

    def maybe_shutdown(self, original: Any) -> None:
        try:
            original()
        except WorkerShutdown:
            self._is_stopping = True
            if time.monotonic() >= max(self._until.values(), default=0.0):
                raise


class _FailedPolls:
    """Polls again after a failure. A reconnect would deliver the running tasks a second time."""

    def __init__(self) -> None:
        self._in_a_row = 0
        self._last_at = 0.0

    def on_answer(self, original: Any, channel: Any, url: str, queue: str, answer: Any) -> Any:
        has_failed = isinstance(answer, list)  # Kombu passes an empty one
        self._in_a_row = self._in_a_row + 1 if has_failed else 0
        self._last_at = time.monotonic()
        if self._in_a_row == FAILURES_MAX:
            logger.warning("SQS fails or does not answer. This worker keeps asking for tasks.")
        return original(channel, url, queue, {} if has_failed else answer)

    def is_connected(self) -> bool:
        return self._in_a_row < FAILURES_MAX or time.monotonic() - self._last_at > FAILURE_KEPT_S
