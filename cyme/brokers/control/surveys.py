"""The port ``WorkerSurveys`` over kombu.

Each question has its own connection, so that a silent worker delays no poll of the supervisor.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import fields
from typing import Any, TypeGuard
from uuid import uuid4

from cyme.brokers.connection.calls import HANG_S, answering
from cyme.brokers.connection.connections import LEAVE_S, connection_to
from cyme.brokers.connection.serializers import Serialize, by_stock_serializer, serializer_for
from cyme.brokers.control.answers import missing_additions, queue_names, slots
from cyme.brokers.control.mailbox import Mailbox, PendingCommand
from cyme.models.open_tasks import CancelOutcome, Holdings, OpenTask
from cyme.models.records import Broker
from cyme.models.unmanaged_workers import WorkerProfile
from cyme.worker_protocol.commands import HELD_COMMAND, OUTCOME_COMMAND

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

    def holdings(
        self, broker: Broker, nodes: Sequence[str], *, timeout_s: float
    ) -> Mapping[str, Holdings]:
        held = PendingCommand(HELD_COMMAND, {}, frozenset(nodes))
        self._ask(broker, [held], timeout_s)
        found = {
            node: _holdings(answer) for node, answer in held.answers.items() if _is_result(answer)
        }
        # The others lack the command, and are asked with those of Celery.
        others = frozenset(held.answers.keys() - found.keys())
        if others:
            commands = [
                PendingCommand(each, {"safe": True} if each == "active" else {}, others)
                for each in ("active", "reserved", "scheduled", "stats")
            ]
            self._ask(broker, commands, timeout_s)
            for node in others:
                if all(node in each.answers for each in commands):
                    found[node] = _celery_holdings(*(each.answers[node] for each in commands))
        return found

    def outcomes(
        self, broker: Broker, nodes: Sequence[str], since_s: float, *, timeout_s: float
    ) -> Mapping[str, CancelOutcome]:
        asked = PendingCommand(OUTCOME_COMMAND, {"since_s": since_s}, frozenset(nodes))
        self._ask(broker, [asked], timeout_s)
        return {
            node: CancelOutcome(
                **{
                    each.name: frozenset(_items(answer.get(each.name)))
                    for each in fields(CancelOutcome)
                }
            )
            for node, answer in asked.answers.items()
            if _is_result(answer)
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


def _is_result(answer: object) -> TypeGuard[Mapping[str, Any]]:
    return isinstance(answer, Mapping) and "error" not in answer


def _holdings(answer: Mapping[str, Any]) -> Holdings:
    tasks = tuple(
        OpenTask(each["id"], str(each["name"]), each["queue"], tuple(each["groups"]), each["runs"])
        for each in answer["tasks"]
    )
    return Holdings(tasks=tasks, unlisted=answer["unlisted"], can_terminate=answer["can_terminate"])


def _celery_holdings(
    active: object, reserved: object, scheduled: object, stats: object
) -> Holdings:
    waiting = [*_items(reserved), *(each.get("request") for each in _items(scheduled))]
    tasks = [
        OpenTask(
            str(each.get("id")),
            str(each.get("name")),
            str((each.get("delivery_info") or {}).get("routing_key") or ""),
            runs=runs,
        )
        for runs, requests in ((True, _items(active)), (False, waiting))
        for each in requests
        if isinstance(each, Mapping)
    ]
    pool = stats.get("pool") if isinstance(stats, Mapping) else None
    is_threads = isinstance(pool, Mapping) and "threads" in pool
    return Holdings(
        tasks=tuple(tasks),
        is_current=False,
        can_terminate=not is_threads,
        runs_revoked=is_threads and bool(_items(reserved)),
        why_not_current=missing_additions(stats).get("cancel", ""),
    )


def _items(answer: object) -> Sequence[Any]:
    """Return the items of an answer that is a list; an error has none."""
    return answer if isinstance(answer, list) else ()
