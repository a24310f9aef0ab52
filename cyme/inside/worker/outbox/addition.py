"""The addition ``event-outbox``: a dispatcher of events that has no connection.

Laws:

* an event has the fields and the routing key that Celery gives it, and events keep their order;
* a quiet worker sends each event at once;
* a busy worker sends an event within ``BATCH_WAIT_S``, because a message costs more than a task;
* where senders are greenlets, a task's start is written before the task can block them;
* only the latest heartbeat waits, so no monitor gets a series of old ones.
"""

from __future__ import annotations

import logging
import os
import time
from collections import deque
from math import inf
from typing import Any

from celery.events import Event, EventDispatcher, group_from
from celery.utils.time import utcoffset
from celery.worker.consumer import Events

from cyme.inside.worker.error_texts import error_text
from cyme.inside.worker.hooks import Hooks, Points
from cyme.inside.worker.life.lifecycle import LifecycleEvent
from cyme.inside.worker.native_threads import has_greenlets
from cyme.inside.worker.outbox.backlog import Backlog, Item
from cyme.inside.worker.outbox.event_routes import EventsToBroker, EventsToFiles
from cyme.inside.worker.outbox.events import EVENTS_BYTES_MAX, item_of, revealed, successes_first
from cyme.inside.worker.outbox.outbox import Outbox, outbox_of
from cyme.inside.worker.outbox.sender import Route, Sender
from cyme.inside.worker.spool import EventSpool
from cyme.worker_protocol import local_channel
from cyme.worker_protocol.commands import PRIVATE_EVENT

logger = logging.getLogger(__name__)

#: A worker is busy if it had this many task events within this many seconds. A task has three.
BUSY_EVENTS = 30
BUSY_WINDOW_S = 0.5

#: The longest that an event of a busy worker waits for others, in seconds.
BATCH_WAIT_S = 0.1

#: The longest that a task which can block its worker waits for the event of its start, in seconds.
START_EVENT_WAIT_S = 0.02
#: Among greenlets, ``task-received`` waits this many seconds, to travel with ``task-started``.
RECEIPT_WAIT_S = 0.005

#: An identity is random, because containers have the same pids. It only tells namesakes apart.
IDENTITY_BYTES = 6

_OFFLINE = "worker-offline"


def install(hooks: Hooks) -> None:
    with hooks.app.connection_for_read() as connection:  # it is not opened
        driver = connection.get_transport_cls().driver_type
    # On any other broker, Cyme has not switched the events on.
    if driver in {"amqp", "redis"} or local_channel.VARIABLE in os.environ:
        start = _Start(
            outbox_of(hooks), hooks.points, driver, can_tasks_block=hooks.can_tasks_block
        )
        hooks.wrap(Events, "start", start.on_connected)
        hooks.on(LifecycleEvent.STOPPING, start.on_stopping)


class _Start:
    """Takes the place of Celery's boot step, which opens a connection for a new dispatcher."""

    def __init__(
        self, outbox: Outbox, points: Points, driver: str, *, can_tasks_block: bool
    ) -> None:
        self._outbox = outbox
        self._points = points
        self._driver = driver
        self._can_tasks_block = can_tasks_block
        self._dispatcher: OutboxDispatcher | None = None

    def on_stopping(self, _worker: Any) -> None:
        """Without heartbeats, Celery announces no shutdown, which would then look like a death."""
        dispatcher = self._dispatcher
        if dispatcher is not None and not dispatcher.cyme_timing.has_beaten:
            dispatcher.cyme_timing.put(dispatcher.event_of(PRIVATE_EVENT, cyme_type=_OFFLINE))

    def on_connected(self, _original: Any, _step: Any, consumer: Any) -> None:
        if consumer.event_dispatcher is None:
            consumer.event_dispatcher = self._new_dispatcher(consumer)
        # The steps that start after each connect add their callbacks again.
        consumer.event_dispatcher.on_enabled.clear()
        consumer.event_dispatcher.on_disabled.clear()

    def _new_dispatcher(self, consumer: Any) -> Any:
        # The application's own class comes first, so it can still change or drop an event.
        bases = (consumer.app.events.Dispatcher, OutboxDispatcher)
        dispatcher = type("EventDispatcher", bases, {})(
            consumer.app.connection_for_read(),  # it is not opened, and only shows the transport
            hostname=consumer.hostname,
            groups=None if consumer.controller.task_events else ["worker"],
        )
        dispatcher.connection = None  # or the consumer would keep it alive
        self._points.identity = self._points.identity or os.urandom(IDENTITY_BYTES).hex()
        wait_for_copies = self._outbox.wait_for_copies
        life = self._points.life
        self._outbox.events = [
            Sender(
                "events", Backlog(EVENTS_BYTES_MAX, successes_first), route, life, wait_for_copies
            )
            for route in self._routes(consumer, dispatcher)
        ]
        dispatcher.cyme_timing = Timing(self._outbox, can_tasks_block=self._can_tasks_block)
        self._dispatcher = dispatcher
        return dispatcher

    def _routes(self, consumer: Any, dispatcher: Any) -> list[Route]:
        # Celery sends lists only from a worker with an event loop, and monitors rely on its keys.
        to_broker = EventsToBroker(dispatcher, self._points, sends_lists=bool(consumer.hub))
        if local_channel.VARIABLE not in os.environ:
            return [to_broker]
        to_files = EventsToFiles(EventSpool().write)
        # On Redis, other monitors may listen.
        return [to_files, to_broker] if self._driver == "redis" else [to_files]


class OutboxDispatcher(EventDispatcher):  # type: ignore[misc]
    """Lasts as long as the worker, so a task that outlasts a reconnect keeps its events."""

    cyme_timing: Timing

    def send(
        self,
        type: str,  # noqa: A002 - Celery's name
        blind: bool = False,
        retry: bool = False,  # noqa: ARG002 - the sender always retries
        retry_policy: object = None,  # noqa: ARG002
        **fields: Any,
    ) -> None:
        if not self.enabled or (self.groups and group_from(type) not in self.groups):
            return
        clock = None if blind else self.clock.forward()
        self.cyme_timing.put(self.event_of(type, clock=clock, **fields))

    def event_of(self, kind: str, /, **fields: Any) -> dict[str, Any]:
        usual = {"hostname": self.hostname, "utcoffset": utcoffset(), "pid": self.pid}
        event: dict[str, Any] = Event(kind, **usual, **fields)
        return event


class Timing:
    """Puts events into the outbox, and decides how long each may wait there for others."""

    def __init__(self, outbox: Outbox, *, can_tasks_block: bool) -> None:
        self._outbox = outbox
        self._can_tasks_block = can_tasks_block
        self._has_greenlets = has_greenlets()
        self._moments = deque([-inf], maxlen=BUSY_EVENTS)
        self._heartbeat: Item | None = None
        self._is_offline = False
        self.has_beaten = False

    def put(self, event: dict[str, Any]) -> None:
        kind = event["type"]
        if kind in {"worker-online", _OFFLINE}:
            self.has_beaten = True
            self._is_offline = kind == _OFFLINE
        elif kind == "worker-heartbeat" and self._is_offline:
            return  # gevent's timer fires once more, and the shutdown would then look like a crash
        senders = self._outbox.events
        try:
            item = item_of(event)
        except Exception as exc:  # noqa: BLE001 - an application's event may contain anything
            logger.warning("Cyme: an event %s cannot be sent: %s", kind, error_text(exc))
            senders[0].give_up(kind)
            return
        if kind == "worker-heartbeat":
            self._replace_heartbeat(item)
        is_busy = kind.startswith("task-") and self._is_busy_with_one_more()
        for sender in senders:
            sender.put(item, delay_s=self._delay_s(kind, is_busy=is_busy))
        if kind != "task-started":
            return
        if self._has_greenlets:
            senders[0].yield_to(item, START_EVENT_WAIT_S)
        elif self._can_tasks_block and not is_busy:
            senders[0].wait_for(item, START_EVENT_WAIT_S)

    def reveal(self, kind: str, task_id: str) -> bool:
        """Let other monitors see a hidden event that still waits; return whether it did wait."""
        # Only the last sender can reach them.
        return self._outbox.events[-1].amend(kind, task_id, revealed)

    def _delay_s(self, kind: str, *, is_busy: bool) -> float:
        if self._has_greenlets and kind == "task-started":
            return 0.0
        if is_busy and self._outbox.does_batch:
            return BATCH_WAIT_S
        return RECEIPT_WAIT_S if self._has_greenlets and kind == "task-received" else 0.0

    def _is_busy_with_one_more(self) -> bool:
        now = time.monotonic()
        self._moments.append(now)
        return now - self._moments[0] <= BUSY_WINDOW_S

    def _replace_heartbeat(self, item: Item) -> None:
        if self._heartbeat is not None:
            for sender in self._outbox.events:
                sender.withdraw(self._heartbeat)
        self._heartbeat = item
