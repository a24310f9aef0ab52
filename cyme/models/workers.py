"""The observed state of worker processes, and the values needed to start one."""

from __future__ import annotations

from collections.abc import Mapping
from enum import StrEnum
from math import inf

from msgspec import Struct, field

from cyme.models.application import ApplicationSource
from cyme.values import repr_without


class Launch(Struct, frozen=True, kw_only=True):
    """Everything needed to start the worker of one instance."""

    instance: str
    node: str  # its Celery node name, ``<instance>@<branch>``
    python: str
    #: Options of ``celery worker`` in order; a value of None is a bare flag. Values are literal:
    #: ``command_line`` quotes them.
    options: tuple[tuple[str, str | None], ...]
    config: tuple[tuple[str, str], ...] = ()
    #: Variables added to the branch's own environment; they may contain secrets.
    env: Mapping[str, str] = field(default_factory=dict)
    #: Directory the worker runs in, or None for the instance's own directory.
    workdir: str | None = None
    digest: str = ""  # changes when the worker needs a restart to apply a change
    preload: bool = False  # whether it is forked from a loaded application, if that is possible

    __repr__ = repr_without("env")


class CodeVersion(Struct, frozen=True, kw_only=True):
    """The code that a fork server must have loaded to fork a worker."""

    release: int = 0  # the latest release that brought new code to the same directory
    files: tuple[tuple[str, int], ...] = ()  # the application's own files, and when they changed
    not_before: float = -inf  # the load must not have begun earlier, in monotonic seconds
    source: ApplicationSource | None = None
    needs_cold_start: bool = False  # see ``Application``


class Process(Struct, frozen=True):
    """The identity of a worker's main process. A pid is not enough, because pids are reused."""

    pid: int
    #: The kernel's start time of the process, in its own units (clock ticks since boot on Linux);
    #: with the boot id and the pid it names one process for ever.
    started: float
    boot_id: str
    digest: str = ""  # the ``Launch.digest`` it was started with; empty if unknown


class ProcessState(StrEnum):
    """The state of a process, as the kernel reports it."""

    ALIVE = "alive"
    PAUSED = "paused"
    GONE = "gone"


class FinishingTask(Struct, frozen=True):
    """A task that a worker finishes after it has stopped to consume."""

    uuid: str
    name: str
    began_at: float | None = None  # seconds since 1970 UTC; None while it waits for a slot


class Finishing(Struct, frozen=True):
    """The report of a worker that has stopped consuming."""

    since: float  # when it stopped to consume, seconds since 1970 UTC
    tasks: tuple[FinishingTask, ...] = ()


class ProcessStatus(Struct, frozen=True, kw_only=True):
    """One observation of a worker process."""

    state: ProcessState  # as the kernel reports it; a zombie is gone
    cpu_s: float = 0.0  # processor seconds used so far by the main process and its children
    #: How it ended, where that is known: an exit code, or minus a signal.
    exit_status: int | None = None
    pids: tuple[int, ...] = ()  # the main process first, then its descendants
    memory_bytes: int = 0
    age_s: float = 0.0
    waits_for_events: bool = False  # whether its main thread is in an event loop, as far as known
    is_stopping: bool = False
    #: Whether it has released its queues and its node name. It then takes no tasks and answers no
    #: commands, and a successor can start while it finishes its tasks.
    has_let_go: bool = False
    finishing: Finishing | None = None  # None until it has let go, and where it does not report
    why_cold: str = ""  # why it was not forked in spite of ``preload``


#: At most this many tasks of an earlier worker are listed; all are counted.
LISTED_TASKS_MAX = 100


class EarlierWorker(Struct, frozen=True, kw_only=True):
    """A worker that finishes its tasks after a restart, a move or the deletion of its instance."""

    instance: str
    app: str
    branch: str
    pid: int  # of its main process
    since: float  # when it was asked to stop, seconds since 1970 UTC
    memory_bytes: int = 0
    processes: int = 0
    is_ending: bool = False  # whether its tasks are being dropped
    task_count: int | None = None  # None where it does not report its tasks
    tasks: tuple[FinishingTask, ...] = ()  # ordered by start time


class TaskHolders(Struct, frozen=True):
    """Which tasks the living workers of one instance on one branch may have."""

    #: The age of the oldest worker that does not list its tasks, in seconds; None if all do.
    uptime_s: float | None
    listed: tuple[str, ...] = ()  # the ids of the tasks that the other workers list


class RunningTasks(Struct, frozen=True):
    """The tasks that a worker is running."""

    count: int
    longest_s: float = 0.0  # the run time of the oldest task


class Report(Struct, frozen=True, kw_only=True):
    """A worker's state, as it reports it over remote control."""

    queues: frozenset[str]
    #: Its (minimum, maximum) concurrency, None if it was not asked or has no autoscaler.
    limits: tuple[int, int] | None = None
    slots: int | None = None
    #: For a late answer, the seconds since the poll that it answers; otherwise 0.
    late_s: float = 0.0
    order: tuple[str, ...] = ()  # ``queues`` in the order in which it began to consume from them


#: A later worker fails a release when it has failed this often.
FAILURES_FATAL = 2


class WorkerProgress(Struct, frozen=True, kw_only=True):
    """How far an instance is with the revision that its release gives it."""

    instance: str
    is_current: bool = False  # whether its worker runs with that revision, and answers
    is_failing: bool = False  # whether it fails to run, with any revision
    failures: int = 0  # how often a worker with that revision failed
    trouble: str = ""  # why it failed last
    up_s: float = 0.0  # for how long the current worker has answered
    silent_s: float = 0.0  # for how long a worker with that revision has not answered
    is_idle: bool = False  # whether that worker is starting, and uses no processor time
    started_at: float | None = None  # when that worker started, in seconds since 1970 UTC
    start_took_s: float = 0.0  # how long its last complete start took
    blocking_pid: int | None = None  # of a stopping worker that has hung in its start
    #: For how many seconds its latest worker ran before it exceeded ``max_memory``, and when that
    #: was, in seconds since 1970 UTC; None if no worker with that revision did.
    overflow: tuple[float, float] | None = None
    earlier_overflow_s: float | None = None  # the same run time, with the revision before
    stopping_s: float = 0.0  # for how long its last worker has kept its successor from starting
    stopping_for: FinishingTask | None = None  # the oldest task of that worker, if it lists them
