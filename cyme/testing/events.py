"""Fake event listeners, to which a test sends workers' events."""

from __future__ import annotations

from cyme.brokers.task_interfaces import EventSink
from cyme.models.records import Broker
from cyme.models.task_events import TaskEvent, WorkerEvent


class FakeEventListeners:
    """Creates listeners, and delivers events to the sink that listens to a broker.

    Attributes:
        listening: The sink of each broker, by its URL.
        log: What listeners did, in order: ``start`` or ``stop``, and the URL.
    """

    def __init__(self) -> None:
        self.listening: dict[str, EventSink] = {}
        self.log: list[tuple[str, str]] = []

    def listener(self, broker: Broker, sink: EventSink) -> FakeEventListener:
        """Return a listener, which receives nothing until it is started."""
        return FakeEventListener(self, broker.url, sink)

    def deliver(self, broker: Broker, *events: TaskEvent | WorkerEvent) -> None:
        """Deliver events to the broker's sink, if it has one."""
        sink = self.listening.get(broker.url)
        if sink is not None:
            sink.take(events)


class FakeEventListener:
    """Receives events between its start and stop; made by ``FakeEventListeners``."""

    def __init__(self, listeners: FakeEventListeners, url: str, sink: EventSink) -> None:
        self._listeners = listeners
        self._url = url
        self._sink = sink

    def start(self) -> None:
        """Start listening."""
        self._listeners.log.append(("start", self._url))
        self._listeners.listening[self._url] = self._sink
        self._sink.on_connected()

    def stop(self, timeout_s: float) -> None:  # noqa: ARG002 - the port's signature
        """Stop listening."""
        self._listeners.log.append(("stop", self._url))
        if self._listeners.listening.get(self._url) is self._sink:
            del self._listeners.listening[self._url]
