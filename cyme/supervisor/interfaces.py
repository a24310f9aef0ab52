"""The supervisor's interfaces to this machine: worker processes, their logs and their needs."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from contextlib import AbstractContextManager
from typing import Protocol

from cyme.application.locations import Links
from cyme.models.application import ApplicationSource
from cyme.models.records import Targets, WorkerSpec
from cyme.models.releases import CodeLocation
from cyme.models.stacks import Thread
from cyme.models.worker_log import LogPiece, LogPosition
from cyme.models.workers import CodeVersion, Launch, Process, ProcessStatus


class Workers(Protocol):
    """Worker processes of this machine, started through celery multi."""

    def notify(self, on_exit: Callable[[str], object]) -> None:
        """Set the callback that gets the instance's name when a worker started here exits.

        It is called in the hub at once, and must not block.
        """

    def head_start(self, guess: Launch, source: ApplicationSource) -> AbstractContextManager[None]:
        """Let a fork server load an application already, for a ``preloaded`` within the block.

        ``guess`` stands in for the launch, which depends on settings that are still being read.
        """

    def preloaded(
        self, launch: Launch, version: CodeVersion, timeout_s: float
    ) -> AbstractContextManager[str]:
        """Wait until a fork server has loaded the application; within the block, ``start`` forks.

        The block's value explains why the worker has to start cold, and is empty if it does not.
        """

    def start(self, launch: Launch, why_cold: str = "") -> Process:
        """Start a worker and return its identity; it may still fail to start.

        Raises:
            WorkerStartFailed: The process could not be made; the message explains why.
        """

    def obstacle(self, launch: Launch) -> str:
        """Return what this machine lacks to start a worker now, such as room on its disk."""

    def remember(self, instance: str, *, queues: Collection[str], start_took_s: float) -> None:
        """Store a worker's queues and start duration, so that they survive a branch restart.

        ``queues`` are those that Cyme gave it; its application chooses any others. The duration
        sets the time limit of the next start.
        """

    def remembered(self, instance: str) -> tuple[frozenset[str] | None, float]:
        """Return the values that ``remember`` stored for the current worker, or (None, 0)."""

    def find(self, instance: str) -> Process | None:
        """Return the living worker of an instance, even if this run did not start it."""

    def orphans(self, instances: Iterable[str]) -> Sequence[str]:
        """Return names of instances with living workers in this directory that are not listed."""

    def observe(self, process: Process) -> ProcessStatus:
        """Look at one worker process; cheap enough for every second."""

    def has_changed(self, process: Process, since: ProcessStatus) -> bool:
        """Return whether a worker has ended, paused, resumed or begun to stop.

        This looks only at the main process, and costs a small part of ``observe``.
        """

    def proportional_memory(self, pids: Sequence[int]) -> Mapping[int, int]:
        """Return the bytes that living processes use, each shared page divided among its users.

        This takes milliseconds for each process; other greenlets run meanwhile.
        """

    def fresh_memory(self, process: Process) -> int | None:
        """Return the same for a whole worker just before its first task; None if it had none."""

    def kept_memory(self, process: Process, pids: Sequence[int]) -> Mapping[str, int]:
        """Return the bytes that the tasks of each name have left in some processes of a worker."""

    def signal(self, instance: str, process: Process, signal: str) -> None:
        """Send ``TERM``, ``QUIT`` or ``KILL``; KILL reaches the whole process tree.

        Only the process of that identity is signalled; if it is gone nothing happens.
        """

    def leave(self, instance: str, process: Process) -> None:
        """Let a worker finish its tasks by itself, so that its successor can be started."""

    def leaving(self, instance: str) -> Sequence[Process]:
        """Return the living workers of an instance that finish their tasks, the oldest first."""

    def kill_leftovers(self, instance: str) -> int:
        """Kill the processes that the instance's worker left behind; return how many.

        Nothing is killed while the current worker lives. The processes of earlier workers are left
        alone.
        """

    def log_tail(self, instance: str, lines_max: int) -> Sequence[str]:
        """Return the last lines that the worker has logged since its start, as far as known."""

    def log(self, instance: str, text: str) -> None:
        """Append a line to the log of an instance; write errors are ignored."""

    def discard(self, instance: str, *, keep_log: bool = False) -> None:
        """Remove the files of an instance. With ``keep_log``, its log stays for a while."""


class WorkerLogs(Protocol):
    """The logs of the workers of this branch, to be read."""

    def begin(
        self, instance: str, *, lines: int | None, since: float | None, whole: bool
    ) -> LogPiece:
        """Return the first piece of the requested lines.

        Args:
            instance: The name of the instance.
            lines: At most this many of its last lines; None for all.
            since: Only lines written since then, seconds since 1970; None for all. A line without a
                timestamp belongs to the one before it.
            whole: Whether trailing text without a newline counts as a line.
        """

    def read(self, instance: str, position: LogPosition, *, whole: bool) -> LogPiece:
        """Return the piece that begins at a position; arguments as for ``begin``."""

    def of_task(self, instance: str, uuid: str) -> Sequence[str]:
        """Return the last records that the worker has noted for a task, the oldest first."""

    def secrets(self, instance: str) -> Sequence[str]:
        """Return the secrets that the writers of a log were given."""

    def has_more(self, instance: str, position: LogPosition | None) -> bool:
        """Return whether there is more to read after a position; cheap, and may be wrong."""


class Machine(Protocol):
    """The resources of this machine that workers need."""

    def processors(self) -> int:
        """Return how many processors workers may use."""

    def memory_bytes(self) -> int:
        """Return how much memory is available to workers."""

    def runs_beat(self, pid: int, uptime_s: float) -> bool:
        """Return whether a worker runs beat; False unless the pid is that worker's, here."""

    def targets_of(self, spec: WorkerSpec, links: Links = ()) -> Targets:
        """Return where the directories of a spec lead now, avoiding the new ones of ``links``."""

    def place_of_worker(self, pid: int) -> CodeLocation | None:
        """Return the directories that a worker was started in; None if it is gone."""

    def lacks(self, python: str | None, workdir: str | None) -> str:
        """Return what a worker would lack on this machine, in words; empty if it lacks nothing.

        None stands for the interpreter of the branch, and for a directory of the worker's own.
        """


#: Returns the threads of a process of this machine with their calls, without any variables, within
#: a time in seconds. It changes nothing in the process, and raises ``NotSupported`` where the
#: machine lacks what reads them, or does not permit it, ``NotFound`` where the process has ended,
#: and ``DeadlineExceeded``.
ReadStacks = Callable[[int, float], tuple[Thread, ...]]
