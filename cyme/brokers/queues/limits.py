"""The port ``LimitReader``. It reads the broker with the same session as workers use."""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager
from itertools import islice
from typing import Any, Final

import gevent
from amqp.exceptions import AccessRefused
from redis.exceptions import ResponseError

from cyme.brokers.connection.calls import answering, missing_permission, reason_of
from cyme.brokers.connection.connections import (
    connect,
    temporary_connection,
)
from cyme.errors import BrokerRefused
from cyme.models.broker import RABBITMQ
from cyme.models.limits import LimitUsage, TaskLimit
from cyme.models.records import Broker

# ``session_on`` imports one of these. They are loaded now, before an upgrade can replace the files.
from cyme.worker_protocol.limits import amqp_lines, definitions, redis_lines  # noqa: F401
from cyme.worker_protocol.limits.session import Session, session_on

#: The broker is asked for at most this many lines whether their tasks could start.
LINES_ASKED_MAX: Final = 100
#: While a worker reads the list of lines, the branch waits up to this long, in seconds.
PAUSE_S: Final = 0.05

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
            # Reading needs fewer permissions than the workers do.
            for limit in [each for each in limits if not each.is_removed][:1]:
                session.try_permissions(_at_broker(app, limit))
            return [_usage(session, _at_broker(app, limit)) for limit in limits]

    @contextmanager
    def lines(
        self, broker: Broker, app: str, limits: Sequence[TaskLimit], *, timeout_s: float
    ) -> Iterator[Mapping[str, str]]:
        with self._connection(broker) as connection:
            with _asking(broker, timeout_s):
                session = _session(connection)
                lines = [line for each in limits for line in _lines(session, _at_broker(app, each))]
                for line in lines:
                    while not session.keep(line):  # a worker is deleting some empty line
                        _pause()
            yield {line.name: line.queue for line in lines}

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
        except (AccessRefused, ResponseError) as exc:
            reason = reason_of(exc, broker.url)
            if not (missing_permission(exc) or "access to" in reason):
                raise
            needed = _AMQP_NEEDS if broker.kind is RABBITMQ else _REDIS_NEEDS
            raise BrokerRefused(
                f"The broker {broker.masked_url} does not permit limits: {reason}. {needed}"
            ) from exc


def _session(connection: Any) -> Session:
    connect(connection)
    session = session_on(connection)
    session.keep_alive()  # which frees the permits of dead workers, if no other worker does
    return session


def _at_broker(app: str, limit: TaskLimit) -> definitions.Limit:
    return definitions.Limit(**limit.for_workers(app))


def _lines(session: Session, limit: definitions.Limit) -> Mapping[definitions.Line, int]:
    while (lines := session.lines(limit, None)) is None:
        _pause()
    return lines


def _pause() -> None:
    gevent.sleep(random.uniform(0, PAUSE_S))  # noqa: S311 - keeps two readers apart


def _usage(session: Session, limit: definitions.Limit) -> LimitUsage:
    by_queue, by_key = Counter[str](), Counter[str]()
    for line, length in _lines(session, limit).items():
        by_queue[line.queue] += length
        by_key[line.key] += length
    in_use = session.running(limit)
    # The values in a shared line are not known, so each of its tasks counts as one with room.
    shared = by_key.pop(definitions.SHARED, 0) if limit.per else 0
    ready = shared if limit.starts is None else 0
    if limit.per and limit.for_each is None:
        ready += by_key.total()
    else:
        asked = islice(by_key.items(), LINES_ASKED_MAX)
        ready += sum(session.free(limit, key, length) for key, length in asked)
    return LimitUsage(
        task=limit.task,
        in_use=in_use,
        waiting=dict(+by_queue),
        ready=ready if limit.total is None else max(0, min(ready, limit.total - in_use)),
        values=len(+by_key) + shared if limit.per else 0,
    )
