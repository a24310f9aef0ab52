"""Facts about processes and this machine that both Linux and macOS can give.

An application's interpreter has no psutil, so ``ps`` lists the processes where ``/proc`` is
missing.
"""

from __future__ import annotations

import calendar
import os
import socket
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import lru_cache
from mmap import PAGESIZE
from pathlib import Path
from typing import NamedTuple

from cyme.worker_protocol import linux

PS_TIMEOUT_S = 10.0

#: Stands for the boot and the namespace without ``/proc``. A start is a date there, so it
#: distinguishes the processes of different boots by itself.
_UNKNOWN = "unknown"
_ENDED = "ZXx"
_RESET_PEAK = b"5"
_MONTHS = ("Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec")


class LivingProcess(NamedTuple):
    pid: int
    parent: int
    started: int  # in clock ticks since the boot; without /proc, in seconds since 1970


def _from_proc(pid: int | str) -> LivingProcess | None:
    try:
        stat = linux.stat(pid)
    except OSError:
        return None
    if stat[linux.STATE].decode() in _ENDED:
        return None
    return LivingProcess(
        int(stat[linux.PID]), int(stat[linux.PARENT]), int(stat[linux.START_TICKS])
    )


def _from_ps(*selection: str) -> Iterator[LivingProcess]:
    command = ["/bin/ps", *selection, "-o", "pid=", "-o", "ppid=", "-o", "state=", "-o", "lstart="]
    env = {"LC_ALL": "C", "TZ": "UTC0"}
    pipe = subprocess.PIPE
    with subprocess.Popen(command, env=env, stdout=pipe, stderr=pipe, text=True) as ps:  # noqa: S603
        try:
            listing, _ = ps.communicate(timeout=PS_TIMEOUT_S)
        finally:
            ps.kill()
    for line in listing.splitlines():
        pid, parent, state, *date = line.split()
        if state[0] not in _ENDED and int(pid) != ps.pid:
            _, month, day, clock, year = date  # strptime would follow the application's locale
            moment = (int(year), _MONTHS.index(month) + 1, int(day), *map(int, clock.split(":")))
            yield LivingProcess(int(pid), int(parent), calendar.timegm(moment))


def process(pid: int) -> LivingProcess | None:
    """Return the process with a pid; None if there is none or it is a zombie."""
    return _from_proc(pid) if linux.HAS_PROC else next(_from_ps("-p", str(pid)), None)


def own_start() -> int:
    own = _from_proc(linux.SELF) or process(os.getpid())
    assert own is not None
    return own.started


def descendants(parents: list[int], since: float = 0) -> list[LivingProcess]:
    """Return the descendants that have started since a ``start_before``, parents first."""
    if linux.HAS_PROC:
        living = list(filter(None, map(_from_proc, linux.pids())))
    else:
        living = list(_from_ps("-A"))
    family: list[LivingProcess] = []
    while children := [it for it in living if it.parent in parents and it.started >= since]:
        family += children
        parents = [each.pid for each in children]
    return family


def start_before(ago_s: float) -> float:
    """Return the lowest ``started`` of a process of this age. The system rounds a start down."""
    if linux.HAS_PROC:
        return (linux.since_boot_s() - ago_s) * os.sysconf("SC_CLK_TCK") - 2
    return time.time() - ago_s - 2


def boot_id() -> str:
    return linux.boot_id() if linux.HAS_PROC else _UNKNOWN


def pid_namespace() -> str:
    return os.readlink(linux.proc_path(linux.SELF, "ns/pid")) if linux.HAS_PROC else _UNKNOWN  # noqa: PTH115 - Python 3.8


def processors() -> int:
    """Return the number of processors that this process may use."""
    with suppress(AttributeError):  # macOS and some builds of Python lack the call
        return linux.allowed_processors()
    return os.cpu_count() or 1


def memory_rollup(pid: int) -> str | None:
    """Return a process's ``smaps_rollup``; None if it has ended, or the kernel hides that."""
    try:
        return linux.read_proc(pid, "smaps_rollup").decode("ascii")
    except OSError:
        return None


def resident_kib() -> int | None:
    """Return the resident size of this process, cheaply enough for each task."""
    try:
        return int(os.pread(_statm(os.getpid()), 64, 0).split(None, 2)[1]) * PAGESIZE // 1024
    except (IndexError, OSError, ValueError):  # there is no /proc, or a task has closed the file
        return None


@lru_cache(maxsize=1)
def _statm(_pid: int) -> int:
    """Open the sizes of this process once. A forked process needs a descriptor of its own."""
    return os.open(linux.proc_path(linux.SELF, "statm"), os.O_RDONLY | os.O_CLOEXEC)


def reset_peak() -> None:
    """Set the peak memory of this process to its present size, if the kernel allows that."""
    with suppress(OSError):
        Path(linux.proc_path(linux.SELF, "clear_refs")).write_bytes(_RESET_PEAK)


def reopen(descriptor: int, flags: int) -> int:
    """Open a file again with flags of its own, unlike ``dup``. Raises ``OSError`` on macOS."""
    return os.open(linux.proc_path(linux.SELF, f"fd/{descriptor}"), flags)


def probe_when_idle(connection: socket.socket, idle_s: int) -> None:
    """Set the silence after which TCP's keepalive begins. macOS has another name for it."""
    if option := getattr(socket, "TCP_KEEPIDLE", None) or getattr(socket, "TCP_KEEPALIVE", None):
        connection.setsockopt(socket.IPPROTO_TCP, option, idle_s)


@contextmanager
def short_path(directory: str) -> Iterator[str]:
    """Yield a path of a directory that is short enough for the address of a socket."""
    if linux.HAS_PROC:
        descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
        try:
            yield linux.proc_path(linux.SELF, f"fd/{descriptor}")
        finally:
            os.close(descriptor)
    else:
        with tempfile.TemporaryDirectory(dir="/tmp") as private:  # TMPDIR is long on macOS
            link = Path(private, "link")
            link.symlink_to(Path(directory).absolute())
            yield str(link)
