"""Queue declarations for brokers and workers."""

from __future__ import annotations

import json
import struct
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from amqp.exceptions import AMQPError, NotFound, PreconditionFailed
from kombu import Connection
from kombu import Queue as Declaration
from kombu.exceptions import KombuError

from cyme.errors import BrokerRefused, Conflict
from cyme.models.records import Queue
from cyme.worker_protocol.rabbitmq import is_absent, is_quorum

#: AMQP reply codes that refuse a declaration permanently: access refused, no such exchange, locked,
#: different arguments, unknown exchange type, not allowed, not implemented.
_REFUSALS = frozenset({403, 404, 405, 406, 503, 530, 540})

#: The errors of a declaration: the broker refuses it, or a value cannot be encoded.
_ERRORS = (
    AMQPError,
    ArithmeticError,
    KombuError,
    LookupError,
    TypeError,
    ValueError,
    struct.error,
)


def declared(queue: Queue) -> dict[str, object]:
    """Return a declaration as ``kombu.Queue.from_dict`` and ``add_consumer`` take it."""
    options = json.loads(queue.options) if queue.options else {}
    return {
        **options,
        "exchange": queue.exchange or queue.name,
        "exchange_type": queue.exchange_type or "direct",
        "routing_key": queue.routing_key or queue.name,
    }


def declaration_of(queue: Queue) -> Declaration:
    """Return a queue as a worker declares it. Raises ``BrokerRefused`` if it is invalid."""
    try:
        return Declaration.from_dict(queue.name, **declared(queue))
    except (TypeError, ValueError) as exc:
        raise _refused(queue.name, exc) from exc


def is_broadcast(queue: Declaration) -> bool:
    """Return whether each worker has its own queue for this name, which no other worker reads.

    That is how Celery's ``Broadcast`` declares itself.
    """
    return bool(queue.exchange.type == "fanout" and queue.auto_delete)


def declare(queue: Declaration, channel: Any) -> None:
    """Declare a queue, its exchange and its binding. Raises ``BrokerRefused`` on a refusal."""
    with _refusals(queue.name):
        queue(channel).declare()


def compare(queue: Declaration, connection: Connection) -> None:
    """Raise ``BrokerRefused`` if a queue or its exchange exists and differs; create nothing.

    A queue that is declared without arguments may exist as a quorum queue; workers adapt to that.

    Raises:
        Conflict: The node that hosts the queue is down, which is temporary.
    """
    if connection.transport.driver_type != "amqp":
        return  # other brokers do not compare declarations
    channel = connection.default_channel  # it reopens itself after a refusal
    for entity, way in ((queue, "queue_declare"), (queue.exchange, "declare")):
        try:
            getattr(entity(channel), way)(passive=True)
        except NotFound as exc:
            if is_absent(exc):
                continue
            raise _unreachable(queue.name, exc) from exc
        with _refusals(queue.name):
            try:
                getattr(entity(channel), way)()
            except PreconditionFailed:
                is_open = entity is queue and not queue.queue_arguments
                if not (is_open and is_quorum(connection, queue.name)):
                    raise


@contextmanager
def _refusals(name: str) -> Iterator[None]:
    """Convert the broker's refusal of a declaration into an error that explains what to do."""
    try:
        yield
    except KeyError as exc:
        # kombu's virtual transports look the exchange type up in a dict.
        raise _refused(name, f"there is no exchange type {exc}") from exc
    except _ERRORS as exc:
        if isinstance(exc, AMQPError) and exc.code not in _REFUSALS:
            raise
        if isinstance(exc, NotFound) and not is_absent(exc):
            raise _unreachable(name, exc) from exc
        raise _refused(name, exc) from exc


def _unreachable(name: str, error: NotFound) -> Conflict:
    return Conflict(
        f"The queue {name!r} exists, but the broker cannot reach it: {error.reply_text}. Start "
        "the RabbitMQ node that hosts it."
    )


def _refused(name: str, reason: object) -> BrokerRefused:
    return BrokerRefused(
        f"The broker does not accept the declaration of the queue {name!r}: {reason}. Change its "
        "exchange, exchange_type or options, or delete the conflicting queue or exchange."
    )
