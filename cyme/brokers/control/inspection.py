"""Asks workers what they do, all in one broadcast: the port ``Inspections`` over kombu.

Each inspection has a connection of its own. The polls of the same broker may wait for a worker that
is silent, and a diagnosis must not wait for them.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from math import inf
from typing import Any, TypeVar
from weakref import WeakValueDictionary

import gevent
import redis
from gevent.lock import BoundedSemaphore
from kombu import Connection

from cyme.base.greenlets.cooperation import cooperatively
from cyme.brokers.answers import QUESTIONS, answer_of, task_list
from cyme.brokers.connection.calls import BLOCKED, HANG_S, answering
from cyme.brokers.connection.connections import CLOSE_TIMEOUT_S, connection_to, temporary_connection
from cyme.brokers.connection.latency import latency_of
from cyme.brokers.connection.serializers import (
    DecoderOf,
    Serialize,
    Serialized,
    by_stock_serializer,
    no_decoder,
)
from cyme.brokers.control.batches import Batches
from cyme.brokers.control.mailbox import (
    Mailbox,
    PendingCommand,
    ReplyNames,
    complete_replies,
    questions,
    usable_replies,
)
from cyme.brokers.control.readiness import is_ready
from cyme.brokers.control.result_backends import backend_fault
from cyme.brokers.control.servers import server_in, server_of
from cyme.brokers.control.sessions import fetch_refusal
from cyme.brokers.control.settings import SETTINGS_QUESTIONS, settings_of
from cyme.brokers.control.signs import swapped
from cyme.brokers.control.stored_results import stored_results
from cyme.brokers.control.strays import strays
from cyme.brokers.control.unacknowledged import delivered_ids, unacknowledged
from cyme.errors import BrokerUnavailable, CymeError, FailureKind
from cyme.models.inspection import (
    Failure,
    Holding,
    Inspection,
    RedisInfo,
    StoredResults,
    StrayQueue,
    StraySearch,
    WorkerAnswer,
    WorkerSettings,
)
from cyme.models.records import Broker
from cyme.models.stacks import FRAMES_MAX, StackFrame
from cyme.values import replace
from cyme.worker_protocol.commands import STACK_COMMAND
from cyme.worker_protocol.rabbitmq import version_of

T = TypeVar("T")

#: A diagnosis asks everything at once. To need only one connection, each question waits this long
#: for its turn, and the search for strays first lets the others begin. Both in seconds.
INSPECTIONS_BEGIN_WAIT_S = 0.02
GIVE_WAY_S = 0.2

#: It waits this long for an application that has to serialize its commands, in seconds.
SERIALIZER_TIMEOUT_S = 1.5


class CeleryInspections:
    """The ``Inspections`` port."""

    def __init__(
        self,
        branch_id: str,
        serialize: Serialize = by_stock_serializer,
        decoder_of: DecoderOf = no_decoder,
        batches: Batches | None = None,
    ) -> None:
        self._serialize = serialize
        self._decoder_of = decoder_of
        self._name = f"cyme-{branch_id}-why"
        self._reply_names = ReplyNames()
        self._batches = batches or Batches()
        self._turns: WeakValueDictionary[str, Any] = WeakValueDictionary()  # by URL

    def inspect(self, broker: Broker, nodes: Sequence[str], *, timeout_s: float) -> Inspection:
        asked = questions(QUESTIONS, nodes)
        for each in asked:
            if each.command in tuple(Holding):  # a reply is many times as large as its tasks
                each.read = partial(task_list, holding=Holding(each.command))
        try:
            inspection = self._ask(broker, asked, _of_broker, timeout_s)
        except CymeError as exc:
            return Inspection(failure=Failure.of(exc))
        workers = _answers(usable_replies(asked))
        is_loading = asked[0].is_unsent
        return replace(inspection or Inspection(), workers=workers, is_loading=is_loading)

    def delivered(self, broker: Broker, *, timeout_s: float) -> frozenset[str] | None:
        if not broker.kind.has_sessions:  # RabbitMQ takes them back when a connection ends
            return frozenset()
        with (
            suppress(CymeError),
            temporary_connection(broker, self._name) as connection,
            answering(broker, timeout_s),
        ):
            return delivered_ids(connection)
        return None

    def allowance_s(self, broker: Broker) -> float:
        return latency_of(broker).allowance_s

    def reserved(
        self, broker: Broker, nodes: Sequence[str], *, with_rate_limits: bool, timeout_s: float
    ) -> Mapping[str, WorkerAnswer]:
        asked = questions(("reserved", "registered") if with_rate_limits else ("reserved",), nodes)
        with suppress(CymeError):
            self._ask(broker, asked, None, timeout_s)
        return _answers(complete_replies(asked))

    def settings(
        self, broker: Broker, nodes: Sequence[str], *, timeout_s: float
    ) -> Mapping[str, WorkerSettings]:
        asked = [PendingCommand(*each, frozenset(nodes)) for each in SETTINGS_QUESTIONS.items()]
        with suppress(CymeError):
            self._ask(broker, asked, None, timeout_s)
        by_node = complete_replies(asked)
        return {node: settings_of(replies) for node, replies in cooperatively(by_node.items())}

    def stored_results(self, broker: Broker, *, timeout_s: float) -> StoredResults | None:
        if broker.kind.is_in_memory:
            with (
                suppress(CymeError),
                temporary_connection(broker, self._name) as connection,
                answering(broker, timeout_s),
            ):
                return stored_results(connection)
        return None

    def stack(
        self, broker: Broker, node: str, uuid: str, *, timeout_s: float
    ) -> Sequence[StackFrame]:
        command = PendingCommand(STACK_COMMAND, {"task_id": uuid}, frozenset({node}))
        with suppress(CymeError):
            self._ask(broker, [command], None, timeout_s)
        frames = command.answers.get(node)
        return [
            StackFrame(function=str(function), file=str(file), line=int(line))
            for function, file, line in (frames if isinstance(frames, list) else ())[:FRAMES_MAX]
        ]

    def _ask(
        self,
        broker: Broker,
        commands: Sequence[PendingCommand],
        then: Callable[[Connection], T] | None,
        timeout_s: float,
    ) -> T | None:
        """Ask workers, all at a time, and then do something with any connection."""
        decoder_of = self._decoder_of if commands and commands[0].nodes else no_decoder
        if not is_ready(broker, self._serialize, SERIALIZER_TIMEOUT_S, decoder_of):
            for each in commands:  # only the broker can be asked
                each.is_unsent = True
            commands = []
        decode = decoder_of(broker) if commands else None

        def serialize(body: object) -> Serialized:
            return self._serialize(body, broker)

        connection = connection_to(broker, self._name)
        if connection.transport.driver_type == "amqp":
            connection.transport_options["on_blocked"] = _refuse
        with self._in_turn(broker), self._reply_names.lend() as name:
            deadline = time.monotonic() + timeout_s
            mailbox = Mailbox(connection, broker, name, serialize, decode)
            try:
                with answering(broker, timeout_s + HANG_S):
                    mailbox.open()
                # What the distance has cost so far is not taken from the workers' time.
                left_s = deadline + self.allowance_s(broker) - time.monotonic()
                left_s = min(max(0.0, left_s), timeout_s)
                with answering(broker, left_s + HANG_S):
                    self._batches.ask(mailbox, commands, left_s, left_s)
                if then is None:
                    return None
                # A silent worker uses up that time, which is not the broker's fault.
                with answering(broker, timeout_s):
                    mailbox.catch_up()
                    return then(connection)
            finally:
                mailbox.close(CLOSE_TIMEOUT_S)

    @contextmanager
    def _in_turn(self, broker: Broker) -> Iterator[None]:
        turn = self._turns.setdefault(broker.url, BoundedSemaphore())
        has_turn = turn.acquire(timeout=GIVE_WAY_S)
        try:
            yield
        finally:
            if has_turn:
                turn.release()

    def strays(
        self, broker: Broker, search: StraySearch, *, timeout_s: float
    ) -> Sequence[StrayQueue]:
        stray_queues: list[StrayQueue] = []
        gevent.sleep(INSPECTIONS_BEGIN_WAIT_S)
        # Return a partial result after a timeout, or if the user lacks permission.
        with (
            self._in_turn(broker),
            suppress(CymeError),
            temporary_connection(broker, self._name) as connection,
            answering(broker, timeout_s),
        ):
            stray_queues.extend(strays(connection, broker, self._name, search))
        return stray_queues

    def swap_signs(
        self, broker: Broker, own: Sequence[str], wanted: Sequence[str], *, timeout_s: float
    ) -> Sequence[str]:
        present_signs: list[str] = []
        with (
            suppress(CymeError),
            temporary_connection(broker, self._name) as connection,
            answering(broker, timeout_s),
        ):
            present_signs.extend(swapped(connection, own, wanted))
        return present_signs

    def backend_fault(self, url: str, *, timeout_s: float) -> Failure | None:
        return backend_fault(url, timeout_s)

    def fetch_refusal(self, broker: Broker, *, timeout_s: float) -> str:
        if broker.kind.has_sessions:
            with (
                suppress(CymeError),
                temporary_connection(broker, self._name) as connection,
                answering(broker, timeout_s),
            ):
                return fetch_refusal(connection)
        return ""


def _of_broker(connection: Connection) -> Inspection:
    """Return the facts that the broker reports about itself."""
    if connection.transport.driver_type == "amqp":
        server = server_of(connection, None)
        return Inspection(rabbitmq_version=version_of(connection.connection), server=server)
    held = unacknowledged(connection)
    figures = _redis_info(connection)
    return Inspection(unacknowledged=held, redis=figures, server=figures.server)


def _redis_info(connection: Connection) -> RedisInfo:
    if connection.transport.driver_type != "redis":
        return RedisInfo()
    try:
        info: Any = redis.Redis(connection_pool=connection.default_channel.pool).info("all")
    except redis.ResponseError:  # this user may not ask
        return RedisInfo()
    # Redis 7 counts the keys that it has loaded. A replica may have got its keys from a primary.
    was_empty = info.get("rdb_last_load_keys_loaded") == 0 and not info.get("aof_enabled")
    is_first = info.get("second_repl_offset", -1) < 0
    return RedisInfo(
        server=server_in(info),
        evicted=info.get("evicted_keys", 0),
        policy=info.get("maxmemory_policy", ""),
        used_part=info.get("used_memory", 0) / (info.get("maxmemory") or inf),
        empty_start_s=info.get("uptime_in_seconds") if was_empty and is_first else None,
        flushes=sum(
            info.get(f"cmdstat_{it}", {}).get("calls", 0) for it in ("flushdb", "flushall")
        ),
        used_bytes=info.get("used_memory", 0),
        max_bytes=info.get("maxmemory", 0),
        machine_bytes=info.get("total_system_memory", 0),
    )


def _answers(by_node: Mapping[str, Mapping[str, object]]) -> dict[str, WorkerAnswer]:
    return {node: answer_of(replies) for node, replies in cooperatively(by_node.items())}


def _refuse(_reason: str) -> None:
    raise BrokerUnavailable(BLOCKED, reason=BLOCKED, kind=FailureKind.ALARM)
