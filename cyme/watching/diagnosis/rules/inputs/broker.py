"""All facts about one broker, as the rules receive them."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import cached_property
from math import inf

from msgspec import Struct, field

from cyme.errors import FailureKind
from cyme.models.broker import BrokerKind, PolicyLoss
from cyme.models.inspection import StrayQueue
from cyme.models.running_workers import RunningWorker
from cyme.watching.accounts.record import Account
from cyme.watching.diagnosis.rules.drops import Drops
from cyme.watching.diagnosis.rules.inputs.queues import (
    Pile,
    QueueFacts,
    QueueProgress,
)
from cyme.watching.diagnosis.rules.inputs.tasks import (
    DoubledSchedule,
    DoubledTask,
    DueStep,
    FreshFailures,
    LeftTask,
    NameFacts,
    PutOff,
    TroubledTask,
    UnrunTask,
)
from cyme.watching.diagnosis.rules.inputs.workers import RecentMemory, WorkerFacts
from cyme.watching.diagnosis.rules.limits import LimitFacts
from cyme.watching.history.missing_periods import Outage, Span


class BackendFault(Struct, frozen=True, kw_only=True):
    """A result backend that cannot be used; ``url`` is masked."""

    url: str
    fault: str
    kind: FailureKind = FailureKind.UNKNOWN
    app: str
    instances: tuple[str, ...]


class Rollout(Struct, frozen=True):
    """The time in which workers got a release, or lost it again."""

    title: str
    began_at: float
    ended_at: float


def _go_on() -> None:
    """Give way to nothing."""


class Facts(Struct, frozen=True, kw_only=True, dict=True):
    """The facts about one broker, its queues and their workers.

    Attributes:
        now: When this was gathered, seconds since 1970 UTC.
        address: The options with which ``redis-cli`` reaches it; none if they are not known.
        kind: What the broker can do.
        failure: Why it does not answer, in words; empty if it does.
        branch: The branch that could not use it, while the ``witnesses`` could.
        server: A name of the server that a new connection leads to; empty if it is not known.
        servers: For instances that did not answer there, the server on which they answer.
        instances: The instances that are asked about by their names.
        tasks: Tasks that were recently delivered more than once.
        lost: Tasks that ended with their worker after the last success of their name.
        stranded: Tasks that a worker had when it ended, and that Redis still assigns to it.
        unclaimed: Tasks that Redis has delivered a while ago, and that no worker reports.
        frozen: Tasks that were acknowledged early, on workers that are silent and still connected.
        unheard: Tasks that have lately ended while their events did not arrive.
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
        give_way: Lets the branch do other work. The account and the outcomes of a name may change
            meanwhile, so a rule calls it only between two names or queues.
    """

    now: float
    broker: str = ""
    address: tuple[str, ...] = ()
    kind: BrokerKind
    drops: Drops = field(default_factory=Drops)
    policy_losses: tuple[PolicyLoss, ...] = ()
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
    unclaimed: tuple[TroubledTask, ...] = ()
    frozen: tuple[TroubledTask, ...] = ()
    unheard: tuple[TroubledTask, ...] = ()
    left: tuple[LeftTask, ...] = ()
    doubled_tasks: tuple[DoubledTask, ...] = ()
    sizes: Mapping[str, int] = field(default_factory=dict)
    usual_s: Mapping[str, float] = field(default_factory=dict)
    longest_s: Mapping[str, float] = field(default_factory=dict)
    memory: Mapping[str, RecentMemory] = field(default_factory=dict)
    clocks_behind_s: Mapping[str, float] = field(default_factory=dict)  # by node name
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
    give_way: Callable[[], None] = _go_on

    def each_name(self) -> Iterator[NameFacts]:
        """Yield the names to a rule that has much to do for each."""
        for name in self.names:
            self.give_way()
            yield name

    def names_in(self, queue: str) -> Sequence[NameFacts]:
        """Return the names whose latest task has come through a queue."""
        return self._names_by_queue.get(queue, ())

    @cached_property
    def _names_by_queue(self) -> Mapping[str, Sequence[NameFacts]]:
        by_queue: dict[str, list[NameFacts]] = {}
        for each in self.names:
            by_queue.setdefault(each.queue, []).append(each)
        return by_queue

    @cached_property
    def silent_names(self) -> Sequence[NameFacts]:
        """The names whose tasks have ever ended without an event."""
        return [each for each in self.names if each.outcomes.silent_ends]

    @cached_property
    def workers_by_queue(self) -> Mapping[str, Sequence[WorkerFacts]]:
        """The workers whose record or whose own answer names each queue."""
        by_queue: dict[str, list[WorkerFacts]] = {}
        for each in self.workers:
            for queue in {*each.queues, *(each.answer.queues if each.answer else ())}:
                by_queue.setdefault(queue, []).append(each)
        return by_queue

    @cached_property
    def unsupervised_by_app(self) -> Mapping[str, Sequence[WorkerFacts]]:
        by_app: dict[str, list[WorkerFacts]] = {}
        for each in self.workers:
            if not each.model.is_supervised:
                by_app.setdefault(each.app, []).append(each)
        return by_app

    @cached_property
    def concerned(self) -> Sequence[WorkerFacts]:
        """The workers that the question names, or whose queues it is about."""
        asked = {*self.instances, *(it.name for it in self.queues)}
        return [it for it in self.workers if not asked.isdisjoint({it.instance, *it.queues})]

    @cached_property
    def has_overdue_events(self) -> bool:
        """Whether a concerned worker has counted tasks whose events have not arrived."""
        return any(it.runs and it.shortfall and it.shortfall.doubted for it in self.concerned)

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
        return 0.0 if moment is None or moment >= self.now else self.now - moment
