"""The headers with which a message keeps its past through a line of RabbitMQ, and back."""

from __future__ import annotations

import json
import time
from contextlib import suppress
from hashlib import blake2b
from typing import Any, NamedTuple
from uuid import uuid4

from amqp import Message

from cyme.worker_protocol.cancelled_ids import is_reusable
from cyme.worker_protocol.limits.definitions import SHARED
from cyme.worker_protocol.limits.session import Call, Waiter

#: The header of a waiting message with its ``Past``.
PAST_HEADER = "cyme_waited"
#: The header of a called message: the key of its call, and the exchange and routing key of its way.
CALL_HEADER = "cyme_called"

#: Each delivery that is restored costs one more, so a higher count is cut to this.
DELIVERIES_MAX = 100

_DELIVERY_COUNT = "x-delivery-count"
_FINGERPRINT_BYTES = 12


class Past(NamedTuple):
    """What a message would lose on its way through a line."""

    key: str
    deliveries: int = 0
    is_redelivered: bool = False
    delivery_mode: int | None = 2
    expires_at: float | None = None
    token: str = ""  # tells this stay in a line from all others

    @classmethod
    def of(cls, headers: Any, key: str = SHARED) -> Past:
        """Return the past in the headers of a message."""
        try:
            return cls(*json.loads(headers[PAST_HEADER])[: len(cls._fields)])
        except (LookupError, TypeError, ValueError):  # a worker of Cyme 0.2 has parked it
            return cls(key)


class Called(NamedTuple):
    """A message that is taken from a line to go back to its queue."""

    raw: Any
    past: Past
    call: Call


def past_of(waiter: Waiter) -> Past:
    """Return what the message of a waiter would lose in a line."""
    message = waiter.message
    expires_at = None
    with suppress(KeyError, TypeError, ValueError):
        expires_at = time.time() + int(message.properties["expiration"]) / 1000
    return Past(
        waiter.key,
        min(deliveries_of(message), DELIVERIES_MAX),
        bool(message.delivery_info.get("redelivered")),
        message.properties.get("delivery_mode"),
        expires_at,
        uuid4().hex,
    )


def moved_in_line(raw: Any) -> Any:
    """Return a copy of a waiting message for the end of its line."""
    past = Past.of(raw.headers)._replace(token=uuid4().hex)
    headers = {**raw.headers, PAST_HEADER: json.dumps(past)}
    return Message(raw.body or b"", **{**raw.properties, "application_headers": headers})


def fingerprint_of(message: Any, queue: str) -> str:
    """Return what only one message of a queue or a line has; empty if another may be the same."""
    headers = message.headers or {}
    task_id = str(message.properties.get("correlation_id"))
    past = getattr(message, "cyme_past", None) or headers.get(PAST_HEADER)
    if past is not None:
        token = Past.of({PAST_HEADER: past}).token
        return token and _digest(queue, task_id, token)
    if is_reusable(task_id):
        return ""
    # A retry, a replacement and a dead letter have the id of an earlier message.
    history = (headers.get(name) for name in ("task", "retries", "eta", "x-death"))
    return _digest(queue, task_id, *history, message.body)


def _digest(*parts: object) -> str:
    return blake2b(ascii(parts).encode(), digest_size=_FINGERPRINT_BYTES).hexdigest()


def deliveries_of(message: Any) -> int:
    """Return how often a quorum queue has delivered a message before."""
    count = (message.headers or {}).get(_DELIVERY_COUNT)
    return count if isinstance(count, int) else 0


def call_of(message: Any) -> Call | None:
    """Return the call of a message. A dead letter has the header too, and comes another way."""
    header = (message.headers or {}).get(CALL_HEADER)
    delivery = message.delivery_info
    way = [delivery.get("exchange"), delivery.get("routing_key")]
    return Call(str(header[0])) if isinstance(header, list) and header[1:] == way else None


def called_copy(called: Called, way: tuple[str, str]) -> Any:
    """Return the message that goes back to its queue by an exchange and a routing key."""
    past = called.past
    properties = dict(called.raw.properties)
    properties["application_headers"] = {**called.raw.headers, CALL_HEADER: [called.call.key, *way]}
    properties["delivery_mode"] = past.delivery_mode
    if past.expires_at is not None:
        properties["expiration"] = str(max(0, round((past.expires_at - time.time()) * 1000)))
    return Message(called.raw.body or b"", **properties)
