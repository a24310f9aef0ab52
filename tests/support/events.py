"""Fake event listeners, to which a test sends workers' events."""

from __future__ import annotations

from collections.abc import Callable

from msgspec import structs

from cyme.base.text.arguments import ArgumentMask, Unmasked
from cyme.brokers.events.conversion import Senders
from cyme.brokers.events.decoding import Decoder
from cyme.brokers.task_interfaces import EventSink
from cyme.models.records import Broker
from cyme.models.task_events import TaskEvent, WorkerEvent


def events_in(
    body: object,
    content_type: str | None,
    now: float,
    shows_arguments: Callable[[str], bool] = lambda _worker: False,
    on_unreadable: Callable[[int], None] = lambda _count: None,
    note_app: Callable[[str, str], None] = lambda _worker, _app: None,
) -> list[TaskEvent | WorkerEvent]:
    """Return the events of one message."""
    decoder = Decoder(now, Senders(shows_arguments, note_app), on_unreadable)
    return decoder.events_in(body, content_type)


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
        """Deliver the events of one message to the broker's sink, if it has one."""
        sink = self.listening.get(broker.url)
        if sink is not None:
            for each in (it for it in events[:1] if it.statement.app):
                sink.note_app(each.worker_id, each.statement.app)
            sink.take([_as_decoded(it) if isinstance(it, TaskEvent) else it for it in events])


def _as_decoded(event: TaskEvent) -> TaskEvent:
    """Move the texts of an event to where a real listener puts them: before the gate."""
    texts = Unmasked(event.args, event.kwargs, event.result, event.exception, event.traceback)
    if texts == Unmasked():
        return event
    bare = event.with_texts(ArgumentMask().opened(Unmasked()))
    return structs.replace(bare, unmasked=texts)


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

    def stop(self, timeout_s: float) -> None:
        """Stop listening."""
        self._listeners.log.append(("stop", self._url))
        if self._listeners.listening.get(self._url) is self._sink:
            del self._listeners.listening[self._url]
