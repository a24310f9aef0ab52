"""Keeps the results of sent tasks in memory, for a watch that may write no values to its disk."""

from __future__ import annotations

from typing import Final

from cyme.errors import TooLarge

RESULTS_MAX: Final = 10_000
RESULTS_BYTES_MAX: Final = 64 * 1024 * 1024


class MemoryResults:
    """A ``KeptResults`` that lasts as long as the process. The oldest results give way."""

    def __init__(self) -> None:
        self._results: dict[str, tuple[bytes, float]] = {}
        self._bytes = 0

    def keep_result(self, task_id: str, payload: bytes, expires_at: float) -> None:
        if len(payload) > RESULTS_BYTES_MAX:
            raise TooLarge(
                f"The result has {len(payload)} bytes; at most {RESULTS_BYTES_MAX} can be kept."
            )
        if task_id in self._results:
            self._remove(task_id)
        self._results[task_id] = payload, expires_at
        self._bytes += len(payload)
        while len(self._results) > RESULTS_MAX or self._bytes > RESULTS_BYTES_MAX:
            self._remove(next(iter(self._results)))

    def fetch_result(self, task_id: str) -> bytes | None:
        return self._results[task_id][0] if task_id in self._results else None

    def prune_results(self, now: float) -> int:
        expired = [it for it, (_, expires_at) in self._results.items() if expires_at <= now]
        for task_id in expired:
            self._remove(task_id)
        return len(expired)

    def _remove(self, task_id: str) -> None:
        payload, _ = self._results.pop(task_id)
        self._bytes -= len(payload)
