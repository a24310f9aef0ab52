"""Makes the child of a fork server a worker that differs in nothing from a cold one.

The kernel shows the command line and the environment that a process had at its ``exec``, and reads
both from the memory of the process. A forked worker overwrites the room that its server reserved
there. So ``ps`` shows its own command, and every release of Cyme finds it by its marker.
"""

from __future__ import annotations

import fcntl
import gc
import os
import posix
import re
import sys
import uuid
from collections.abc import Collection
from contextlib import suppress
from typing import Any, NamedTuple

from cyme.inside.programs.fork_server import RESERVE
from cyme.worker_protocol import linux

#: At most this much of the output of loading is repeated in the log of each worker.
OUTPUT_BYTES_MAX = 65_536

UUID = re.compile(r"[0-9a-f]{8}(?:-?[0-9a-f]{4}){3}-?[0-9a-f]{12}")

_MARKER = "CYME_WORKER"


class Identity(NamedTuple):
    """The differences between one worker and the others of its fork server."""

    options: list[str]
    variables: dict[str, str]
    title: str
    directory: str | None  # its working directory, unless that is the server's

    def assume(self) -> None:
        end = sys.argv.index("--") if "--" in sys.argv else len(sys.argv)
        sys.argv[end:end] = self.options
        set_title(self.title)
        del os.environ[RESERVE]
        _show_marker(self.variables[_MARKER])
        os.environ.update(self.variables)
        if self.directory is not None:
            os.chdir(self.directory)
            os.environ["PWD"] = self.directory


class Inheritance:
    """The parts of a loaded application that a fork shares, and that each worker needs for itself.

    Args:
        files: The descriptors that the application has opened.
    """

    def __init__(self, app: Any, files: Collection[int]) -> None:
        self._app = app
        self._files = files
        for stream in (sys.stdout, sys.stderr):
            stream.flush()
        self._server_output = os.fstat(1)
        start = max(0, self._server_output.st_size - OUTPUT_BYTES_MAX)
        self._printed = os.pread(1, OUTPUT_BYTES_MAX, start)
        broadcast = sys.modules["kombu.common"].Broadcast
        # ``isinstance`` would evaluate lazy objects, such as Django's.
        self._broadcasts = [each for each in gc.get_objects() if issubclass(type(each), broadcast)]

    def redirect_output(self, output_fd: int) -> None:
        """Send all output to a file, beginning with the output of loading."""
        for fd in (1, 2, *self._files):
            if os.path.samestat(os.fstat(fd), self._server_output):
                posix.dup2(output_fd, fd, os.get_inheritable(fd))
        posix.close(output_fd)
        with suppress(OSError):
            posix.write(1, self._printed)

    def make_private(self) -> None:
        for fd in self._files:
            _reopen(fd)
        self._rename_broadcasts()
        # Replies are addressed to these ids.
        vars(self._app).pop("oid", None)
        vars(self._app._local).pop("oid", None)  # noqa: SLF001 - Celery has no other way
        # Python seeds ``random`` again by itself.
        if "numpy.random" in sys.modules:
            sys.modules["numpy.random"].seed()
        if "gevent.hub" in sys.modules:
            sys.modules["gevent.hub"].reinit()

    def _rename_broadcasts(self) -> None:
        """Give the worker its own end of each broadcast, or only one worker would get a task."""
        names: dict[str, str] = {}
        for queue in self._broadcasts:
            own = UUID.sub(str(uuid.uuid4()), queue.name)
            queue.name = names.setdefault(queue.name, own)
        queues = vars(vars(self._app).get("amqp", self)).get("queues", {})
        for old in names.keys() & queues.keys():
            queues[names[old]] = queues.pop(old)


def _reopen(fd: int) -> None:
    """Give a file that is open for reading a position of its own."""
    path = linux.proc_path(linux.SELF, f"fd/{fd}")
    is_read_only = fcntl.fcntl(fd, fcntl.F_GETFL) & os.O_ACCMODE == os.O_RDONLY
    if is_read_only and os.path.isfile(path):
        own = posix.open(path, os.O_RDONLY)
        os.lseek(own, os.lseek(fd, 0, os.SEEK_CUR), os.SEEK_SET)
        posix.dup2(own, fd, os.get_inheritable(fd))
        posix.close(own)


def set_title(title: str) -> None:
    """Set the command line that ``ps`` shows, or raise ``OSError``."""
    if "setproctitle" in sys.modules:
        sys.modules["setproctitle"].getproctitle()  # it needs the original once, to find the room
    stat = linux.stat(linux.SELF)
    start = int(stat[linux.ARGUMENTS_START])
    end = int(stat[linux.ARGUMENTS_END])
    text = os.fsencode(title)[: end - start - 2]
    # If the last byte is not zero, the kernel shows the text up to its first zero.
    _overwrite(start, text.ljust(end - start - 1, b"\0") + b" ")


def _show_marker(value: str) -> None:
    block = b"\0" + linux.read_proc(linux.SELF, "environ")
    reserve = f"\0{RESERVE}=".encode()
    at = block.index(reserve)
    size = block.index(b"\0", at + 1) - at - 1
    entries = os.fsencode(f"{_MARKER}={value}") + reserve
    assert len(entries) <= size
    _overwrite(int(linux.stat(linux.SELF)[linux.ENVIRONMENT_START]) + at, entries.ljust(size))


def _overwrite(address: int, content: bytes) -> None:
    with open(linux.proc_path(linux.SELF, "mem"), "r+b", buffering=0) as memory:
        os.pwrite(memory.fileno(), content, address)
