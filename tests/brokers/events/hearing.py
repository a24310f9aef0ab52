"""A sink for the events of workers, and a publisher of such events."""

from celery import Celery
from celery.events import EventDispatcher

from cyme.models.task_events import TaskEvent, WorkerEvent
from tests.waiting import eventually

NODE = "w1@b1"


class Hearing:
    """The ``EventSink`` port: keeps what it receives."""

    def __init__(self):
        self.events = []
        self.fills = []
        self.shed = 0
        self.dropped_by_broker = 0
        self.is_refused = False
        self.unreadable = 0
        self.connections = 0
        self.losses = []
        self.showing = set()
        self.apps = {}

    def shows_arguments(self, node):
        return node in self.showing

    def note_app(self, node, app):
        self.apps[node] = app

    def take(self, events):
        self.events += events

    def on_backlog(self, lag_s, fill):
        self.lag_s = lag_s
        self.fills.append(fill)

    def on_shed(self, events, *, is_by_broker=False):
        self.shed += events
        self.dropped_by_broker += is_by_broker

    def on_unreadable(self, messages):
        self.unreadable += messages

    def on_connected(self):
        self.connections += 1

    def on_lost(self, reason, *, is_refused=False):
        self.is_refused = is_refused
        self.losses.append(reason)

    def beats(self):
        """Return the heartbeats, which show how busy the worker is."""
        workers = [event for event in self.events if isinstance(event, WorkerEvent)]
        return [event for event in workers if event.active is not None]

    def uuids(self):
        return [event.uuid for event in self.events if isinstance(event, TaskEvent)]


class Publisher:
    """Publishes events as Celery's workers do.

    Args:
        url: The broker.
        batch: How many events go together, 1 for each by itself.
    """

    def __init__(self, url, batch=1):
        app = Celery("publisher", broker=url, set_as_current=False)
        self._connection = app.connection_for_write()
        self._dispatcher = EventDispatcher(
            self._connection,
            app=app,
            hostname=NODE,
            buffer_group=["task"] if batch > 1 else None,
            buffer_limit=batch,
        )

    def publish(self, kind, **fields):
        self._dispatcher.send(kind, **fields)

    def publish_many(self, count):
        for number in range(count):
            self.publish("task-received", uuid=f"u{number}", name="add", kwargs="{}", retries=0)
        self._dispatcher.flush()

    def publish_until(self, heard):
        """Publish a worker's event repeatedly until it is heard."""

        def publish_and_look():
            self.publish("worker-online")
            return heard()

        eventually(publish_and_look)

    def raw(self, body):
        self._dispatcher.producer.publish(
            body.encode(),
            routing_key="task.odd",
            content_type="application/json",
            content_encoding="utf-8",
            declare=[self._dispatcher.exchange],
        )

    def close(self):
        self._dispatcher.close()
        self._connection.release()
