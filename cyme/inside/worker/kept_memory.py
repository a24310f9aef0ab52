"""Records how much memory the tasks of each name have left in each process of the pool.

The branch reads the file when it measures the worker. So it can name the task behind a leak, also
if the worker sends no events.
"""

from __future__ import annotations

import json
import threading
from collections import Counter, defaultdict
from contextlib import suppress
from typing import Any

from cyme.inside.other_user import has_branch, own_file
from cyme.worker_protocol import system

#: The file is written again after the processes have grown or shrunk by this many KiB.
STEP_KIB = 4096

#: The file has this many names for each process.
NAMES_MAX = 5

#: The lone runs of at most this many pairs of a thread and a name are counted.
COUNTS_MAX = 10_000


class KeptMemory:
    def __init__(self) -> None:
        self._by_pid: defaultdict[int, Counter[str]] = defaultdict(Counter)  # in KiB
        self._runs: defaultdict[int, Counter[str]] = defaultdict(Counter)
        self._unwritten_kib = 0

    def add(self, pid: int, name: str, kept_kib: int) -> int:
        """Record a run, and return how many of its name the process has had."""
        if pid not in self._runs:
            self._forget_ended()
        runs = self._runs[pid]
        runs[name] += 1
        if kept_kib:
            self._by_pid[pid][name] += kept_kib
            self._unwritten_kib += kept_kib
        if abs(self._unwritten_kib) >= STEP_KIB and has_branch():
            self._unwritten_kib = 0
            self._write()
        return runs[name]

    def _forget_ended(self) -> None:
        for pid in list(self._runs):
            if system.process(pid) is None:
                del self._runs[pid]
                self._by_pid.pop(pid, None)

    def _write(self) -> None:
        self._forget_ended()
        largest = {pid: dict(names.most_common(NAMES_MAX)) for pid, names in self._by_pid.items()}
        with suppress(OSError):  # the branch then names no task
            own_file("worker.kept").write_text(json.dumps(largest), "ascii")


class LoneRuns:
    """Measures the memory that a task keeps in a pool whose tasks share one process.

    The growth of that process belongs to a run only if no other task ran meanwhile. Such runs are
    a sample. It can show a leak, but it gives no totals, so it has its own field in the event.
    """

    def __init__(self, active_requests: Any, warm_up_runs: int) -> None:
        self._active_requests = active_requests
        self._warm_up_runs = warm_up_runs
        self._runs: Counter[tuple[int, str]] = Counter()
        self._lone: tuple[str, int | None] = "", None  # the task's id, and the size at its start

    def on_start(self, request: Any, _fields: dict[str, Any]) -> None:
        self._lone = "", None
        if len(self._active_requests) == 1 and self._is_warm(request.type):
            self._lone = request.id, system.resident_kib()

    def on_success(self, request: Any, fields: dict[str, Any]) -> None:
        uuid, size_before = self._lone
        if uuid != request.id or size_before is None:
            return
        size_after = system.resident_kib()
        if size_after is not None:
            fields["cyme_kept"] = size_after - size_before

    def _is_warm(self, name: str) -> bool:
        """Count a run. The C library gives each thread its own heap, which grows at first."""
        if len(self._runs) > COUNTS_MAX:
            self._runs.clear()
        key = threading.get_native_id(), name
        self._runs[key] += 1
        return self._runs[key] > self._warm_up_runs
