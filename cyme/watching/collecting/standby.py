"""Lets a listener with new settings replace one that works, so that each event is taken once.

This is a ``handover`` within one branch. The new listener subscribes, and then waits while the
broker keeps its events. The former one reads the earlier events and stops. The new one then skips
those that both have received.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from gevent.event import Event

from cyme.brokers.task_interfaces import EventSink
from cyme.models.task_events import TaskEvent, WorkerEvent

#: A new listener waits at most this many seconds for the former one to stop.
STANDBY_TIMEOUT_S: Final = 10.0


class StandbySink:
    """Stops a listener after its first attempt to connect, until ``may_go_on`` is set."""

    def __init__(self, sink: EventSink) -> None:
        self._sink = sink
        self.is_connected = False
        self.has_tried = Event()
        self.may_go_on = Event()

    def on_connected(self) -> None:
        self.is_connected = True
        self._stand_by()
        self._sink.on_connected()

    def on_lost(self, reason: str, *, is_refused: bool = False) -> None:
        self._stand_by()
        self._sink.on_lost(reason, is_refused=is_refused)

    def _stand_by(self) -> None:
        self.has_tried.set()
        self.may_go_on.wait(STANDBY_TIMEOUT_S)

    def shows_arguments(self, node: str) -> bool:
        return self._sink.shows_arguments(node)

    def note_app(self, worker: str, app: str) -> None:
        self._sink.note_app(worker, app)

    def take(self, events: Sequence[TaskEvent | WorkerEvent]) -> None:
        self._sink.take(events)

    def on_backlog(self, lag_s: float, fill: float) -> None:
        self._sink.on_backlog(lag_s, fill)

    def on_shed(self, events: int, *, is_by_broker: bool = False) -> None:
        self._sink.on_shed(events, is_by_broker=is_by_broker)

    def on_unreadable(self, messages: int) -> None:
        self._sink.on_unreadable(messages)
