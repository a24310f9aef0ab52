"""Reads and resends the messages of failed tasks that workers keep at a broker.

``cyme.inside.worker.failed_tasks`` keeps them. Laws:

* a message goes only to the queue where it failed, with its body unchanged, unless it is
  corrected. If its worker has not noted that queue, it goes to its original exchange and routing
  key;
* a sent message is no longer kept; unsent messages stay where they were, in their order;
* a message that the broker may already have accepted is not sent again.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager
from functools import partial
from typing import TypeVar

from cyme.brokers.connection.calls import answering
from cyme.brokers.connection.connections import (
    CLOSE_TIMEOUT_S,
    DROP_S,
    connect,
    connection_to,
    leave,
)
from cyme.brokers.task_interfaces import FailedTask, FailedTasks
from cyme.brokers.tasks.failed_tasks_amqp import FailedTaskQueue
from cyme.brokers.tasks.failed_tasks_redis import FailedTaskHash
from cyme.models.broker import RABBITMQ, REDIS, BrokerKind
from cyme.models.records import Broker
from cyme.models.tasks import KeptDetails

T = TypeVar("T")

CONNECT_TIMEOUT_S = 10.0
#: The timeout of one request to the broker, in seconds.
BROKER_REQUEST_TIMEOUT_S = 15.0

_KEEPERS: dict[BrokerKind, type[FailedTaskQueue | FailedTaskHash]] = {
    RABBITMQ: FailedTaskQueue,
    REDIS: FailedTaskHash,
}


@contextmanager
def failed_tasks(broker: Broker, connection_name: str) -> Iterator[FailedTasks]:
    """Begin a pass over a broker's failed tasks. Unsent tasks are returned when it ends."""
    if broker.kind not in _KEEPERS:
        raise broker.kind.refusal("Retries of failed tasks")
    connection = connection_to(broker, connection_name)
    in_peace = False
    try:
        with answering(broker, CONNECT_TIMEOUT_S):
            connect(connection)
            kept = _KEEPERS[broker.kind](connection)
        yield _Answering(kept, broker)
        with answering(broker, BROKER_REQUEST_TIMEOUT_S):
            kept.give_back()
        in_peace = True
    finally:
        leave(connection, CLOSE_TIMEOUT_S if in_peace else DROP_S)


class _Answering:
    """A pass whose steps end in bounded time and raise only errors of ``cyme.errors``."""

    def __init__(self, kept: FailedTasks, broker: Broker) -> None:
        self._kept = kept
        self._broker = broker
        self.is_atomic = kept.is_atomic
        self.sent = kept.sent
        self.refused = kept.refused
        self.vanished = kept.vanished

    def __iter__(self) -> Iterator[FailedTask]:
        tasks = iter(self._kept)
        while (task := self._take(next, tasks, None)) is not None:
            yield task

    @property
    def unsure(self) -> frozenset[str]:
        return self._kept.unsure

    def count_given_way(self, task_ids: Collection[str]) -> int:
        return self._take(self._kept.count_given_way, task_ids)

    def details(self, task: FailedTask, *, is_whole: bool = False) -> KeptDetails:
        return self._take(partial(self._kept.details, is_whole=is_whole), task)

    def send(self, task: FailedTask) -> None:
        self._take(self._kept.send, task)

    def drop(self, task: FailedTask) -> None:
        self._take(self._kept.drop, task)

    def wait(self, duration_s: float) -> None:
        self._take(self._kept.wait, duration_s, more_s=duration_s)

    def settle(self) -> None:
        self._take(self._kept.settle)

    def _take(self, step: Callable[..., T], *arguments: object, more_s: float = 0.0) -> T:
        with answering(self._broker, BROKER_REQUEST_TIMEOUT_S + more_s):
            return step(*arguments)
