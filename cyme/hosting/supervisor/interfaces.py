"""The supervisor's interface to the worker processes of this machine."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from contextlib import AbstractContextManager
from typing import Protocol

from cyme.models.application import ApplicationSource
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
        """Send ``TERM``, ``QUIT``, ``KILL`` or ``CONT``; the last two reach the whole process tree.

        Only the process of that identity is signalled; if it is gone nothing happens.
        """

    def mark_silent(self, process: Process) -> None:
        """Have a worker release its queues and list its tasks, even if it cannot react to TERM."""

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
