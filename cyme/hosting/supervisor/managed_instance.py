"""The supervisor's state for one instance."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from enum import StrEnum
from math import inf
from typing import NamedTuple

from gevent import Greenlet
from msgspec import Struct, field

from cyme.base.text.masking import masked_text, secrets_of
from cyme.brokers.interfaces import BrokerView
from cyme.brokers.monitor import PollAnswer, PolledNodes
from cyme.hosting.supervisor.interfaces import Workers
from cyme.hosting.supervisor.rules import causes
from cyme.hosting.supervisor.rules.memory_growth import Floors
from cyme.hosting.supervisor.rules.restart_policy import is_asked, why_restart
from cyme.hosting.supervisor.rules.running import ANSWERS, HELD_UP, MISSED_SHOWN, WORKS
from cyme.hosting.supervisor.rules.state import DesiredState, Memory, ObservedState
from cyme.models.application import Application, ApplicationSource
from cyme.models.figures.vitals import LISTED_PROCESSES_MAX, InstanceVitals, ProcessMemory
from cyme.models.latest import Latest
from cyme.models.records import Broker, Instance, Queue
from cyme.models.status import (
    NO_SUCCESSOR,
    NOT_TAKEN_UP,
    ChangeState,
    InstanceState,
    InstanceStatus,
)
from cyme.models.workers import Launch, Process, ProcessState, ProcessStatus
from cyme.values import replace

#: The age of a worker that was found running and not observed yet, in seconds.
EVER_S = 1e9

#: The pool of a worker at rest is observed after this many seconds at the latest. As a rule its
#: answer to a poll comes a little earlier, and the pool is observed then.
AT_REST_S = 6.0

#: Processor time is counted in hundredths of a second, so it is compared no more often, in seconds.
CPU_WINDOW_S_MIN = 0.9

#: A worker has worked when it has used this much more processor time, in seconds.
WORK_CPU_S = 0.05

#: This many lines are enough for a long traceback, or two chained ones.
LOG_LINES_READ = 400

#: If a worker has not answered this many seconds after its start, its log is searched for the
#: cause.
QUIET_START_S = 10.0

#: An adopted worker is asked urgently for this long; after that it has to answer like any other.
ADOPTION_S = 30.0


COLD_START = "it started cold in spite of preload"

NOTHING = DesiredState(runs=False)

#: An application that loaded within this many seconds is assumed to load still.
LOAD_TRUSTED_FOR_S = 10.0


class ManagedAs(StrEnum):
    """Why an instance is managed here."""

    OURS = "ours"  # this branch owns it
    STANDBY = "standby"  # another branch owns it, and its worker is made to run here
    HELD = "held"  # another branch owns it; its worker is left alone until ownership is settled
    GONE = "gone"  # another branch owns it; its worker here must stop


class MemorySample(Struct, frozen=True):
    """The latest measurement of a worker's memory, and the floors of all its measurements."""

    process: Process
    at: float
    by_pid: Mapping[int, int]  # proportional sizes in bytes, the main process first
    floors: Floors
    resident_bytes: int  # the sum of the resident sizes at that time


class ProcessorTime(NamedTuple):
    """How much processor time some workers had used at a moment."""

    processes: tuple[Process, ...]
    at: float
    cpu_s: float


class ManagedInstance(Struct, kw_only=True, eq=False):
    """One instance that the supervisor manages; moments are monotonic seconds."""

    record: Instance  # as it was when its desired state was read last
    node: str  # the Celery node name of its worker
    managed_as: ManagedAs

    # The desired state.
    desired: DesiredState = NOTHING
    unscaled: DesiredState = NOTHING  # without the scaler's changes, as a new worker starts
    broker: Broker
    source: ApplicationSource | None = None  # of its application; None for Cyme's own
    #: Its last good code, which is in use until ``source`` has loaded.
    fallback: ApplicationSource | None = None
    application: Application | None = None  # the answers of the code in use, if they are known
    #: The launch of its worker, without quarantined queues. While it is unknown, it is None and no
    #: worker starts.
    launch: Launch | None = None
    #: With ``preload``, what a fork server can load while the application's settings are read.
    guess: Launch | None = None
    queues: Mapping[str, Queue] = field(default_factory=dict)  # that it consumes from, as declared
    #: The broker and the queues that passed the last check. Reset when a worker exits by itself.
    fitting: tuple[Broker, Mapping[str, Queue]] | None = None

    # Decisions, and actions in progress.
    memory: Memory
    since_wall: float  # when it entered its state, in seconds since 1970 UTC
    is_busy: bool = False  # whether its process is being acted on; it is left alone meanwhile
    #: The greenlet of a start that waits for its application to load, and the application's source.
    loading: tuple[Greenlet, ApplicationSource] | None = None
    loads_long: bool = False  # whether that load is slow, so that other starts do not wait
    waits_for: str = ""  # which instance of its app restarts before it
    learn_at: float = 0.0  # when to load the application of its running worker next
    loaded_at: float = -inf  # when that last succeeded
    load_error: str = ""  # why it failed since, in words
    waits_for_code: bool = False  # whether its worker stays as it is until that has succeeded
    #: A requested time limit for its stop, until the rules have applied it.
    stop_within_s: float | None = None
    to_end: frozenset[int] = frozenset()  # pids of earlier workers to end, until applied
    obstacle: str = ""  # what this machine lacks for a restart that is due, in words
    probed_at: float = -inf  # when that was last checked for this restart
    is_probing: bool = False
    forked: Process | None = None  # its latest worker that was forked
    restart_asked_at: float = -inf  # when a restart was last requested, or its broker changed
    waits_for_broker: bool = False  # whether a restart is due, and its broker has yet to answer
    #: Whether a worker of it may still run on a branch that owned it before.
    may_run_elsewhere: bool = False
    is_prepared: bool = False  # whether its start came as far as waiting for such a worker
    #: Whether its worker outlived a time in which this branch did not act: its restart, or a stall.
    #: The instance's owner may have changed in that time.
    survived: bool = False
    undecided_since: float | None = None  # since when such a worker is held

    # The observed state.
    process_status: ProcessStatus | None = None
    observed_at: float = -inf  # when its pool was observed last
    checked_at: float = -inf  # the same for its main process
    leaving: Mapping[Process, ProcessStatus] = field(default_factory=dict)  # ``Memory.leaving``
    answer: PollAnswer | None = None  # until the rules have seen it
    slots: int | None = None  # the concurrency that its worker reported
    cpu_time: ProcessorTime | None = None  # of its workers, earlier ones included
    worked: ProcessorTime | None = None  # of its present worker, when that time last grew
    cpu: float | None = None  # processors that it used lately, once that is known
    last_sample: MemorySample | None = None  # it may be that of an earlier worker
    #: ``WorkerProgress.overflow`` for the latest launches, by their digests.
    overflows: Latest[str, tuple[float, float]] = field(default_factory=lambda: Latest(4))

    # The status that was last reported, and when.
    reported: tuple[ManagedAs, InstanceStatus] | None = None
    reported_at: float = 0.0

    @property
    def name(self) -> str:
        return self.record.name

    @property
    def app(self) -> str:
        return self.record.app

    @property
    def is_understood(self) -> bool:
        """Whether the settings that its worker depends on are known, including its broker."""
        return self.source is None or self.application is not None

    def needs_load(self, now: float) -> bool:
        """Return whether its application has to load before its worker may restart for a change.

        Its files may have broken since the worker started, and the worker would have no successor.
        """
        if self.source is None or self.memory.process is None:
            return False
        if self.application is None or self.fallback is not None:
            return True
        is_due = self.desired.runs and self.memory.state is not InstanceState.STOPPING
        if not is_due or self.waits_for or is_asked(self.desired, self.memory):
            return False
        is_changed = why_restart(self.desired, self.memory) is not None
        return is_changed and now - self.loaded_at > LOAD_TRUSTED_FOR_S

    @property
    def is_alive(self) -> bool:
        """Whether its worker was alive when it was observed last."""
        return self.memory.process is not None and _lives(self.process_status)

    @property
    def memory_sample(self) -> MemorySample | None:
        """The latest measurement of its present worker."""
        sample = self.last_sample
        return sample if sample and sample.process == self.memory.process else None

    @property
    def is_settled(self) -> bool:
        """Whether there is nothing to decide about it until something happens."""
        return (
            self.memory.is_settled
            and (self.memory.process is None or (self.is_alive and self.is_understood))
            and not (self.waits_for or self.waits_for_code or self.obstacle)
            and self.managed_as is not ManagedAs.HELD
        )

    @property
    def is_consuming(self) -> bool:
        """Whether its worker answers, consumes from queues and has no command in progress."""
        memory = self.memory
        is_well = memory.state is InstanceState.RUNNING and not memory.missed
        return is_well and memory.commanded_at != inf and bool(memory.queues)

    def unwanted(self, why: str, *, removed: bool) -> None:
        self.desired = replace(self.desired, runs=False, removed=removed, why_not=why)

    # --- observation ----------------------------------------------------------------------------

    def is_at_rest(self, workers: Workers, now: float) -> bool:
        """Return whether its worker runs as before, so that its pool need not be observed now."""
        memory = self.memory
        status = self.process_status
        return (
            now - self.observed_at < AT_REST_S
            and memory.state is InstanceState.RUNNING
            and memory.silent_since is None
            and self.desired.max_memory_bytes is None
            and self.is_settled
            and memory.process is not None
            and status is not None
            and not workers.has_changed(memory.process, status)
        )

    def rest(self, now: float) -> None:
        """Keep the age of a worker at rest current."""
        if status := self.process_status:
            age_s = status.age_s + now - self.checked_at
            self.process_status = replace(status, age_s=age_s)
            self.checked_at = now

    def observe(self, workers: Workers, now: float) -> bool:
        """Observe its processes, and return whether they changed."""
        before = self.process_status
        process = self.memory.process
        status = workers.observe(process) if process is not None else None
        self.process_status = status
        self.observed_at = now
        self.checked_at = now
        if self.memory.leaving or self.leaving:
            earlier = [each.process for each in self.memory.leaving]
            self.leaving = {each: workers.observe(each) for each in earlier}
        if status is None or process is None:
            return before is not None
        self._note_work(ProcessorTime((process,), now, status.cpu_s))
        self._measure({process: status, **self.leaving}, now)
        return (
            before is None
            or before.pids != status.pids
            or before.state is not status.state
            or before.is_stopping is not status.is_stopping
        )

    def _note_work(self, latest: ProcessorTime) -> None:
        before = self.worked
        is_other_worker = before is not None and before.processes != latest.processes
        if before is None or is_other_worker or latest.cpu_s >= before.cpu_s + WORK_CPU_S:
            self.worked = latest

    def _measure(self, workers: Mapping[Process, ProcessStatus], now: float) -> None:
        cpu_s = sum(status.cpu_s for status in workers.values())
        latest = ProcessorTime(tuple(workers), now, cpu_s)
        before = self.cpu_time
        if before is None or before.processes != latest.processes:
            self.cpu_time = latest
            self.cpu = None
        elif (passed_s := now - before.at) >= CPU_WINDOW_S_MIN:
            # The time of an unreaped child is lost when it exits, so the sum may fall.
            self.cpu_time = latest
            self.cpu = max(0.0, cpu_s - before.cpu_s) / passed_s

    def observed(self, workers: Workers, view: BrokerView, now: float) -> ObservedState:
        """Return the observed state. The log is read if the worker is gone or slow to start."""
        memory = self.memory
        answer = self.answer
        status = self.process_status
        observed = ObservedState(
            process_status=status,
            broker_up=view.up,
            broker_fault=view.fault,
            broker_is_full=view.is_full,
            round_trip_s=view.round_trip_s,
            broker_since=view.since,
            asked_at=answer.asked_at if answer is not None else None,
            report=answer.report if answer is not None else None,
            waits_for=self.waits_for,
            waits_for_code=self.waits_for_code,
            obstacle=self.obstacle,
            to_end=self.to_end,
            leaving=tuple(self.leaving.values()),
            stop_within_s=self.stop_within_s,
        )
        is_starting = memory.state is InstanceState.STARTING
        is_quiet = is_starting and now - memory.since >= QUIET_START_S
        if status is None or not (observed.is_gone or is_quiet):
            return observed
        # The cause becomes a reason and an event, which every caller may read.
        secrets = secrets_of(self.launch.env if self.launch else {})
        lines = [masked_text(line, secrets) for line in workers.log_tail(self.name, LOG_LINES_READ)]
        if observed.is_gone:
            if status.exit_status is None or status.exit_status >= 0:
                self.fitting = None  # one of its queues may have ended it
            cause_in = causes.cause_in if is_starting else causes.fatal_cause_in
            return replace(observed, cause=cause_in(lines))
        return replace(
            observed, cause=causes.hindrance_in(lines), is_ready=causes.is_ready_in(lines)
        )

    def take_answer(self, answer: PollAnswer) -> None:
        self.answer = answer
        if answer.report is not None and answer.report.slots is not None:
            self.slots = answer.report.slots

    # --- status ---------------------------------------------------------------------------------

    @property
    def uptime_s(self) -> float | None:
        """The age of its oldest worker, including earlier ones, in seconds; None if none runs."""
        ages = [EVER_S if status is None else status.age_s for status in self.living()]
        return max(ages, default=None)

    def living(self) -> list[ProcessStatus | None]:
        """Return the status of each living worker; None for a worker not observed yet."""
        seen = [self.leaving.get(each.process) for each in self.memory.leaving]
        if self.memory.process is not None:
            seen.append(self.process_status)
        return [status for status in seen if _lives(status)]

    @property
    def why_cold(self) -> str:
        """Why its worker was not forked in spite of ``preload``; empty if that does not apply."""
        is_wanted = self.is_alive and self.launch is not None and self.launch.preload
        return self.process_status.why_cold if is_wanted and self.process_status else ""

    @property
    def is_forked(self) -> bool:
        """Whether its present worker was forked from a loaded application."""
        return self.forked is not None and self.forked == self.memory.process

    def status(self) -> InstanceStatus:
        """Return the status that callers see."""
        pids: tuple[int, ...] = ()
        if self.process_status is not None and self.memory.process is not None:
            pids = self.process_status.pids
        reason = self.memory.reason
        (change, why) = self._change()
        if why:
            reason += f"; {why}"
        elif reason == ANSWERS and len(self.memory.leaving) == 1:
            reason += "; an earlier worker finishes tasks"
        elif reason == ANSWERS and self.memory.leaving:
            reason += f"; {len(self.memory.leaving)} earlier workers finish tasks"
        if self.why_cold and self.memory.state in (InstanceState.STARTING, InstanceState.RUNNING):
            reason += f"; {COLD_START}: {self.why_cold}"
        return InstanceStatus(
            state=self.memory.state,
            reason=reason,
            pids=(*pids, *(pid for each in self.leaving.values() for pid in each.pids[:1])),
            restarts=self.memory.restarts,
            crashes=self.memory.crashes,
            since=self.since_wall,
            change=change,
            is_blocked=self.memory.reason in {WORKS, HELD_UP},
        )

    def _change(self) -> tuple[ChangeState, str]:
        """Return what a restart waits for, and the words that the rules' reason lacks for that."""
        if self.waits_for_code and self.load_error:
            return ChangeState.BLOCKED, f"{NOT_TAKEN_UP}: {self.load_error}"
        if self.waits_for_code:
            return ChangeState.DELAYED, "its application is being loaded"
        if self.memory.state is InstanceState.STOPPING:
            return ChangeState.NONE, ""
        if self.obstacle:
            return ChangeState.BLOCKED, f"{NOT_TAKEN_UP}: {NO_SUCCESSOR}: {self.obstacle}"
        if self.waits_for_broker:
            return ChangeState.DELAYED, "it restarts when its broker answers"
        change = ChangeState.QUEUED if self.waits_for else ChangeState.NONE
        return change, ""

    def vitals(self) -> InstanceVitals:
        status = self.process_status
        limits = self.memory.limits
        if status is None or not self.is_alive:
            return InstanceVitals(name=self.name)
        by_pid = self.memory_sample.by_pid if self.memory_sample else {}
        listed = list(by_pid.items())[:LISTED_PROCESSES_MAX]
        return InstanceVitals(
            name=self.name,
            cpu=self.cpu,
            memory_bytes=status.memory_bytes,
            processes=len(status.pids),
            uptime_s=status.age_s,
            slots=limits[1] if limits is not None else self.slots,
            proportional_bytes=sum(by_pid.values()) or None,
            by_process=tuple(ProcessMemory(*each) for each in listed),
            keeper=self.memory.use.keeper if self.memory_sample else "",
        )

    # --- how often it is polled -----------------------------------------------------------------

    @property
    def is_doubted(self) -> bool:
        """Whether it missed a question, or did not answer since its broker came back.

        Silence proves nothing for a pool that cannot answer during a task. Such a worker is doubted
        only briefly, unless its process is paused.
        """
        memory = self.memory
        desired = self.desired
        if memory.state in (InstanceState.STARTING, InstanceState.STOPPING):
            return False  # an answer would change nothing, or is asked for more often anyhow
        if memory.missed >= MISSED_SHOWN and not (
            desired.answers_when_busy or desired.runs_greenlets
        ):
            status = self.process_status
            return status is not None and status.state is ProcessState.PAUSED
        return memory.silent_since is not None or memory.queues is None

    def is_urgent(self, now: float) -> bool:
        """Return whether the supervisor is waiting for its first answer."""
        memory = self.memory
        if memory.state is InstanceState.RUNNING and memory.answered_since is None:
            return now - memory.since < ADOPTION_S
        return memory.state is InstanceState.STARTING

    @property
    def lacks_limits(self) -> bool:
        """Whether it answers, but has not reported its concurrency limits yet."""
        memory = self.memory
        return (
            self.desired.limits is not None
            and memory.limits is None
            and memory.answered_since is not None
        )


def _lives(status: ProcessStatus | None) -> bool:
    """Return whether a worker lives, as far as is known."""
    return status is None or status.state is not ProcessState.GONE


def polled_nodes(instances: Iterable[ManagedInstance], now: float) -> Mapping[Broker, PolledNodes]:
    """Return for each broker in use the workers to poll, and those to poll often."""
    by_broker: dict[Broker, list[ManagedInstance]] = {}
    for each in instances:
        asked = by_broker.setdefault(each.broker, [])
        if each.memory.process is not None and each.is_understood:
            asked.append(each)
    return {
        broker: PolledNodes(
            nodes=tuple(each.node for each in asked),
            doubted=tuple(each.node for each in asked if each.is_doubted),
            urgent=tuple(each.node for each in asked if each.is_urgent(now)),
            limits_wanted=any(each.lacks_limits for each in asked),
        )
        for broker, asked in by_broker.items()
    }
