"""Fake inspections of workers and stacks of processes, whose answers a test sets."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from cyme.errors import CymeError
from cyme.models.inspection import (
    Failure,
    Inspection,
    StoredResults,
    StrayQueue,
    StraySearch,
    WorkerAnswer,
    WorkerSettings,
)
from cyme.models.records import Broker
from cyme.models.stacks import StackFrame, Thread


class FakeInspections:
    """The ``Inspections`` port.

    Attributes:
        answers: The workers' answers, by node name; a missing worker does not answer.
        set_ups: The workers' settings, likewise.
        results: The results that the broker keeps.
        failure: Why the broker does not answer; None if it does.
        stray_queues: The queues with messages that no worker of the cluster consumes.
        backend_faults: Why result backends cannot be used, by URL.
        fetch_refusals: What brokers deny the reliable fetch, by URL.
        stacks: The calls of tasks that run in greenlets, by id.
        signs: The signs at the broker.
        server: The server that a new connection leads to.
        deliveries: The unacknowledged tasks that the broker keeps; None if it cannot be read.
        asked: The nodes of each inspection, in order.
    """

    def __init__(self) -> None:
        self.answers: dict[str, WorkerAnswer] = {}
        self.set_ups: dict[str, WorkerSettings] = {}
        self.results: StoredResults | None = None
        self.failure: Failure | None = None
        self.stray_queues: list[StrayQueue] = []
        self.backend_faults: dict[str, Failure] = {}
        self.fetch_refusals: dict[str, str] = {}
        self.stacks: dict[str, Sequence[StackFrame]] = {}
        self.signs: set[str] = set()
        self.server = ""
        self.deliveries: frozenset[str] | None = frozenset()
        self.asked: list[tuple[str, ...]] = []

    def inspect(self, broker: Broker, nodes: Sequence[str], *, timeout_s: float) -> Inspection:
        self.asked.append(tuple(nodes))
        if self.failure:
            return Inspection(failure=self.failure)
        return Inspection(
            workers={node: self.answers[node] for node in nodes if node in self.answers},
            server=self.server,
        )

    def delivered(self, broker: Broker, *, timeout_s: float) -> frozenset[str] | None:
        return self.deliveries

    def allowance_s(self, broker: Broker) -> float:
        return 0.0

    def stack(
        self, broker: Broker, node: str, uuid: str, *, timeout_s: float
    ) -> Sequence[StackFrame]:
        return self.stacks.get(uuid, ())

    def reserved(
        self, broker: Broker, nodes: Sequence[str], *, with_rate_limits: bool, timeout_s: float
    ) -> Mapping[str, WorkerAnswer]:
        return self.inspect(broker, nodes, timeout_s=timeout_s).workers

    def settings(
        self, broker: Broker, nodes: Sequence[str], *, timeout_s: float
    ) -> Mapping[str, WorkerSettings]:
        return {node: self.set_ups[node] for node in nodes if node in self.set_ups}

    def stored_results(self, broker: Broker, *, timeout_s: float) -> StoredResults | None:
        return self.results

    def strays(
        self, broker: Broker, search: StraySearch, *, timeout_s: float
    ) -> Sequence[StrayQueue]:
        return [
            each for each in self.stray_queues if not each.location or each.name in search.queues
        ]

    def fetch_refusal(self, broker: Broker, *, timeout_s: float) -> str:
        return self.fetch_refusals.get(broker.url, "")

    def swap_signs(
        self, broker: Broker, own: Sequence[str], wanted: Sequence[str], *, timeout_s: float
    ) -> Sequence[str]:
        self.signs.update(own)
        return [each for each in wanted if each in self.signs]

    def backend_fault(self, url: str, *, timeout_s: float) -> Failure | None:
        return self.backend_faults.get(url)


class FakeStacks:
    """A fake reader of the stacks of processes.

    Attributes:
        threads: The threads that every process shows.
        read_pids: The processes that were read, in order.
        failure: Raised instead of an answer, unless it is None.
    """

    def __init__(self) -> None:
        self.threads: tuple[Thread, ...] = ()
        self.read_pids: list[int] = []
        self.failure: CymeError | None = None

    def read(self, pid: int, timeout_s: float) -> tuple[Thread, ...]:
        if self.failure is not None:
            raise self.failure
        self.read_pids.append(pid)
        return self.threads
