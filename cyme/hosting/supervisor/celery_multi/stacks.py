"""Where a process is in its code: ``cyme.controller.application.interfaces.ReadStacks``, by py-spy.

It reads the memory of the process from outside and runs nothing in it. A signal would not do:
Celery fails the task of a pool's process that gets one.
"""

from __future__ import annotations

import json
import shutil
import sysconfig
from typing import Final

from gevent.subprocess import DEVNULL, PIPE, TimeoutExpired, run

from cyme.errors import DeadlineExceeded, NotFound, NotSupported
from cyme.models.stacks import FRAMES_MAX, StackFrame, Thread

PROGRAM: Final = "py-spy"

#: At most this many threads are reported.
THREADS_MAX: Final = 64

_LACKS: Final = (
    "Reading stacks needs py-spy, which this machine lacks. Install it beside Cyme: pip install "
    "py-spy."
)
_FORBIDDEN: Final = (
    "This machine does not let the branch read the memory of its workers. Set "
    "'sysctl kernel.yama.ptrace_scope=0', or give the branch, or its container, the capability "
    "CAP_SYS_PTRACE."
)
_REFUSALS: Final = ("permission denied", "operation not permitted")


def read_stacks(pid: int, timeout_s: float) -> tuple[Thread, ...]:
    program = shutil.which(PROGRAM, path=sysconfig.get_path("scripts")) or shutil.which(PROGRAM)
    if program is None:
        raise NotSupported(_LACKS)
    command = [program, "dump", "-j", "-p", str(pid)]
    try:
        done = run(command, stdin=DEVNULL, stdout=PIPE, stderr=PIPE, timeout=timeout_s)
    except TimeoutExpired:
        raise DeadlineExceeded(
            f"The stack of process {pid} was not read within {timeout_s:g} s. Try again."
        ) from None
    if done.returncode != 0:
        raise _failure(pid, done.stderr.decode(errors="replace"))
    return _threads_in(done.stdout)


def _threads_in(output: bytes) -> tuple[Thread, ...]:
    """Parse the output of py-spy."""
    return tuple(
        Thread(
            name=each["thread_name"] or "",
            is_active=each["active"],
            frames=tuple(
                StackFrame(function=frame["name"], file=frame["filename"], line=frame["line"] or 0)
                for frame in each["frames"][:FRAMES_MAX]
            ),
        )
        for each in json.loads(output)[:THREADS_MAX]
    )


def _failure(pid: int, error: str) -> NotSupported | NotFound:
    if any(each in error.lower() for each in _REFUSALS):
        return NotSupported(_FORBIDDEN)
    if "No such file or directory" in error or "No such process" in error:
        return NotFound.of("process", str(pid), "It has ended.")
    first = next(iter(error.strip().splitlines()), "no error message")
    return NotSupported(f"py-spy cannot read process {pid}: {first}")
