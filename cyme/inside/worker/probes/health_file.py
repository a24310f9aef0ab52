"""Writes the file that ``cyme.worker_protocol.health`` describes."""

from __future__ import annotations

import atexit
import os
import threading
import time
from contextlib import suppress
from pathlib import Path
from uuid import uuid4

from cyme.worker_protocol import health
from cyme.worker_protocol.health import Health


class HealthFile:
    """The file of this process. Any thread may call its methods."""

    def __init__(self) -> None:
        _remove_abandoned()
        self.path = Path(health.health_directory(), health.FILE_PREFIX + uuid4().hex).absolute()
        self.tasks = 0  # that run in this process
        self._reported = health.STARTING
        self._reported_at = time.monotonic()
        self._pid = os.getpid()
        self._lock = threading.Lock()
        self._file = self._create(self._reported)
        atexit.register(self._remove)

    @property
    def current(self) -> Health:
        """What a probe finds in the file."""
        age_s = time.monotonic() - self._reported_at
        return health.aged(self._reported, age_s, runs_task=self.tasks > 0)

    def report(self, current: Health) -> None:
        with self._lock, suppress(OSError):  # the next report tries again
            self._reported = current
            self._reported_at = time.monotonic()
            os.pwrite(self._file, current.code, health.HEALTH_OFFSET)
            if not self.path.exists():  # a task has emptied the directory
                removed = self._file
                self._file = self._create(current)
                os.close(removed)

    def count_tasks(self, change: int) -> None:
        with self._lock, suppress(OSError):  # the task runs in any case
            self.tasks += change
            os.pwrite(self._file, self._task_flag(), health.TASK_OFFSET)

    def _remove(self) -> None:
        if os.getpid() == self._pid:  # a forked process inherits the exit handlers
            self.path.unlink(missing_ok=True)

    def _task_flag(self) -> bytes:
        return health.TASK_RUNS if self.tasks else health.NO_TASK_RUNS

    def _create(self, current: Health) -> int:
        self.path.parent.mkdir(parents=True, exist_ok=True)  # no image can prepare it in /dev/shm
        file = os.open(self.path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
        os.lockf(file, os.F_TLOCK, 0)  # unlike a flock, the pool's processes do not inherit it
        os.write(file, current.code + self._task_flag())
        return file


def _remove_abandoned() -> None:
    """Remove the files of killed workers. A file that is still empty is about to be locked."""
    for path in map(Path, health.health_files()):
        with suppress(OSError):
            found = path.lstat()
            is_removable = found.st_size and found.st_uid == os.geteuid()
            if is_removable and health.health_in(str(path)) is health.ENDED:
                path.unlink()
