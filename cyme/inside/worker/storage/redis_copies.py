"""Writes the copies of failed messages to Redis, within their budget."""

from __future__ import annotations

from collections.abc import Iterable

from kombu.utils.json import dumps, loads

from cyme.inside.worker.outbox.backlog import Item, first_within
from cyme.inside.worker.outbox.connection import BrokerRoute
from cyme.inside.worker.outbox.copies import COPY_BATCH_BYTES
from cyme.inside.worker.redis_pools import storage_on
from cyme.worker_protocol.storage.store import Copy, Storage, digest

#: Workers of several queues may store the same message at once. Each tries this often.
MERGES_MAX = 10


class RedisCopies(BrokerRoute):
    """The route of copies to Redis. The content of each item is a ``Copy``."""

    #: The connection exists only while tasks fail, because small hosted plans allow few.
    idle_s = 2.0

    _storage: Storage

    def open(self) -> None:
        super().open()
        self._storage = storage_on(self.connection)

    def batch_of(self, items: Iterable[Item]) -> list[Item]:
        return first_within(items, COPY_BATCH_BYTES)

    def send(self, batch: list[Item]) -> list[Item]:
        copies = [item.content for item in batch]
        for _ in range(MERGES_MAX):
            copies = [_merged(copy, earlier) for copy, earlier in self._storage.keep(copies)]
            if not copies:
                break
        unwritten = {copy.task_id for copy in copies}
        return [item for item in batch if item.task_id in unwritten]


def _merged(copy: Copy, entry: bytes) -> Copy:
    """Return a copy that replaces an entry, with its queues if both have the same message."""
    new = loads(copy.entry)
    old = loads(entry)
    tags = {each["message"]["properties"]["delivery_tag"] for each in (new, old)}
    queues = {old.get("queue", ""), *old.get("other_queues", ())} if len(tags) == 1 else set()
    new["other_queues"] = sorted(queues - {""})
    return copy._replace(entry=dumps(new).encode(), replaces=digest(entry))
