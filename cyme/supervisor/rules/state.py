"""The supervisor's values: desired state, observed state, memory, action and event.

``decide`` turns a desired state, an observed state and a memory into a new memory, actions and
events. Times are monotonic seconds.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import field, replace
from math import inf
from typing import Any

from cyme.lazy_dataclasses import dataclass
from cyme.models.status import InstanceState
from cyme.models.workers import Process, ProcessState, ProcessStatus, Report, RunningTasks
from cyme.supervisor.rules.causes import UNKNOWN, ExitCause

_SETTLED = frozenset({InstanceState.RUNNING, InstanceState.UNRESPONSIVE, InstanceState.UNKNOWN})
_SETTLED_WITHOUT_PROCESS = frozenset({InstanceState.STOPPED, InstanceState.DISABLED})


@dataclass(frozen=True, slots=True, kw_only=True)
class RestartPolicy:
    """How much failing is borne; ``restart_policy`` has the rules."""

    period_s: float = 60.0  # a worker that ran so long has a clean record again
    delay_s_first: float = 2.0  # before the second restart within a period
    delay_s_max: float = 120.0
    delay_s_max_passing: float = 30.0  # after failures that pass by themselves
    jitter: float = 0.25  # the share by which a pause is lengthened at the most
    failures_max: int = 9


@dataclass(frozen=True, slots=True, kw_only=True)
class RestartRecord:
    """What an instance has used of its restart policy."""

    failures: int = 0  # since it last ran well for a period
    delays: int = 0  # failures in a row that pass by themselves; they are not among the others
    retry_at: float = 0.0  # not to be started before this moment
    given_up: bool = False


CLEAN = RestartRecord()


@dataclass(frozen=True, slots=True, kw_only=True)
class Policy:
    """The patience of the supervisor, in seconds."""

    start_timeout_s: float = 60.0  # from the start of a worker to its first answer
    start_timeout_s_each: float = 10.0  # added for every other start that is under way
    stop_timeout_s: float | None = None  # for tasks to finish; None for as long as they take
    kill_timeout_s: float = 10.0  # from a forced stop until the process is killed
    #: Silence after which a worker without processor time is hung, once it was asked several times.
    unresponsive_after_s: float = 60.0
    wait_after_broker_revived_s: float = 35.0  # for workers to come back with their broker
    restarts: RestartPolicy = field(default_factory=RestartPolicy)


@dataclass(frozen=True, slots=True, kw_only=True)
class DesiredState:
    """What the records say of an instance."""

    runs: bool  # whether it should run here
    removed: bool = False  # whether it was deleted, or belongs to another branch now
    is_enabled: bool = True  # whether its user wants it to run anywhere
    why_not: str = ""  # why it should not run, in words
    #: As ``Launch.digest``: a worker started with another one must be restarted. Empty while it is
    #: not known what its application says.
    digest: str = ""
    source: object = None  # from where that application is loaded, until that has succeeded
    #: The queues that it consumes from, each with a digest of its declaration, which tells one that
    #: was mended from the one that did harm.
    queues: Mapping[str, str] = field(default_factory=dict)
    limits: tuple[int, int] | None = None  # of concurrency; None where its pool cannot be told
    answers_when_busy: bool = True  # whether its pool leaves the main process free to answer
    runs_greenlets: bool = False
    restarts_asked: int = 0  # how often a restart was asked for
    stop_timeout_s: float | None = None  # as in ``Policy``, as its instance or app says
    max_memory_bytes: int | None = None  # for all processes of its worker together
    may_overlap: bool = True  # whether its next worker may start while the last finishes its tasks
    is_exclusive: bool = False  # whether it also waits for a worker on another branch

    @property
    def settings(self) -> object:
        """What changes when somebody changes how it is started."""
        return self.source or self.digest


@dataclass(frozen=True, slots=True, kw_only=True)
class ObservedState:
    """What was observed of an instance since the last decision."""

    process_status: ProcessStatus | None = None
    cause: ExitCause = UNKNOWN  # why it ended, or why its start takes so long, as its log tells it
    is_ready: bool = False  # whether the log of a worker that starts says so
    broker_up: bool | None = True  # None while that is not known
    broker_fault: str = ""  # why the broker does not answer, in a few words
    broker_since: float = 0.0  # since when it does, or does not
    asked_at: float | None = None  # when the latest poll asked it, if one did
    report: Report | None = None  # its answer to that poll
    may_start: bool = True  # whether one more worker may be starting
    starts_under_way: int = 0
    is_loading: bool = False  # whether another start waits long until their application is loaded
    fenced: str = ""  # why nothing may be done about it now, in words
    #: Whether its application has yet to load, so that its worker might have no successor.
    waits_for_code: bool = False
    #: Which instance of its app has its turn to restart, while it is not this one's.
    waits_for: str = ""
    obstacle: str = ""  # what this machine lacks to start a successor, while a restart is due
    predecessor_on: str = ""  # the other branch whose worker has to end before this one starts
    to_end: frozenset[int] = frozenset()  # earlier workers whose tasks are to be dropped, by pid
    leaving: tuple[ProcessStatus, ...] = ()  # the processes of ``Memory.leaving``
    #: How long its tasks have from now on if it is to stop, if somebody has just said so.
    stop_within_s: float | None = None

    @property
    def is_gone(self) -> bool:
        """Whether its process, if it had one, has ended."""
        return self.process_status is None or self.process_status.state is ProcessState.GONE

    @property
    def is_paused(self) -> bool:
        """Whether its process is there and stands still."""
        return self.process_status is not None and self.process_status.state is ProcessState.PAUSED


@dataclass(frozen=True, slots=True, kw_only=True)
class Stop:
    signal: str  # the latest one: TERM, QUIT or KILL
    since: float
    deadline: float | None = None  # of a firmer signal; None for when the limit says that is set
    limit_s: float = inf  # how long the tasks have to finish, as it was told
    cpu_s: float = 0.0  # what the worker had used of the processor when it began
    was_silent: bool = False  # whether the worker had not answered for a while then
    tasks: RunningTasks | None = None  # what the worker ran then, if it said that


@dataclass(frozen=True, slots=True)
class Leaving:
    """An earlier worker of an instance, which finishes its tasks beside its successor."""

    process: Process
    stop: Stop


@dataclass(frozen=True, slots=True, kw_only=True)
class MemoryUse:
    """How many bytes a worker used at its latest measurement, compared with ``max_memory``."""

    process: Process | None = None
    limit_bytes: int | None = None  # that applied at the measurement
    used_bytes: int = 0
    least_bytes: int = 0  # since its start; 0 if it was not measured then
    ran_s: float = 0.0
    exceeded_after_s: float = inf  # ``ran_s`` when it went over the limit; infinite while under it
    short_lives: int = 0  # workers in a row before this one that went over the limit soon


@dataclass(frozen=True, slots=True, kw_only=True)
class Memory:
    """What the supervisor remembers of an instance from one decision to the next."""

    state: InstanceState = InstanceState.PENDING
    since: float = 0.0
    reason: str = "it has not been started yet"
    #: Why it is to be started or stopped, while ``reason`` says what that waits for.
    cause: str = ""
    process: Process | None = None
    starts: int = 0  # how often it was started, the adopted start included
    start_took_s: float = 0.0  # from its last start to the first answer, or to its end in vain
    #: The longest start so far with ``preload``. A quick fork says nothing about the next load.
    load_took_s: float = 0.0
    answered_since: float | None = None  # since when it answers without a failure
    ran_before: bool = False  # whether the worker before this one, or before the next, had answered
    trouble: str = ""  # why it failed last, in words
    silent_since: float | None = None  # when it was first asked in vain, unless it answered last
    missed: int = 0  # polls in a row that it did not answer
    cpu_s_at_silence: float = 0.0
    stop: Stop | None = None
    leaving: tuple[Leaving, ...] = ()  # the oldest first
    is_replacing: bool = False  # whether no worker has answered since the last of those left
    queues: frozenset[str] | None = None  # that it consumes from, if known
    limits: tuple[int, int] | None = None  # of its concurrency, if known
    told: Mapping[str, str] = field(default_factory=dict)  # the declarations that it was given
    #: When it was started, or told of queues or limits, last; infinite while it is being told. What
    #: it was asked until then says nothing of it now.
    told_at: float = -inf
    added: tuple[str, float] | None = None  # the queue that it was told of last, and when
    #: Declarations that are kept from it, each with the reason in words.
    quarantined: Mapping[str, tuple[str, str]] = field(default_factory=dict)
    #: Queues that it consumes from although the broker has them otherwise than its application
    #: declares them, and how they differ, in words.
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
        """Why it is to be started, or was stopped to be, whatever that waited for."""
        return self.cause or self.reason

    @property
    def is_settled(self) -> bool:
        """Whether there is nothing to decide until something happens, however long that takes."""
        settled = _SETTLED_WITHOUT_PROCESS if self.process is None else _SETTLED
        return self.state in settled and not self.leaving

    def turned(
        self, state: InstanceState, now: float, reason: str, *, cause: str = "", **more: Any
    ) -> Memory:
        """Return it in another state from now on, with the reason and what else changes."""
        return replace(self, state=state, since=now, reason=reason, cause=cause, **more)

    def without_process(self) -> Memory:
        """Return it as it is once the worker is gone, or finishes beside its successor."""
        return replace(
            self,
            process=None,
            queues=None,
            limits=None,
            told={},
            told_at=-inf,
            added=None,
            silent_since=None,
            missed=0,
            stop=None,
        )

    def allowed(self, queues: Mapping[str, str]) -> dict[str, str]:
        """Return the declarations that the worker may have: all but those that did harm."""
        return {
            queue: digest
            for queue, digest in queues.items()
            if queue not in self.quarantined or self.quarantined[queue][0] != digest
        }


@dataclass(frozen=True, slots=True)
class Start:
    """Start the worker; ``decide.started`` or ``not_started`` is told of the outcome."""


@dataclass(frozen=True, slots=True)
class Signal:
    """Send TERM, QUIT or KILL (which takes its whole tree) to the worker, or to an earlier one."""

    name: str
    process: Process | None = None


@dataclass(frozen=True, slots=True)
class Leave:
    """Let a worker finish its tasks beside its successor."""

    process: Process


@dataclass(frozen=True, slots=True)
class KillLeftovers:
    """Kill what the dead worker left behind."""


@dataclass(frozen=True, slots=True)
class Discard:
    """Forget the instance and remove its files."""


@dataclass(frozen=True, slots=True)
class AddConsumer:
    queue: str


@dataclass(frozen=True, slots=True)
class CancelConsumer:
    queue: str


@dataclass(frozen=True, slots=True)
class Autoscale:
    minimum: int
    maximum: int


ProcessAction = Start | Signal | Leave | KillLeftovers | Discard
Command = AddConsumer | CancelConsumer | Autoscale
Action = ProcessAction | Command


@dataclass(frozen=True, slots=True)
class PendingEvent:
    """An event in the making: its kind, as in ``cyme.events``, and the reason."""

    kind: str
    reason: str


@dataclass(frozen=True, slots=True)
class Decision:
    """The new memory, then what to do, then what to tell."""

    memory: Memory
    actions: tuple[Action, ...] = ()
    events: tuple[PendingEvent, ...] = ()


@dataclass(frozen=True, slots=True)
class Situation:
    """What a decision about an instance rests on, beside what is remembered."""

    desired: DesiredState
    observed: ObservedState
    policy: Policy
    name: str
    now: float
