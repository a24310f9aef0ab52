"""Begins a session for limits with the adapter of a connection's broker."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from cyme.worker_protocol.limits.session import Session


def session_class(connection: Any) -> Any:
    """Return the class of sessions for a Kombu connection. A worker may lack the other library."""
    if connection.transport.driver_type == "amqp":
        from cyme.worker_protocol.limits.amqp_lines import AmqpLines  # noqa: PLC0415 - see above

        return AmqpLines
    from cyme.worker_protocol.limits.redis_lines import RedisLines  # noqa: PLC0415 - see above

    return RedisLines


def session_on(connection: Any, open_another: Callable[[], Any] | None = None) -> Session:
    """Begin a session on a connected Kombu connection; it ends with that connection.

    Args:
        open_another: Returns a further connection, which the caller closes with the first. With
            it, the permits work during an alarm of RabbitMQ.
    """
    needs_another = connection.transport.driver_type == "amqp"
    others = [open_another()] if open_another and needs_another else []
    session: Session = session_class(connection)(connection, *others)
    return session
