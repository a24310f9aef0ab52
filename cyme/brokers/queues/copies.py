"""Replaces the messages that were taken from a quorum queue by copies at its end.

A quorum queue counts each return of a message towards its delivery limit. A policy can set that
limit to 0, and AMQP does not show policies. So no message is returned if it can be copied.

Laws:

* an original is acknowledged only after the broker has confirmed its copy;
* a copy reaches only its own queue, so it is sent through the default exchange;
* a dead-letter exchange still routes it by the key of its original.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator
from functools import cache, partial
from typing import Any, Final

from amqp import Message
from kombu import Connection

#: This many copies wait for their confirms at a time.
UNCONFIRMED_MAX: Final = 500

#: The header of a copy with the routing keys of its original. RabbitMQ does not deliver ``BCC``.
KEYS_HEADER: Final = "cyme_routing_keys"


class Copier:
    """Copies messages of py-amqp. ``open`` raises ``ChannelError`` if the user may not publish.

    Args:
        is_queue: Returns whether a queue of that name may exist.
    """

    def __init__(self, connection: Connection, is_queue: Callable[[str], bool]) -> None:
        self._connection = connection
        self._is_queue = cache(is_queue)
        self._channel: Any = None
        self._published = 0
        self._unconfirmed: dict[int, Any] = {}

    def open(self) -> None:
        """Try to publish, because it is too late for a refusal once messages are taken."""
        self._channel = self._connection.channel()
        self._published = 0
        self._channel.confirm_select()
        self._channel.events["basic_ack"].add(partial(self._settle, is_stored=True))
        self._channel.events["basic_nack"].add(partial(self._settle, is_stored=False))
        self._publish(Message(b""), "", None)  # no queue has the empty name
        self._await_confirms()

    def replace(self, queue: str, originals: deque[Any]) -> Iterator[None]:
        """Replace the messages in their order, and yield after each batch.

        A full queue may refuse a copy. Its original stays unacknowledged.
        """
        while originals:
            for _ in range(min(UNCONFIRMED_MAX, len(originals))):
                original = originals.popleft()
                self._publish(self._copy_of(original, queue), queue, original)
            self._await_confirms()
            yield

    def _copy_of(self, original: Any, queue: str) -> Any:
        headers = dict(original.headers or {})
        headers.pop("x-delivery-count", None)
        first_keys = [original.delivery_info["routing_key"], *headers.pop("CC", ())]
        keys = headers.pop(KEYS_HEADER, first_keys)
        # The default exchange would also deliver to a queue that is named like a key.
        if keys := [each for each in keys if each and each != queue and not self._is_queue(each)]:
            headers[KEYS_HEADER] = headers["BCC"] = keys
        properties = {**original.properties, "application_headers": headers}
        properties.pop("user_id", None)  # RabbitMQ accepts a user's name from that user alone
        return Message(original.body or b"", **properties)  # py-amqp reads an empty body as text

    def _publish(self, message: Any, queue: str, original: Any) -> None:
        self._published += 1
        self._unconfirmed[self._published] = original
        # Not the channel's basic_publish, which waits for each confirm if the app asks for it.
        self._channel._basic_publish(message, "", queue)  # noqa: SLF001

    def _await_confirms(self) -> None:
        while self._unconfirmed:
            self._connection.drain_events()

    def _settle(self, tag: int, multiple: bool, *, is_stored: bool) -> None:
        for each in [each for each in self._unconfirmed if each <= tag] if multiple else [tag]:
            original = self._unconfirmed.pop(each, None)
            if is_stored and original is not None:
                original.channel.basic_ack(original.delivery_tag)
