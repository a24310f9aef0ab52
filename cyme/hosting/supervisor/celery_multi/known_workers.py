"""The workers of a branch's directory: those that it started, and those that it finds.

A worker is found by the files in its instance's directory, or else by its marker.

A ``python`` may be a wrapper script that runs the interpreter as its child. A signal to the script
does not reach the worker, and either can end without the other. So the branch uses the pid in
``worker.pid``, which Celery writes before it consumes anything.
"""

from __future__ import annotations

import os
import time
from collections.abc import Mapping, Sequence, Set
from pathlib import Path

from msgspec import Struct

from cyme.controller.application.environment import MARKER
from cyme.hosting.supervisor.celery_multi.processes import Processes
from cyme.hosting.supervisor.celery_multi.worker_files import (
    PID_FILE,
    facts,
    recorded,
    recorded_leaving,
    remember,
    remember_leaving,
    text_of,
)
from cyme.interpreter.children import Child
from cyme.models.workers import Process

#: A scan for processes that this branch did not start is reused this long, in seconds.
SCAN_KEPT_S = 1.0


class Worker(Struct, eq=False):
    path: Path  # the directory of its instance
    process: Process  # the process that was started or found; callers use it as the id
    child: Child | None = None  # that was started; None for a worker that was found
    main: Process | None = None  # its main process, once Celery has written the pid file
    #: Its descendants as last seen, and those that left its tree but live.
    family: Set[Process] = frozenset()
    is_stopping: bool = False  # whether it was asked to finish its tasks and end
    is_leaving: bool = False  # whether it finishes its tasks beside its successor
    why_cold: str = ""  # why it was not forked in spite of ``preload``

    @property
    def has_let_go(self) -> bool:
        """Whether it has released its queues and its name (``cyme.inside.worker.handover``).

        It removes its pid file then, which Celery keeps until the end.
        """
        if self.main is None or self.is_leaving:
            return False
        # pathlib would take five times as long.
        return not os.path.exists(f"{self.path}/{PID_FILE}")  # noqa: PTH110 - as above

    @property
    def members(self) -> Sequence[Process]:
        return (self.process, *([self.main] if self.main else []), *self.family)

    def is_of(self, process: Process) -> bool:
        identity = (process.pid, process.started, process.boot_id)
        named = (self.process, self.main or self.process)
        return identity in [(each.pid, each.started, each.boot_id) for each in named]

    def known_main(self, processes: Processes) -> Process:
        """Return the main process, or the started process until Celery writes its pid file.

        The pid in that file must belong to the started process, to a descendant of it, or to a
        process with the instance's marker.
        """
        if self.main is None:
            try:
                pid = int(text_of(self.path / PID_FILE))
            except (OSError, ValueError):
                return self.process
            if pid == self.process.pid:
                self.main = self.process
            elif (
                any(each.pid == pid for each in processes.descendants(self.process.pid))
                or processes.variable(pid, MARKER) == str(self.path)
            ) and (main_process := processes.identify(pid, self.process.digest)):
                self.main = main_process
                remember(self.path, main_process)
        return self.main or self.process


class KnownWorkers:
    """Tracks workers. Its methods name an instance by its directory, which is in ``root``."""

    def __init__(self, root: Path, processes: Processes) -> None:
        self._root = root
        self._processes = processes
        self._workers: dict[int, Worker] = {}  # that were started or found, by their pids
        self._seen: Mapping[Process, str] = {}  # the processes with a marker, from the last scan
        self._looked_at = -SCAN_KEPT_S

    def find(self, directory: Path) -> Process | None:
        if (process := recorded(directory)) is None:
            process = self._by_marker(directory) if directory.is_dir() else None
        elif not self._processes.is_alive(process) or process in recorded_leaving(directory):
            return None
        return None if process is None else self._known(directory, process).process

    def _by_marker(self, directory: Path) -> Process | None:
        """Return a worker whose files are lost; of several candidates it is the oldest."""
        leaving = {each.pid for each in self.leaving(directory)}
        candidates = [
            process
            for process, marker in self.with_marker().items()
            # Children of a worker carry the marker too, but the worker leads their session.
            if marker == str(directory)
            and self._processes.leads_session(process.pid)
            and process.pid not in leaving
        ]
        oldest = min(candidates, key=lambda process: process.started, default=None)
        if oldest is not None:
            remember(directory, oldest)
        return oldest

    def with_marker(self) -> Mapping[Process, str]:
        """Return the living processes with the marker of an instance, and that marker.

        One scan of all processes serves all instances.
        """
        if time.monotonic() - self._looked_at > SCAN_KEPT_S:
            root = f"{self._root}{os.sep}"
            self._seen = self._processes.carrying(MARKER, lambda marker: marker.startswith(root))
            self._looked_at = time.monotonic()
        is_alive = self._processes.is_alive
        return {process: marker for process, marker in self._seen.items() if is_alive(process)}

    def keep(self, worker: Worker) -> None:
        """Track a worker in place of its instance's previous one."""
        for previous in self.of(worker.path, is_leaving=False):
            del self._workers[previous.process.pid]
        self._workers[worker.process.pid] = worker

    def of(self, directory: Path, *, is_leaving: bool) -> list[Worker]:
        workers = self._workers.values()
        return [
            each for each in workers if each.path == directory and each.is_leaving is is_leaving
        ]

    def get(self, process: Process) -> Worker | None:
        """Return the entry of a worker, given its started process or its main process."""
        worker = self._workers.get(process.pid)
        if worker is None:
            worker = next((each for each in self._workers.values() if each.is_of(process)), None)
        return worker if worker is not None and worker.is_of(process) else None

    def _known(self, directory: Path, process: Process) -> Worker:
        """Return the entry of a living worker, and create it if needed."""
        if (worker := self.get(process)) is None:
            stored_facts = facts(directory)
            worker = Worker(directory, process, is_stopping=stored_facts.get("is_stopping") is True)
            worker.why_cold = str(stored_facts.get("why_cold", ""))
            self.keep(worker)
        return worker

    def leave(self, directory: Path, process: Process) -> None:
        self._known(directory, process).is_leaving = True
        remember_leaving(directory, self.leaving(directory))

    def leaving(self, directory: Path) -> Sequence[Process]:
        for process in recorded_leaving(directory):
            if self.get(process) is None and self._processes.is_alive(process):
                # It is its own main process: the pid file belongs to its successor.
                self._workers[process.pid] = Worker(
                    directory, process, main=process, is_leaving=True
                )
        processes = [each.main or each.process for each in self.of(directory, is_leaving=True)]
        return [each for each in processes if self._processes.is_alive(each)]

    def forget(self, worker: Worker) -> None:
        del self._workers[worker.process.pid]

    def forget_all(self, directory: Path) -> None:
        self._workers = {pid: each for pid, each in self._workers.items() if each.path != directory}
