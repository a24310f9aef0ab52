"""The port ``WorkerSurveys`` over kombu.

Each question has its own connection, so that a silent worker delays no poll of the supervisor.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any
from uuid import uuid4

from cyme.brokers.connection.calls import HANG_S, answering
from cyme.brokers.connection.connections import LEAVE_S, connection_to
from cyme.brokers.connection.serializers import Serialize, by_stock_serializer, serializer_for
from cyme.brokers.control.answers import queue_names, slots
from cyme.brokers.control.mailbox import Mailbox, PendingCommand
from cyme.models.records import Broker
from cyme.models.unmanaged_workers import WorkerProfile

#: A broker has this long to connect and to return the echo, in seconds.
BROKER_S = 3.0


class CelerySurveys:
    """The ``WorkerSurveys`` port."""

    def __init__(self, branch_id: str, serialize: Serialize = by_stock_serializer) -> None:
        self._serialize = serialize
        self._name = f"cyme-{branch_id}-survey"

    def nodes(self, broker: Broker, *, wait_s: float) -> frozenset[str]:
        ping = PendingCommand("ping", {}, frozenset(), is_for_all=True, collects_all=True)
        self._ask(broker, [ping], wait_s)
        return frozenset(ping.answers)

    def profiles(
        self, broker: Broker, nodes: Sequence[str], *, timeout_s: float
    ) -> Mapping[str, WorkerProfile]:
        queues, registered, stats = commands = [
            PendingCommand(each, {}, frozenset(nodes))
            for each in ("active_queues", "registered", "stats")
        ]
        self._ask(broker, commands, timeout_s)
        return {
            node: _profile(answer, registered.answers[node], stats.answers.get(node))
            for node, answer in queues.answers.items()
            if node in registered.answers
        }

    def _ask(self, broker: Broker, commands: Sequence[PendingCommand], timeout_s: float) -> None:
        serialize = serializer_for(broker, self._serialize)
        mailbox = Mailbox(
            connection_to(broker, self._name),
            broker.options,
            str(uuid4()),
            serialize,
        )
        try:
            with answering(broker, timeout_s + BROKER_S + HANG_S):
                mailbox.open()
                mailbox.ask(commands, timeout_s, max(timeout_s, BROKER_S))
        finally:
            mailbox.close(LEAVE_S)


def _profile(queues: object, registered: object, stats: object) -> WorkerProfile:
    figures: Mapping[str, Any] = stats if isinstance(stats, Mapping) else {}
    pid, uptime, total = figures.get("pid"), figures.get("uptime"), figures.get("total")
    # A task is listed as ``name [rate_limit=10/m]``.
    names = [str(each).partition(" [")[0] for each in _items(registered)]
    return WorkerProfile(
        queues=queue_names(queues),
        registered=tuple(names),
        slots=slots(stats),
        pid=pid if isinstance(pid, int) else None,
        uptime_s=float(uptime) if isinstance(uptime, int | float) else None,
        taken=sum(each for each in total.values() if isinstance(each, int))
        if isinstance(total, Mapping)
        else None,
    )


def _items(answer: object) -> Sequence[Any]:
    """Return the items of an answer that is a list; an error has none."""
    return answer if isinstance(answer, list) else ()
