"""A pass over the queues of Redis, which takes no message."""

from __future__ import annotations

import time
from binascii import a2b_base64
from collections.abc import Iterator, Sequence
from itertools import compress
from typing import Any

import redis
from kombu import Connection

from cyme.brokers.connection.redis_layouts import learn, lists_of
from cyme.brokers.connection.redis_lists import OF_LIMITS
from cyme.brokers.queues.messages import PAGE, json_or_none, task_in
from cyme.models.open_tasks import OpenTask


class RedisReader:
    """Reads the lists of queues, and the hash of the messages that workers have taken."""

    def __init__(self, connection: Connection, queues: Sequence[str], deadline: float) -> None:
        self.unread: dict[str, int] = {}
        self.unreadable: dict[str, str] = {}
        self._channel = connection.default_channel
        # Not kombu's own client: it adds the `global_keyprefix` to the keys of some commands only.
        self._client: Any = redis.Redis(connection_pool=self._channel.pool)
        self._prefix = self._channel.global_keyprefix
        self._queues = queues
        self._deadline = deadline

    def read(self) -> Iterator[OpenTask | None]:
        # Messages move both ways between the hash and the lists, so the hash is read twice.
        yield from self._taken()
        yield from self._learn()
        lists = [
            (queue, key)
            for queue in self._queues
            for key in lists_of(self._channel, queue, with_unread=True)
        ]
        # A limit may have thousands of lines, and most of their lists are empty.
        for part in (lists[at : at + PAGE] for at in range(0, len(lists), PAGE)):
            with self._client.pipeline(transaction=False) as pipeline:
                for _, key in part:
                    pipeline.llen(key)
                lengths = pipeline.execute()
            for queue, key in compress(part, lengths):
                yield from self._waiting(queue, key)
            yield None
        yield from self._taken()

    def give_back(self) -> Iterator[None]:
        return iter(())  # no message was taken

    def _learn(self) -> Iterator[None]:
        queues = [each for each in self._queues if OF_LIMITS not in each]  # a line has one list
        for at in range(0, len(queues), PAGE):
            for queue, doubt in learn(self._channel, queues[at : at + PAGE]).items():
                # This pass also reads the lists that the workers do not read.
                if not self._channel.layouts.read_by_workers(queue):
                    self.unreadable[queue] = f"The queue {queue} may have more messages: {doubt}."
            yield None

    def _waiting(self, queue: str, key: str) -> Iterator[OpenTask | None]:
        """Yield the tasks of a list, the oldest first.

        New messages arrive at the left, which only repeats some tasks. Workers take from the right.
        """
        messages: list[OpenTask | None] = []
        while time.monotonic() < self._deadline:
            page = self._client.lrange(key, len(messages), len(messages) + PAGE - 1)
            messages += (_enveloped(json_or_none(each), queue) for each in page)
            if len(page) < PAGE:
                break
            yield from [None] * PAGE  # so that the pass yields to other greenlets
        else:
            left = self._client.llen(key) - len(messages)
            if left > 0:
                self.unread[queue] = self.unread.get(queue, 0) + left
        yield from reversed(messages)

    def _taken(self) -> Iterator[OpenTask | None]:
        key = f"{self._prefix}{self._channel.unacked_key}"
        for _, entry in self._client.hscan_iter(key, count=PAGE):
            match json_or_none(entry):
                case [envelope, _, str(queue)] if queue in self._queues:
                    yield _enveloped(envelope, queue)
                case [envelope, exchange, _] if exchange:  # routed, to a queue that is not known
                    yield _enveloped(envelope, "")
                case _:
                    yield None


def _enveloped(envelope: object, queue: str) -> OpenTask | None:
    """Return the task in a message as kombu writes it to Redis."""
    if not isinstance(envelope, dict):
        return None
    properties = envelope.get("properties")
    body = envelope.get("body")
    if not (isinstance(properties, dict) and isinstance(body, str)):
        return None
    headers = envelope.get("headers")
    decoded = _decoded(body) if properties.get("body_encoding") == "base64" else body
    return task_in(headers if isinstance(headers, dict) else {}, properties, decoded, queue)


def _decoded(body: str) -> str | bytes:
    try:
        return a2b_base64(body)
    except ValueError:
        return body
