"""The input of a diagnosis: plain values.

An unknown value is None, never 0.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence, Set
from dataclasses import dataclass, field
from functools import cached_property
from math import inf
from typing import Final

from cyme.errors import FailureKind
from cyme.features.diagnosis.rules.backlog import Backlog
from cyme.features.diagnosis.rules.drops import Drops
from cyme.features.diagnosis.rules.limits import LimitFacts
from cyme.features.diagnosis.rules.remedies import Remedy, RemedyAction
from cyme.models.broker import BrokerKind
from cyme.models.inspection import HeldTask, Holding, StrayQueue, WorkerAnswer
from cyme.models.running_workers import RunningWorker
from cyme.models.status import InstanceState
from cyme.models.task_events import Follower
from cyme.monitoring.accounts.record import Account
from cyme.monitoring.accounts.samples import Sides
from cyme.monitoring.missing_periods import Outage, Span
from cyme.monitoring.outcomes import NameOutcomes
from cyme.monitoring.recent_tasks import SeenTask
from cyme.monitoring.reconciliation import Shortfall
from cyme.monitoring.reserved import reserved_by_queue
from cyme.monitoring.roster import Deliveries

#: The name of a task that a worker must be running, although it has not reported one.
UNREPORTED: Final = "an unreported task"


@dataclass(frozen=True, slots=True, kw_only=True)
class QueueFacts:
    """A queue.

    Attributes:
        depth_before: The depth about a second earlier.
        hidden: The messages that are taken or delayed; None where the broker does not count them.
        consumers: How many consumers the broker counts; None where it does not count them.
        done_lately: How many of its tasks its workers finished within the last minute.
        per_minute: Their throughput per minute, computed from those tasks.
        error: Why the broker does not report the queue; empty if it does.
        is_missing: Whether the reason is that the queue does not exist there yet.
        age_s: How long ago the broker reported these figures, in seconds.
        is_growing: Whether more messages have arrived than left for a while.
        consumed_at: Where else workers consume from a queue of that name: ``w1 on URL``.
        length_max: The ``x-max-length`` that it is declared with.
        rejects: Whether it rejects new messages at that length, and does not drop the oldest.
        ttl_s: The ``x-message-ttl`` that it is declared with, in seconds.
        workers_max: How many workers the scaler may run for it; None if it is not scaled.
        group: The queues of its group with commas, if that has a scaling policy of its own.
        release: The number of its app's release, while that is under way.
        sender: The app whose workers send to a queue that no app declares.
    """

    name: str
    app: str = ""
    depth: int | None = None
    depth_before: int | None = None
    hidden: int | None = None
    consumers: int | None = None
    oldest_s: float | None = None
    in_rate: float | None = None
    out_rate: float | None = None
    done_lately: int = 0
    per_minute: float = 0.0
    error: str = ""
    error_kind: FailureKind = FailureKind.UNKNOWN
    is_missing: bool = False
    is_paused: bool = False
    age_s: float = 0.0
    is_growing: bool = False
    consumed_at: tuple[str, ...] = ()
    length_max: int | None = None
    rejects: bool = False
    ttl_s: float | None = None
    workers_max: int | None = None
    group: str = ""
    release: int | None = None
    sender: str = ""


@dataclass(frozen=True, kw_only=True)
class WorkerFacts:
    """What a diagnosis has found out about a worker, whoever started it.

    Attributes:
        model: The worker itself, as it last was if it has ended.
        has_known_settings: Whether Cyme has read the settings of its application.
        earlier: The names of the watched workers that it has replaced.
        deaths_s: How long ago it or they ended without a shutdown, in seconds; the latest first.
        vanished: By queue, when messages were found to have left it while no worker took a task.
        unvisited: The queues that no message is known to have reached lately, while it was idle.
        deliveries: The counts of its broker's server at the last surveys, the latest last.
        is_asked: Whether the diagnosis has asked it for its report.
        shortfall: What is missing of its events and failed tasks; None if it was never compared.
        queues: The queues that it should consume from, its direct one included.
        state: The state of the instance, as its supervisor reports it.
        state_s: How long it has been in that state, in seconds.
        loading_s: How much of a start its application may need to load, in seconds.
        lost_branch: Its branch if that has failed; else empty.
        heard_s: The age of the reported state, in seconds.
        changed_s: Seconds since the instance was changed, which is when its worker was updated.
        answer: Its own report; None if it did not answer.
        is_silent: Whether it has not answered for a while, because its tasks block it.
        is_heard: Whether its events arrive.
        seen: Its tasks according to its events.
        took_s: Seconds since it last received a task; None if no event shows that.
        done_lately: How many tasks it ended within the last minute.
        timeouts: How often RabbitMQ ended a delivery to it recently, according to its log.
        losses: How often a process of its pool was killed recently, according to its log.
        late_starts: How many processes of its pool did not start in time, according to its log.
        refused: Why the broker refused queues to it, by their names, according to its log.
    """

    model: RunningWorker
    queues: frozenset[str] = frozenset()
    state: InstanceState = InstanceState.RUNNING
    reason: str = ""
    state_s: float = 0.0
    loading_s: float = 0.0
    is_reported: bool = True  # whether its branch has reported a state since it got the instance
    lost_branch: str = ""
    heard_s: float = 0.0
    changed_s: float = 3600.0
    answer: WorkerAnswer | None = None
    is_silent: bool = False
    is_heard: bool = True
    seen: tuple[HeldTask, ...] = ()
    took_s: float | None = None
    done_lately: int = 0
    keeps_messages: bool = False  # beyond the visibility timeout
    is_enabled: bool = True
    failures: int = 0
    failure: str = ""
    timeouts: int = 0
    losses: int = 0
    late_starts: int = 0
    refused: Mapping[str, str] = field(default_factory=dict)
    has_known_settings: bool = True
    earlier: frozenset[str] = frozenset()
    deaths_s: tuple[float, ...] = ()
    vanished: Mapping[str, tuple[float, ...]] = field(default_factory=dict)
    unvisited: Set[str] = frozenset()
    deliveries: tuple[Deliveries, ...] = ()
    is_asked: bool = True
    shortfall: Shortfall | None = None

    @property
    def instance(self) -> str:
        """The name of its instance, or its node name if it has none."""
        return self.model.name

    @property
    def app(self) -> str:
        return self.model.app

    @property
    def names(self) -> frozenset[str]:
        """The names under which its tasks were reported."""
        return self.earlier | {self.instance}

    def remedy(self, action: RemedyAction, task: str = "") -> Remedy:
        """Return an action on this instance, or on one of its tasks."""
        return Remedy(action, app=self.app, instances=(self.instance,), task=task)

    @property
    def runs(self) -> bool:
        """Whether it runs, according to itself or its supervisor."""
        return self.answer is not None or self.is_silent or self.state is InstanceState.RUNNING

    @property
    def tasks(self) -> tuple[HeldTask, ...]:
        """Its tasks, from its own answer or else from its events."""
        return self.seen if self.answer is None else self.answer.tasks

    @cached_property
    def reserved_by_queue(self) -> Counter[str]:
        queues = self.queues.union(self.answer.queues if self.answer else ())
        return reserved_by_queue(queues, self.answer, self.seen)

    @cached_property
    def active(self) -> tuple[HeldTask, ...]:
        return tuple(each for each in self.tasks if each.holding is Holding.ACTIVE)

    @property
    def reserved(self) -> int:
        """How many tasks it has taken that wait for a slot."""
        if self.answer is not None:
            return self.answer.reserved
        return sum(each.holding is Holding.RESERVED for each in self.seen)

    @property
    def registered(self) -> tuple[str, ...]:
        return () if self.answer is None else self.answer.registered

    @property
    def slots_max(self) -> int | None:
        """How many tasks it can run at a time, from its own answer if that has the number."""
        return (self.answer.slots if self.answer else None) or self.model.slots

    @property
    def has_free_slot(self) -> bool:
        """Whether it answered, and could run more."""
        return self.answer is not None and len(self.active) < (self.slots_max or 0)

    @property
    def is_busy(self) -> bool:
        """Whether it runs as many tasks as it can."""
        return len(self.active) >= (self.slots_max or 1)


@dataclass(frozen=True, slots=True, kw_only=True)
class TroubledTask:
    """A task that was delivered repeatedly, ended with its worker, or has reached no worker.

    Attributes:
        queue: Empty where the sender named only an exchange.
        deliveries: How often workers received it, not counting its own retries.
        starts: How many of those deliveries began to run. A restart hands the others on.
        at_s: The age of its latest event, in seconds.
        deaths: How many workers have died while they ran it, as far as that is counted.
    """

    uuid: str
    name: str
    instance: str = ""
    queue: str = ""
    deliveries: int = 1
    starts: int = 0
    at_s: float = 0.0
    deaths: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class DoubledTask(TroubledTask):
    """A task that has succeeded more than once.

    Attributes:
        is_explained: Whether the worker of an earlier delivery has ended or lost its connection.
    """

    is_explained: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class LeftTask(TroubledTask):
    """A task without an outcome, whose watched worker has been gone for ``at_s``.

    Attributes:
        may_run: Whether that worker has announced its shutdown, and so may still finish it.
        is_unacknowledged: Whether the broker shows that it still has the message.
    """

    may_run: bool = False
    is_unacknowledged: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class UnrunTask(TroubledTask):
    """A task that a worker refused or found expired, or whose failure left others unsent.

    Attributes:
        succeeded_since: How many tasks of its name have succeeded since.
        is_usual: Whether tasks of its name fail now and then anyway.
        is_open: Whether it has been a finding, and its workflow has not gone on since.
    """

    exception: str = ""
    followers: tuple[Follower, ...] = ()
    is_revoked: bool = False
    succeeded_since: int = 0
    is_usual: bool = False
    is_open: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class RunsOnWorker:
    """The latest run times of a name on a worker; ``app`` is empty if it is unmanaged."""

    worker: str
    app: str = ""
    queue: str = ""
    runs_s: tuple[float, ...] = ()
    at: float = 0.0  # the end of the last one


@dataclass(frozen=True, slots=True, kw_only=True)
class NameFacts:
    """The tasks of one name; ``app`` and ``queue`` are those of the latest.

    Attributes:
        received: How many of the tasks that workers took last from their queue have this name.
        self_sent: How many of the recent tasks were sent by a task of this name, at once.
        repeated: How many of those had the arguments of several senders in a row.
        workers: The instances of the node names in ``errors``.
        deployed: The release that its app runs, if a rollback can undo it.
        withdrawn: The releases of its app that were rolled back.
        revoked: Its latest revoked tasks; none if an operator has cancelled half of them.
        beat_period_s: The longest time between two runs, if the application's own beat sends it.
    """

    name: str
    outcomes: NameOutcomes
    app: str = ""
    queue: str = ""
    received: int = 0
    self_sent: int = 0
    repeated: int = 0
    errors: Account = field(default_factory=lambda: Account("", ""))
    workers: Mapping[str, str] = field(default_factory=dict)
    deployed: Sides | None = None
    withdrawn: frozenset[int] = frozenset()
    runs: tuple[RunsOnWorker, ...] = ()
    revoked: tuple[SeenTask, ...] = ()
    beat_period_s: float | None = None
    is_limited: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class DoubledSchedule:
    """A periodic task with too many senders. ``name`` is empty unless Cyme has its schedule."""

    app: str
    name: str = ""
    task: str
    period_s: float
    beats: int = 1
    is_by_cluster: bool = False  # whether the other sender is another cluster, and not a beat


@dataclass(frozen=True, slots=True, kw_only=True)
class BackendFault:
    """A result backend that cannot be used; ``url`` is masked."""

    url: str
    fault: str
    kind: FailureKind = FailureKind.UNKNOWN
    app: str
    instances: tuple[str, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class Pile:
    """A steady rise of unfinished tasks: the most that there were ``ago_s`` ago, and lately."""

    before: int
    ago_s: float
    now: int


@dataclass(frozen=True, slots=True)
class RecentMemory:
    """The least bytes of a worker in each of the last minutes, and the clause of its ``keeper``."""

    floors: tuple[int, ...] = ()
    keeper: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class Removal:
    """Messages that left a queue between two polls of these ages, and reached no worker."""

    count: int
    earlier_s: float
    later_s: float


@dataclass(frozen=True, slots=True, kw_only=True)
class SlotUse:
    """How many runs some workers had within the last ``within_s``, and their seconds in slots."""

    within_s: float
    runs: int
    busy_s: float


@dataclass(frozen=True, slots=True, kw_only=True)
class QueueProgress:
    """The past of a queue's work; moments are seconds since 1970 UTC.

    Attributes:
        ended_at: When a run of one of its tasks last ended; None if no event shows that.
        reserved_at: When the oldest of the tasks that wait at its workers was received.
        interrupted: Its tasks that were running when their worker ended, the newest first.
        failed: Its tasks that were rejected, expired or failed since the last success, likewise.
        next_names: The names of the first tasks that wait in it; None if they were not read.
        pile: The rise of its waiting tasks; None if they do not rise steadily.
        empty_s: For how many seconds each poll has found the queue itself empty.
        unfallen_s: For how many seconds each poll has found messages in it, and never fewer.
        peak: The most tasks that were seen to wait at once in the last two minutes.
        is_announced: Whether their senders have reported all tasks that it delivered lately.
        unreported: Its tasks that were sent, and that no worker has reported; the newest first.
        use: That of its workers while its tasks have waited; None if events do not show it.
        removals: The times at which most of its messages were removed lately, the latest last.
        shares: By name, the part of the last minute's run time that its tasks took.
        moved_from: The earlier queue of each name that has lately begun to arrive in this one.
        batch_s: How long the burst that began its backlog takes in all; None if none still waits.
    """

    backlog: Backlog = field(default_factory=Backlog)
    ended_at: float | None = None
    reserved_at: float | None = None
    interrupted: tuple[TroubledTask, ...] = ()
    failed: tuple[TroubledTask, ...] = ()
    next_names: frozenset[str] | None = None
    pile: Pile | None = None
    empty_s: float = 0.0
    unfallen_s: float = 0.0
    peak: int = 0
    is_announced: bool = False
    unreported: tuple[TroubledTask, ...] = ()
    use: SlotUse | None = None
    removals: tuple[Removal, ...] = ()
    shares: Mapping[str, float] = field(default_factory=dict)
    moved_from: Mapping[str, str] = field(default_factory=dict)
    batch_s: float | None = None


@dataclass(frozen=True, slots=True)
class FreshFailures:
    """The recent failures of a name that have not run again, and the successes since the first."""

    failed: int
    succeeded: int


@dataclass(frozen=True, slots=True, kw_only=True)
class PutOff:
    """The ids of a name's open tasks that wait in a way in which none that succeeded had to.

    Attributes:
        retrying: Those with more retries than any that succeeded.
        circling: Those of them with far more.
        polling: Those with several retries, if too few have succeeded for a comparison.
    """

    retrying: tuple[str, ...] = ()
    circling: tuple[str, ...] = ()
    polling: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class DueStep:
    """A step of a workflow that no worker has reported, although it has been due for ``due_s``.

    Attributes:
        name: The name of its task; empty for a group.
        after: The id of the last task before it, whose name is ``after_name``.
        is_lost: Whether that task was lost with its worker. Otherwise, all of a chord succeeded.
        is_polled: Whether Celery still polls the results of the chord.
        uuid: Its id; empty for a group, and if Celery has not chosen one yet.
        is_open: Whether it has been a finding, and has not come since.
    """

    name: str
    after: str
    after_name: str
    app: str = ""
    due_s: float
    is_lost: bool = False
    is_polled: bool = False
    uuid: str = ""
    is_open: bool = False


@dataclass(frozen=True, slots=True)
class Rollout:
    """The time in which workers got a release, or lost it again."""

    title: str
    began_at: float
    ended_at: float


@dataclass(frozen=True, kw_only=True)
class Facts:
    """The facts about one broker, its queues and their workers.

    Attributes:
        now: When this was gathered, seconds since 1970 UTC.
        address: The options with which the broker's own tools reach it.
        kind: What the broker can do.
        failure: Why it does not answer, in words; empty if it does.
        branch: The branch that could not use it, while the ``witnesses`` could.
        server: A name of the server that a new connection leads to; empty if it is not known.
        servers: For instances that did not answer there, the server on which they answer.
        instances: The instances that are asked about by their names.
        tasks: Tasks that were recently delivered more than once.
        lost: Tasks that ended with their worker after the last success of their name.
        stranded: Tasks that a worker had when it ended, and that Redis still assigns to it.
        sizes: How many instances apps have.
        usual_s: How long tasks usually run, in seconds, by name.
        longest_s: How long the longest of them ran lately, in seconds, by name.
        memory: The memory of each instance in the last minutes.
        parents: The ids of tasks that have sent a task which has not begun.
        awaiting: The ids of running tasks whose stacks show that they wait for a result.
        receiving: The same for those that wait for the network.
        missed_at: The last time that task events may have been missed.
        dropped: The recent periods in which the branch dropped events or rows, the latest last.
        dropped_at: The last time that it dropped events, also if that is long ago.
        lacking_queues: The queues of the workers whose events are missing; empty if not known.
        outage: Why the branch receives no events; None if it does.
        unreadable_at: The last time that an event could not be read.
        strays: Queues with messages where the workers do not look.
        abandoned: The old ones that nobody sends to. They are not among ``strays``.
        known_tasks: The names of the tasks of the apps on this broker.
        unmanaged: The workers that Cyme neither manages nor watches.
        watched_apps: The apps of the watched workers; empty unless they use this broker.
        beats: The node names of the unmanaged workers that run a beat.
        has_schedules: Whether Cyme sends schedules on this broker.
        gaps: Descriptions of the facts that could not be gathered.
        progress: By the names of the queues.
        ended: How many tasks of the queues have ended within the last minute.
        failures: By the names of tasks.
        put_off: By the names of tasks.
        periodic: The names of the tasks that a schedule or an application's beat sends.
        switched_off: The names of the tasks whose schedules are disabled.
        records: By app, the records of all its tasks, whatever their queues are.
        rollouts: By app, the latest first.
        timed: By name, the interval in seconds of the tasks that have come as from a timer.
        piles: By name, the rise of runs that should not overlap so often.
    """

    now: float
    broker: str = ""
    address: str = ""
    kind: BrokerKind
    drops: Drops = field(default_factory=Drops)
    rabbitmq_version: tuple[int, ...] = ()
    failure: str = ""
    failure_kind: FailureKind = FailureKind.UNKNOWN
    failure_s: float = 0.0
    branch: str = ""
    witnesses: tuple[str, ...] = ()
    server: str = ""
    servers: Mapping[str, str] = field(default_factory=dict)
    queues: tuple[QueueFacts, ...] = ()
    instances: tuple[str, ...] = ()
    task: str = ""
    workers: tuple[WorkerFacts, ...] = ()
    tasks: tuple[TroubledTask, ...] = ()
    lost: tuple[TroubledTask, ...] = ()
    stranded: tuple[TroubledTask, ...] = ()
    left: tuple[LeftTask, ...] = ()
    doubled_tasks: tuple[DoubledTask, ...] = ()
    sizes: Mapping[str, int] = field(default_factory=dict)
    usual_s: Mapping[str, float] = field(default_factory=dict)
    longest_s: Mapping[str, float] = field(default_factory=dict)
    memory: Mapping[str, RecentMemory] = field(default_factory=dict)
    parents: frozenset[str] = frozenset()
    awaiting: frozenset[str] = frozenset()
    receiving: frozenset[str] = frozenset()
    not_run: tuple[UnrunTask, ...] = ()
    unreceived: tuple[TroubledTask, ...] = ()
    names: tuple[NameFacts, ...] = ()
    missed_at: float = 0.0
    dropped: tuple[Span, ...] = ()
    dropped_at: float = -inf
    lacking_queues: frozenset[str] = frozenset()
    outage: Outage | None = None
    unreadable_at: float = -inf
    limits: tuple[LimitFacts, ...] = ()
    backends: tuple[BackendFault, ...] = ()
    strays: tuple[StrayQueue, ...] = ()
    abandoned: tuple[StrayQueue, ...] = ()
    known_tasks: frozenset[str] = frozenset()
    unmanaged: tuple[RunningWorker, ...] = ()
    watched_apps: frozenset[str] = frozenset()
    beats: frozenset[str] = frozenset()
    has_schedules: bool = False
    doubled: tuple[DoubledSchedule, ...] = ()
    gaps: tuple[str, ...] = ()
    progress: Mapping[str, QueueProgress] = field(default_factory=dict)
    ended: int = 0
    failures: Mapping[str, FreshFailures] = field(default_factory=dict)
    put_off: Mapping[str, PutOff] = field(default_factory=dict)
    due_steps: tuple[DueStep, ...] = ()
    periodic: frozenset[str] = frozenset()
    switched_off: frozenset[str] = frozenset()
    records: Mapping[str, Sequence[Account]] = field(default_factory=dict)
    rollouts: Mapping[str, Sequence[Rollout]] = field(default_factory=dict)
    timed: Mapping[str, float] = field(default_factory=dict)
    piles: Mapping[str, Pile] = field(default_factory=dict)

    @cached_property
    def workers_by_queue(self) -> Mapping[str, Sequence[WorkerFacts]]:
        """The workers whose record or whose own answer names each queue."""
        by_queue: dict[str, list[WorkerFacts]] = {}
        for each in self.workers:
            for queue in {*each.queues, *(each.answer.queues if each.answer else ())}:
                by_queue.setdefault(queue, []).append(each)
        return by_queue

    @property
    def concerned(self) -> list[WorkerFacts]:
        """The workers that the question names, or whose queues it is about."""
        asked = {*self.instances, *(it.name for it in self.queues)}
        return [it for it in self.workers if not asked.isdisjoint({it.instance, *it.queues})]

    def longest(self, name: str) -> float:
        """Return the longest run of a name that is known, in seconds."""
        return max(self.longest_s.get(name, 0.0), self.usual_s.get(name, 0.0))

    def runs_on(self, instance: str) -> list[tuple[float, ...]]:
        """Return the run times of each name that has ended on an instance lately."""
        return [each.runs_s for name in self.names for each in name.runs if each.worker == instance]

    def idle_s(self, name: str) -> float:
        """Return the seconds since a task of a name ended, or since events were last missed."""
        own = (each.outcomes for each in self.names if each.name == name)
        return self.age(max([self.missed_at, *(max(it.succeeded_at, it.failed_at) for it in own)]))

    def age(self, moment: float | None) -> float:
        """Return the seconds since a moment. Never negative, although clocks differ a little."""
        return 0.0 if moment is None else max(0.0, self.now - moment)
