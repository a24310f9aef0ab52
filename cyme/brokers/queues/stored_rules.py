"""The port ``OpenRules``. It uses the same store as attached workers do."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from cyme.brokers.connection.calls import answering, reason_of
from cyme.brokers.connection.connections import connect, temporary_connection
from cyme.errors import BrokerRefused
from cyme.models.records import Broker

# ``store_on`` imports one of these. They are loaded now, before an upgrade can replace the files.
from cyme.worker_protocol.stored_rules import amqp, redis  # noqa: F401
from cyme.worker_protocol.stored_rules.opening import store_on
from cyme.worker_protocol.stored_rules.store import READER_HEARTBEAT_S, RuleStore


@contextmanager
def open_rules(branch_id: str, broker: Broker, timeout_s: float) -> Iterator[RuleStore]:
    name = f"cyme-{branch_id}-rules"
    with temporary_connection(broker, name) as connection, answering(broker, timeout_s):
        connection.heartbeat = READER_HEARTBEAT_S
        connect(connection)
        store = store_on(connection)
        try:
            yield store
        except Exception as exc:
            if not store.is_refusal(exc):
                raise
            raise BrokerRefused(
                f"The broker {broker.masked_url} refuses the rules for attached workers, whose "
                f"names begin with cyme.rules.: {reason_of(exc, broker.url).rstrip('.')}."
            ) from exc
