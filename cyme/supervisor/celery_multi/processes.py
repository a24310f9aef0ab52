"""Identifies, observes and signals the processes of this machine.

Pids are reused, so a process is identified by its pid, its start time and the machine's boot. All
three are compared before a signal is sent.

Everything is read from ``/proc`` (proc(5)), cheaply enough to check many workers every second.
Without ``/proc``, as on macOS, psutil supplies the same facts.
"""

from __future__ import annotations

import os
import platform
import signal
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import cached_property, lru_cache
from pathlib import Path

import gevent
import psutil
from gevent.lock import BoundedSemaphore
from gevent.monkey import get_original

from cyme.greenlets.threads import in_thread
from cyme.models.workers import Process, ProcessState
from cyme.supervisor.rules.worker_memory import Pages, pages_in, sizes_of
from cyme.worker_protocol import system

#: At most this many processes of a worker's tree are followed.
TREE_PROCESSES_MAX = 10_000
#: The number of searches for processes that were forked while others were killed.
KILL_ROUNDS_MAX = 50
KILL_ROUND_S = 0.02
READ_BYTES = 65_536

#: gevent's ``close`` first looks for greenlets that wait for the file, which is slow.
_close: Callable[[int], None] = get_original("os", "close")

_TICKS_PER_S = os.sysconf("SC_CLK_TCK")
_PAGE_BYTES = os.sysconf("SC_PAGE_SIZE")

#: epoll_wait, epoll_pwait and epoll_pwait2, by which event loops wait; each kind of machine has its
#: own numbers (syscalls(2)).
_EVENT_CALLS = {"x86_64": (232, 281, 441), "aarch64": (22, 441)}.get(platform.machine(), ())

#: The letters of the states that are not simply alive.
_STATES = {
    **dict.fromkeys(b"ZXx", ProcessState.GONE),
    **dict.fromkeys(b"Tt", ProcessState.PAUSED),
}


@dataclass(frozen=True, slots=True)
class ProcessSample:
    pid: int
    started: float  # in the units of ``Process.started``
    state: ProcessState
    session: int  # the pid of the session's leader
    cpu_s: float  # used by it and by those of its children that it has reaped
    memory_bytes: int  # resident, what it shares with others included
    age_s: float
    threads: int


class Processes:
    def __init__(self) -> None:
        # Concurrent scans would keep the GIL from the hub for most of the time.
        self._scanning = BoundedSemaphore(1)

    @cached_property
    def boot_id(self) -> str:
        """The id of this boot of the machine."""
        return system.boot_id()

    def identify(self, pid: int, digest: str = "") -> Process | None:
        """Return the identity of the living process with that pid, None if there is none."""
        seen = _sample(pid)
        return None if seen is None else Process(pid, seen.started, self.boot_id, digest)

    def sample(self, process: Process) -> ProcessSample | None:
        """Return a sample of this exact process; None if it is gone or a zombie."""
        seen = _sample(process.pid) if process.boot_id == self.boot_id else None
        return seen if seen is not None and seen.started == process.started else None

    def is_alive(self, process: Process) -> bool:
        return self.sample(process) is not None

    def leads_session(self, pid: int) -> bool:
        """Return whether the process leads its session, as every worker that was started does."""
        seen = _sample(pid)
        return seen is not None and seen.session == pid

    def has_session(self, leader: int) -> bool:
        """Return whether any living process belongs to the session of a leader that may be gone."""
        with self._scanning:
            return in_thread(lambda: any(_lives_in(leader, pid) for pid in psutil.pids()))

    def descendants(self, pid: int) -> list[ProcessSample]:
        """Return the living descendants of a process, parents before children."""
        samples_by_pid: dict[int, ProcessSample] = {}
        parents = [(pid, 0)]
        while parents and len(samples_by_pid) < TREE_PROCESSES_MAX:
            for child in _children(*parents.pop(0)):
                if child not in samples_by_pid and (seen := _sample(child)) is not None:
                    samples_by_pid[child] = seen
                    parents.append((child, seen.threads))
        return list(samples_by_pid.values())

    def proportional_memory(self, pids: Sequence[int]) -> Mapping[int, int]:
        """Return the sizes of a worker's living processes (``worker_memory``), main one first."""
        pages = in_thread(lambda: {pid: _pages(pid) for pid in pids})
        return sizes_of({pid: each for pid, each in pages.items() if each is not None})

    def waits_for_events(self, pid: int) -> bool:
        try:
            return int(_read(f"/proc/{pid}/syscall").split()[0]) in _EVENT_CALLS
        except (OSError, ValueError, IndexError):  # it runs, or is none of ours
            return False

    def variable(self, pid: int, name: str) -> str | None:
        """Return a variable of a process's environment, None if it is not set or not readable."""
        if not system.HAS_PROC:
            with suppress(psutil.Error, OSError):
                return psutil.Process(pid).environ().get(name)
            return None
        try:
            block = _read(f"/proc/{pid}/environ")
        except OSError:
            return None
        # Search before splitting, because few processes have the variable.
        prefix = os.fsencode(name) + b"="
        if prefix not in block:
            return None
        entries = (entry for entry in block.split(b"\0") if entry.startswith(prefix))
        first_entry = next(entries, None)
        return None if first_entry is None else os.fsdecode(first_entry[len(prefix) :])

    def carrying(self, name: str, accepts: Callable[[str], bool]) -> Mapping[Process, str]:
        """Return all living processes with an accepted value of a variable, and that value.

        Reads every process of the machine in a native thread; other greenlets run meanwhile.
        """
        with self._scanning:
            return in_thread(lambda: self._carrying(name, accepts))

    def _carrying(self, name: str, accepts: Callable[[str], bool]) -> Mapping[Process, str]:
        values_by_process: dict[Process, str] = {}
        for pid in psutil.pids():
            value = self.variable(pid, name)
            if value is None or not accepts(value) or pid == os.getpid():
                continue
            # Read it again, because another process may have got the pid before it was identified.
            process = self.identify(pid)
            if process is not None and self.variable(pid, name) == value:
                values_by_process[process] = value
        return values_by_process

    def send(self, process: Process, signum: int) -> bool:
        """Send a signal to this very process; return whether it was there to receive it.

        Raises:
            PermissionError: The process belongs to somebody else.
        """
        try:
            descriptor = os.pidfd_open(process.pid)
        except ProcessLookupError:
            return False
        except (AttributeError, OSError):
            # Some Python builds, kernels and sandboxes lack pidfds.
            return self.is_alive(process) and _kill(process.pid, signum)
        # A pidfd refers to one process. If the start time matches now, it is the right process, and
        # pid reuse cannot change that.
        try:
            if not self.is_alive(process):
                return False
            signal.pidfd_send_signal(descriptor, signum)
        except ProcessLookupError:
            return False
        finally:
            os.close(descriptor)
        return True

    def kill_all(self, search: Callable[[], Iterable[Process]]) -> int:
        """Kill what ``search`` finds, search again until it finds nothing, and return how many.

        A process that is being killed may just have made another one, so one look is not enough. A
        process in uninterruptible sleep ends the search after ``KILL_ROUNDS_MAX`` rounds of
        ``KILL_ROUND_S`` seconds.
        """
        killed: set[Process] = set()
        for _ in range(KILL_ROUNDS_MAX):
            processes = list(search())
            if not processes:
                break
            for process in processes:
                with suppress(PermissionError):
                    if self.send(process, signal.SIGKILL):
                        killed.add(process)
            gevent.sleep(KILL_ROUND_S)
        return len(killed)


def _kill(pid: int, signum: int) -> bool:
    try:
        os.kill(pid, signum)
    except ProcessLookupError:
        return False
    return True


def _lives_in(session: int, pid: int) -> bool:
    with suppress(OSError):
        if os.getsid(pid) != session:  # much cheaper than a sample
            return False
    seen = _sample(pid)
    return seen is not None and seen.session == session


def _sample(pid: int) -> ProcessSample | None:
    """Return a sample of a process; None if there is none or it is a zombie."""
    if not system.HAS_PROC:
        return _sample_by_psutil(pid)
    try:
        stat = _read(f"/proc/{pid}/stat")
    except OSError:
        return None
    # The command's name is in parentheses and may contain anything, even parentheses.
    fields = stat[stat.rindex(b")") + 2 :].split()
    state = _STATES.get(fields[0][0], ProcessState.ALIVE)
    if state is ProcessState.GONE:
        return None
    started = float(fields[19])
    # The ``stat`` line has all these fields. Only smaps_rollup separates shared pages, and it makes
    # the kernel walk all pages, which takes a millisecond or more.
    return ProcessSample(
        pid,
        started,
        state,
        int(fields[3]),
        sum(map(int, fields[11:15])) / _TICKS_PER_S,
        int(fields[21]) * _PAGE_BYTES,
        max(0.0, time.clock_gettime(time.CLOCK_BOOTTIME) - started / _TICKS_PER_S),
        int(fields[17]),
    )


def _sample_by_psutil(pid: int) -> ProcessSample | None:
    with suppress(psutil.Error, OSError):  # it is gone, or belongs to another user
        process = psutil.Process(pid)
        with process.oneshot():
            if (status := process.status()) != psutil.STATUS_ZOMBIE:
                return ProcessSample(
                    pid,
                    _start_of(process),
                    ProcessState.PAUSED if status == psutil.STATUS_STOPPED else ProcessState.ALIVE,
                    os.getsid(pid),
                    sum(process.cpu_times()[:4]),
                    process.memory_info().rss,
                    max(0.0, time.time() - process.create_time()),
                    process.num_threads(),
                )
    return None


@lru_cache(maxsize=TREE_PROCESSES_MAX)
def _start_of(process: psutil.Process) -> int:
    """Return a start in seconds, as ``ps`` does. It is cached, as psutil's follows the clock."""
    return int(process.create_time())


def _pages(pid: int) -> Pages | None:
    """Return the memory of a process, its RSS where the kernel hides more; None if it is gone."""
    if pages := pages_in(system.memory_rollup(pid) or ""):
        return pages
    seen = _sample(pid)
    return None if seen is None else Pages(proportional=seen.memory_bytes)


def _children(pid: int, threads: int) -> list[int]:
    """Return the pids of a process's children; none if it is gone."""
    pids: list[int] = []
    try:
        # Each thread lists its own children. A single thread has the process's id.
        for thread in (pid,) if threads == 1 else os.listdir(f"/proc/{pid}/task"):  # noqa: PTH208 - pathlib takes thrice as long, and this runs every second
            pids += map(int, _read(f"/proc/{pid}/task/{thread}/children").split())
    except FileNotFoundError:
        # The process or the thread is gone, or the kernel was built without CONFIG_PROC_CHILDREN.
        own_listing = Path(f"/proc/self/task/{os.getpid()}/children")
        if not pids and not (system.HAS_PROC and own_listing.exists()):
            with suppress(psutil.Error):
                return [child.pid for child in psutil.Process(pid).children()]
    except OSError:
        pass
    return pids


def _read(path: str) -> bytes:
    """Return the content of a file in ``/proc``, where files report no size."""
    descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    try:
        content = os.read(descriptor, READ_BYTES)
        if content:  # a read may be partial; only an empty one means the end
            while more := os.read(descriptor, READ_BYTES):
                content += more
        return content
    finally:
        _close(descriptor)
