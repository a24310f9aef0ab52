"""Counts the instructions and system calls of processes with valgrind's callgrind.

Most virtual machines have no counters for ``perf stat``. Callgrind needs none, but a process runs
much slower while it counts. The kernel's instructions are left out, and each reading of the clock
becomes a system call.
"""

from __future__ import annotations

import shutil
import subprocess
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from benchmarks.run import TIMEOUT_S, BenchmarkFailed

_OPTIONS = (
    "--tool=callgrind",
    "--instr-atstart=no",
    "--collect-systime=yes",
    "--trace-children=yes",  # otherwise a forked process takes no commands
)

#: Each unit, with callgrind's event and the number of events in the unit.
UNITS = {"thousand instructions": ("Ir", 1000), "system calls": ("sysCount", 1)}


class Callgrind:
    """Keeps its files in one directory."""

    def __init__(self, directory: Path) -> None:
        if not shutil.which("valgrind"):
            raise BenchmarkFailed("Instructions cannot be counted. Install valgrind.")
        self._directory = directory
        self._pipes = f"--vgdb-prefix={directory}/vgdb"

    def command(self, *program: str | Path) -> list[str | Path]:
        """Return the command that runs a program, and counts nothing before ``counting``."""
        output = f"--callgrind-out-file={self._directory}/counts.%p"
        return ["valgrind", *_OPTIONS, self._pipes, output, *program]

    @contextmanager
    def counting(self, pids: Sequence[int]) -> Iterator[Counter[str]]:
        """Yield a counter, which has the sums of these processes after the block."""
        sums: Counter[str] = Counter()
        self._send(pids, "instrumentation on")
        self._send(pids, "zero")
        yield sums
        self._send(pids, "dump")
        for path in self._directory.glob("counts.*.*"):
            lines = dict(line.partition(": ")[::2] for line in path.read_text().splitlines())
            totals = dict(zip(lines["events"].split(), lines["totals"].split(), strict=False))
            for unit, (event, size) in UNITS.items():
                sums[unit] += int(totals.get(event, 0)) // size
            path.unlink()

    def _send(self, pids: Sequence[int], command: str) -> None:
        for pid in pids:
            words = ["vgdb", self._pipes, f"--pid={pid}", *command.split()]
            sent = subprocess.run(words, check=False, capture_output=True, timeout=TIMEOUT_S)
            if sent.returncode:
                raise BenchmarkFailed(f"Callgrind takes no command: {sent.stderr.decode()}")
