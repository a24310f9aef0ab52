"""Starts branches as copies of a process that has loaded what they need."""

import atexit
import json
import os
import signal
import socket
import subprocess
import sys
from functools import cache
from pathlib import Path

#: To compile and load a branch takes about 4 s of processor time. Beside the other tests, a process
#: may get less than a tenth of a core.
LOADING_TIMEOUT_S = 100.0


class Copy:
    """A branch that runs, with what tests use of :class:`subprocess.Popen`.

    Args:
        change: A program that changes something of it before.
        timer_factor: See :mod:`cyme.base.runtime.timers`.
    """

    def __init__(self, arguments, log, environment, change="", timer_factor=1.0):
        self._connection = socket.create_connection(loaded_branch(timer_factor), LOADING_TIMEOUT_S)
        request = {
            "arguments": arguments,
            "log": str(log),
            "environment": environment,
            "change": change,
        }
        self._connection.sendall(json.dumps(request).encode())
        self._connection.shutdown(socket.SHUT_WR)
        self.pid = int(self._connection.recv(16))
        self.returncode = None

    def poll(self):
        """Return the exit code, None while it runs."""
        try:
            return self.wait(0.0)
        except subprocess.TimeoutExpired:
            return None

    def wait(self, timeout=None):
        """Return the exit code once there is one."""
        if self.returncode is None:
            self._connection.settimeout(timeout)
            try:
                exit_code = self._connection.recv(16)
            except (BlockingIOError, TimeoutError):
                raise subprocess.TimeoutExpired("cyme-branch", timeout) from None
            self.returncode = int(exit_code)
            self._connection.close()
        return self.returncode

    def send_signal(self, number):
        if self.poll() is None:
            os.kill(self.pid, number)

    def kill(self):
        self.send_signal(signal.SIGKILL)


@cache
def loaded_branch(timer_factor):
    """Return the address of the process that makes copies of itself; it ends with this one."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        descriptor = listener.fileno()
        process = subprocess.Popen(
            [
                sys.executable,
                "-m",
                "tests.system.loaded_branch",
                str(descriptor),
                str(timer_factor),
            ],
            cwd=Path(__file__).parents[2],
            stdin=subprocess.PIPE,
            pass_fds=[descriptor],
            start_new_session=True,  # after Ctrl-C the tests still need it to end their branches
        )
        atexit.register(process.stdin.close)
        return listener.getsockname()
