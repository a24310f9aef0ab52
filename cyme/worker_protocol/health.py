"""The file in which an attached worker reports its health, and how a probe reads it.

The file has two bytes, so no write is ever seen in part: the code of a ``Health``, and whether a
task runs in the worker's main process. The worker writes it every second, and locks it for life.

A probe starts an interpreter each time. So this module imports only what Python has loaded anyway.
"""

# ruff: noqa: PTH118, PTH208 - importing pathlib would double the cost of a probe

from __future__ import annotations

import os
import time

FILE_PREFIX = "cyme-health-"
HEALTH_OFFSET = 0
TASK_OFFSET = 1
TASK_RUNS = b"1"
NO_TASK_RUNS = b"0"

#: A fault fails the liveness probe once it has lasted this many seconds.
FAULT_S = 60.0
#: The code of a start or a stop may keep the worker from writing the file for this many seconds.
BLOCKED_S = 3600.0

ALIVE = "alive"
READY = "ready"
PROBES = (ALIVE, READY)


class Health:
    def __init__(self, code: bytes, detail: str, *passes: str) -> None:
        self.code = code
        self.detail = detail
        self.passes = passes


STARTING = Health(b"s", "The worker is starting, and does not consume yet.", ALIVE)
POOL_STARTING = Health(b"p", "No process of the worker's pool has got ready yet.", ALIVE)
CONSUMING = Health(b"c", "The worker consumes.", ALIVE, READY)
WAITING = Health(b"w", "The worker does not consume. It may wait for its broker.", ALIVE)
STOPPING = Health(b"t", "The worker is stopping.", ALIVE)
STUCK = Health(b"l", "The worker's loop has stopped, although its broker answers.")
STALLED = Health(b"n", "The worker is idle and takes no task, although tasks wait in its queues.")
POOL_STALLED = Health(b"o", "The worker has reserved tasks, and its pool starts none.")
STOP_HANGS = Health(b"h", "The worker does not end its stop, although it runs no task.")
FROZEN = Health(b"", "The worker's process does not respond.")
ENDED = Health(b"", "No attached worker runs here.")

_PASSING = (STARTING, POOL_STARTING, CONSUMING, WAITING, STOPPING)
_WRITTEN = {each.code: each for each in (*_PASSING, STUCK, STALLED, POOL_STALLED, STOP_HANGS)}


def health_directory() -> str:
    """Return the directory of the files. A probe may not have the worker's ``TMPDIR``."""
    usual = "/tmp" if os.access("/tmp", os.W_OK) else "/dev/shm"  # noqa: S108 - names are random
    return os.environ.get("CYME_PROBE_DIR") or usual


def health_files() -> list[str]:
    directory = health_directory()
    try:
        names = os.listdir(directory)
    except OSError:
        return []
    return [os.path.join(directory, name) for name in names if name.startswith(FILE_PREFIX)]


def health_in(path: str) -> Health:
    """Read the file of another process. Closing the caller's own file would release its lock."""
    try:
        file = os.open(path, os.O_RDONLY | os.O_NONBLOCK | os.O_NOFOLLOW)
    except OSError:
        return ENDED
    try:
        if not _is_locked(file):
            return ENDED
        health = _WRITTEN.get(os.pread(file, 1, HEALTH_OFFSET), STARTING)
        runs_task = os.pread(file, 1, TASK_OFFSET) == TASK_RUNS
        return aged(health, time.time() - os.fstat(file).st_mtime, runs_task=runs_task)
    finally:
        os.close(file)


def aged(reported: Health, age_s: float, *, runs_task: bool) -> Health:
    """Return the health of a worker whose last report is ``age_s`` seconds old."""
    # A task, or the code of a start or a stop, can keep all other threads from running.
    limit_s = BLOCKED_S if reported in (STARTING, STOPPING) else FAULT_S
    return FROZEN if age_s > limit_s and not runs_task else reported


def _is_locked(file: int) -> bool:
    try:
        os.lockf(file, os.F_TEST, 0)
    except (BlockingIOError, PermissionError):
        return True
    return False
