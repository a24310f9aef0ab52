"""Writes the copies of failed messages to Redis, so that the worker never waits for that.

A thread writes them in batches, over a connection of its own. Both exist only while tasks fail.
"""

from __future__ import annotations

import threading
import time
from collections import Counter, deque
from collections.abc import Callable
from typing import Any

from kombu.utils.json import dumps, loads

from cyme.inside.worker.redis_pools import private_pool
from cyme.worker_protocol.storage.store import Copy, Storage, digest

#: The bound of the copies that wait in the worker.
WAITING_BYTES_MAX = 16 * 1024 * 1024
#: A batch ends with the copy that reaches this size.
BATCH_BYTES = 256 * 1024

REDIS_TIMEOUT_S = 60.0
#: The thread ends after this many seconds without a copy.
LINGER_S = 2.0
#: The pauses before the attempts to write a batch, in seconds.
PAUSES_S = (0.0, 0.2, 2.0, 10.0)
#: Workers of several queues may store the same message at once. Each tries this often.
MERGES_MAX = 10


class Backlog:
    """The copies that wait. As at the broker, the task with the most bytes gives way first."""

    def __init__(self) -> None:
        self._by_name: dict[str, deque[Copy]] = {}
        self._bytes: Counter[str] = Counter()

    def __bool__(self) -> bool:
        return bool(self._by_name)

    def add(self, copy: Copy) -> bool:
        """Add a copy, and return whether all still fit."""
        self._by_name.setdefault(copy.name, deque()).append(copy)
        self._bytes[copy.name] += len(copy.entry)
        do_all_fit = True
        while sum(self._bytes.values()) > WAITING_BYTES_MAX:
            self._pop(max(self._bytes, key=self._bytes.__getitem__))
            do_all_fit = False
        return do_all_fit

    def take_batch(self) -> list[Copy]:
        batch, size = [], 0
        while self and size < BATCH_BYTES:
            batch.append(self._pop(min(self._bytes, key=self._bytes.__getitem__)))
            size += len(batch[-1].entry)
        return batch

    def _pop(self, name: str) -> Copy:
        copy = self._by_name[name].popleft()
        self._bytes[name] -= len(copy.entry)
        if not self._by_name[name]:
            del self._by_name[name], self._bytes[name]
        return copy


class RedisCopies:
    """Owns the thread. ``warn`` logs why copies were lost."""

    def __init__(self, warn: Callable[..., None]) -> None:
        self._warn = warn
        self._backlog = Backlog()
        self._changed = threading.Condition()
        self._thread: threading.Thread | None = None
        self._is_flushing = False
        self._connection: Any = None
        self._channel: Any = None
        self._storage: Storage | None = None

    def add(self, copy: Copy, connection: Any) -> None:
        """Have a copy written to the server of a connection of Kombu."""
        self._connection, self._channel = connection, connection.default_channel
        with self._changed:
            do_all_fit = self._backlog.add(copy)
            self._is_flushing = False
            self._changed.notify()
            if self._thread is None:
                thread = threading.Thread(target=self._run, name="cyme-copies", daemon=True)
                thread.start()
                self._thread = thread
        if not do_all_fit:
            self._warn("Tasks fail faster than the broker takes their messages, so some are lost")

    def flush(self, timeout_s: float) -> None:
        """Wait until the thread has written all copies and has ended."""
        with self._changed:
            thread, self._is_flushing = self._thread, True
            self._changed.notify()
        if thread is not None:
            thread.join(timeout_s)

    def _run(self) -> None:
        while True:
            with self._changed:
                self._changed.wait_for(lambda: self._backlog or self._is_flushing, LINGER_S)
                batch = self._backlog.take_batch()
                if not batch:
                    self._thread = None
                    self._disconnect()
                    return
            self._write_patiently(batch)

    def _write_patiently(self, batch: list[Copy]) -> None:
        for pause_s in PAUSES_S:
            time.sleep(pause_s)
            try:
                self._write(batch)
            except Exception:  # noqa: BLE001 - the top of a thread
                self._disconnect()
                if pause_s == PAUSES_S[-1]:
                    self._warn("The message of a failed task could not be kept", exc_info=True)
            else:
                return

    def _write(self, batch: list[Copy]) -> None:
        storage = self._storage = self._storage or self._connect()
        for _ in range(MERGES_MAX):
            batch = [_merged(copy, earlier) for copy, earlier in storage.keep(batch)]
            if not batch:
                return

    def _connect(self) -> Storage:
        from redis import Redis  # noqa: PLC0415 - only a worker on Redis has it

        # In a shared pool, this thread could take the socket that the worker needs next.
        pool = private_pool(self._channel, REDIS_TIMEOUT_S)
        return Storage(Redis(connection_pool=pool), self._connection.transport_options)

    def _disconnect(self) -> None:
        storage, self._storage = self._storage, None
        if storage is not None:
            storage.client.connection_pool.disconnect()


def _merged(copy: Copy, entry: bytes) -> Copy:
    """Return a copy that replaces an entry, with its queues if both have the same message."""
    new, old = loads(copy.entry), loads(entry)
    tags = {each["message"]["properties"]["delivery_tag"] for each in (new, old)}
    queues = {old.get("queue", ""), *old.get("other_queues", ())} if len(tags) == 1 else set()
    new["other_queues"] = sorted(queues - {""})
    return copy._replace(entry=dumps(new).encode(), replaces=digest(entry))
