"""The interfaces that read this machine: its resources, and the logs and stacks of workers."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager
from typing import Protocol

from cyme.controller.application.locations import Links
from cyme.models.records import Broker, Targets, WorkerSpec
from cyme.models.releases import CodeLocation
from cyme.models.stacks import Thread
from cyme.models.worker_log import LogPiece, LogPosition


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

    def marking(
        self, pattern: str, *, ignores_case: bool
    ) -> AbstractContextManager[Callable[[str], str]]:
        """Yield a function that puts ``MARK`` around each match in whole lines.

        Raises:
            InvalidRequest: The pattern is not valid, or takes too long.
        """


class Machine(Protocol):
    """The resources of this machine that workers need."""

    def processors(self) -> int:
        """Return how many processors workers may use."""

    def memory_bytes(self) -> int:
        """Return how much memory is available to workers."""

    def runs_beat(self, pid: int, uptime_s: float) -> bool:
        """Return whether a worker runs beat; False unless the pid is that worker's, here."""

    def beats_of(self, celery_app: str, workdir: str | None, broker: Broker) -> Sequence[int]:
        """Return the pids of the processes that run beat for an application."""

    def is_listening(self, port: int) -> bool:
        """Return whether a server accepts connections at a port of ``localhost``."""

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
