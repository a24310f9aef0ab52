"""Sends the task events of a busy worker in batches, because a message costs more than a task.

Celery sends its buffer of events on each pass of its event loop, which is about once for each
event. With a pool of greenlets it has no buffer.

Laws:

* a quiet worker sends each event as soon as Celery would;
* a busy worker sends an event within ``BATCH_WAIT_S``, so a killed one loses no older event;
* a task that can block the event loop (solo, gevent, eventlet) runs only after its start was sent;
* events keep their order, their times and their clocks, and no periodic heartbeat overtakes one;
* a batch is Celery's own message ``task.multi``, and Celery keeps it while the broker is away;
* a worker that stops or loses its connection sends its buffer, and returns to Celery's rules.
"""

from __future__ import annotations

import sys
import time
from collections import deque
from collections.abc import Iterator
from math import inf
from typing import Any

from celery import bootsteps, signals

from cyme.inside.worker.hooks import Hooks
from cyme.inside.worker.storage.unread_events import UnreadEvents

#: A worker is busy if it had this many task events within this many seconds. A task has three.
BUSY_EVENTS = 30
BUSY_WINDOW_S = 0.5

#: The longest that an event of a busy worker waits for others, in seconds.
BATCH_WAIT_S = 0.1

#: The limits of a batch: its events, and the characters of their ``_TEXTS``. Monitors decode a
#: message in one piece. An event with longer texts is a batch of its own.
EVENTS_MAX = 100
CHARS_MAX = 64 * 1024
_TEXTS = ("args", "kwargs", "result", "exception", "traceback")

_SOLO = "celery.concurrency.solo"


def install(hooks: Hooks) -> None:
    hooks.add_step("consumer", EventBatches)


class EventBatches(bootsteps.StartStopStep):  # type: ignore[misc]
    """A step that runs after each connect, which creates a new event dispatcher."""

    requires = ("celery.worker.consumer.events:Events",)

    def __init__(self, consumer: Any, **options: Any) -> None:
        super().__init__(consumer, **options)
        self._batcher: Batcher | None = None
        signals.heartbeat_sent.connect(self._before_heartbeat)

    def start(self, consumer: Any) -> None:
        # A worker that sends neither events nor heartbeats has no dispatcher. A worker without an
        # event loop has no timer that may use the dispatcher's connection.
        if consumer.event_dispatcher and (consumer.hub or consumer.pool.is_green):
            self._batcher = Batcher(consumer)
            self._batcher.start()

    def stop(self, _consumer: Any) -> None:
        batcher, self._batcher = self._batcher, None
        if batcher is not None:
            batcher.stop()

    shutdown = stop

    def _before_heartbeat(self, **_: object) -> None:
        """Send the waiting events, which monitors would add to the heartbeat's count of tasks."""
        if self._batcher is not None:
            self._batcher.flush()


class Batcher:
    """Decides when the buffer of one event dispatcher is sent, and sends it.

    Threads and signal handlers add events too. So ``_on_event`` leaves the timer and the connection
    to the event loop, where the worker has one.
    """

    def __init__(self, consumer: Any) -> None:
        self._dispatcher = dispatcher = consumer.event_dispatcher
        self._hub, self._timer = consumer.hub, consumer.timer
        self._tasks_can_block = consumer.pool.is_green or type(consumer.pool).__module__ == _SOLO
        self._events: list[dict[str, Any]] = dispatcher._group_buffer["task"]  # noqa: SLF001 - its buffer
        self._plain = dispatcher.buffer_group, dispatcher.buffer_limit, dispatcher.on_send_buffered
        self._moments = deque([-inf], maxlen=BUSY_EVENTS)
        self._is_timed = False
        self._unread = UnreadEvents(dispatcher.connection)

    def start(self) -> None:
        # Celery must not send the buffer when it is full. Before version 5.7, it drops the events
        # that other threads or greenlets add meanwhile.
        self._set_rules(frozenset({"task"}), sys.maxsize, self._on_event)

    def stop(self) -> None:
        self._set_rules(*self._plain)
        self.flush()

    def flush(self) -> None:
        """Send all events of the buffer. Those that the broker does not take, Celery keeps."""
        dispatcher = self._dispatcher
        with dispatcher.mutex:
            if dispatcher.producer is None:  # it is closed
                return
            # The events that other threads or greenlets add meanwhile wait for the next flush.
            for batch in batches_of(self._events[:]):
                dispatcher._publish(batch, dispatcher.producer, "task.multi")  # noqa: SLF001 - as its flush does
                del self._events[: len(batch)]
                self._unread.on_sent(len(batch))

    def _set_rules(self, groups: Any, limit: int, on_event: Any) -> None:
        dispatcher = self._dispatcher
        dispatcher.buffer_limit, dispatcher.on_send_buffered = limit, on_event
        dispatcher.buffer_group = groups

    def _on_event(self) -> None:
        now = time.monotonic()
        self._moments.append(now)
        if self._tasks_can_block and self._events and self._events[-1]["type"] == "task-started":
            self.flush()
        elif now - self._moments[0] > BUSY_WINDOW_S:
            self._soon(self.flush)
        elif not self._is_timed:
            self._is_timed = True
            self._soon(self._timer.call_after, BATCH_WAIT_S, self._on_timer)

    def _on_timer(self) -> None:
        self._is_timed = False  # first, so that an event during the flush sets the next timer
        self.flush()

    def _soon(self, call: Any, *arguments: object) -> None:
        if self._hub:
            self._hub.call_soon(call, *arguments)
        else:
            call(*arguments)


def batches_of(events: list[dict[str, Any]]) -> Iterator[list[dict[str, Any]]]:
    """Split events into batches within the limits."""
    batch: list[dict[str, Any]] = []
    chars = 0
    for event in events:
        event_chars = 0
        for name in _TEXTS:
            if name in event and isinstance(text := event[name], str):
                event_chars += len(text)
        if batch and (len(batch) >= EVENTS_MAX or chars + event_chars > CHARS_MAX):
            yield batch
            batch, chars = [], 0
        batch.append(event)
        chars += event_chars
    if batch:
        yield batch
