"""The one way to run a program of Cyme in an application's interpreter.

The programs are the settings reader, the sender and the fork server (``cyme.inside.programs``).

Laws:

* a program gets the variables that a worker inherits, and those of its application;
* without a ``workdir``, it runs in the branch's directory;
* it leads a process group, which also has the processes that the application starts;
* the group ends with the program, and both end with the branch, even if the branch is killed,
  unless the program has become a worker.
"""

from __future__ import annotations

import os
import signal
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import NamedTuple

import gevent
from gevent.event import Event
from gevent.pool import Group

from cyme.errors import WorkerStartFailed
from cyme.interpreter import app_users, as_user, homes
from cyme.interpreter.children import Child, spawn
from cyme.interpreter.lifeline import Lifeline
from cyme.models import bundles
from cyme.models.application import ApplicationSource
from cyme.worker_protocol.other_user import HOME_VARIABLE, LATER_PREFIX

#: The script that runs workers and programs in an application's interpreter.
COMMAND = Path(__file__).resolve().parents[1] / "tasks" / "bin" / "celery"

#: The processes of an application have this long between TERM and KILL, in seconds. Cleanup
#: helpers, such as Python's resource tracker, ignore TERM and do their work in that time.
KILL_AFTER_S = 2.0
GROUP_EXIT_POLL_S = 0.02

#: Variables meant for the branch itself, not for its workers (sd_notify(3), sd_listen_fds(3)).
_BRANCH_ONLY = frozenset(
    {
        *("NOTIFY_SOCKET", "WATCHDOG_PID", "WATCHDOG_USEC", "MAINPID", "INVOCATION_ID"),
        *("LISTEN_FDS", "LISTEN_PID", "LISTEN_FDNAMES", "FDSTORE", "JOURNAL_STREAM"),
        "__PYVENV_LAUNCHER__",
    }
)
#: The branch's own settings may contain passwords.
_BRANCH_PREFIX = "CYME_"


class ForkedSender(NamedTuple):
    """A sender that had nothing to load, and the files that its fork server has loaded."""

    program: Program
    files: Sequence[tuple[str, int]]


#: Forks the sender of an application, on a socket; returns None if it has not loaded that one.
ForkSender = Callable[[ApplicationSource, int], ForkedSender | None]


class Interpreter:
    """Starts programs in the interpreters of applications, and ends them.

    Args:
        directory: The working directory of applications that name none; an absolute path.
        environment: The branch's environment.
    """

    def __init__(self, directory: Path, environment: Mapping[str, str]) -> None:
        self._directory = directory
        self._inherited = _inheritable(environment)
        self._watchers = Group()
        self._is_stopped = False
        self._offers: list[ForkSender] = []

    def environment(self, variables: Mapping[str, str]) -> dict[str, str]:
        """Return the environment of a program or a worker that has some variables of its own."""
        whole = {**self._inherited, **variables}
        if shipped := whole.get(bundles.ENVIRONMENT_VARIABLE):
            whole["VIRTUAL_ENV"] = shipped
            whole["PATH"] = f"{shipped}/bin{os.pathsep}{whole.get('PATH', os.defpath)}"
        return whole

    def confined(
        self, command: Sequence[str], env: Mapping[str, str]
    ) -> tuple[Sequence[str], Mapping[str, str]]:
        """Return a command and its environment so that it runs as the user of its home, if any.

        A variable such as ``LD_PRELOAD`` chooses code. So those of the app apply only afterwards.

        Raises:
            WorkerStartFailed: It cannot run as that user, or lacks a home that it must have.
            OSError: The home cannot be created.
        """
        home = env.get(HOME_VARIABLE)
        if home is None and app_users.is_isolating():
            raise WorkerStartFailed("The code has not loaded as the user of its app yet.")
        if not home:
            return command, env
        homes.prepare(Path(home))

        def is_of_branch(name: str) -> bool:
            return name.startswith(_BRANCH_PREFIX) or self._inherited.get(name) == env[name]

        variables = {name if is_of_branch(name) else LATER_PREFIX + name: env[name] for name in env}
        return as_user.wrapped(command, *homes.user_of(home)), variables

    def directory(self, workdir: str | None) -> str:
        """Return the working directory of a program."""
        return workdir or str(self._directory)

    def start(
        self,
        python: str,
        arguments: Sequence[str],
        *,
        variables: Mapping[str, str],
        workdir: str | None,
        input_fd: int | None = None,
        output_fd: int | None = None,
        error_fd: int | None = None,
    ) -> Program:
        """Run ``COMMAND`` with arguments. A file that is not given is ``/dev/null``.

        Raises:
            WorkerStartFailed: The interpreter or the directory is missing, or no process starts.
        """
        if self._is_stopped:
            raise WorkerStartFailed("This branch is stopping.")
        cwd = self.directory(workdir)
        check_paths(python, cwd)
        try:
            command, env = self.confined(
                [python, str(COMMAND), *arguments], self.environment(variables)
            )
            child = spawn(
                command,
                env=env,
                cwd=cwd,
                input_fd=input_fd,
                output_fd=output_fd,
                error_fd=error_fd,
            )
            return self.watch(child)
        except OSError as exc:
            raise WorkerStartFailed(f"{python!r} cannot be executed: {exc.strerror}.") from exc

    def watch(self, child: Child) -> Program:
        """Treat a child that leads a process group as a program, or raise ``OSError``."""
        program = Program(child)
        self._watchers.spawn(program.watch)
        return program

    @contextmanager
    def offering(self, fork: ForkSender) -> Iterator[None]:
        """Let ``fork_sender`` use a fork server within a block."""
        self._offers.append(fork)
        try:
            yield
        finally:
            self._offers.remove(fork)

    def fork_sender(self, source: ApplicationSource, fd: int) -> ForkedSender | None:
        """Fork the sender of an application, if a fork server offers that."""
        return next(filter(None, (fork(source, fd) for fork in list(self._offers))), None)

    def stop(self, timeout_s: float) -> None:
        """End all programs that still run, and start no more."""
        self._is_stopped = True
        self._watchers.kill(timeout=timeout_s)


class Program:
    """A running program.

    Attributes:
        ended: Set to its exit code, or to minus its signal.
    """

    def __init__(self, child: Child) -> None:
        self.pid = child.pid
        self.ended = child.ended
        self._child = child
        self._is_gone = Event()
        self._is_released = Event()
        try:
            self._lifeline = Lifeline.of(child.pid)
        except OSError:
            child.abandon()
            raise

    def end(self) -> None:
        """Kill the program, and wait until its process group has ended."""
        if not self._is_released.is_set():
            self._child.abandon()
            self._is_gone.wait(2 * KILL_AFTER_S)

    def release(self) -> Child:
        """Let the process and its group outlive the branch, as a worker does."""
        if not self.ended.ready():
            self._is_released.set()
            self._lifeline.release()
        return self._child

    def watch(self) -> None:
        """Wait for the end of the program, or of this greenlet, and end the process group."""
        try:
            gevent.wait([self.ended, self._is_released], count=1)
        finally:
            if not self._is_released.is_set():
                self._child.abandon()
                self._end_group()

    def _end_group(self) -> None:
        deadline = time.monotonic() + KILL_AFTER_S
        try:
            with suppress(ProcessLookupError, PermissionError):  # the group is empty
                os.killpg(self.pid, signal.SIGTERM)
                while time.monotonic() < deadline:
                    gevent.sleep(GROUP_EXIT_POLL_S)
                    os.killpg(self.pid, 0)
        finally:
            self._lifeline.cut()
            self._is_gone.set()


def _inheritable(inherited: Mapping[str, str]) -> dict[str, str]:
    """Return the variables of the branch's environment that workers inherit."""
    return {
        **{
            name: value
            for name, value in inherited.items()
            if not name.startswith(_BRANCH_PREFIX) and name not in _BRANCH_ONLY
        },
        # The package setproctitle, where the user has it, would overwrite the environment that
        # the kernel shows, and with it the marker.
        "SPT_NOENV": "1",
    }


def are_unchanged(files: Iterable[tuple[str, int]]) -> bool:
    """Return whether files still have the times that a program reported, in nanoseconds."""
    try:
        return all(os.stat(path).st_mtime_ns == moment for path, moment in files)  # noqa: PTH116 - thousands of them
    except OSError:
        return False


def may_execute(path: str | Path) -> bool:
    """Return whether the branch may run a file, or enter a directory."""
    if os.access(path, os.X_OK):  # this ignores capabilities
        return True
    with suppress(OSError):
        return as_user.is_capable() and bool(Path(path).stat().st_mode & 0o111)
    return False


def check_paths(python: str, workdir: str) -> None:
    """Make sure that an interpreter and a working directory exist.

    Raises:
        WorkerStartFailed: One is not, or the interpreter may not be executed.
    """
    for needed in (python, workdir):
        if (bundle := bundles.bundle_in(needed)) and not Path(needed).exists():
            raise WorkerStartFailed(
                f"This branch has not built the bundle {bundle} yet, or that lacks {needed}. "
                "'cyme events' shows whether a build has failed."
            )
    path = Path(python)
    if not path.is_absolute():
        raise WorkerStartFailed(f"The interpreter {python!r} must be named by its absolute path.")
    try:
        path.stat()
    except OSError as exc:
        raise WorkerStartFailed(
            f"There is no interpreter {python!r} on this machine ({exc.strerror}). Create the "
            "virtual environment, or set the parameter python to one that exists."
        ) from exc
    if not path.is_file() or not may_execute(path):
        raise WorkerStartFailed(f"{python!r} is not a program that this branch may execute.")
    if not Path(workdir).is_dir():
        raise WorkerStartFailed(
            f"The working directory {workdir!r} does not exist on this machine. Create it, "
            "or set the parameter workdir to one that exists."
        )
