"""The port ``WorkerSurveys`` over kombu.

Each question has its own connection, so that a silent worker delays no poll of the supervisor.
Connecting to RabbitMQ takes nine commands, so the surveys of watched workers keep one there.
"""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Callable, Mapping, Sequence, Set
from contextlib import suppress
from functools import partial
from typing import Any, TypeGuard, TypeVar

import msgspec

from cyme.base.greenlets.cooperation import cooperatively
from cyme.brokers.answers import (
    announcement,
    broker_faults,
    fanout_queue_names,
    held_tasks,
    lasting_queue_names,
    layout,
    missing_additions,
    own_count,
    paused_queue_names,
    pool_name,
    queue_names,
    registered_in,
    slots,
    tasks_begun,
)
from cyme.brokers.connection.calls import HANG_S, answering
from cyme.brokers.connection.connections import (
    CLOSE_TIMEOUT_S,
    connection_to,
    take_in,
    temporary_connection,
)
from cyme.brokers.connection.redis_layouts import layouts_of
from cyme.brokers.connection.serializers import (
    DecoderOf,
    Serialize,
    by_stock_serializer,
    no_decoder,
    serializer_for,
)
from cyme.brokers.control.batches import Batches
from cyme.brokers.control.listening import listeners, listening
from cyme.brokers.control.mailbox import (
    NAMESAKES_MAX,
    Mailbox,
    PendingCommand,
    ReplyNames,
    complete_replies,
    questions,
)
from cyme.brokers.control.named_queues import named_queues
from cyme.brokers.control.passages import Passages, deliveries
from cyme.brokers.control.readiness import is_ready
from cyme.brokers.control.strays import other_mailboxes
from cyme.errors import BrokerUnavailable, still_loading
from cyme.models.broker import RABBITMQ, REDIS
from cyme.models.inspection import HeldTask, Holding
from cyme.models.names import worker_id_of
from cyme.models.open_tasks import CancelOutcome, Holdings, OpenTask
from cyme.models.records import Broker
from cyme.models.releases.outlines import HeldCall, Outline
from cyme.models.running_workers import MailboxName, Namesakes, RollCall, WorkerProfile
from cyme.values import field_names
from cyme.worker_protocol.commands import (
    CALLS_COMMAND,
    HELD_COMMAND,
    OUTCOME_COMMAND,
    OUTLINE_CHARS_MAX,
    OUTLINE_COMMAND,
)

T = TypeVar("T")

#: A broker has this long to connect and to return the echo, in seconds.
BROKER_TIMEOUT_S = 3.0

#: A roll call waits this long for an application that reads or writes its messages, in seconds. A
#: survey that its caller ends could not report the load, and the workers would seem silent.
APPLICATION_TIMEOUT_S = 3.5

#: A worker answers in this order, and has a profile once it has answered ``registered``. Without
#: ``stats`` it would seem to be a plain worker, and its queues would go to the watch's own app.
_PROFILE = ("active_queues", "stats", "registered", "active")


class CelerySurveys:
    """The ``WorkerSurveys`` port."""

    def __init__(
        self,
        branch_id: str,
        serialize: Serialize = by_stock_serializer,
        decoder_of: DecoderOf = no_decoder,
        batches: Batches | None = None,
    ) -> None:
        self._serialize = serialize
        self._decoder_of = decoder_of
        self._name = f"cyme-{branch_id}-survey"
        self._reply_names = ReplyNames()
        self._passages: Passages | None = None  # a branch watches one broker
        self._watched: Broker | None = None
        #: The mailbox of the watched broker, while it is idle. A Redis may allow few connections,
        #: so there it stays only for one survey: from ``roll_call`` to ``deliveries``.
        self._kept: dict[Broker, Mailbox] = {}
        self._kept_names = ReplyNames()  # no other mailbox may read its replies
        self._batches = batches or Batches()

    def nodes(self, broker: Broker, *, wait_s: float) -> frozenset[str]:
        return self._ask_all(broker, "ping", wait_s).nodes

    def roll_call(self, broker: Broker, *, enables_events: bool, wait_s: float) -> RollCall:
        self._watched = broker
        for earlier in self._kept.keys() - {broker}:
            self._kept.pop(earlier).close(CLOSE_TIMEOUT_S)
        return self._ask_all(broker, "enable_events" if enables_events else "ping", wait_s)

    def _ask_all(self, broker: Broker, command: str, wait_s: float) -> RollCall:
        if not is_ready(broker, self._serialize, APPLICATION_TIMEOUT_S, self._decoder_of):
            raise still_loading("The application has to read or write the messages of its workers")
        asked = PendingCommand(command, {}, frozenset(), is_for_all=True, collects_all=True)
        self._ask(broker, [asked], wait_s)
        refusing = frozenset(node for node, each in asked.answers.items() if not _is_result(each))
        return RollCall(frozenset(asked.answers), frozenset(asked.repeated), refusing)

    def other_mailboxes(self, broker: Broker) -> Sequence[MailboxName]:
        if broker.kind is not REDIS:
            return ()
        self._free_connection(broker)
        with (
            temporary_connection(broker, self._name) as connection,
            answering(broker, BROKER_TIMEOUT_S),
        ):
            return other_mailboxes(connection.default_channel, broker)

    def named_queues(self, broker: Broker) -> Set[str]:
        self._free_connection(broker)
        with (
            temporary_connection(broker, self._name) as connection,
            answering(broker, BROKER_TIMEOUT_S),
        ):
            return named_queues(connection.default_channel, broker)

    def connected(self, broker: Broker, nodes: Sequence[str], *, others: int) -> Set[str] | None:
        if not broker.kind.has_remote_control:
            return None
        self._free_connection(broker)
        with (
            temporary_connection(broker, self._name) as connection,
            answering(broker, BROKER_TIMEOUT_S),
        ):
            return listening(connection, broker.options.control_exchange, nodes, others)

    def passed(self, broker: Broker, queues: Set[str]) -> Set[str] | None:
        if broker.kind is not REDIS:
            return None
        if self._passages is not None and self._passages.broker != broker:
            self._passages.close()
            self._passages = None
        self._passages = self._passages or Passages(broker, self._name)
        return self._passages.swap(queues)

    def deliveries(self, broker: Broker) -> int | None:
        if broker.kind is not REDIS:
            return None
        if (kept := self._kept.pop(broker, None)) is not None:
            try:
                with answering(broker, BROKER_TIMEOUT_S):
                    kept.catch_up()
                    return deliveries(kept.channel.client)
            finally:
                kept.close(CLOSE_TIMEOUT_S)
        with (
            temporary_connection(broker, self._name) as connection,
            answering(broker, BROKER_TIMEOUT_S),
        ):
            return deliveries(connection.default_channel.client)

    def _free_connection(self, broker: Broker) -> None:
        """Close the kept mailbox on a Redis, before another connection takes its place."""
        if broker.kind is REDIS and (kept := self._kept.pop(broker, None)) is not None:
            kept.close(CLOSE_TIMEOUT_S)

    def profiles(
        self, broker: Broker, nodes: Sequence[str], *, timeout_s: float
    ) -> Mapping[str, WorkerProfile]:
        queues, stats, registered, active = commands = questions(_PROFILE, nodes)
        self._ask(broker, commands, timeout_s)
        _note_layouts(broker, queues.answers, stats.answers)
        return {
            node: _profile(
                broker,
                answer,
                registered.answers[node],
                stats.answers.get(node),
                active.answers.get(node),
            )
            for node, answer in cooperatively(list(queues.answers.items()))
            if node in registered.answers
        }

    def namesakes(
        self, broker: Broker, nodes: Sequence[str], *, timeout_s: float
    ) -> Mapping[str, Namesakes]:
        counts: Mapping[str, int] = {}
        if broker.kind is RABBITMQ:
            with (
                temporary_connection(broker, self._name) as connection,
                answering(broker, BROKER_TIMEOUT_S),
            ):
                counts = listeners(connection, broker.options.control_exchange, nodes)
        # On RabbitMQ, the workers of one name share a queue, and take turns with its commands.
        turns = min(max([1, *counts.values()]), NAMESAKES_MAX)
        asked = [
            PendingCommand("stats", {}, frozenset(nodes), collects_all=True) for _ in range(turns)
        ]
        self._ask(broker, asked, timeout_s)
        return {node: Namesakes(_stats_of(broker, node, asked), counts.get(node)) for node in nodes}

    def outlines(
        self, broker: Broker, nodes: Sequence[str], *, timeout_s: float
    ) -> Mapping[str, Outline]:
        answers = self._ask_each(broker, nodes, OUTLINE_COMMAND, {}, timeout_s)
        outlines = _converted(answers, Outline)
        return {worker: each for worker, each in outlines.items() if _fits_record(each)}

    def held_calls(
        self, broker: Broker, nodes: Sequence[str], tasks: Set[str], *, timeout_s: float
    ) -> Mapping[str, Sequence[HeldCall]]:
        answers = self._ask_each(broker, nodes, CALLS_COMMAND, {"tasks": sorted(tasks)}, timeout_s)
        return _converted(answers, list[HeldCall])

    def _ask_each(
        self,
        broker: Broker,
        nodes: Sequence[str],
        command: str,
        arguments: Mapping[str, object],
        timeout_s: float,
    ) -> dict[str, object]:
        """Return the values that workers answer, by their ids, also if they share node names."""
        sharing = max(Counter(nodes).values(), default=1)
        turns = min(sharing, NAMESAKES_MAX) if broker.kind is RABBITMQ else 1
        asked = [
            PendingCommand(command, arguments, frozenset(nodes), collects_all=sharing > 1)
            for _ in range(turns)
        ]
        self._ask(broker, asked, timeout_s)
        return {
            worker_id_of(node, str(answer.get("identity"))): answer.get("value")
            for node in set(nodes)
            for answer in _results_of(node, asked)
        }

    def holdings(
        self,
        broker: Broker,
        nodes: Sequence[str],
        *,
        plain: Set[str] = frozenset(),
        timeout_s: float,
    ) -> Mapping[str, Holdings]:
        held = PendingCommand(HELD_COMMAND, {}, frozenset(nodes) - plain)
        if held.nodes:
            self._ask(broker, [held], timeout_s)
        holdings_by_node = {
            node: _holdings(answer) for node, answer in held.answers.items() if _is_result(answer)
        }
        # The others lack the command, and are asked with those of Celery.
        if others := sorted((held.answers.keys() - holdings_by_node.keys()) | (plain & set(nodes))):
            asked = questions(("active", "reserved", "scheduled", "stats"), others, is_brief=False)
            self._ask(broker, asked, timeout_s)
            for node, replies in complete_replies(asked).items():
                holdings_by_node[node] = _celery_holdings(replies)
        return holdings_by_node

    def outcomes(
        self, broker: Broker, nodes: Sequence[str], since_s: float, *, timeout_s: float
    ) -> Mapping[str, CancelOutcome]:
        asked = PendingCommand(OUTCOME_COMMAND, {"since_s": since_s}, frozenset(nodes))
        self._ask(broker, [asked], timeout_s)
        return {
            node: CancelOutcome(
                **{name: frozenset(_items(answer.get(name))) for name in field_names(CancelOutcome)}
            )
            for node, answer in asked.answers.items()
            if _is_result(answer)
        }

    def rejected(self, broker: Broker, *, timeout_s: float) -> Set[str]:  # noqa: ARG002 - the port
        return set()  # these brokers drop a rejected message

    def _ask(self, broker: Broker, commands: Sequence[PendingCommand], timeout_s: float) -> None:
        if (kept := self._kept.pop(broker, None)) is not None:
            prepare = kept.catch_up if broker.kind is REDIS else partial(take_in, kept.connection)
            with suppress(BrokerUnavailable):  # a proxy may have closed the idle connection
                self._ask_with(kept, prepare, broker, commands, timeout_s, keeps=True)
                return
        serialize = serializer_for(broker, self._serialize)
        decode = self._decoder_of(broker)
        connection = connection_to(broker, self._name)
        is_roll_call = commands[0].is_for_all and broker == self._watched
        keeps = broker.kind is RABBITMQ or is_roll_call
        with (self._kept_names if keeps else self._reply_names).lend() as name:
            mailbox = Mailbox(connection, broker, name, serialize, decode)
            self._ask_with(mailbox, mailbox.open, broker, commands, timeout_s, keeps=keeps)

    def _ask_with(
        self,
        mailbox: Mailbox,
        prepare: Callable[[], None],
        broker: Broker,
        commands: Sequence[PendingCommand],
        timeout_s: float,
        *,
        keeps: bool,
    ) -> None:
        """Ask, and then keep or close the mailbox."""
        try:
            with answering(broker, timeout_s + BROKER_TIMEOUT_S + HANG_S):
                prepare()
                self._batches.ask(mailbox, commands, timeout_s, max(timeout_s, BROKER_TIMEOUT_S))
            if keeps and broker == self._watched and broker.kind in {RABBITMQ, REDIS}:
                self._kept.setdefault(broker, mailbox)
        finally:
            if self._kept.get(broker) is not mailbox:
                mailbox.close(CLOSE_TIMEOUT_S)


def _note_layouts(
    broker: Broker, queues: Mapping[str, object], stats: Mapping[str, object]
) -> None:
    if (layouts := layouts_of(broker)) is not None:
        for node, answer in stats.items():
            if stated := layout(answer):
                layouts.note_worker(lasting_queue_names(queues.get(node)), stated)


def _profile(
    broker: Broker, queues: object, registered: object, stats: object, active: object
) -> WorkerProfile:
    figures: Mapping[str, Any] = stats if isinstance(stats, Mapping) else {}
    pid = figures.get("pid")
    uptime = figures.get("uptime")
    tasks = registered_in(registered)
    return WorkerProfile(
        queues=queue_names(queues),
        registered=tasks.names if tasks else (),
        slots=slots(stats),
        pid=pid if isinstance(pid, int) else None,
        uptime_s=float(uptime) if isinstance(uptime, int | float) else None,
        taken=sum(tasks_begun(stats).values()) if "total" in figures else None,
        running=tuple(held_tasks(active, Holding.ACTIVE)) if isinstance(active, list) else None,
        lasting_queues=lasting_queue_names(queues),
        pool=pool_name(stats),
        announcement=announcement(stats),
        missing_additions=tuple(sorted(missing_additions(stats))),
        broker_faults=broker_faults(stats),
        own_count=own_count(stats, tasks),
        paused_queues=paused_queue_names(queues),
        published_queues=fanout_queue_names(queues) if broker.kind is REDIS else (),
        acks_late=tasks.acks_late if tasks else {},
        has_broadcast=bool(fanout_queue_names(queues)),
    )


def _stats_of(broker: Broker, node: str, asked: Sequence[PendingCommand]) -> list[WorkerProfile]:
    """Return a profile for each process that has answered ``stats`` under a node name."""
    profiles = [_profile(broker, None, None, each, None) for each in _results_of(node, asked)]
    return list({(each.announcement.identity, each.pid): each for each in profiles}.values())


def _results_of(node: str, asked: Sequence[PendingCommand]) -> list[Mapping[str, Any]]:
    answers = (
        it for each in asked for it in (*each.repeated.get(node, ()), each.answers.get(node))
    )
    return [each for each in answers if _is_result(each)]


def _converted(answers: Mapping[str, object], kind: type[T]) -> dict[str, T]:
    """Return the answers that have a type. Any other counts as none."""
    converted = {}
    for worker, answer in answers.items():
        with suppress(msgspec.ValidationError):
            converted[worker] = msgspec.convert(answer, kind)
    return converted


def _fits_record(outline: Outline) -> bool:
    return len(json.dumps(msgspec.to_builtins(outline))) <= OUTLINE_CHARS_MAX


def _is_result(answer: object) -> TypeGuard[Mapping[str, Any]]:
    return isinstance(answer, Mapping) and "error" not in answer


def _holdings(answer: Mapping[str, Any]) -> Holdings:
    tasks = tuple(map(_open_task, answer["tasks"]))
    return Holdings(tasks=tasks, unlisted=answer["unlisted"], can_terminate=answer["can_terminate"])


def _open_task(held: Mapping[str, Any]) -> OpenTask:
    name = str(held["name"])
    shadow = str(held.get("shadow", ""))
    groups = tuple(held["groups"])
    return OpenTask(held["id"], name, held["queue"], groups, held["runs"], shadow=shadow)


def _open_celery_task(held: HeldTask) -> OpenTask:
    runs = held.holding is Holding.ACTIVE
    return OpenTask(held.uuid, held.name, held.queue, runs=runs, shadow=held.shadow)


def _celery_holdings(replies: Mapping[str, object]) -> Holdings:
    held = [task for each in Holding for task in held_tasks(replies[each], each)]
    stats = replies["stats"]
    pool = stats.get("pool") if isinstance(stats, Mapping) else None
    is_threads = isinstance(pool, Mapping) and "threads" in pool
    return Holdings(
        tasks=tuple(map(_open_celery_task, held)),
        is_current=False,
        can_terminate=not is_threads,
        runs_revoked=is_threads and any(each.holding is Holding.RESERVED for each in held),
        why_not_current=missing_additions(stats).get("cancel", ""),
    )


def _items(answer: object) -> Sequence[Any]:
    """Return the items of an answer that is a list; an error has none."""
    return answer if isinstance(answer, list) else ()
