"""Reads the queues and the limits of a relayed broker, through the application's interpreter."""

# ruff: noqa: ARG002 - the ports decide the signatures

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from contextlib import AbstractContextManager, nullcontext, suppress
from math import inf

from msgspec import Struct

from cyme.brokers.interfaces import QueueStatus
from cyme.brokers.relay import BrokerLate, Relay
from cyme.brokers.surveys import WaitingLine
from cyme.errors import Conflict, CymeError
from cyme.models.broker import BrokerStorage, PolicyLoss
from cyme.models.limits import LimitUsage, TaskLimit
from cyme.models.records import Broker
from cyme.models.tasks import WaitingTask

#: The timeout for the hidden messages, in seconds. The interpreter has read them with the depths.
HIDDEN_S = 1.0


class RelayedProbe(Struct, frozen=True, eq=False):
    """The ``QueueProbe`` port."""

    broker: Broker
    relay: Relay

    def poll(self, queues: Sequence[str], *, timeout_s: float) -> Mapping[str, QueueStatus]:
        if not queues:
            return {}
        try:
            depths = self.relay.at_broker(self.broker, "depths", list(queues), timeout_s=timeout_s)
        except BrokerLate:
            return {}
        hidden = {}
        if self.broker.kind.hides_messages:
            with suppress(CymeError):  # the depths count without them
                hidden = self.relay.at_broker(self.broker, "hidden", [*depths], timeout_s=HIDDEN_S)
        return {name: QueueStatus.of(depth, hidden.get(name)) for name, depth in depths.items()}

    def purge(self, queue: str, *, count_max: int, timeout_s: float) -> int:
        status = self.poll([queue], timeout_s=timeout_s / 2).get(queue)
        if not (status or QueueStatus(error="the broker is too slow")).may_purge(queue, count_max):
            return 0
        removed = self.relay.at_broker(self.broker, "purge", queue, timeout_s=timeout_s / 2)
        if isinstance(removed, str):
            raise Conflict(f"The broker does not purge the queue {queue!r}: {removed}")
        return int(removed)

    def waiting(self, queue: str, *, count: int, timeout_s: float) -> Sequence[WaitingTask]:
        raise self.broker.kind.refusal("Searches in queues")

    def storage(self, *, timeout_s: float) -> BrokerStorage:
        note = "Failed tasks and results are files in the directories of the branches."
        return BrokerStorage(used_bytes=0, note=note)

    def make_room(self, *, timeout_s: float) -> float:
        return inf

    def note_failure(self) -> None:
        """Do nothing: the failed tasks are files."""

    def follow_lines(self, lengths: Mapping[str, int]) -> None:
        """Do nothing: the lines have no names here."""

    def policy_losses(self) -> Sequence[PolicyLoss]:
        return ()

    def close(self) -> None:
        """Do nothing: the interpreter ends when it is idle."""


class RelayedLimitReader(Struct, frozen=True):
    """The ``LimitReader`` port."""

    relay: Relay

    def check(self, broker: Broker, app: str, limit: TaskLimit, *, timeout_s: float) -> None:
        _check_kind(broker)

    def usage(
        self, broker: Broker, app: str, limits: Sequence[TaskLimit], *, timeout_s: float
    ) -> Sequence[LimitUsage]:
        _check_kind(broker)
        asked = [each.for_workers(app) for each in limits]
        usages = self.relay.at_broker(broker, "limits", asked, timeout_s=timeout_s)
        return [LimitUsage(**each) for each in usages]

    def lines_of_queue(
        self, broker: Broker, app: str, limits: Sequence[TaskLimit], queue: str, *, timeout_s: float
    ) -> Sequence[WaitingLine]:
        usages = self.usage(broker, app, limits, timeout_s=timeout_s)
        return [
            WaitingLine("", each.waiting[queue], each.paused == each.waiting_count)
            for each in usages
            if queue in each.waiting
        ]

    def lines(
        self, broker: Broker, app: str, limits: Sequence[TaskLimit], *, timeout_s: float
    ) -> AbstractContextManager[Mapping[str, str]]:
        _check_kind(broker)
        return nullcontext({})  # their tasks cannot be read

    def give_back(
        self,
        broker: Broker,
        app: str,
        limit: TaskLimit,
        queues: Collection[str],
        *,
        timeout_s: float,
    ) -> Mapping[str, int]:
        _check_kind(broker)
        asked = {"limit": limit.for_workers(app), "queues": list(queues)}
        return dict(self.relay.at_broker(broker, "give_back", asked, timeout_s=timeout_s))

    def purge(
        self, broker: Broker, app: str, limits: Sequence[TaskLimit], queue: str, *, timeout_s: float
    ) -> int:
        _check_kind(broker)
        asked = {"limits": [each.for_workers(app) for each in limits], "queue": queue}
        return int(self.relay.at_broker(broker, "purge_lines", asked, timeout_s=timeout_s))


def _check_kind(broker: Broker) -> None:
    if not broker.kind.has_limits:
        raise broker.kind.refusal("Limits")
