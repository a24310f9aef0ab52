"""The remote control connection to a broker's workers, for commands, replies and echoes.

The messages are those of ``celery.app.control``: ``kombu.pidbox`` decides where they go. Laws:

* questions go to the application's control exchange in a format that it accepts; Cyme's workers
  answer in JSON (``cyme.inside.worker.control``), and others with their ``task_serializer``;
* answers are sent to our queue by its name, over the default exchange. A binding would be read by
  the application's programs too, and break them where it is written with another separator.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import partial
from itertools import count
from typing import Any
from uuid import uuid4

from kombu import Connection, Consumer, Exchange, Producer, Queue
from kombu.message import Message
from msgspec import Struct, field

from cyme.base.greenlets.cooperation import give_way
from cyme.base.text.decoding import storable
from cyme.brokers.answers import FRAGILE, QUESTIONS
from cyme.brokers.connection.calls import BLOCKED
from cyme.brokers.connection.connections import connect, leave
from cyme.brokers.connection.latency import latency_of
from cyme.brokers.connection.redis_channels import ListReader
from cyme.brokers.connection.serializers import Decode, Serialized, read, written
from cyme.models.records import Broker
from cyme.worker_protocol.commands import ALSO, ANSWER_IN, BRIEF, READS_OWN_TYPES

logger = logging.getLogger(__name__)

#: As ``celery.app.defaults`` has them: ``control_queue_ttl``, ``control_queue_expires``.
REPLY_TTL_S = 300.0
REPLY_QUEUE_EXPIRES_S = 10.0

#: After the timeout, replies that have already arrived are still read.
LAST_POLL_S = 0.001

#: Some transports check the timeout only after each of their own waits, so keep them short.
WAIT_STEP_S = 0.2

#: A poll has at most this many commands, and is urgent. A survey and a diagnosis have more.
POLL_COMMANDS_MAX = 2

#: A longer wait means that this process was suspended, so the excess does not count.
STEP_S_MAX = 1.0

#: Connecting takes at least this many round trips.
CONNECT_ROUND_TRIPS = 2
#: The answers may take this many round trips, and one for each command: workers reply one by one.
ANSWER_ROUND_TRIPS = 4

#: This many commands are remembered, because their replies may arrive late.
ASKED_MAX = 32

#: At most so many workers of one node name are asked.
NAMESAKES_MAX = 30


class PendingCommand(Struct):
    """A command and its replies so far. A command to all gets none, unless ``collects_all``.

    Attributes:
        collects_all: Whether all workers are to answer, however many there are.
        is_brief: Whether Cyme's workers shorten their answers (``cyme.inside.worker.control``).
        routes: The ways that lead to its nodes alone (``poll_routes``); without any, a broadcast.
        also: Commands for the same nodes that travel in this one's message (``batches``).
        batching: The nodes whose reply shows that they read ``also``.
        read: Turns an answer into what is kept of it.
        answers: What came back, by node name.
        repeated: The answers that a later one under the same node name has replaced.
        asked_at: When it was asked (monotonic seconds).
    """

    command: str
    arguments: Mapping[str, object]
    nodes: frozenset[str]
    is_for_all: bool = False
    collects_all: bool = False
    is_brief: bool = False
    routes: frozenset[str] = frozenset()
    is_unsent: bool = False  # because the application that serializes it is still loading
    also: Sequence[PendingCommand] | None = None
    batching: set[str] = field(default_factory=set)
    read: Callable[[object], object] | None = None
    answers: dict[str, object] = field(default_factory=dict)
    repeated: dict[str, list[object]] = field(default_factory=dict)
    asked_at: float = field(default_factory=time.monotonic)

    @property
    def is_answered(self) -> bool:
        return not self.collects_all and self.answers.keys() >= self.nodes

    def add_answer(self, node: str, answer: object) -> None:
        """Keep equal lists once, because most workers name the same thousand tasks."""
        if self.read is not None:
            answer = self.read(answer)
        last = next(reversed(self.answers.values()), None)
        self.answers[node] = last if isinstance(answer, list) and answer == last else answer


def questions(
    names: Iterable[str], nodes: Sequence[str], *, is_brief: bool = True
) -> list[PendingCommand]:
    """Return Celery's commands of these names for some workers."""
    return [
        PendingCommand(each, QUESTIONS[each], frozenset(nodes), is_brief=is_brief) for each in names
    ]


def complete_replies(asked: Sequence[PendingCommand]) -> dict[str, dict[str, object]]:
    """Return the replies by node and command, if a worker sent all; a part would mislead."""
    nodes = set.intersection(*(set(each.answers) for each in asked))
    return {node: {each.command: each.answers[node] for each in asked} for node in nodes}


def usable_replies(asked: Sequence[PendingCommand]) -> dict[str, dict[str, object]]:
    """Do as ``complete_replies``, but a plain worker may leave out the ``FRAGILE`` ones."""
    by_node = complete_replies(asked)
    needed = [each for each in asked if each.command not in FRAGILE]
    # Cyme's workers can encode every reply, so their other replies are only late.
    plain = complete_replies(needed).keys() - asked[0].batching if needed else ()
    for node in plain:
        by_node[node] = {it.command: it.answers[node] for it in asked if node in it.answers}
    return by_node


def control_exchange(broker: Broker) -> Exchange:
    """Return the exchange through which commands reach all workers."""
    name = f"{broker.options.control_exchange}.pidbox"
    return Exchange(name, type="fanout", durable=False, delivery_mode="transient")


class ReplyNames:
    """Lends names to short-lived mailboxes.

    On Redis a late answer stays in its list until that name is used again, so names are reused.
    """

    def __init__(self) -> None:
        self._id = uuid4().hex
        self._lent: set[int] = set()

    @contextmanager
    def lend(self) -> Iterator[str]:
        number = next(each for each in count() if each not in self._lent)
        self._lent.add(number)
        try:
            yield f"{self._id}.{number}"
        finally:
            self._lent.remove(number)


class Mailbox:
    """A connection that sends remote control commands and receives their replies.

    Args:
        connection: To the broker; not open yet.
        name: Makes the name of the reply queue unique.
        serialize: Serializes a question; by default in a stock format that the options accept.
        decode: Reads a reply that is not JSON; by default as far as a branch can.
    """

    def __init__(
        self,
        connection: Connection,
        broker: Broker,
        name: str,
        serialize: Callable[[object], Serialized] | None = None,
        decode: Decode | None = None,
    ) -> None:
        self.connection = connection
        options = broker.options
        self._latency = latency_of(broker)
        self._decode = decode or read
        self._serialize = serialize or partial(written, accepts=options.accepts)
        self._workers = control_exchange(broker)
        if connection.transport.driver_type == "amqp":
            # The broker may still keep the queue for a connection that was lost. On Redis the name
            # stays, so that the next connection removes answers that came too late.
            name = f"{name}.{uuid4().hex}"
            connection.transport_options.setdefault("on_blocked", self._on_blocked)
        self._replies = Queue(
            f"{name}.reply.{options.control_exchange}.pidbox",
            durable=False,
            exclusive=True,
            auto_delete=True,
            expires=REPLY_QUEUE_EXPIRES_S,
            message_ttl=REPLY_TTL_S,
        )
        self._list: ListReader | None = None  # on Redis
        self._asked: dict[str, PendingCommand] = {}
        self._is_blocked = False  # whether RabbitMQ has reported an alarm since the last echo

    def open(self) -> None:
        with self._latency.measuring(CONNECT_ROUND_TRIPS):
            connect(self.connection)
        channel = self.connection.default_channel
        self._producer = Producer(channel, auto_declare=False)
        self._replies = self._replies(channel)
        self._workers(channel).declare()
        if self.connection.transport.driver_type == "redis":
            # A list needs no declaration, which would cost a command for each step of priority.
            self._list = ListReader(channel, self._replies.name, self._take)
            return
        self._replies.queue_declare()
        self._consumer = Consumer(
            channel,
            [self._replies],
            no_ack=True,
            auto_declare=False,
            on_message=self._take,
            on_decode_error=lambda message, _: self._take(message),
        )
        with self._latency.measuring():
            self._consumer.consume()

    @property
    def channel(self) -> Any:
        """The channel of an open mailbox. On Redis, another one would keep a socket of its own."""
        return self._replies.channel

    def close(self, timeout_s: float) -> None:
        """Disconnect, and leave nothing behind where the broker still answers."""
        if self._list is not None:
            self._list.close()
            leave(self.connection, timeout_s, self._list.delete)
            return
        # RabbitMQ deletes the exclusive queue itself. Doing it here makes py-amqp log a warning.
        stays = self._replies.is_bound and self.connection.transport.driver_type != "amqp"
        leave(self.connection, timeout_s, self._replies.delete if stays else None)

    def catch_up(self) -> None:
        """Free the socket of an earlier wait on Redis, so that a command needs no second one."""
        if self._list is not None:
            self._list.catch_up()

    def ask(self, commands: Sequence[PendingCommand], timeout_s: float, wait_s: float) -> None:
        """Send commands, and collect replies until all have arrived or the time is up.

        Args:
            timeout_s: How long the answers may take, in seconds in which this process runs.
            wait_s: How long the echo may take, not less.

        Raises:
            TimeoutError: The broker did not return the echo.
        """
        self.catch_up()
        echo = PendingCommand("echo", {}, frozenset({"echo"}))
        asked = {uuid4().hex: pending for pending in (*commands, echo)}
        self._asked = dict([*self._asked.items(), *asked.items()][-ASKED_MAX:])
        if self._list is None:
            self._send(asked, echo)
        else:
            with self._latency.measuring(), self.channel.pipelined():
                self._send(asked, echo)
        # The time on the wire does not count.
        waited_s = -(ANSWER_ROUND_TRIPS + len(commands)) * self._latency.round_trip_s
        while not all(pending.is_answered for pending in asked.values()):
            left_s = (timeout_s if echo.is_answered else wait_s) - waited_s
            began = time.monotonic()
            try:
                self._receive(commands, left_s)
            except TimeoutError:
                # The wait may have ended late, with the reply already there.
                if left_s <= 0:
                    break
            waited_s += min(time.monotonic() - began, STEP_S_MAX)
        # Answers may be large, as those of a thousand workers are.
        self._asked = {
            each: command for each, command in self._asked.items() if not command.is_answered
        }
        if not echo.is_answered:
            silence = "it accepts messages and delivers none"
            raise TimeoutError(BLOCKED if self._is_blocked else silence)
        self._is_blocked = False

    def _send(self, asked: Mapping[str, PendingCommand], echo: PendingCommand) -> None:
        for ticket, pending in asked.items():
            if pending is echo:
                self._publish(written({"echo": True}, ("json",)), "", self._replies.name, ticket)
            elif pending.nodes or pending.is_for_all:
                self._send_command(ticket, pending)

    def _receive(self, commands: Sequence[PendingCommand], left_s: float) -> None:
        timeout_s = max(min(left_s, WAIT_STEP_S), LAST_POLL_S)
        if self._list is None:
            self.connection.drain_events(timeout=timeout_s)
            if len(commands) > POLL_COMMANDS_MAX:  # a socket that is never empty does not wait
                give_way()
            return
        # A single worker replies one by one, so a read of several replies would find nothing.
        expects_many = any(
            it.collects_all or len(it.nodes) - len(it.answers) > 1 for it in commands
        )
        if len(commands) > POLL_COMMANDS_MAX:
            self._list.let_gather(timeout_s)
            expects_many = True
        self._list.read(timeout_s, left_s, expects_many=expects_many)

    def _on_blocked(self, _reason: str) -> None:
        self._is_blocked = True

    def _send_command(self, ticket: str, pending: PendingCommand) -> None:
        # A destination that is empty would mean all workers of the broker.
        body: dict[str, object] = {
            "method": pending.command,
            "arguments": dict(pending.arguments),
            "destination": None if pending.is_for_all else sorted(pending.nodes),
            "pattern": None,
            "matcher": None,
            "ticket": ticket,
            "reply_to": None
            if pending.is_for_all and not pending.collects_all
            else {"exchange": "", "routing_key": self._replies.name},
            ANSWER_IN: "json",
            BRIEF: pending.is_brief,
            READS_OWN_TYPES: True,
        }
        if pending.also is not None:
            body[ALSO] = [[each.command, dict(each.arguments)] for each in pending.also]
        message = self._serialize(body)
        routes = sorted(pending.routes)
        if routes and self.connection.transport.driver_type == "amqp":
            self._publish(message, "", routes[0], ticket, BCC=routes[1:])
        else:
            for route in routes or [""]:
                self._publish(message, self._workers.name, route, ticket)

    def _publish(
        self, message: Serialized, exchange: str, routing_key: str, ticket: str, **headers: object
    ) -> None:
        self._producer.publish(
            message.body,
            exchange=exchange,
            routing_key=routing_key,
            delivery_mode="transient",
            headers={"clock": 0, "expires": 0, "ticket": ticket, **headers},
            retry=False,
            content_type=message.content_type,
            content_encoding=message.content_encoding,
        )

    def _take(self, message: Message) -> None:
        pending = self._asked.get(message.headers.get("ticket", ""))
        if pending is not None and isinstance(body := self._body_of(message), dict):
            nodes = body.keys() if pending.collects_all else body.keys() & pending.nodes
            for node in nodes & pending.answers.keys():
                earlier = pending.repeated.get(node, [])
                pending.repeated[node] = [*earlier, pending.answers[node]][-NAMESAKES_MAX:]
            for node in nodes:
                pending.add_answer(node, body[node])
            if isinstance(further := body.get(ALSO), list):
                pending.batching |= nodes
                for each, answer in zip(pending.also or (), further, strict=False):
                    for node in nodes:
                        each.add_answer(node, answer)

    def _body_of(self, message: Message) -> object:
        if message.errors:
            logger.warning("the answer of a worker is refused: %s", message.errors[0][1])
            return None
        data = (
            message.body.encode() if isinstance(message.body, str) else bytes(message.body or b"")
        )
        serialized = Serialized(data, message.content_type, message.content_encoding)
        try:
            if message.content_type == "application/json":
                return read(serialized)
            return storable(self._decode(serialized))
        except ValueError as exc:
            logger.warning(
                "a worker answers in %s, which cannot be read: %s", message.content_type, exc
            )
            return None
