"""Runs the branch of ``cyme dev`` as a child process, and ends all that it has started.

Laws:

* Each project has a cluster of its own, so its branch joins no other and shares no broker.
* The branch's directory is new at each start, so no setting of an earlier run applies. The embedded
  broker keeps its URL and its messages, because the web process outlives the command.
* Nothing is written into the project.
"""

from __future__ import annotations

import fcntl
import json
import os
import shutil
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from hashlib import sha256
from pathlib import Path
from typing import BinaryIO, Final

import psutil

from cyme.branch import registry
from cyme.cli.exits import CommandFailed, Exit
from cyme.store.files import replace_file
from cyme.worker_protocol.dev import FILE_VARIABLE

#: The page is on the first free one of these ports. Django's own server needs 8000.
PORTS: Final = range(8800, 8900)

START_TIMEOUT_S: Final = 120.0
#: A start may take as long as a load. Each save makes a new instance, which has no earlier start
#: to raise its limit.
WORKER_START_S: Final = 600.0
#: Running tasks have this long to finish after Ctrl-C, in seconds.
STOP_TIMEOUT_S: Final = 10.0
KILL_S: Final = 10.0
BROKER_STOP_S: Final = 60.0
BRANCH_PROCESS_POLL_S: Final = 0.02

_ID: Final = "dev"
_LOG_LINES: Final = 3
#: Stops a process when the input ends, which happens however this command ends.
_GUARD: Final = ("/bin/sh", "-c", 'read -r line; kill "$0"')


class DevBranch:
    """The branch of one project.

    Args:
        state: The state directory, where other commands find the branch.
        environ: The variables of the branch, which its worker inherits.
    """

    def __init__(self, project: Path, state: Path, environ: Mapping[str, str]) -> None:
        self._cluster = f"dev-{sha256(os.fsencode(project)).hexdigest()[:12]}"
        self._state = state
        self.home = state / self._cluster
        self.directory = self.home / "branch"
        self._file = self.home / "dev.json"
        # Those variables configure the user's other branches.
        kept = {name: value for name, value in environ.items() if not name.startswith("CYME_")}
        self._environ = {**kept, FILE_VARIABLE: str(self._file)}
        self._process: subprocess.Popen[bytes] | None = None
        self._guard: subprocess.Popen[bytes] | None = None

    @contextmanager
    def reserved(self) -> Iterator[None]:
        """Keep other commands away from this project, and clear up after a killed one."""
        try:
            for each in (self._state, self.home):
                each.mkdir(mode=0o700, parents=True, exist_ok=True)
            lock = (self.home / "dev.lock").open("ab")
        except OSError as exc:
            raise CommandFailed(f"{self.home} cannot be written: {exc.strerror}.") from exc
        with lock:
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                other = self._registered()
                where = f", with its page at {other.url}/admin/" if other else ""
                raise CommandFailed(
                    f"'cyme dev' already runs in this project{where}.", Exit.CONFLICT
                ) from None
            if self.directory.exists():
                self._kill()
                shutil.rmtree(self.directory, ignore_errors=True)
            yield

    def renew_file(self, terminal: str | None) -> None:
        """Write the file of ``cyme.inside.dev``, so that the branch loads the application again."""
        replace_file(self._file, json.dumps({"terminal": terminal}))

    def start(self, port: int | None) -> registry.RunningBranch:
        """Start the branch, and return it when it is ready."""
        options = (
            f"127.0.0.1:{_free_port(port)}",
            *("--id", _ID, "--instance-dir", str(self.directory), "--stop-workers-at-exit"),
            *("--alone", "--embedded-broker"),
            *("--start-timeout", f"{WORKER_START_S:g}"),
            *("--log-size", "0"),  # the command and the worker keep the log open
        )
        self.directory.mkdir(mode=0o700, exist_ok=True)
        with (self.home / "branch.log").open("wb") as log:
            self._process = self._spawn(self._command(*options), log)
            self._guard = subprocess.Popen(  # noqa: S603 - a fixed script
                [*_GUARD, str(self._process.pid)],
                stdin=subprocess.PIPE,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )
        deadline = time.monotonic() + START_TIMEOUT_S
        while (running := self._registered()) is None:
            self.check()
            if time.monotonic() > deadline:
                raise CommandFailed(
                    f"The branch did not start in {START_TIMEOUT_S:g} s.", Exit.TIMED_OUT
                )
            time.sleep(BRANCH_PROCESS_POLL_S)
        return running

    def check(self) -> None:
        """Raise ``CommandFailed`` if the branch has ended."""
        if self._process is not None and self._process.poll() is not None:
            log = self.home / "branch.log"
            lines = log.read_text(errors="replace").splitlines()[-_LOG_LINES:]
            raise CommandFailed(f"The branch has ended: {' '.join(lines)} (see {log})")

    def log_of(self, instance: str) -> Path:
        return self.directory / "workers" / instance / "worker.log"

    def end_loads(self) -> None:
        """End the programs that load the application. They may hang in code that has changed."""
        for each in self._marked():
            with suppress(psutil.Error):
                if any(word.startswith("cyme.inside.programs.") for word in each.cmdline()):
                    each.kill()

    def stop(self, may_wait: Callable[[], bool]) -> None:
        """End the branch, its worker and its broker. Tasks may finish while ``may_wait``."""
        if self._process is None:
            return
        self._process.terminate()
        if self._guard is not None:
            self._guard.kill()
            self._guard.communicate(timeout=KILL_S)
        deadline = time.monotonic() + STOP_TIMEOUT_S
        try:
            while self._process.poll() is None and time.monotonic() < deadline and may_wait():
                time.sleep(BRANCH_PROCESS_POLL_S)
        finally:
            self._process.kill()  # first, or it would start the others again
            self._kill()
            with suppress(subprocess.TimeoutExpired):
                self._process.wait(KILL_S)
                subprocess.run(  # noqa: S603 - Cyme's own program
                    self._command("broker", "stop"),
                    cwd=self.home,
                    env=self._environ,
                    capture_output=True,
                    start_new_session=True,
                    timeout=BROKER_STOP_S,
                    check=False,
                )

    def _spawn(self, command: list[str], log: BinaryIO) -> subprocess.Popen[bytes]:
        return subprocess.Popen(  # noqa: S603 - Cyme's own program
            command,
            cwd=self.home,
            env=self._environ,
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
            start_new_session=True,  # away from the terminal's Ctrl-C
        )

    def _command(self, *words: str) -> list[str]:
        cluster = ("--cluster", self._cluster, "--state-dir", str(self._state))
        return [sys.executable, "-m", "cyme", *words, *cluster]

    def _registered(self) -> registry.RunningBranch | None:
        running = registry.running(self._state)
        return next((each for each in running if each.cluster == self._cluster), None)

    def _marked(self) -> Iterator[psutil.Process]:
        for each in psutil.process_iter():
            with suppress(psutil.Error):
                if each.environ().get(FILE_VARIABLE) == str(self._file):
                    yield each

    def _kill(self) -> None:
        """Kill the processes that are left, also those that tasks have started."""
        deadline = time.monotonic() + KILL_S
        while (left := list(self._marked())) and time.monotonic() < deadline:
            for each in left:
                with suppress(psutil.Error):
                    each.kill()
            time.sleep(BRANCH_PROCESS_POLL_S)


def _free_port(requested_port: int | None) -> int:
    for port in PORTS if requested_port is None else [requested_port]:
        try:
            socket.create_server(("127.0.0.1", port)).close()
        except OSError as exc:
            if requested_port is not None:
                why = os.strerror(exc.errno or 0)
                raise CommandFailed(f"--port {port}: {why}. Choose another port.") from exc
        else:
            return port
    return 0
