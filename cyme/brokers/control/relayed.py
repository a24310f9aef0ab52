"""Remote control on a relayed broker. The commands are the same, and the relay carries them."""

# ruff: noqa: ARG002 - the ports decide the signatures

from __future__ import annotations

from collections.abc import Callable, Sequence, Set
from contextlib import suppress
from functools import partial
from typing import TypeVar
from urllib.parse import unquote

from kombu import Connection

from cyme.base.greenlets.gather import for_all
from cyme.brokers.connection.serializers import by_stock_serializer
from cyme.brokers.control.control import CeleryControl
from cyme.brokers.control.inspection import CeleryInspections
from cyme.brokers.control.load import CeleryLoadProbe
from cyme.brokers.control.mailbox import PendingCommand
from cyme.brokers.control.surveys import CelerySurveys
from cyme.brokers.interfaces import ProbeOf
from cyme.brokers.relay import Relay
from cyme.errors import CymeError
from cyme.models.inspection import Inspection, StrayQueue, StraySearch, WorkerAnswer
from cyme.models.records import Broker, Queue
from cyme.values import replace
from cyme.worker_protocol.local_channel import REJECTED

T = TypeVar("T")

#: An inspection waits this much longer for the visibility timeouts of queues, in seconds.
TIMEOUTS_S = 0.5


class RelayedControl(CeleryControl):
    def __init__(self, broker: Broker, branch_id: str, relay: Relay) -> None:
        super().__init__(broker, branch_id)
        self._relay = relay

    def check_queue(self, queue: Queue, *, timeout_s: float) -> None:
        """Do nothing: only the worker can try the declaration."""

    def _ask(self, commands: Sequence[PendingCommand], timeout_s: float) -> None:
        _ask_by_relay(self._relay, self._broker, commands, timeout_s)


class RelayedLoadProbe(CeleryLoadProbe):
    def __init__(self, branch_id: str, probe_of: ProbeOf, relay: Relay, broker: Broker) -> None:
        super().__init__(branch_id, by_stock_serializer, probe_of, broker)
        self._relay = relay

    def _ask(self, commands: Sequence[PendingCommand], timeout_s: float) -> None:
        _ask_by_relay(self._relay, self._broker, commands, timeout_s)


class RelayedSurveys(CelerySurveys):
    def __init__(self, branch_id: str, relay: Relay) -> None:
        super().__init__(branch_id)
        self._relay = relay

    def rejected(self, broker: Broker, *, timeout_s: float) -> Set[str]:
        branches = self._relay.branches(broker) if broker.kind.hides_messages else {}
        names = partial(self._relay.names, broker, folder=REJECTED)
        names_by_branch = for_all(branches, names, timeout_s=timeout_s)
        return {
            unquote(name.partition("-")[2]) for each in names_by_branch.values() for name in each
        }

    def _ask(self, broker: Broker, commands: Sequence[PendingCommand], timeout_s: float) -> None:
        _ask_by_relay(self._relay, broker, commands, timeout_s)


class RelayedInspections(CeleryInspections):
    def __init__(self, branch_id: str, relay: Relay) -> None:
        super().__init__(branch_id)
        self._relay = relay

    def inspect(self, broker: Broker, nodes: Sequence[str], *, timeout_s: float) -> Inspection:
        inspection = super().inspect(broker, nodes, timeout_s=timeout_s)
        if not broker.kind.has_queue_timeouts:
            return inspection
        plain = (each for each in inspection.workers.values() if not each.hides_messages_s)
        tasks = (task for each in plain for task in each.tasks if not task.is_acknowledged)
        timeouts = {}
        if queues := sorted({each.queue for each in tasks if each.queue}):
            with suppress(CymeError):
                action = "visibility_timeouts"
                timeouts = self._relay.at_broker(broker, action, queues, timeout_s=TIMEOUTS_S)
        workers = {
            node: _with_timeouts(each, timeouts) for node, each in inspection.workers.items()
        }
        return replace(inspection, workers=workers)

    def delivered(self, broker: Broker, *, timeout_s: float) -> frozenset[str] | None:
        return None

    def strays(
        self, broker: Broker, search: StraySearch, *, timeout_s: float
    ) -> Sequence[StrayQueue]:
        return ()

    def _ask(
        self,
        broker: Broker,
        commands: Sequence[PendingCommand],
        then: Callable[[Connection], T] | None,
        timeout_s: float,
    ) -> T | None:
        _ask_by_relay(self._relay, broker, commands, timeout_s)
        return None


def _ask_by_relay(
    relay: Relay, broker: Broker, commands: Sequence[PendingCommand], timeout_s: float
) -> None:
    """Do as ``Mailbox.ask``. All commands are for the same workers."""
    nodes = None if commands[0].is_for_all else sorted(commands[0].nodes)
    asked = [(each.command, each.arguments) for each in commands]
    for node, answers in relay.ask_workers(broker, nodes, asked, timeout_s).items():
        for command, answer in zip(commands, answers, strict=True):
            command.answers[node] = answer


def _with_timeouts(answer: WorkerAnswer, timeouts: dict[str, float | None]) -> WorkerAnswer:
    """Give each task the time for which its worker keeps it, or else the timeout of its queue."""
    tasks = (
        replace(each, visibility_timeout_s=answer.hides_messages_s or timeouts.get(each.queue))
        for each in answer.tasks
    )
    return replace(answer, tasks=tuple(tasks))
