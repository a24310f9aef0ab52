"""A pass over the queues of Redis, which takes no message."""

from __future__ import annotations

import time
from binascii import a2b_base64
from collections.abc import Iterable, Iterator, Sequence
from itertools import compress
from typing import Any, Final

import redis
from kombu import Connection

from cyme.brokers.connection.redis_layouts import learn, lists_of
from cyme.brokers.connection.redis_lists import OF_LIMITS, elements
from cyme.brokers.queues.messages import PAGE, is_needed, json_or_none, task_in
from cyme.brokers.surveys import Needed
from cyme.models.open_tasks import OpenTask

#: A page of a list has about this many bytes, and at most this many messages.
PAGE_BYTES: Final = 512 * 1024
PAGE_MAX: Final = 1_000


class RedisReader:
    """Reads the lists of queues, and the hash of the messages that workers have taken."""

    def __init__(
        self, connection: Connection, queues: Sequence[str], deadline: float, needed: Needed
    ) -> None:
        self.unread: dict[str, int] = {}
        self.unreadable: dict[str, str] = {}
        self._channel = connection.default_channel
        # Not kombu's own client: it adds the `global_keyprefix` to the keys of some commands only.
        self._client: Any = redis.Redis(connection_pool=self._channel.pool)
        self._prefix = self._channel.global_keyprefix
        self._queues = queues
        self._deadline = deadline
        self._needed = needed
        self._room = needed.first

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
            for (queue, key), length in compress(zip(part, lengths, strict=True), lengths):
                if self._room is not None and length > self._room:
                    yield from self._oldest(queue, key, self._room, length)
                else:
                    yield from self._waiting(queue, key)
                self._room = self._room and max(0, self._room - length)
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
        tasks: list[OpenTask | None] = []
        first = 0
        count = PAGE
        while time.monotonic() < self._deadline:
            page = elements(self._client, key, first, first + count - 1)
            tasks += self._tasks_in(page, queue)
            first += len(page)
            if len(page) < count:
                break
            count = _next_count(page)
            yield from [None] * PAGE  # so that the pass yields to other greenlets
        else:
            self._leave(queue, self._client.llen(key) - first)
        yield from reversed(tasks)

    def _oldest(self, queue: str, key: str, count: int, length: int) -> Iterator[OpenTask | None]:
        """Yield the tasks of the ``count`` oldest messages of a list, and leave the others."""
        for done in range(0, count, PAGE):
            page = elements(self._client, key, -min(count, done + PAGE), -done - 1)
            yield from self._tasks_in(reversed(page), queue)
        self._leave(queue, length - count)

    def _leave(self, queue: str, count: int) -> None:
        if count > 0:
            self.unread[queue] = self.unread.get(queue, 0) + count

    def _tasks_in(self, messages: Iterable[bytes], queue: str) -> list[OpenTask | None]:
        needed = (each for each in messages if is_needed(each, queue, self._needed))
        return [_enveloped(json_or_none(each), queue) for each in needed]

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


def _next_count(page: Sequence[bytes]) -> int:
    """Return how many messages the next page has, if they are as large as those of a page."""
    fitting = PAGE_BYTES * len(page) // (1 + sum(map(len, page)))
    return min(max(PAGE, fitting), PAGE_MAX)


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
