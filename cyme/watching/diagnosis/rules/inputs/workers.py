"""The facts about a worker."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Set
from functools import cached_property

from msgspec import Struct, field

from cyme.models.inspection import HeldTask, Holding, WorkerAnswer
from cyme.models.running_workers import Deliveries, RunningWorker
from cyme.models.status import InstanceState
from cyme.watching.diagnosis.rules.remedies import Remedy, RemedyAction
from cyme.watching.ledger.reconciliation.worker import Shortfall
from cyme.watching.queues.reserved import reserved_by_queue


class WorkerFacts(Struct, frozen=True, kw_only=True, dict=True):
    """What a diagnosis has found out about a worker, whoever started it.

    Attributes:
        model: The worker itself, as it last was if it has ended.
        has_known_settings: Whether Cyme has read the settings of its application.
        earlier: The names of the watched workers that it has replaced.
        deaths_s: How long ago it or they ended without a shutdown, in seconds; the latest first.
        is_on_demand: Whether they have shut down one after the other lately, as Jobs do.
        vanished: By queue, when messages were found to have left it while no worker took a task.
        unvisited: The queues that no message is known to have reached lately, while it was idle.
        deliveries: The counts of its broker's server at the last surveys, the latest last.
        is_asked: Whether the diagnosis has asked it for its report.
        shortfall: What is missing of its events and failed tasks; None if it was never compared.
        queues: The queues that it should consume from, its direct one included.
        state: The state of the instance, as its supervisor reports it.
        state_s: How long it has been in that state, in seconds.
        loading_s: How much of a start its application may need to load, in seconds.
        lost_branch: Its branch if that is absent; else empty.
        has_branch_left: Whether that branch was stopped, and has not failed.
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
    has_branch_left: bool = False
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
    is_on_demand: bool = False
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

    @cached_property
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
    def is_checked(self) -> bool:
        """Whether its state is known. Events stand for the answer of one that was not asked."""
        is_followed = self.runs and self.is_heard and not self.is_asked
        return self.answer is not None or self.is_silent or is_followed

    @cached_property
    def tasks(self) -> tuple[HeldTask, ...]:
        """Its tasks, from its own answer or else from its events."""
        return self.seen if self.answer is None else self.answer.tasks_with(self.seen)

    @cached_property
    def due(self) -> tuple[HeldTask, ...]:
        """Its ``tasks`` without the countdowns, which may be most of them."""
        scheduled = Holding.SCHEDULED
        return tuple([each for each in self.tasks if each.holding is not scheduled])

    @cached_property
    def reserved_by_queue(self) -> Counter[str]:
        queues = self.queues.union(self.answer.queues if self.answer else ())
        return reserved_by_queue(queues, self.answer, self.seen)

    @cached_property
    def active(self) -> tuple[HeldTask, ...]:
        return tuple(each for each in self.due if each.holding is Holding.ACTIVE)

    @cached_property
    def waiting(self) -> tuple[HeldTask, ...]:
        """Those of its ``tasks`` that wait for a slot."""
        return tuple(each for each in self.due if each.holding is Holding.RESERVED)

    @property
    def reserved(self) -> int:
        """How many tasks it has taken that wait for a slot."""
        if self.answer is not None and Holding.RESERVED not in self.answer.missing:
            return self.answer.reserved
        return len(self.waiting)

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


class RecentMemory(Struct, frozen=True):
    """The least bytes of a worker in each of the last minutes, and the clause of its ``keeper``."""

    floors: tuple[int, ...] = ()
    keeper: str = ""
