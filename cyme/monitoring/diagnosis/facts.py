"""What is known when somebody asks why a queue is stuck: plain values.

None stands for what is not known; it is never 0.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from cyme.models.inspection import HeldTask, Holding, WorkerAnswer
from cyme.models.status import InstanceState
from cyme.monitoring.diagnosis.remedies import Action, Remedy


@dataclass(frozen=True, slots=True, kw_only=True)
class QueueFacts:
    """A queue.

    Attributes:
        depth_before: How many waited about a second earlier.
        consumers: How many consumers the broker counts; None where it does not count them.
        done_lately: Tasks of it that its workers ended within the last minute.
        per_minute: How many they do in a minute, as these show.
        error: Why the broker does not tell of it, in words; empty if it does.
        similar: Other queues whose names are alike, with how many messages wait there for which
            nobody is known to consume.
        elsewhere: Where else messages wait in a queue of that name, with how many.
        consumed_at: Where else workers consume from a queue of that name: ``w1 on URL``.
    """

    name: str
    app: str = ""
    depth: int | None = None
    depth_before: int | None = None
    consumers: int | None = None
    oldest_s: float | None = None
    in_rate: float | None = None
    out_rate: float | None = None
    done_lately: int = 0
    per_minute: float = 0.0
    error: str = ""
    is_paused: bool = False
    similar: Mapping[str, int] = field(default_factory=dict)
    elsewhere: Mapping[str, int] = field(default_factory=dict)
    consumed_at: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class WorkerFacts:
    """The worker of an instance.

    Attributes:
        queues: The queues that it is to consume from, its direct one included.
        state: Where the instance stands, as its supervisor says.
        state_s: For how long, in seconds.
        lost_branch: The branch that it is on where that has failed; empty if it has not.
        heard_s: How old that is, in seconds.
        changed_s: How long ago the instance was changed, in seconds: its worker is told of it then.
        answer: What it says of itself; None if it did not answer.
        is_silent: Whether it has not answered for a while, as its tasks keep it from that.
        is_heard: Whether its events come.
        seen: The tasks that it holds as its events tell.
        took_s: How long ago it took a task last, in seconds; None if no event tells.
        slots: How many tasks it was started to run at a time.
        timeouts: How often RabbitMQ ended a delivery to it lately, as its log tells.
        losses: How often a process of its pool was killed lately, as its log tells.
    """

    instance: str
    app: str = ""
    queues: frozenset[str] = frozenset()
    state: InstanceState = InstanceState.RUNNING
    reason: str = ""
    state_s: float = 0.0
    lost_branch: str = ""
    heard_s: float = 0.0
    changed_s: float = 3600.0
    answer: WorkerAnswer | None = None
    is_silent: bool = False
    is_heard: bool = True
    seen: tuple[HeldTask, ...] = ()
    took_s: float | None = None
    slots: int | None = None
    failures: int = 0
    failure: str = ""
    timeouts: int = 0
    losses: int = 0

    def remedy(self, action: Action, task: str = "") -> Remedy:
        """Return an action on this instance, or on one of its tasks."""
        return Remedy(action, app=self.app, instances=(self.instance,), task=task)

    @property
    def runs(self) -> bool:
        """Whether it runs, by its own word or its supervisor's."""
        return self.answer is not None or self.is_silent or self.state is InstanceState.RUNNING

    @property
    def tasks(self) -> tuple[HeldTask, ...]:
        """The tasks that it holds, by its own word if it gave it."""
        return self.seen if self.answer is None else self.answer.tasks

    @property
    def active(self) -> tuple[HeldTask, ...]:
        return tuple(each for each in self.tasks if each.holding is Holding.ACTIVE)

    @property
    def has_free_slot(self) -> bool:
        """Whether it said that it could run more."""
        slots = None if self.answer is None else self.answer.slots or self.slots
        return slots is not None and len(self.active) < slots

    @property
    def is_busy(self) -> bool:
        """Whether it runs as many tasks as it can."""
        slots = self.slots if self.answer is None else self.answer.slots or self.slots
        return bool(self.active) and len(self.active) >= (slots or 1)


@dataclass(frozen=True, slots=True, kw_only=True)
class TroubledTask:
    """A task that came to a worker more than once, or that no worker knows.

    Attributes:
        deliveries: How often workers received it, without tries that it asked for itself.
        is_unregistered: Whether its worker does not know its name.
    """

    uuid: str
    name: str
    instance: str
    queue: str = ""
    deliveries: int = 1
    is_unregistered: bool = False
    at_s: float = 0.0


@dataclass(frozen=True, slots=True, kw_only=True)
class Facts:
    """What is known of one broker, its queues and their workers.

    Attributes:
        now: When this was gathered, seconds since 1970 UTC.
        driver: What kind it is: ``amqp``, ``redis`` or another.
        failure: Why it does not answer, in words; empty if it does.
        instances: The instances that are asked about by their names.
        tasks: Tasks of theirs that had trouble lately.
        stranded: Tasks that a worker had when it ended, and that Redis still holds to be its.
        sizes: How many instances apps have.
        usual_s: How long tasks usually run, in seconds, by name.
        gaps: What could not be asked, in words.
    """

    now: float
    broker: str = ""
    driver: str = "amqp"
    failure: str = ""
    failure_s: float = 0.0
    queues: tuple[QueueFacts, ...] = ()
    instances: tuple[str, ...] = ()
    task: str = ""
    workers: tuple[WorkerFacts, ...] = ()
    tasks: tuple[TroubledTask, ...] = ()
    stranded: tuple[TroubledTask, ...] = ()
    sizes: Mapping[str, int] = field(default_factory=dict)
    usual_s: Mapping[str, float] = field(default_factory=dict)
    gaps: tuple[str, ...] = ()

    def age(self, moment: float | None) -> float:
        """Return how long ago something was, in seconds; clocks of machines differ a little."""
        return 0.0 if moment is None else max(0.0, self.now - moment)
