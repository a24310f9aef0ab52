"""What the watches observe of a week: all workers of each database, and their events."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import NoReturn

from cyme.brokers.task_interfaces import EventSink
from cyme.models.records import Broker
from cyme.models.task_events import TaskEvent, WorkerEvent
from tests.support.events import FakeEventListener, FakeEventListeners
from tests.support.playing.scene import Scene, Worker
from tests.support.playing.weeks.pods import Containers


class Subscribers(FakeEventListeners):
    """Gives each event to the listeners of all watches."""

    def __init__(self) -> None:
        super().__init__()
        self._of_watches: list[FakeEventListeners] = []

    def listener(self, broker: Broker, sink: EventSink) -> FakeEventListener:
        self._of_watches.append(FakeEventListeners())
        return self._of_watches[-1].listener(broker, sink)

    def deliver(self, broker: Broker, *events: TaskEvent | WorkerEvent) -> None:
        for each in self._of_watches:
            each.deliver(broker, *events)


class Database(Scene):
    """One database or virtual host of the broker. ``every`` has the workloads of all of them."""

    def __init__(self, number: int, every: Sequence[Containers]) -> None:
        self._own = [each for each in every if each.workload.database == number]
        self._by_group = {(each.workload.app, each.workload.group): each for each in every}
        first = self._own[0]
        super().__init__(first.setup, (it for each in self._own for it in each.names), first.clock)
        self.address = first.address
        self.listeners = first.listeners
        self.others: Mapping[str, Database] = {}  # by their URLs

    @property
    def workers(self) -> dict[str, Worker]:
        return {name: it for each in self._own for name, it in each.workers.items()}

    @workers.setter
    def workers(self, _workers: dict[str, Worker]) -> None:
        """The workloads have the workers."""

    def start(self) -> None:
        """The platform runs before a watch starts, and after it has stopped."""

    def depth(self, queue: str) -> int:
        return sum(each.depth(queue) for each in self._own)

    def end(self, pid: int) -> NoReturn:
        raise AssertionError(f"A watch has tried to end the process {pid}.")

    def at(self, broker: Broker) -> Scene:
        return self.others.get(broker.url, self)

    def of(self, worker: Worker) -> Scene:
        return self._by_group[worker.statement.app, worker.statement.group]

    def queues_of(self, worker: Worker) -> tuple[str, ...]:
        return self.of(worker).queues_of(worker)


def connected(every: Sequence[Containers]) -> Database:
    """Connect some workloads to their databases, and return the first of those."""
    subscribers = Subscribers()
    for each in every:
        each.listeners = subscribers
        if number := each.workload.database:  # The last character of the URL names the first one.
            each.address = Broker(f"{each.address.url[:-1]}{number}")
    numbers = sorted({each.workload.database for each in every})
    first, *others = (Database(number, every) for number in numbers)
    first.others = {each.address.url: each for each in others}
    return first
