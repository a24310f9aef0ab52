"""Records the event messages of a worker."""

from __future__ import annotations

import time
from contextlib import suppress
from typing import Any, NamedTuple
from uuid import uuid4

from celery import Celery
from celery.events.event import get_exchange
from kombu import Consumer, Queue

from benchmarks.replay.shop import NAMES
from benchmarks.run import TIMEOUT_S, BenchmarkFailed

#: The length of a recording in seconds. A plain worker sends one heartbeat in that time.
LENGTH_S = 2.0

Event = dict[str, Any]


class Message(NamedTuple):
    routing_key: str
    body: Event | list[Event]

    @property
    def events(self) -> list[Event]:
        return self.body if isinstance(self.body, list) else [self.body]


def count(messages: list[Message], *types: str) -> int:
    return sum(event["type"] in types for each in messages for event in each.events)


def record(broker: str, rate: int) -> list[Message]:
    """Send tasks to the running worker at a rate, and return its messages until all have ended."""
    app = Celery(broker=broker, set_as_current=False)
    tasks = round(rate * LENGTH_S)
    messages: list[Message] = []

    def keep(body: Any, message: Any) -> None:
        messages.append(Message(message.delivery_info["routing_key"], body))

    with app, app.connection() as connection:

        def receive() -> None:
            with suppress(TimeoutError):
                connection.drain_events(timeout=0.2)

        exchange = get_exchange(connection)
        queue = Queue(f"recording.{uuid4()}", exchange, "#", durable=False, exclusive=True)
        with Consumer(connection, [queue], callbacks=[keep], no_ack=True, accept=["json"]):
            receive()  # on Redis, this subscribes
            began = time.monotonic()
            for order in range(tasks):
                time.sleep(max(0.0, began + order / rate - time.monotonic()))
                name = NAMES[order % len(NAMES)]
                app.send_task(name, [order], {"customer": f"c{order}@example.com"}, queue="replay")
            while count(messages, "task-succeeded", "task-failed") < tasks:
                if time.monotonic() > began + TIMEOUT_S:
                    raise BenchmarkFailed("The worker has not reported all tasks.")
                receive()
    return messages
