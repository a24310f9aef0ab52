"""The ``QueueProbe`` port: inspects queues over its own connection.

Laws:

* polls of workers use another connection, so even many queues cannot make a worker seem silent;
* a broker failure drops the connection, and the next call reconnects; the cleanup after a failure
  never waits for a broker that may not answer.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from math import inf
from typing import Any, TypeVar

from amqp.exceptions import ChannelError
from kombu import Connection

from cyme.brokers.connection.calls import BrokerCalls
from cyme.brokers.connection.connections import CLOSE_TIMEOUT_S, connection_to, leave, open_channel
from cyme.brokers.connection.latency import latency_of
from cyme.brokers.connection.storage import (
    CALM_PERIOD_S,
    Sweeper,
    amqp_storage,
    mark_as_reader,
    redis_storage,
    storage_at,
)
from cyme.brokers.interfaces import QueueStatus
from cyme.brokers.queues.copy_queues import CopyQueues
from cyme.brokers.queues.policies import PolicyCheck
from cyme.brokers.queues.readers import purge_lists, statuses, waiting_tasks
from cyme.errors import Conflict, NotSupported
from cyme.models.broker import RABBITMQ, REDIS, BrokerStorage, PolicyLoss
from cyme.models.records import Broker
from cyme.models.tasks import WaitingTask

T = TypeVar("T")


class KombuProbe:
    """The ``QueueProbe`` port."""

    def __init__(self, broker: Broker, branch_id: str) -> None:
        self._broker = broker
        self._name = f"cyme-{branch_id}-queues"
        self._calls = BrokerCalls(broker, self.close)
        self._connection: Connection | None = None
        self._channel: Any = None
        self._large: dict[str, float] = {}  # see ``statuses``
        self._sweeper = Sweeper()
        self._has_marked = False  # over the present connection
        self._copy_queues = CopyQueues()
        self._lines: Mapping[str, int] = {}
        self._copy_policies = PolicyCheck(broker, self._name, is_of_lines=False)
        self._line_policies = PolicyCheck(broker, self._name, is_of_lines=True)

    def poll(self, queues: Sequence[str], *, timeout_s: float) -> Mapping[str, QueueStatus]:
        def poll(deadline: float) -> Mapping[str, QueueStatus]:
            return statuses(self._open(), self._broker.kind, queues, deadline, self._large)

        if self._broker.kind is RABBITMQ:  # it is asked for one queue after the other
            timeout_s += len(queues) * latency_of(self._broker).round_trip_s
        return self._calls.make(poll, timeout_s)

    def purge(self, queue: str, *, count_max: int, timeout_s: float) -> int:
        def purge(deadline: float) -> int:
            channel = self._open()
            observed = statuses(channel, self._broker.kind, [queue], deadline)[queue]
            if not observed.may_purge(queue, count_max):
                return 0
            if self._broker.kind is REDIS:
                return purge_lists(channel, queue)
            try:
                return int(channel.queue_purge(queue))
            except ChannelError as exc:
                raise Conflict(
                    f"The broker does not purge the queue {queue!r}: {exc.reply_text or exc}."
                ) from exc

        return self._calls.make(purge, timeout_s)

    def waiting(self, queue: str, *, count: int, timeout_s: float) -> Sequence[WaitingTask]:
        if not self._broker.kind.shows_messages:
            raise NotSupported(
                f"On {self._broker.kind.name}, reading a waiting task marks it as redelivered. "
                "'cyme peek QUEUE --redeliver' does that, and 'cyme why QUEUE' shows what is known "
                "without reading the queue."
            )
        return self._calls.make(lambda _: waiting_tasks(self._open(), queue, count), timeout_s)

    def storage(self, *, timeout_s: float) -> BrokerStorage:
        read = {RABBITMQ: amqp_storage, REDIS: redis_storage}.get(self._broker.kind)
        if read is None:
            return BrokerStorage(note="Cyme keeps no failed tasks at this kind of broker.")
        return self._calls.make(lambda _: read(self._open()), timeout_s)

    def make_room(self, *, timeout_s: float) -> float:
        if self._broker.kind is RABBITMQ:  # it enforces the bounds of the queues by itself
            return self._keep_queues(timeout_s)
        if self._broker.kind is not REDIS:
            return inf
        return self._calls.make(lambda _: self._sweeper.check(storage_at(self._open())), timeout_s)

    def _keep_queues(self, timeout_s: float) -> float:
        def ask(read: Callable[[Any], T]) -> T:
            return self._calls.make(lambda _: read(self._open()), timeout_s)

        if not self._has_marked:
            ask(mark_as_reader)
            self._has_marked = True
        self._copy_policies.check(ask(self._copy_queues.renew), ask)
        self._line_policies.check(self._lines, ask)
        return CALM_PERIOD_S

    def note_failure(self) -> None:
        self._copy_queues.note_failure()

    def follow_lines(self, lengths: Mapping[str, int]) -> None:
        self._lines = lengths

    def policy_losses(self) -> Sequence[PolicyLoss]:
        return (*self._line_policies.losses(), *self._copy_policies.losses())

    def close(self) -> None:
        connection = self._connection
        self._connection = None
        self._channel = None
        self._has_marked = False
        if connection is not None:
            leave(connection, CLOSE_TIMEOUT_S)

    def _open(self) -> Any:
        """Return the channel. If the broker closes it to refuse a request, it reopens itself."""
        if self._connection is None:
            self._connection = connection_to(self._broker, self._name)
            self._channel = open_channel(self._connection)
        return self._channel
