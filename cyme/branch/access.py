"""The one interface to a broker, whether the branch opens it or a relay stands between.

``broker_access`` builds a ``BrokerAccess`` for each way, and chooses one for each broker. Some
ports take the broker with each call, so a small class follows that choice for each of them.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence, Set
from contextlib import AbstractContextManager

from msgspec import Struct

from cyme.brokers.control.result_backends import backend_fault
from cyme.brokers.interfaces import Control, Inspections, LoadProbe, ProbeOf
from cyme.brokers.schedules.interfaces import Lease
from cyme.brokers.surveys import LimitReader, WaitingLine, WorkerSurveys
from cyme.brokers.task_interfaces import ListenerOf
from cyme.brokers.tasks.routes import TaskRoute
from cyme.models.inspection import (
    Failure,
    Inspection,
    StoredResults,
    StrayQueue,
    StraySearch,
    WorkerAnswer,
    WorkerSettings,
)
from cyme.models.limits import LimitUsage, TaskLimit
from cyme.models.open_tasks import CancelOutcome, Holdings
from cyme.models.records import Broker
from cyme.models.releases.outlines import HeldCall, Outline
from cyme.models.running_workers import MailboxName, Namesakes, RollCall, WorkerProfile
from cyme.models.stacks import StackFrame


class BrokerAccess(Struct, frozen=True, kw_only=True):
    """The adapters for one way to brokers."""

    control_of: Callable[[Broker], Control]
    probe_of: ProbeOf
    load_probe_of: Callable[[Broker], LoadProbe]
    listener_of: ListenerOf
    lease_of: Callable[[Broker], Lease]
    route: TaskRoute
    inspections: Inspections
    surveys: WorkerSurveys
    limit_reader: LimitReader


AccessTo = Callable[[Broker], BrokerAccess]


class AnyInspections(Struct, frozen=True):
    """The ``Inspections`` port for any broker."""

    access_to: AccessTo

    def inspect(self, broker: Broker, nodes: Sequence[str], *, timeout_s: float) -> Inspection:
        return self.access_to(broker).inspections.inspect(broker, nodes, timeout_s=timeout_s)

    def delivered(self, broker: Broker, *, timeout_s: float) -> frozenset[str] | None:
        return self.access_to(broker).inspections.delivered(broker, timeout_s=timeout_s)

    def allowance_s(self, broker: Broker) -> float:
        return self.access_to(broker).inspections.allowance_s(broker)

    def stack(
        self, broker: Broker, node: str, uuid: str, *, timeout_s: float
    ) -> Sequence[StackFrame]:
        return self.access_to(broker).inspections.stack(broker, node, uuid, timeout_s=timeout_s)

    def reserved(
        self, broker: Broker, nodes: Sequence[str], *, with_rate_limits: bool, timeout_s: float
    ) -> Mapping[str, WorkerAnswer]:
        ask = self.access_to(broker).inspections.reserved
        return ask(broker, nodes, with_rate_limits=with_rate_limits, timeout_s=timeout_s)

    def settings(
        self, broker: Broker, nodes: Sequence[str], *, timeout_s: float
    ) -> Mapping[str, WorkerSettings]:
        return self.access_to(broker).inspections.settings(broker, nodes, timeout_s=timeout_s)

    def stored_results(self, broker: Broker, *, timeout_s: float) -> StoredResults | None:
        return self.access_to(broker).inspections.stored_results(broker, timeout_s=timeout_s)

    def strays(
        self, broker: Broker, search: StraySearch, *, timeout_s: float
    ) -> Sequence[StrayQueue]:
        return self.access_to(broker).inspections.strays(broker, search, timeout_s=timeout_s)

    def swap_signs(
        self, broker: Broker, own: Sequence[str], wanted: Sequence[str], *, timeout_s: float
    ) -> Sequence[str]:
        inspections = self.access_to(broker).inspections
        return inspections.swap_signs(broker, own, wanted, timeout_s=timeout_s)

    def backend_fault(self, url: str, *, timeout_s: float) -> Failure | None:
        return backend_fault(url, timeout_s)

    def fetch_refusal(self, broker: Broker, *, timeout_s: float) -> str:
        return self.access_to(broker).inspections.fetch_refusal(broker, timeout_s=timeout_s)


class AnySurveys(Struct, frozen=True):
    """The ``WorkerSurveys`` port for any broker."""

    access_to: AccessTo

    def nodes(self, broker: Broker, *, wait_s: float) -> frozenset[str]:
        return self.access_to(broker).surveys.nodes(broker, wait_s=wait_s)

    def roll_call(self, broker: Broker, *, enables_events: bool, wait_s: float) -> RollCall:
        surveys = self.access_to(broker).surveys
        return surveys.roll_call(broker, enables_events=enables_events, wait_s=wait_s)

    def other_mailboxes(self, broker: Broker) -> Sequence[MailboxName]:
        return self.access_to(broker).surveys.other_mailboxes(broker)

    def named_queues(self, broker: Broker) -> Set[str]:
        return self.access_to(broker).surveys.named_queues(broker)

    def connected(self, broker: Broker, nodes: Sequence[str], *, others: int) -> Set[str] | None:
        return self.access_to(broker).surveys.connected(broker, nodes, others=others)

    def passed(self, broker: Broker, queues: Set[str]) -> Set[str] | None:
        return self.access_to(broker).surveys.passed(broker, queues)

    def deliveries(self, broker: Broker) -> int | None:
        return self.access_to(broker).surveys.deliveries(broker)

    def profiles(
        self, broker: Broker, nodes: Sequence[str], *, timeout_s: float
    ) -> Mapping[str, WorkerProfile]:
        return self.access_to(broker).surveys.profiles(broker, nodes, timeout_s=timeout_s)

    def namesakes(
        self, broker: Broker, nodes: Sequence[str], *, timeout_s: float
    ) -> Mapping[str, Namesakes]:
        return self.access_to(broker).surveys.namesakes(broker, nodes, timeout_s=timeout_s)

    def outlines(
        self, broker: Broker, nodes: Sequence[str], *, timeout_s: float
    ) -> Mapping[str, Outline]:
        return self.access_to(broker).surveys.outlines(broker, nodes, timeout_s=timeout_s)

    def held_calls(
        self, broker: Broker, nodes: Sequence[str], tasks: Set[str], *, timeout_s: float
    ) -> Mapping[str, Sequence[HeldCall]]:
        return self.access_to(broker).surveys.held_calls(broker, nodes, tasks, timeout_s=timeout_s)

    def holdings(
        self,
        broker: Broker,
        nodes: Sequence[str],
        *,
        plain: Set[str] = frozenset(),
        timeout_s: float,
    ) -> Mapping[str, Holdings]:
        surveys = self.access_to(broker).surveys
        return surveys.holdings(broker, nodes, plain=plain, timeout_s=timeout_s)

    def outcomes(
        self, broker: Broker, nodes: Sequence[str], since_s: float, *, timeout_s: float
    ) -> Mapping[str, CancelOutcome]:
        return self.access_to(broker).surveys.outcomes(broker, nodes, since_s, timeout_s=timeout_s)

    def rejected(self, broker: Broker, *, timeout_s: float) -> Set[str]:
        return self.access_to(broker).surveys.rejected(broker, timeout_s=timeout_s)


class AnyLimitReader(Struct, frozen=True):
    """The ``LimitReader`` port for any broker."""

    access_to: AccessTo

    def check(self, broker: Broker, app: str, limit: TaskLimit, *, timeout_s: float) -> None:
        self.access_to(broker).limit_reader.check(broker, app, limit, timeout_s=timeout_s)

    def usage(
        self, broker: Broker, app: str, limits: Sequence[TaskLimit], *, timeout_s: float
    ) -> Sequence[LimitUsage]:
        return self.access_to(broker).limit_reader.usage(broker, app, limits, timeout_s=timeout_s)

    def lines_of_queue(
        self, broker: Broker, app: str, limits: Sequence[TaskLimit], queue: str, *, timeout_s: float
    ) -> Sequence[WaitingLine]:
        reader = self.access_to(broker).limit_reader
        return reader.lines_of_queue(broker, app, limits, queue, timeout_s=timeout_s)

    def lines(
        self, broker: Broker, app: str, limits: Sequence[TaskLimit], *, timeout_s: float
    ) -> AbstractContextManager[Mapping[str, str]]:
        return self.access_to(broker).limit_reader.lines(broker, app, limits, timeout_s=timeout_s)

    def give_back(
        self,
        broker: Broker,
        app: str,
        limit: TaskLimit,
        queues: Collection[str],
        *,
        timeout_s: float,
    ) -> Mapping[str, int]:
        reader = self.access_to(broker).limit_reader
        return reader.give_back(broker, app, limit, queues, timeout_s=timeout_s)

    def purge(
        self, broker: Broker, app: str, limits: Sequence[TaskLimit], queue: str, *, timeout_s: float
    ) -> int:
        reader = self.access_to(broker).limit_reader
        return reader.purge(broker, app, limits, queue, timeout_s=timeout_s)
