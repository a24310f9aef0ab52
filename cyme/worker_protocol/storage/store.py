"""Writes the items of one database and key prefix, within their budget."""

from __future__ import annotations

import hashlib
import time
from collections.abc import Mapping, Sequence
from math import inf
from typing import Any, NamedTuple

from cyme.worker_protocol.failed_tasks import COUNT_MAX, MESSAGES
from cyme.worker_protocol.storage import scripts
from cyme.worker_protocol.storage.budget import Memory, memory_of

#: A writer measures the server's memory again after this many seconds.
MEASURE_PERIOD_S = 0.5


class Copy(NamedTuple):
    """The copy of a failed message. ``replaces`` is the digest of an entry that it may replace."""

    task_id: str
    name: str
    failed_at: float
    entry: bytes
    replaces: str = ""


class Storage:
    """Its methods raise the errors of the client.

    Args:
        client: A client of redis-py, which adds no prefix to keys.
        options: The application's transport options.
    """

    def __init__(self, client: Any, options: Mapping[str, Any]) -> None:
        self.client = client
        self._options = options
        self._budget_bytes = 0
        self._measured_at = -inf

    def key(self, name: str) -> str:
        return f"{self._options.get('global_keyprefix') or ''}{name}"

    def memory(self) -> Memory:
        (info,) = self._pipeline().info("memory").execute(raise_on_error=False)
        return self._memory_of(info)

    def measure(self) -> tuple[Memory, int]:
        """Return the server's memory and the size of the items, and renew the budget."""
        asking = self._pipeline().info("memory")
        asking.hget(self.key(scripts.ITEMS), "").hget(self.key(MESSAGES), "")
        info, *sizes = asking.execute(raise_on_error=False)
        for size in sizes:
            if isinstance(size, Exception):
                raise size
        # The index may lack some copies.
        memory = self._memory_of(info)
        own_bytes = max(int(size or 0) for size in sizes)
        self._budget_bytes = memory.budget_bytes(own_bytes)
        self._measured_at = time.monotonic()
        return memory, own_bytes

    def keep(self, copies: Sequence[Copy]) -> list[tuple[Copy, bytes]]:
        """Store copies. Return those whose task has another entry, each with that entry."""
        length_max = self._budget() - scripts.OVERHEAD_BYTES
        arguments: list[object] = []
        for copy in copies:
            # Even the arguments of a script take memory, for which a full server evicts keys.
            arguments += copy if len(copy.entry) <= length_max else copy._replace(entry=b"")
        return [(copies[number], entry) for number, entry in self._run(scripts.KEEP, *arguments)]

    def count_result(self, key: bytes, length: int, lifetime_s: float) -> None:
        """Put a stored result under the budget."""
        self._run(scripts.COUNT_RESULT, key, time.time() + lifetime_s, length)

    def mend(self, task_ids: Sequence[bytes]) -> None:
        self._run(scripts.MEND, *task_ids)

    def trim(self) -> None:
        self._run(scripts.TRIM)

    def _run(self, script: str, *arguments: object) -> Any:
        is_done, conflicts = self._step(script, *arguments)
        for _ in range(COUNT_MAX // scripts.REMOVED_MAX):
            if is_done:
                break
            is_done, _ = self._step(scripts.TRIM)
        return conflicts

    def _step(self, script: str, *arguments: object) -> tuple[bool, Any]:
        keys = [self.key(name) for name in scripts.KEYS]
        left, results, conflicts = self.client.eval(
            script, len(keys), *keys, self._budget(), time.time(), *arguments
        )
        if results:  # a script must declare its keys, and the first has only just chosen these
            self.client.eval(scripts.SHRINK, len(results), *results)
        return left > 0, conflicts

    def _budget(self) -> int:
        if time.monotonic() - self._measured_at >= MEASURE_PERIOD_S:
            self.measure()
        return self._budget_bytes

    def _pipeline(self) -> Any:
        return self.client.pipeline(transaction=False)

    def _memory_of(self, info: Any) -> Memory:
        return memory_of({} if isinstance(info, Exception) else info, self._options)


def digest(data: bytes) -> str:
    """Return what ``redis.sha1hex`` returns in a script."""
    return hashlib.sha1(data).hexdigest()  # noqa: S324 - it guards no secret
