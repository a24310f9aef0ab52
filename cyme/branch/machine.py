"""This machine's resources for workers: ``cyme.controller.application.interfaces.Machine``."""

from __future__ import annotations

import socket
import time
from collections.abc import Sequence
from pathlib import Path

import psutil

from cyme.base.greenlets.threads import in_thread
from cyme.branch.beat_processes import BEAT_OPTION, beats_of
from cyme.controller.application import locations
from cyme.interpreter.programs import may_execute
from cyme.models.records import Broker, Targets, WorkerSpec
from cyme.models.releases import CodeLocation
from cyme.worker_protocol import linux, system

#: A worker counts its uptime from the end of its imports, which may take this long, in seconds.
_START_S = 120.0

_CONNECT_TIMEOUT_S = 1.0


class LocalMachine:
    def processors(self) -> int:
        return system.processors()

    def memory_bytes(self) -> int:
        available: int = psutil.virtual_memory().available
        return min([available, *linux.memory_left_in_container()])

    def runs_beat(self, pid: int, uptime_s: float) -> bool:
        try:
            process = psutil.Process(pid)
            age_s = time.time() - process.create_time()
            command = " ".join(process.cmdline())
        except (psutil.Error, ValueError):
            return False
        is_the_worker = "celery" in command and abs(age_s - uptime_s) < _START_S
        return is_the_worker and bool(BEAT_OPTION.search(command))

    def beats_of(self, celery_app: str, workdir: str | None, broker: Broker) -> Sequence[int]:
        return in_thread(lambda: beats_of(celery_app, workdir, broker))

    def is_listening(self, port: int) -> bool:
        try:
            socket.create_connection(("localhost", port), _CONNECT_TIMEOUT_S).close()
        except OSError:
            return False
        return True

    def lacks(self, python: str | None, workdir: str | None) -> str:
        if python is not None and not Path(python).is_file():
            return f"it has no interpreter {python!r}"
        if python is not None and not may_execute(python):
            return f"the branch's user may not execute its interpreter {python!r}"
        if workdir is None:
            return ""
        if not Path(workdir).is_dir():
            return f"it has no working directory {workdir!r}"
        if not may_execute(workdir):
            return f"the branch's user may not enter its working directory {workdir!r}"
        return ""

    def targets_of(self, spec: WorkerSpec, links: locations.Links = ()) -> Targets:
        return locations.targets_of(spec, links)

    def place_of_worker(self, pid: int) -> CodeLocation | None:
        return locations.location_of_worker(pid)
