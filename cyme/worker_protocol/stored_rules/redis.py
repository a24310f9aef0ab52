"""On Redis, a document is a hash of snapshots, and its version is their ids.

Notifications are the entries of a stream, because a channel would need a second connection.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from itertools import islice
from typing import Any
from uuid import uuid4

from redis import Redis
from redis.exceptions import ResponseError

from cyme.worker_protocol.storage.budget import memory_of
from cyme.worker_protocol.stored_rules.documents import CANCELLED_DOCUMENT
from cyme.worker_protocol.stored_rules.store import (
    DOCUMENT_RETENTION_S,
    INTERRUPT_CHECK_S,
    NOTIFICATIONS,
    SNAPSHOT_BYTES_MAX,
    SNAPSHOTS_MAX,
)

#: A backlog leaves no budget, and is a common reason to cancel. This much is always allowed.
ROOM_BYTES_MIN = 64 * 1024
#: A subscriber that cannot read the stream checks the versions this often, in seconds.
POLL_WITHOUT_STREAMS_S = 1.0


class RedisRules:
    """A ``RuleStore``."""

    def __init__(self, connection: Any) -> None:
        channel = connection.default_channel
        if channel.async_pool is not channel.pool:  # a branch's channel has only one
            channel.async_pool.disconnect()  # Kombu has opened it for blocking reads
        self._options = connection.transport_options
        self._prefix = getattr(channel, "global_keyprefix", "") or ""
        # Kombu's own client adds the prefix to some commands only.
        self._client: Any = Redis(connection_pool=channel.pool)
        self._stream = self._prefix + NOTIFICATIONS
        self._last_id = b"0"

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
        self.notify()

    def notify(self) -> None:
        with suppress(ResponseError):  # see ``wait``
            self._client.xadd(self._stream, {"changed": 1}, maxlen=1, approximate=False)
            self._client.expire(self._stream, DOCUMENT_RETENTION_S)

    def subscribe(self) -> None:
        """The stream keeps its last entry for ``wait``."""

    def wait(self, timeout_s: float, is_interrupted: Callable[[], bool]) -> None:
        deadline = time.monotonic() + timeout_s
        command = ("XREAD", "BLOCK", int(timeout_s * 1000), "STREAMS", self._stream, self._last_id)
        try:
            with self._client.client() as client:  # it borrows the pool's connection
                client.connection.send_command(*command)
                while time.monotonic() < deadline:
                    if client.connection.can_read(INTERRUPT_CHECK_S):
                        break
                    if is_interrupted():
                        return
                reply = client.connection.read_response()
        except ResponseError:  # a server or a user without streams
            time.sleep(POLL_WITHOUT_STREAMS_S)
        else:
            for entries in dict(reply or ()).values():
                self._last_id = entries[-1][0]

    def room_bytes(self, own_bytes: int) -> int:
        try:
            info = self._client.info("memory")
        except ResponseError:  # some hosts block the command
            info = {}
        budget = memory_of(info, self._options).budget_bytes(own_bytes)
        return min(SNAPSHOT_BYTES_MAX, max(ROOM_BYTES_MIN, own_bytes, budget))

    def is_refusal(self, error: BaseException) -> bool:
        return isinstance(error, ResponseError) and not str(error).startswith("BUSY")

    def is_out_of_reach(self, error: BaseException) -> bool:  # noqa: ARG002 - one server has all
        return False
