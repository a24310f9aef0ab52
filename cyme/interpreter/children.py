"""Starts child processes, and notices their end.

``fork`` copies the branch's page tables and blocks every greenlet meanwhile, 10 to 40 ms for each
child on a busy machine. ``posix_spawn`` takes a tenth of that, but cannot set a working directory.
So a shell changes to the directory and then executes the program, which keeps the pid. The
arguments follow the shell's script, so the shell does not interpret them.
"""

from __future__ import annotations

import os
import signal
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from tempfile import TemporaryFile
from typing import Any, BinaryIO

import gevent
from gevent.event import AsyncResult

from cyme.interpreter.libc_spawn import spawn_in_session
from cyme.worker_protocol import linux

SHELL = "/bin/sh"
_GO_AND_BECOME = 'cd -- "$0" && exec "$@"'
_STDERR = 2

# Python ignores these signals, but a child expects their default handlers.
_RESTORED_SIGNALS = (signal.SIGPIPE, signal.SIGXFSZ)


class Child:
    """A child process whose exit is noticed immediately.

    The process must have been created in the current iteration of the event loop.
    """

    def __init__(self, pid: int) -> None:
        self.pid = pid
        self.ended: AsyncResult[int] = AsyncResult()  # by an exit code, or minus a signal
        loop: Any = gevent.get_hub().loop
        loop.install_sigchld()
        self._watcher = loop.child(pid)
        self._watcher.start(self._record_end)

    def _record_end(self) -> None:
        self._watcher.stop()
        status = os.waitstatus_to_exitcode(self._watcher.rstatus)
        self._watcher.close()
        self.ended.set(status)

    def abandon(self) -> None:
        """Kill the process, unless it has ended."""
        if not self.ended.ready():
            with suppress(ProcessLookupError):
                os.kill(self.pid, signal.SIGKILL)


def spawn(
    command: Sequence[str],
    *,
    env: Mapping[str, str],
    cwd: str,
    input_fd: int | None = None,
    output_fd: int | None = None,
    error_fd: int | None = None,
) -> Child:
    """Start a program in its own session, so that no signal for the branch reaches it.

    A standard file that is not given is ``/dev/null``. The program inherits no other files, and
    only the variables in ``env``. The paths must be absolute.
    """
    standard_files = [
        (os.POSIX_SPAWN_OPEN, number, os.devnull, os.O_RDWR, 0)
        if fd is None
        else (os.POSIX_SPAWN_DUP2, fd, number)
        for number, fd in enumerate((input_fd, output_fd, error_fd))
    ]
    actions = [*standard_files, *((os.POSIX_SPAWN_CLOSE, fd) for fd in _inheritable_files())]
    words = [SHELL, "-c", _GO_AND_BECOME, cwd, *command]
    loop: Any = gevent.get_hub().loop
    loop.install_sigchld()  # else the signal of a first child that ends at once is lost
    try:
        pid = os.posix_spawn(
            SHELL, words, dict(env), file_actions=actions, setsid=True, setsigdef=_RESTORED_SIGNALS
        )
    except NotImplementedError:
        pid = spawn_in_session(words, env, actions, _RESTORED_SIGNALS)
    return Child(pid)


def output_file() -> BinaryIO:
    """Return a file without a name for a child's output; in memory, if this Python can do that."""
    descriptor = linux.open_in_memory("output")
    return TemporaryFile() if descriptor is None else os.fdopen(descriptor, "rb")


def _inheritable_files() -> list[int]:
    """Return the inheritable descriptors that the branch got; Python creates none."""
    descriptors = []
    for fd in [int(entry.name) for entry in Path("/dev/fd").iterdir()]:
        with suppress(OSError):  # the descriptor of the listing itself is closed
            if fd > _STDERR and os.get_inheritable(fd):
                descriptors.append(fd)
    return descriptors
