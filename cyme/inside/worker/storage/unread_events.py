"""Keeps the events that a paused branch does not read from filling Redis.

Redis buffers them up to ``client-output-buffer-limit``, which by default is more than a small
server has. That branch cannot act, so the workers that send the events close its subscription.

Valkey 9.1 leaves large messages out of a buffer's size. So the growth of the whole server counts
too, for a subscription that has stopped reading.
"""

from __future__ import annotations

import re
import time
from contextlib import suppress
from math import inf
from typing import Any

from cyme.inside.worker.redis_pools import storage_on
from cyme.worker_protocol.storage.store import Storage

#: A worker checks after this many events, and at most once in this many seconds.
CHECK_EVENTS = 300
CHECK_PERIOD_S = 1.0
#: A subscription may always have this much, so a branch that reads also follows a full server.
UNREAD_BYTES_MIN = 1024 * 1024
#: A subscription has stopped reading if it has taken nothing of its buffer for this many seconds.
STOPPED_READING_S = 2

_SUBSCRIPTION = re.compile(r"cyme-.+-events")


class UnreadEvents:
    """Checks the Redis to which a worker sends its events."""

    def __init__(self) -> None:
        self._count = 0
        self._due_at = 0.0
        #: The least memory that the server has used since all subscriptions were up to date.
        self._least_bytes = inf

    def on_sent(self, count: int, connection: Any) -> None:
        """Count the events that were sent over a connection of Kombu; never raises."""
        self._count += count
        if self._count < CHECK_EVENTS or time.monotonic() < self._due_at:
            return
        self._count = 0
        self._due_at = time.monotonic() + CHECK_PERIOD_S
        with suppress(Exception):  # the events have arrived, and must not be sent again
            self._check(storage_on(connection))

    def _check(self, storage: Storage) -> None:
        from redis import ResponseError  # noqa: PLC0415 - only a worker on Redis has it

        client = storage.client
        memory = storage.memory()
        bytes_max = max(UNREAD_BYTES_MIN, memory.budget_bytes(0))
        used_bytes = memory.used_bytes or 0
        self._least_bytes = min(self._least_bytes, used_bytes)
        has_grown = used_bytes - self._least_bytes > bytes_max
        if not has_grown and memory.client_bytes is not None and memory.client_bytes <= bytes_max:
            return
        try:
            behind = list(filter(_is_branch_behind, client.client_list("pubsub")))
            for each in behind:
                has_stopped = int(each["idle"]) >= STOPPED_READING_S
                if int(each["omem"]) > bytes_max or (has_grown and has_stopped):
                    client.client_kill_filter(_id=each["id"])
            if not behind:
                self._least_bytes = used_bytes
        except ResponseError:  # the host forbids CLIENT
            self._due_at = inf


def _is_branch_behind(client: dict[str, str]) -> bool:
    return bool(_SUBSCRIPTION.fullmatch(client["name"])) and int(client["omem"]) > 0
