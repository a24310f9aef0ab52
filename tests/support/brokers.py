"""Fake brokers that reach fake workers. A test can take a broker down."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence

from cyme.brokers.interfaces import BrokerView, OwnWorkers, ReturnedTasks
from cyme.errors import BrokerRefused, BrokerUnavailable, DeadlineExceeded
from cyme.models.records import Broker, Queue
from cyme.models.releases.outages import Outages
from cyme.models.workers import ProcessState, Report, RunningTasks
from tests.support.workers import FakeWorker, FakeWorkers


class FakeControls:
    """Creates the controls of brokers, over fake workers.

    Args:
        workers: The workers that answer.
        *others: The workers of other branches on the same brokers, which answer too.

    Attributes:
        down: URLs of brokers that are down.
        server: The server that the open connections lead to.
        is_full: Whether the brokers refuse new connections.
        changed_at: When the brokers last went down or came back.
        revived_s: For how long they have been back, if they were down.
        outage_s: For how long they were down then.
        refused: Names of queues whose declaration brokers and workers refuse, and why.
        deadly: Names of queues that kill a worker when it starts to consume from them.
        calls: Every call to a broker: its name and its arguments.
        answers: The workers' answers to Celery commands, by command and node name.
        on_call: Called with every call before it is answered; may switch greenlets, or raise.
    """

    def __init__(self, workers: FakeWorkers, *others: FakeWorkers) -> None:
        self.workers = (workers, *others)
        self.down: set[str] = set()
        self.server = ""
        self.is_full = False
        self.changed_at = 0.0
        self.revived_s: float | None = None
        self.outage_s = 5.0
        self.refused: dict[str, str] = {}
        self.deadly: set[str] = set()
        self.calls: list[tuple[str, ...]] = []
        self.answers: dict[str, Mapping[str, object]] = {}
        self.on_call: Callable[[tuple[str, ...]], None] | None = None

    def control(self, broker: Broker) -> FakeControl:
        return FakeControl(self, broker)

    def view_of(self, broker: Broker) -> BrokerView:
        is_up = broker.url not in self.down
        return BrokerView(is_up, since=self.changed_at, revived=bool(self.changed_at))

    def back_s(self, broker: Broker) -> float | None:
        return self.revived_s if broker.url not in self.down else None

    def outages_s(self, broker: Broker) -> Outages:
        back_s = 0.0 if broker.url in self.down else self.revived_s
        return () if back_s is None else ((back_s + self.outage_s, back_s),)

    def calls_of(self, name: str) -> list[tuple[str, ...]]:
        """Return the calls of one name, in order."""
        return [call for call in self.calls if call[0] == name]


class FakeControl:
    """The ``Control`` port over fake workers; made by ``FakeControls``."""

    def __init__(self, controls: FakeControls, broker: Broker) -> None:
        self._controls = controls
        self._broker = broker
        self.closed = False

    def poll(
        self, nodes: Sequence[str], *, with_limits: bool, timeout_s: float
    ) -> Mapping[str, Report]:
        """Ask all the nodes. Only responsive workers on this broker answer."""
        self._reach("poll", *nodes)
        workers = {node: worker for node in nodes if (worker := self._worker(node)) is not None}
        return {
            node: Report(
                queues=frozenset(worker.queues), limits=worker.limits if with_limits else None
            )
            for node, worker in workers.items()
        }

    def add_consumer(self, node: str, queue: Queue, *, timeout_s: float) -> None:
        """Make a worker consume from a queue. A deadly queue kills the worker."""
        self._reach("add_consumer", node, queue.name)
        if queue.name in self._controls.refused:
            raise BrokerRefused(self._controls.refused[queue.name])
        worker = self._answering(node, timeout_s)
        if queue.name in self._controls.deadly:
            worker.state = ProcessState.GONE
            worker.exit_status = 1
            return
        worker.queues.add(queue.name)

    def cancel_consumer(self, node: str, queue: str, *, timeout_s: float) -> None:
        self._reach("cancel_consumer", node, queue)
        self._answering(node, timeout_s).queues.discard(queue)

    def autoscale(self, node: str, minimum: int, maximum: int, *, timeout_s: float) -> None:
        """Set a worker's limits. A worker whose pool cannot be resized refuses."""
        self._reach("autoscale", node, str(minimum), str(maximum))
        worker = self._answering(node, timeout_s)
        if worker.limits is None:
            raise BrokerRefused("Autoscale not enabled")
        worker.limits = (minimum, maximum)

    def stats(self, node: str, *, timeout_s: float) -> Mapping[str, object]:
        """Return a few of the statistics that a real worker has."""
        self._reach("stats", node)
        worker = self._answering(node, timeout_s)
        minimum, maximum = worker.limits or (1, 1)
        return {
            "pid": worker.process.pid,
            "total": {"task": worker.begun},
            "pool": {"max-concurrency": maximum, "processes": [worker.process.pid + 1]},
            "autoscaler": {"min": minimum, "max": maximum, "current": minimum, "qty": 0},
        }

    def held(self, node: str, *, timeout_s: float) -> int:
        self._reach("held", node)
        return self._answering(node, timeout_s).held

    def shutdown(self, nodes: Sequence[str], *, timeout_s: float) -> None:
        """End the responsive workers among the nodes on this broker."""
        self._reach("shutdown", *nodes)
        for worker in filter(None, map(self._worker, nodes)):
            worker.state = ProcessState.GONE
            worker.exit_status = 0

    def running_tasks(self, node: str, *, timeout_s: float) -> RunningTasks:
        self._reach("running_tasks", node)
        return self._answering(node, timeout_s).tasks

    def ask(
        self,
        nodes: Sequence[str],
        command: str,
        arguments: Mapping[str, object],
        *,
        timeout_s: float,
    ) -> Mapping[str, object]:
        self._reach(command, *nodes, repr(dict(arguments)))
        answers = self._controls.answers.get(command, {})
        return {node: answer for node, answer in answers.items() if node in nodes}

    def tell_all(self, command: str, arguments: Mapping[str, object], *, timeout_s: float) -> None:
        self._reach(command, repr(dict(arguments)))

    def check_queue(self, queue: Queue, *, timeout_s: float) -> None:
        """Declare the queue on the broker, unless the test refuses it."""
        self._reach("check_queue", queue.name)
        if queue.name in self._controls.refused:
            raise BrokerRefused(self._controls.refused[queue.name])

    def server(self, *, timeout_s: float) -> str:
        return self._controls.server

    def refuses_connections(self, *, timeout_s: float) -> bool:
        return self._controls.is_full

    def return_tasks(self, own: OwnWorkers, *, timeout_s: float) -> Sequence[ReturnedTasks]:
        return ()  # fake workers have no sessions

    def close(self) -> None:
        self.closed = True

    def _reach(self, *call: str) -> None:
        self._controls.calls.append(call)
        if self._controls.on_call is not None:
            self._controls.on_call(call)
        if self._broker.url in self._controls.down:
            raise BrokerUnavailable(f"The broker {self._broker.masked_url} does not answer.")

    def _worker(self, node: str) -> FakeWorker | None:
        for workers in self._controls.workers:
            worker = workers.node(node)
            if worker is not None and self._serves(worker):
                return worker
        return None

    def _serves(self, worker: FakeWorker) -> bool:
        # A worker without the variable uses its application's broker, which may be any.
        return worker.launch.env.get("CELERY_BROKER_URL", self._broker.url) == self._broker.url

    def _answering(self, node: str, timeout_s: float) -> FakeWorker:
        worker = self._worker(node)
        if worker is None:
            raise DeadlineExceeded(f"The worker {node} did not answer within {timeout_s:g} s.")
        return worker
