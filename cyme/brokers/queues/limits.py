"""The port ``LimitReader``. It reads the broker with the same session as workers use."""

from __future__ import annotations

import time
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager
from typing import Any, Final

from amqp.exceptions import AccessRefused
from redis.exceptions import ResponseError

from cyme.brokers.connection.calls import answering, missing_permission, reason_of
from cyme.brokers.connection.connections import (
    connect,
    temporary_connection,
)
from cyme.brokers.surveys import WaitingLine
from cyme.errors import BrokerRefused
from cyme.models.broker import RABBITMQ
from cyme.models.limits import LimitUsage, TaskLimit
from cyme.models.records import Broker

# ``session_on`` imports one of these. They are loaded now, before an upgrade can replace the files.
from cyme.worker_protocol.limits import amqp_lines, definitions, redis_lines  # noqa: F401
from cyme.worker_protocol.limits.session import NotParked, Session
from cyme.worker_protocol.limits.unserved import give_back
from cyme.worker_protocol.limits.usage import (
    keep_line,
    lines_of,
    purge_lines,
    reading_session,
    usage_of,
)

_AMQP_NEEDS: Final = (
    "Its user needs the configure, write and read permissions on the names that begin with "
    "cyme.limit., and the write permission on amq.default."
)
_REDIS_NEEDS: Final = (
    "Its user needs scripts, and the keys and channels that begin with cyme.limit.: "
    "ACL SETUSER <user> +@scripting ~*cyme.limit.* &*cyme.limit.*"
)


class KombuLimitReader:
    """The ``LimitReader`` port."""

    def __init__(self, branch_id: str) -> None:
        self._name = f"cyme-{branch_id}-limits"

    def check(self, broker: Broker, app: str, limit: TaskLimit, *, timeout_s: float) -> None:
        with self._connection(broker) as connection, _asking(broker, timeout_s):
            _session(connection).try_permissions(_at_broker(app, limit))

    def usage(
        self, broker: Broker, app: str, limits: Sequence[TaskLimit], *, timeout_s: float
    ) -> list[LimitUsage]:
        with self._connection(broker) as connection, _asking(broker, timeout_s):
            session = _session(connection)
            usages = [LimitUsage(**usage_of(session, _at_broker(app, each))) for each in limits]
            # Reading needs fewer permissions than the workers do. The trial comes last, because
            # during an alarm RabbitMQ stops reading a connection that has published.
            for limit in [each for each in limits if each.has_effect][:1]:
                session.try_permissions(_at_broker(app, limit))
            return usages

    def lines_of_queue(
        self, broker: Broker, app: str, limits: Sequence[TaskLimit], queue: str, *, timeout_s: float
    ) -> list[WaitingLine]:
        with self._connection(broker) as connection, _asking(broker, timeout_s):
            session = _session(connection)
            return [
                WaitingLine(line.name, length, limit.pauses(line.key))
                for limit in (_at_broker(app, each) for each in limits)
                for line, length in sorted(lines_of(session, limit).items())
                if line.queue == queue and length
            ]

    @contextmanager
    def lines(
        self, broker: Broker, app: str, limits: Sequence[TaskLimit], *, timeout_s: float
    ) -> Iterator[Mapping[str, str]]:
        with self._connection(broker) as connection:
            with _asking(broker, timeout_s):
                session = _session(connection)
                lines = [
                    line for each in limits for line in lines_of(session, _at_broker(app, each))
                ]
                for line in lines:
                    keep_line(session, line)
            yield {line.name: line.queue for line in lines}

    def give_back(
        self,
        broker: Broker,
        app: str,
        limit: TaskLimit,
        queues: Collection[str],
        *,
        timeout_s: float,
    ) -> Mapping[str, int]:
        until = time.monotonic() + timeout_s / 2  # a step that is cut off would double its tasks
        with self._connection(broker) as connection, _asking(broker, timeout_s):
            connect(connection)
            return give_back(connection, _at_broker(app, limit), queues, until)

    def purge(
        self, broker: Broker, app: str, limits: Sequence[TaskLimit], queue: str, *, timeout_s: float
    ) -> int:
        with self._connection(broker) as connection, _asking(broker, timeout_s):
            return purge_lines(_session(connection), [_at_broker(app, it) for it in limits], queue)

    def _connection(self, broker: Broker) -> AbstractContextManager[Any]:
        if not broker.kind.has_limits:
            raise broker.kind.refusal("Limits")
        return temporary_connection(broker, self._name)


@contextmanager
def _asking(broker: Broker, timeout_s: float) -> Iterator[None]:
    """Like ``answering``, and a missing permission raises ``BrokerRefused``."""
    with answering(broker, timeout_s):
        try:
            yield
        except (AccessRefused, NotParked, ResponseError) as exc:
            reason = reason_of(exc, broker.url)
            if not (missing_permission(exc) or "access to" in reason):
                raise
            needed = _AMQP_NEEDS if broker.kind is RABBITMQ else _REDIS_NEEDS
            raise BrokerRefused(
                f"The broker {broker.masked_url} does not permit limits: {reason}. {needed}"
            ) from exc


def _session(connection: Any) -> Session:
    connect(connection)
    return reading_session(connection)


def _at_broker(app: str, limit: TaskLimit) -> definitions.Limit:
    return definitions.Limit.of(limit.for_workers(app))
