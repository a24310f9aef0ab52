"""What a branch can observe of one app: its workers, their tasks and their broker."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field

from cyme.brokers.interfaces import BrokerView
from cyme.models.records import BranchId, Broker
from cyme.models.releases.outages import Outages, begun, ended
from cyme.models.task_events import NO_STATEMENT, Statement
from tests.support.days import Setup
from tests.support.days.chance import stream
from tests.support.events import FakeEventListeners
from tests.support.playing.virtual_time import VirtualClock

APP = "shop"
BRANCH = BranchId("one")
BROKER = Broker("redis://127.0.0.1:7000/0")
RABBITMQ = Broker("amqp://127.0.0.1:7000//")
KILLED = "its process was ended by signal 9"


def workdir_of(release: int) -> str:
    return f"/srv/shop-{release}"


def label_of(workdir: str) -> str:
    """Return the release that an attached worker announces for the code in a directory."""
    return workdir.rpartition("/")[2]


@dataclass(slots=True, eq=False)
class Message:
    uuid: str
    name: str
    queue: str
    eta: float | None = None
    began_at: float | None = None


@dataclass(slots=True, eq=False, kw_only=True)
class Worker:
    """One main process. Times are seconds since 1970, and messages are kept by their ids."""

    instance: str
    pid: int
    workdir: str
    started_at: float
    label: str = ""  # the release that it announces, if it is attached
    host: str = ""  # that of its node name, if a platform has chosen one
    statement: Statement = NO_STATEMENT  # what its events state, if it is attached
    up_at: float | None = None  # since when it answers
    stopped_at: float | None = None  # since when it takes no more tasks
    failures: int = 0  # of the workers before it with the same code
    active: dict[str, Message] = field(default_factory=dict)
    lone_run: str = ""  # the id of its latest task, if no other was active at its start
    reserved: dict[str, Message] = field(default_factory=dict)
    scheduled: dict[str, Message] = field(default_factory=dict)
    begun: Counter[str] = field(default_factory=Counter)
    clock: int = 0  # the logical one, which numbers its events
    named_queues: dict[str, float] = field(default_factory=dict)  # when it named each destination

    @property
    def node(self) -> str:
        if self.label:
            return f"celery@{self.host or f'{self.label}-{self.instance}'}"
        return f"{self.instance}@{BRANCH}"

    @property
    def is_up(self) -> bool:
        return self.up_at is not None and self.stopped_at is None


class Scene(ABC):
    """The state that ``ports`` reads.

    Attributes:
        workers: The latest worker of each instance.
        earlier: The replaced workers that finish their tasks.
        wanted: The directory of the code that each instance should run.
        unread: The number of messages in each queue that no worker consumes from.
        unread_tasks: The name of the first task in each of those queues.
        on_failure: Each is called with an instance whose worker was killed.
    """

    def __init__(self, setup: Setup, names: Iterable[str], clock: VirtualClock) -> None:
        self.setup = setup
        self.clock = clock
        self.names = tuple(sorted(set(names)))
        self.address = RABBITMQ if setup.is_amqp else BROKER
        self.unread: Counter[str] = Counter()
        self.unread_tasks: dict[str, str] = {}
        self.listeners = FakeEventListeners()
        self.broker = BrokerView(up=True, since=clock.monotonic())
        self.outages: Outages = ()
        self.workers: dict[str, Worker] = {}
        self.earlier: list[Worker] = []
        self.wanted = {f"w{number}": workdir_of(0) for number in range(setup.workers)}
        self.on_failure: list[Callable[[str], object]] = []
        self._order_of_answers = stream(0, "answers")

    @abstractmethod
    def start(self) -> None:
        """Put the first steps on the clock's agenda."""

    @abstractmethod
    def depth(self, queue: str) -> int: ...

    @abstractmethod
    def end(self, pid: int) -> None:
        """Kill a worker."""

    def want(self, workdirs: Mapping[str, str]) -> None:
        self.wanted.update(workdirs)

    def at(self, broker: Broker) -> Scene:
        """Return the scene that a branch finds at a broker."""
        return self

    def of(self, worker: Worker) -> Scene:
        """Return the scene that has the set-up and the tasks of a worker."""
        return self

    def queues_of(self, worker: Worker) -> tuple[str, ...]:
        return self.of(worker).setup.queue_names

    def shuffled(self, workers: Sequence[Worker]) -> list[Worker]:
        return self._order_of_answers.sample(workers, len(workers))

    def is_blocked(self, worker: Worker) -> bool:
        """Return whether a task keeps a worker from fetching and from answering."""
        return bool(worker.active) and self.of(worker).setup.pool == "solo"

    def _set_broker(self, *, is_up: bool) -> None:
        self.outages = (ended if is_up else begun)(self.outages, self.clock.monotonic())
        reason = "" if is_up else "it does not answer"
        self.broker = BrokerView(
            up=is_up, since=self.clock.monotonic(), reason=reason, revived=is_up
        )
