"""Opens the store of the documents with the adapter of a connection's broker."""

from __future__ import annotations

from typing import Any

from cyme.worker_protocol.stored_rules.store import RuleStore


def store_on(connection: Any) -> RuleStore:
    """Return the store on a connected Kombu connection. A worker may lack the other library."""
    if connection.transport.driver_type == "amqp":
        from cyme.worker_protocol.stored_rules.amqp import AmqpRules  # noqa: PLC0415 - see above

        return AmqpRules(connection)
    from cyme.worker_protocol.stored_rules.redis import RedisRules  # noqa: PLC0415 - see above

    return RedisRules(connection)
