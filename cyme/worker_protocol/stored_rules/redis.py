"""On Redis, a document is a hash of snapshots, and its version is their ids."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from itertools import islice
from typing import Any
from uuid import uuid4

from redis import Redis
from redis.exceptions import ResponseError

from cyme.worker_protocol.storage.budget import memory_of
from cyme.worker_protocol.stored_rules.documents import CANCELLED_DOCUMENT
from cyme.worker_protocol.stored_rules.store import (
    DOCUMENT_RETENTION_S,
    SNAPSHOT_BYTES_MAX,
    SNAPSHOTS_MAX,
)

#: A backlog leaves no budget, and is a common reason to cancel. This much is always allowed.
ROOM_BYTES_MIN = 64 * 1024


class RedisRules:
    """A ``RuleStore``."""

    def __init__(self, connection: Any) -> None:
        channel = connection.default_channel
        channel.async_pool.disconnect()  # Kombu has opened it for blocking reads
        self._options = connection.transport_options
        self._prefix = getattr(channel, "global_keyprefix", "") or ""
        # Kombu's own client adds the prefix to some commands only.
        self._client: Any = Redis(connection_pool=channel.pool)

    def exists(self, document: str) -> bool:
        return bool(self.version(document))

    def version(self, document: str) -> object:
        return frozenset(self._client.hkeys(self._prefix + document))

    def read(self, document: str) -> Mapping[str, bytes]:
        fields = self._client.hgetall(self._prefix + document).items()
        return {name.decode(errors="replace"): it for name, it in islice(fields, SNAPSHOTS_MAX)}

    def replace(self, document: str, ids: Collection[str], snapshot: bytes) -> None:
        key = self._prefix + document
        with self._client.pipeline() as transaction:
            transaction.hset(key, uuid4().hex, snapshot)
            if ids:
                transaction.hdel(key, *ids)
            if document == CANCELLED_DOCUMENT:  # most hosts evict only the keys that expire
                transaction.expire(key, DOCUMENT_RETENTION_S)
            transaction.execute()

    def room_bytes(self, own_bytes: int) -> int:
        try:
            info = self._client.info("memory")
        except ResponseError:  # some hosts block the command
            info = {}
        budget = memory_of(info, self._options).budget_bytes(own_bytes)
        return min(SNAPSHOT_BYTES_MAX, max(ROOM_BYTES_MIN, own_bytes, budget))

    def is_refusal(self, error: BaseException) -> bool:
        return isinstance(error, ResponseError) and not str(error).startswith("BUSY")
