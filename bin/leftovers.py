"""Ends the processes that the tests leave behind, as they do if they are interrupted.

Branches, workers and servers start sessions of their own, so no signal to a group reaches them.
On Linux, this program becomes the parent of each one whose parent has ended. Elsewhere they stay.
"""

from __future__ import annotations

import ctypes
import os
import signal
import sys
from collections.abc import Container, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

PR_SET_CHILD_SUBREAPER = 36


@contextmanager
def ending_leftovers() -> Iterator[None]:
    """Kill all descendants of this process at the end of a block."""
    if sys.platform != "linux":
        yield
        return
    ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    try:
        yield
    finally:
        # The children of a killed process come to this one, for the next round.
        while pids := list(children()):
            for pid in pids:
                os.kill(pid, signal.SIGKILL)
                os.waitpid(pid, 0)


def reap_orphans(own: Container[int]) -> None:
    """Do as init does, because a test may wait for a pid to go. The caller waits for ``own``."""
    if sys.platform != "linux":
        return
    with suppress(ChildProcessError):
        while ended := os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT):
            if ended.si_pid in own:
                return
            os.waitpid(ended.si_pid, 0)


def children() -> Iterator[int]:
    for path in Path("/proc").glob("[0-9]*/stat"):
        with suppress(OSError):  # the process has ended
            _state, parent, *_ = path.read_bytes().rpartition(b")")[2].split()
            if int(parent) == os.getpid():
                yield int(path.parent.name)
