"""Records how much memory the tasks of each name have left in each process of the pool.

The branch reads the file when it measures the worker. So it can name the task behind a leak, also
if the worker sends no events.
"""

from __future__ import annotations

import json
from collections import Counter, defaultdict
from contextlib import suppress

from cyme.inside.other_user import has_branch, own_file
from cyme.worker_protocol import system

#: The file is written again after the processes have grown or shrunk by this many KiB.
STEP_KIB = 4096

#: The file has this many names for each process.
NAMES_MAX = 5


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
