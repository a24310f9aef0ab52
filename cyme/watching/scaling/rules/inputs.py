"""The scaler's inputs and outputs for an app, as plain values."""

from __future__ import annotations

from enum import Enum, auto

from msgspec import Struct

from cyme.models.groups import Queues
from cyme.models.names import group_name
from cyme.models.scaling import GroupBounds, WorkerLoad
from cyme.watching.accounts.evidence import Count


class Phase(Enum):
    """The state of an instance, as far as it matters to the scaler."""

    STARTING = auto()
    RUNNING = auto()
    FAILING = auto()
    STOPPED = auto()  # by a person


class Worker(Struct, frozen=True, kw_only=True):
    """An instance, and the answers of its worker."""

    name: str
    phase: Phase = Phase.RUNNING
    slots_min: int = 1  # its own concurrency
    slots_max: int = 1  # the concurrency to which the scaler may raise it
    is_raised: bool = False
    is_added: bool = False  # whether the scaler created it
    has_expired: bool = False
    is_released: bool = False  # whether an open release decides when it restarts
    is_up: bool = False  # whether its branch reports a worker, which may finish its last tasks
    is_retiring: bool = False
    retiring_s: float = 0.0  # for how long it has been retiring
    load: WorkerLoad | None = None  # None if it did not answer
    direct_depth: int = 0  # the messages in its direct queue

    @property
    def slots(self) -> int:
        """How many tasks it can run at a time now."""
        usual = self.slots_max if self.is_raised else self.slots_min
        return (self.load.slots if self.load else None) or usual

    @property
    def active(self) -> int:
        """How many tasks it runs. A silent worker counts as busy, as a solo worker is."""
        if self.load is not None:
            return self.load.active
        return self.slots if self.phase is Phase.RUNNING else 0

    @property
    def reserved(self) -> int:
        return self.load.reserved if self.load else 0

    @property
    def is_counted(self) -> bool:
        """Whether it counts as a worker.

        A failing one does only if the scaler can remove it, or if a release will restore it.
        """
        if self.is_retiring or self.has_expired or self.phase is Phase.STOPPED:
            return False
        return self.is_added or self.is_released or self.phase is not Phase.FAILING


class Outcome(Struct, frozen=True):
    """Some runs that ended together, and how many of them raised an error."""

    at: float  # on the clock of ``now``
    count: Count


class GroupLoad(Struct, frozen=True, kw_only=True):
    """The workers of a group, and the tasks that wait for them."""

    queues: Queues
    announced: str = ""  # its name, unless that follows from its queues
    policy: GroupBounds | None = None  # None leaves it to the app's bounds
    workers: tuple[Worker, ...] = ()  # the oldest first
    depth: int = 0  # the messages at the broker that this group is responsible for
    new_slots: int = 1  # the ``slots_max`` of a worker that the scaler would add
    #: Whether it needs a worker even without messages, as for broadcasts or for a run that is due.
    stays_awake: bool = False
    outcomes: tuple[Outcome, ...] = ()  # of its latest tasks

    @property
    def name(self) -> str:
        return group_name(self.queues, self.announced)

    @property
    def counted(self) -> tuple[Worker, ...]:
        return tuple(each for each in self.workers if each.is_counted)


class ScalingAction(Enum):
    """A change of one instance."""

    RAISE_POOL = auto()
    LOWER_POOL = auto()
    ADD = auto()
    RETIRE = auto()  # it leaves its queues
    RECALL = auto()  # a retiring worker returns to its queues
    DELETE = auto()


class Step(Struct, frozen=True):
    """An action, with its reason in words. ``instance`` is empty for ``ADD``."""

    action: ScalingAction
    queues: tuple[str, ...]
    instance: str
    reason: str
    is_raised: bool = False  # whether an added worker begins with a raised pool


class GroupReport(Struct, frozen=True, kw_only=True):
    """The figures of a group. None is a figure that is not known."""

    queues: tuple[str, ...]
    workers: int
    wanted: int  # the workers that it should have within the bounds
    needed: int  # the workers that it would need without ``max``
    slots: int
    waiting: int
    arrival_rate: float
    runtime_s: float | None
    wait_s: float | None  # how long a task that is sent now will wait
    obstacle: str = ""  # why it cannot keep the waiting time under the bound; empty if it can
    name: str = ""
