"""Measures and purges queues, and publishes tasks, through the application's interpreter."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from cyme.brokers.interfaces import MISSING, QueueStatus
from cyme.brokers.relay import Relay
from cyme.errors import BrokerRefused, Conflict
from cyme.models.prepared_tasks import PreparedTask
from cyme.models.records import Broker
from cyme.models.tasks import WaitingTask


@dataclass(frozen=True, slots=True)
class RelayedProbe:
    """The ``QueueProbe`` port."""

    broker: Broker
    relay: Relay

    def poll(self, queues: Sequence[str], *, timeout_s: float) -> Mapping[str, QueueStatus]:
        if not queues:
            return {}
        depths = self.relay.at_broker(self.broker, "depths", list(queues), timeout_s=timeout_s)
        return {
            name: QueueStatus(depth=depth)
            if isinstance(depth, int)
            else QueueStatus(error=f"it cannot be read: {depth}" if depth else MISSING)
            for name, depth in depths.items()
        }

    def purge(self, queue: str, *, count_max: int, timeout_s: float) -> int:
        status = self.poll([queue], timeout_s=timeout_s / 2).get(queue)
        if not (status or QueueStatus(error="the broker is too slow")).may_purge(queue, count_max):
            return 0
        removed = self.relay.at_broker(self.broker, "purge", queue, timeout_s=timeout_s / 2)
        if isinstance(removed, str):
            raise Conflict(f"The broker does not purge the queue {queue!r}: {removed}")
        return int(removed)

    def waiting(self, queue: str, *, count: int, timeout_s: float) -> Sequence[WaitingTask]:  # noqa: ARG002 - the port
        raise self.broker.kind.refusal("Searches in queues")

    def close(self) -> None:
        """Do nothing: the interpreter ends when it is idle."""


@dataclass(frozen=True, slots=True)
class RelayedSender:
    """Does as ``TaskSender``. These brokers create a queue for its first message."""

    broker: Broker
    relay: Relay
    is_idle = True

    def send(self, task: PreparedTask, *_queues: object, timeout_s: float) -> None:
        messages = [json.loads(task.as_text())]
        (why,) = self.relay.at_broker(self.broker, "publish", messages, timeout_s=timeout_s)
        if why:
            raise BrokerRefused(f"The broker refuses a message for {task.routing_key!r}: {why}")

    def declare(self, _queue: object, *, timeout_s: float) -> None:
        """Do nothing."""

    def stop(self) -> None:
        """Do nothing: the interpreter ends when it is idle."""
