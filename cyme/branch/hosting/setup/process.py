"""A branch without a service manager."""

from __future__ import annotations

import os
import shlex
import signal
import subprocess
import tempfile
import time
from contextlib import suppress
from pathlib import Path
from typing import NoReturn

import psutil

from cyme.branch.daemon import READY_FLAG
from cyme.branch.directory import SETTINGS_FILE, BranchDirectory
from cyme.branch.hosting.setup.interfaces import Runner, branch_program
from cyme.branch.registry import RunningBranch, lives, running
from cyme.branch.settings import environment_without_settings
from cyme.errors import StartupError

START_TIMEOUT_S = 300.0
STOP_TIMEOUT_S = 120.0
BRANCH_STATE_POLL_S = 0.1
_PROCESS_POLL_S = 0.25

_PROGRAMS = ("cyme-branch", "cyme.branch")


class DetachedProcess:
    def __init__(self, directory: Path, state_dir: Path) -> None:
        self.directory = directory
        self.state_dir = state_dir

    def prepare(self) -> None:
        files = BranchDirectory(self.directory)
        files.open()
        files.close()

    def start(self) -> None:
        """Start the branch, unless another command does so at the same time."""
        if self.await_branch(START_TIMEOUT_S):
            return
        # A pipe would stay open in any process that the branch starts before it detaches.
        with tempfile.TemporaryFile("w+", errors="replace") as output:
            try:
                code = subprocess.call(  # noqa: S603 - this installation's own program
                    [*self._command(), "--detach"],
                    stdin=subprocess.DEVNULL,
                    stdout=output,
                    stderr=output,
                    cwd=self.directory,
                    env=environment_without_settings(),
                    timeout=START_TIMEOUT_S,
                )
            except subprocess.TimeoutExpired as exc:
                raise StartupError(
                    f"The branch was not ready after {START_TIMEOUT_S:g} s."
                ) from exc
            if code and not self.await_branch(START_TIMEOUT_S):
                output.seek(0)
                reason = output.read().rpartition("cyme-branch: ")[2].strip()
                raise StartupError(f"The branch did not start. {reason}")

    def await_branch(self, timeout_s: float) -> bool:
        """Wait while the branch starts or stops, and return whether it runs.

        At those times it has its ports, but the registry does not list it.
        """
        deadline = time.monotonic() + timeout_s
        while running_branch(self) is None:
            if not (pids := self._pids()):
                return False
            if time.monotonic() > deadline:
                raise StartupError(
                    f"The branch (process {max(pids)}) is still starting or stopping after "
                    f"{timeout_s:g} s. Its log shows what it waits for. Run this command again."
                )
            time.sleep(_PROCESS_POLL_S)
        return True

    def _pids(self) -> list[int]:
        """Return the processes that have the command line of this branch."""
        file = os.path.realpath(self.directory / SETTINGS_FILE)
        pids = []
        for process in psutil.process_iter(["cmdline"]):
            words = process.info["cmdline"] or ()
            match [each for each in words if not each.startswith((READY_FLAG, "--detach"))]:
                case [*_, program, "--config", path] if program.endswith(_PROGRAMS):
                    if os.path.realpath(path) == file:
                        pids.append(process.pid)
        return pids

    def become(self) -> NoReturn:
        """Replace this process by the branch, which also removes a token from the process list."""
        command = self._command()
        os.chdir(self.directory)
        os.execve(command[0], command, environment_without_settings())  # noqa: S606 - as above

    def remove(self) -> None:
        stop(self, signal.SIGTERM)

    def described(self) -> str:
        return (
            "It runs in the background. To start it at boot, add this line with 'crontab -e':\n"
            f"  @reboot cd {shlex.quote(str(self.directory))} && "
            f"{shlex.join(self._command())} --detach"
        )

    def _command(self) -> list[str]:
        return [*branch_program(), "--config", str(self.directory / SETTINGS_FILE)]


def running_branch(runner: Runner) -> RunningBranch | None:
    directory = runner.directory.resolve()
    branches = running(runner.state_dir)
    return next((each for each in branches if Path(each.directory) == directory), None)


def stop(runner: Runner, number: signal.Signals) -> None:
    """Send a signal to the branch if it runs, and wait until it has released its directory."""
    branch = running_branch(runner)
    if branch is None:
        return
    deadline = time.monotonic() + STOP_TIMEOUT_S
    with suppress(ProcessLookupError):
        os.kill(branch.pid, number)
    while lives(branch):
        if time.monotonic() > deadline:
            raise StartupError(
                f"The branch (process {branch.pid}) still runs after {STOP_TIMEOUT_S:g} s, "
                "probably because a task does. Run this command again when it has ended."
            )
        time.sleep(BRANCH_STATE_POLL_S)
