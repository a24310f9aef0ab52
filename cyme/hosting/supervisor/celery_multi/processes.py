"""Identifies, observes and signals the processes of this machine.

Pids are reused, so a process is identified by its pid, its start time and the machine's boot. All
three are compared before a signal is sent.

Everything is read from ``/proc`` (proc(5)), cheaply enough to check many workers every second.
Without ``/proc``, as on macOS, psutil supplies the same facts.
"""

from __future__ import annotations

import os
import signal
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from functools import cached_property, lru_cache
from pathlib import Path

import gevent
import psutil
from gevent.lock import BoundedSemaphore
from msgspec import Struct

from cyme.base.greenlets.threads import in_thread
from cyme.hosting.supervisor.rules.worker_memory import Pages, pages_in, sizes_of
from cyme.models.workers import Process, ProcessState
from cyme.worker_protocol import linux, system

#: At most this many processes of a worker's tree are followed.
TREE_PROCESSES_MAX = 10_000
#: The number of searches for processes that were forked while others were killed.
KILL_ROUNDS_MAX = 50
KILL_ROUND_S = 0.02

_TICKS_PER_S = os.sysconf("SC_CLK_TCK")
_PAGE_BYTES = os.sysconf("SC_PAGE_SIZE")

#: The letters of the states that are not simply alive.
_STATES = {
    **dict.fromkeys(b"ZXx", ProcessState.GONE),
    **dict.fromkeys(b"Tt", ProcessState.PAUSED),
}


class ProcessSample(Struct, frozen=True):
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
        return linux.waits_for_events(pid)

    def variable(self, pid: int, name: str) -> str | None:
        """Return a variable of a process's environment, None if it is not set or not readable."""
        if not linux.HAS_PROC:
            with suppress(psutil.Error, OSError):
                return psutil.Process(pid).environ().get(name)
            return None
        try:
            block = linux.read_proc(pid, "environ")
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
        with suppress(ProcessLookupError), linux.signal_sender(process.pid) as send:
            # If the start time matches now, the sender has the right process.
            if self.is_alive(process):
                send(signum)
                return True
        return False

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


def _lives_in(session: int, pid: int) -> bool:
    with suppress(OSError):
        if os.getsid(pid) != session:  # much cheaper than a sample
            return False
    seen = _sample(pid)
    return seen is not None and seen.session == session


def _sample(pid: int) -> ProcessSample | None:
    """Return a sample of a process; None if there is none or it is a zombie."""
    if not linux.HAS_PROC:
        return _sample_by_psutil(pid)
    try:
        stat = linux.stat(pid)
    except OSError:
        return None
    state = _STATES.get(stat[linux.STATE][0], ProcessState.ALIVE)
    if state is ProcessState.GONE:
        return None
    started = float(stat[linux.START_TICKS])
    # The ``stat`` line has all these fields. Only smaps_rollup separates shared pages, and it makes
    # the kernel walk all pages, which takes a millisecond or more.
    return ProcessSample(
        pid,
        started,
        state,
        int(stat[linux.SESSION]),
        sum(map(int, stat[linux.CPU_TICKS])) / _TICKS_PER_S,
        int(stat[linux.RESIDENT_PAGES]) * _PAGE_BYTES,
        max(0.0, linux.since_boot_s() - started / _TICKS_PER_S),
        int(stat[linux.THREADS]),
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
        for thread in (pid,) if threads == 1 else linux.threads(pid):
            pids += linux.children(pid, thread)
    except FileNotFoundError:
        # The process or the thread is gone, or the kernel was built without CONFIG_PROC_CHILDREN.
        own_listing = Path(linux.proc_path(linux.SELF, f"task/{os.getpid()}/children"))
        if not pids and not (linux.HAS_PROC and own_listing.exists()):
            with suppress(psutil.Error):
                return [child.pid for child in psutil.Process(pid).children()]
    except OSError:
        pass
    return pids
