"""Kills a process group when the branch ends, even if the branch is killed.

The branch keeps a pipe open, which the system closes at its end. On Linux, the kernel then sends
the signal. A shell waits at the pipe and sends it on macOS, and for a branch with capabilities,
which the kernel ignores here.
"""

from __future__ import annotations

import os

from cyme.interpreter import as_user
from cyme.interpreter.children import SHELL, spawn
from cyme.worker_protocol import linux

_KILL_UNLESS_A_LINE_COMES = 'read -r line || kill -s KILL -- "-$0"'


class Lifeline:
    def __init__(self, reading: int, writing: int) -> None:
        self._reading = reading
        self._writing = writing
        self._is_by_kernel = linux.HAS_PROC and not as_user.is_capable()

    @classmethod
    def of(cls, group: int) -> Lifeline:
        """Return a new lifeline of a process group, or raise ``OSError``."""
        lifeline = cls(*os.pipe())
        try:
            lifeline._attach(group)
        except OSError:
            lifeline.cut()
            raise
        return lifeline

    def _attach(self, group: int) -> None:
        if self._is_by_kernel:
            for end in (self._reading, self._writing):  # either may close first
                linux.kill_at_close(end, group)
        else:
            command = [SHELL, "-c", _KILL_UNLESS_A_LINE_COMES, str(group)]
            spawn(command, env={}, cwd="/", input_fd=self._reading)

    def cut(self) -> None:
        """Close the pipe, which kills the group."""
        os.close(self._reading)
        os.close(self._writing)

    def release(self) -> None:
        """Close the pipe, and let the group live."""
        if self._is_by_kernel:
            for end in (self._reading, self._writing):
                linux.spare_at_close(end)
        else:
            os.write(self._writing, b"\n")
        self.cut()
