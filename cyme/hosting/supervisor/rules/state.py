"""The supervisor's values: desired state, observed state, memory, action and event.

``decide`` maps a desired state, an observed state and a memory to a new memory, actions and
events. Times are monotonic seconds.
"""

from __future__ import annotations

from collections.abc import Mapping
from math import inf
from typing import Any

from msgspec import Struct, field

from cyme.hosting.supervisor.rules.causes import UNKNOWN, ExitCause
from cyme.models.status import InstanceState
from cyme.models.workers import Process, ProcessState, ProcessStatus, Report, RunningTasks
from cyme.values import replace

_SETTLED = frozenset({InstanceState.RUNNING, InstanceState.UNRESPONSIVE, InstanceState.UNKNOWN})
_SETTLED_WITHOUT_PROCESS = frozenset({InstanceState.STOPPED, InstanceState.DISABLED})


class RestartPolicy(Struct, frozen=True, kw_only=True):
    """The limits on restarts after failures; ``restart_policy`` has the rules."""

    period_s: float = 60.0  # a worker that ran so long has a clean record again
    delay_s_first: float = 2.0  # before the second restart within a period
    delay_s_max: float = 120.0
    delay_s_max_passing: float = 30.0  # after temporary errors
    jitter: float = 0.25  # the share by which a pause is lengthened at the most
    failures_max: int = 9


class RestartRecord(Struct, frozen=True, kw_only=True):
    """The part of its restart policy that an instance has used."""

    failures: int = 0  # since it last ran well for a period
    delays: int = 0  # temporary errors in a row; not included in ``failures``
    retry_at: float = 0.0  # not to be started before this moment
    given_up: bool = False


CLEAN = RestartRecord()


class Timeouts(Struct, frozen=True, kw_only=True):
    """The supervisor's timeouts, in seconds."""

    start_timeout_s: float = 60.0  # from the start of a worker to its first answer
    start_timeout_s_each: float = 10.0  # added for every other start that is under way
    stop_timeout_s: float | None = None  # for tasks to finish; None for as long as they take
    kill_timeout_s: float = 10.0  # from a forced stop until the process is killed
    #: Silence after which a worker without processor time is hung, once it was asked several times.
    unresponsive_after_s: float = 60.0
    wait_after_broker_revived_s: float = 35.0  # for workers to reconnect after an outage
    restarts: RestartPolicy = field(default_factory=RestartPolicy)


class DesiredState(Struct, frozen=True, kw_only=True):
    """The state that the records require of an instance."""

    runs: bool  # whether it should run here
    removed: bool = False  # whether it was deleted, or belongs to another branch now
    is_enabled: bool = True  # whether its user wants it to run anywhere
    why_not: str = ""  # why it should not run, in words
    #: As ``Launch.digest``: a worker started with another one must be restarted. Empty while the
    #: application's settings are unknown.
    digest: str = ""
    why_changed: str = "its settings changed"  # why a worker has another digest, in words
    source: object = None  # the source of that application, until it has loaded
    #: Its queues, each with a digest of its declaration. The digest distinguishes a corrected
    #: declaration from a quarantined one.
    queues: Mapping[str, str] = field(default_factory=dict)
    order: tuple[str, ...] = ()  # the queues whose order is their priority, the highest first
    limits: tuple[int, int] | None = None  # of concurrency; None if its pool cannot autoscale
    answers_when_busy: bool = True  # whether its pool leaves the main process free to answer
    runs_greenlets: bool = False
    restarts_asked: int = 0  # how often a restart was asked for
    stop_timeout_s: float | None = None  # as in ``Timeouts``, from its instance or app
    soft_shutdown_s: float = 0.0  # how long Celery lets its tasks go on after QUIT
    max_memory_bytes: int | None = None  # for all processes of its worker together
    may_overlap: bool = True  # whether its next worker may start while the last finishes its tasks
    is_exclusive: bool = False  # whether it also waits for a worker on another branch

    @property
    def settings(self) -> object:
        """A value that changes whenever its launch is changed."""
        return self.source or self.digest


class ObservedState(Struct, frozen=True, kw_only=True):
    """What was observed of an instance since the last decision."""

    process_status: ProcessStatus | None = None
    cause: ExitCause = UNKNOWN  # from its log: why it ended, or why its start is slow
    is_ready: bool = False  # whether a starting worker has logged that it is ready
    broker_up: bool | None = True  # None while that is not known
    broker_fault: str = ""  # why the broker does not answer, in a few words
    broker_is_full: bool = False  # whether it has lately refused connections
    broker_since: float = 0.0  # since when it does, or does not
    round_trip_s: float = 0.0  # to the broker
    asked_at: float | None = None  # when the latest poll asked it, if one did
    report: Report | None = None  # its answer to that poll
    may_start: bool = True  # whether one more worker may be starting
    starts_under_way: int = 0
    is_loading: bool = False  # whether another start waits long for the same application
    awaits_build: bool = False  # whether the branch has yet to build its shipped code
    fenced: str = ""  # why no action is allowed now, in words
    #: Whether its application has yet to load, so that its worker might have no successor.
    waits_for_code: bool = False
    #: Which instance of its app has its turn to restart, while it is not this one's.
    waits_for: str = ""
    obstacle: str = ""  # what this machine lacks to start a successor, while a restart is due
    predecessor_on: str = ""  # the other branch whose worker has to end before this one starts
    to_end: frozenset[int] = frozenset()  # earlier workers whose tasks are to be dropped, by pid
    leaving: tuple[ProcessStatus, ...] = ()  # the processes of ``Memory.leaving``
    #: A newly requested time limit for its stop, in seconds from now.
    stop_within_s: float | None = None

    @property
    def is_gone(self) -> bool:
        """Whether its process, if it had one, has ended."""
        return self.process_status is None or self.process_status.state is ProcessState.GONE

    @property
    def is_paused(self) -> bool:
        """Whether its process exists and is suspended."""
        return self.process_status is not None and self.process_status.state is ProcessState.PAUSED


class Stop(Struct, frozen=True, kw_only=True):
    signal: str  # the latest one: TERM, QUIT or KILL
    since: float
    deadline: float | None = None  # of the next signal; None to use the configured limit
    limit_s: float = inf  # the time for its tasks to finish, as reported
    cpu_s: float = 0.0  # the worker's processor time when the stop began
    was_silent: bool = False  # whether the worker had not answered for a while then
    tasks: RunningTasks | None = None  # its running tasks then, if it reported them
    busy_at: float = -inf  # when a silent worker last listed a task


class Leaving(Struct, frozen=True):
    """An earlier worker of an instance, which finishes its tasks beside its successor."""

    process: Process
    stop: Stop


class MemoryUse(Struct, frozen=True, kw_only=True):
    """How many bytes a worker used at its latest measurement, compared with ``max_memory``."""

    process: Process | None = None
    limit_bytes: int | None = None  # that applied at the measurement
    used_bytes: int = 0
    least_bytes: int = 0  # since its start; 0 if it was not measured then
    ran_s: float = 0.0
    exceeded_after_s: float = inf  # ``ran_s`` when it went over the limit; infinite while under it
    short_lives: int = 0  # workers in a row before this one that went over the limit soon
    keeper: str = ""  # a clause that names the task which keeps its memory, if one does


class Memory(Struct, frozen=True, kw_only=True):
    """What the supervisor remembers of an instance from one decision to the next."""

    state: InstanceState = InstanceState.PENDING
    since: float = 0.0
    reason: str = "it has not been started yet"
    #: Why it is to be started or stopped, while ``reason`` names what that waits for.
    cause: str = ""
    process: Process | None = None
    starts: int = 0  # how often it was started, the adopted start included
    crashes: int = 0  # how often its worker ended unasked, or was stopped because it hung
    start_took_s: float = 0.0  # from its last start to the first answer, or to the timeout
    #: The longest start so far with ``preload``. A quick fork shows nothing about the next load.
    load_took_s: float = 0.0
    answered_since: float | None = None  # since when it answers without a failure
    ran_before: bool = False  # whether the worker before this one, or before the next, had answered
    trouble: str = ""  # why it failed last, in words
    silent_since: float | None = None  # when the first of the missed polls was sent
    missed: int = 0  # polls in a row that it did not answer
    cpu_s_at_silence: float = 0.0
    stop: Stop | None = None
    leaving: tuple[Leaving, ...] = ()  # the oldest first
    is_replacing: bool = False  # whether no worker has answered since the last of those left
    queues: frozenset[str] | None = None  # that it consumes from, if known
    order: tuple[str, ...] = ()  # of ``queues``, while those are known
    limits: tuple[int, int] | None = None  # of its concurrency, if known
    declared: Mapping[str, str] = field(default_factory=dict)  # the declarations that it was given
    #: When it was last started or sent a command; infinite during a command. Answers to earlier
    #: polls are outdated.
    commanded_at: float = -inf
    added: tuple[str, float] | None = None  # the queue that was added last, and when
    #: Declarations that are withheld from the worker, each with the reason in words.
    quarantined: Mapping[str, tuple[str, str]] = field(default_factory=dict)
    #: Queues that it consumes from although they differ on the broker from its application's
    #: declaration, and how they differ, in words.
    differing: Mapping[str, str] = field(default_factory=dict)
    use: MemoryUse = field(default_factory=MemoryUse)
    record: RestartRecord = CLEAN
    restarts_seen: int = 0  # ``DesiredState.restarts_asked`` as far as it was honoured
    failed_with: object = None  # ``DesiredState.settings`` when it failed last

    @property
    def restarts(self) -> int:
        return max(0, self.starts - 1)

    @property
    def why_start(self) -> str:
        """The reason for its next start, including a restart, regardless of any wait."""
        return self.cause or self.reason

    @property
    def is_settled(self) -> bool:
        """Whether there is nothing to decide until something happens, however long that takes."""
        settled = _SETTLED_WITHOUT_PROCESS if self.process is None else _SETTLED
        return self.state in settled and not self.leaving

    def in_state(
        self, state: InstanceState, now: float, reason: str, *, cause: str = "", **more: Any
    ) -> Memory:
        """Return a copy in a new state from ``now``, with the reason and other changes."""
        return replace(self, state=state, since=now, reason=reason, cause=cause, **more)

    def without_process(self) -> Memory:
        """Return it as it is once the worker is gone, or finishes beside its successor."""
        return replace(
            self,
            process=None,
            queues=None,
            limits=None,
            declared={},
            commanded_at=-inf,
            added=None,
            silent_since=None,
            missed=0,
            stop=None,
        )

    def allowed(self, queues: Mapping[str, str]) -> dict[str, str]:
        """Return the declarations that the worker may have: all but the quarantined ones."""
        return {
            queue: digest
            for queue, digest in queues.items()
            if queue not in self.quarantined or self.quarantined[queue][0] != digest
        }


class Start(Struct, frozen=True):
    """Start the worker; the outcome goes to ``decide.started`` or ``not_started``."""


class Signal(Struct, frozen=True):
    """Send a signal to the worker, or to an earlier one. KILL and CONT reach its whole tree."""

    name: str
    process: Process | None = None


class Leave(Struct, frozen=True):
    """Let a worker finish its tasks beside its successor."""

    process: Process


class KillLeftovers(Struct, frozen=True):
    """Kill the processes that the dead worker left behind."""


class Discard(Struct, frozen=True):
    """Forget the instance and remove its files."""


class AddConsumer(Struct, frozen=True):
    queue: str


class CancelConsumer(Struct, frozen=True):
    queue: str


class Autoscale(Struct, frozen=True):
    minimum: int
    maximum: int


ProcessAction = Start | Signal | Leave | KillLeftovers | Discard
Command = AddConsumer | CancelConsumer | Autoscale
WorkerAction = ProcessAction | Command


class PendingEvent(Struct, frozen=True):
    """An event to record: its kind, as in ``cyme.store.journal``, and the reason."""

    kind: str
    reason: str


class Decision(Struct, frozen=True):
    """The new memory, the actions to perform, and the events to record."""

    memory: Memory
    actions: tuple[WorkerAction, ...] = ()
    events: tuple[PendingEvent, ...] = ()


class Situation(Struct, frozen=True):
    """The inputs of a decision about an instance, other than the memory."""

    desired: DesiredState
    observed: ObservedState
    policy: Timeouts
    name: str
    now: float
