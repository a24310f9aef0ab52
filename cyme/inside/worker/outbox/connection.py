"""A sender's connection to RabbitMQ or Redis, on which each wait has a deadline."""

from __future__ import annotations

import socket
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from typing import Any

from amqp import spec
from amqp.exceptions import AccessRefused, NotFound, PreconditionFailed

from cyme.inside.private_connections import connect, connection_beside_consumer, drop
from cyme.worker_protocol.rabbitmq import is_absent

OUTBOX_CONNECT_TIMEOUT_S = 5.0
#: The broker has this long for an answer, in seconds. It is long, because a Redis that stands still
#: later counts each abandoned connection against ``maxclients``.
OUTBOX_ANSWER_TIMEOUT_S = 30.0
#: The same while RabbitMQ blocks the connection.
BLOCKED_TIMEOUT_S = 900.0
#: No proxy drops a connection in silence that was in use so many seconds ago.
KNOWN_TO_WORK_S = 3.0


class BrokerRoute:
    """The part of a ``Route`` that owns the connection.

    Attributes:
        channel: The channel of an open route.
    """

    #: Proxies close idle connections after a minute or more, and some tell neither side.
    idle_s = 30.0

    def __init__(self, app: Any) -> None:
        self.app = app
        self.is_blocked = False
        self.connection: Any = None
        self.channel: Any = None
        self._refusals: tuple[type[Exception], ...] = ()
        self._has_failed = False

    @property
    def is_amqp(self) -> bool:
        return bool(self.connection.transport.driver_type == "amqp")

    def open(self) -> None:
        connection = self.connection = self._new_connection()
        self._refusals = connection.channel_errors
        connect(connection)
        if self.is_amqp:
            client = connection.connection
            client.sock.settimeout(OUTBOX_ANSWER_TIMEOUT_S)
            client.on_blocked = self._on_blocked
            client.on_unblocked = self._on_unblocked
            if self._has_failed:
                self._wait_for_end_of_alarm()
        self.channel = connection.default_channel

    def is_refusal(self, error: Exception) -> bool:
        is_node_down = isinstance(error, NotFound) and not is_absent(error)
        return isinstance(error, self._refusals) and not is_node_down

    def close(self, *, has_failed: bool) -> None:
        connection = self.connection
        self.connection = self.channel = None
        self.is_blocked = False
        self._has_failed = has_failed
        if connection is None:
            return
        if not has_failed:
            with suppress(Exception):  # the connection is dropped in any case
                connection.release()
        drop(connection)

    def await_answer(self, read: Callable[[], object]) -> None:
        """Call a function that reads from RabbitMQ. Only an alarm excuses its timeouts."""
        deadline = time.monotonic() + BLOCKED_TIMEOUT_S
        while True:
            try:
                read()
            except socket.timeout:  # noqa: UP041 - before Python 3.10 it is no TimeoutError
                if not self.is_blocked or time.monotonic() > deadline:
                    raise
            else:
                return

    def _new_connection(self) -> Any:
        options = {
            # Confirms are awaited here, where an alarm is known.
            "confirm_publish": False,
            "socket_connect_timeout": OUTBOX_CONNECT_TIMEOUT_S,
            "socket_timeout": OUTBOX_ANSWER_TIMEOUT_S,
            # The addition ``connections`` shares no connection with a channel of other options.
            "cyme_outbox": True,
        }
        return connection_beside_consumer(
            self.app,
            connect_timeout=OUTBOX_CONNECT_TIMEOUT_S,
            heartbeat=0,
            transport_options=options,
        )

    def _wait_for_end_of_alarm(self) -> None:
        """Publish an empty message to no queue.

        RabbitMQ announces an alarm only to a connection that publishes. A large message would not
        fit into the socket then, so its write would fail before the announcement is read.
        """
        confirms = Confirms(self)
        with suppress(AccessRefused):  # a broker that answers has no alarm
            confirms.publish([lambda it: it.basic_publish(it.prepare_message(b""), "", "")])
        confirms.close()

    def _on_blocked(self, _reason: str) -> None:
        self.is_blocked = True

    def _on_unblocked(self) -> None:
        self.is_blocked = False


class TooLarge(Exception):
    """RabbitMQ has refused a message for its size. It may have taken the ones before it."""


class Routing:
    """Waits until RabbitMQ has passed the messages of a route's channel on to their queues.

    A confirm would also wait for each of those queues, and another monitor's may be on a node that
    stands still. A channel does its commands in order, so the answer to a later one is enough.
    """

    def __init__(self, route: BrokerRoute) -> None:
        self._route = route
        self._answered_at = time.monotonic()

    def is_known_to_work(self) -> bool:
        """Return whether the connection has worked until now. Raises if it has been closed."""
        with suppress(socket.timeout):
            self._route.connection.drain_events(timeout=0)
        return time.monotonic() - self._answered_at < KNOWN_TO_WORK_S

    @contextmanager
    def awaited(self) -> Iterator[None]:
        """Wait for the messages of a block. py-amqp raises if the broker refuses one."""
        channel = self._route.channel
        try:
            yield
            # The arguments are the size, the count and "global". They change nothing.
            channel.send_method(spec.Basic.Qos, "lBb", (0, 0, False))
            self._route.await_answer(
                partial(channel.wait, spec.Basic.QosOk, timeout=OUTBOX_ANSWER_TIMEOUT_S)
            )
        except PreconditionFailed as exc:  # py-amqp has opened the channel again
            raise TooLarge from exc
        self._answered_at = time.monotonic()


class Confirms:
    """Publishes with confirms, on a channel of RabbitMQ that does nothing else."""

    def __init__(self, route: BrokerRoute) -> None:
        self._route = route
        self._rejected: set[int] = set()
        self._open_channel()

    def _open_channel(self) -> None:
        self._count = 0
        self._unconfirmed: set[int] = set()
        self._channel = self._route.connection.channel()
        self._channel.confirm_select()
        self._channel.events["basic_ack"].add(self._on_ack)
        self._channel.events["basic_nack"].add(self._on_nack)

    def close(self) -> None:
        self._channel.close()

    def publish(self, publishes: Sequence[Callable[[Any], object]]) -> list[bool]:
        """Pass the channel to functions that each publish a message; return which were accepted.

        py-amqp raises if the broker refuses a message, or has no queue for a mandatory one.
        """
        first = self._count + 1
        self._rejected = set()
        try:
            for publish in publishes:
                self._count += 1
                self._unconfirmed.add(self._count)
                publish(self._channel)
            self._wait()
        except PreconditionFailed as exc:
            self.close()
            self._open_channel()
            raise TooLarge from exc
        return [tag not in self._rejected for tag in range(first, self._count + 1)]

    def _wait(self) -> None:
        read = partial(self._route.connection.drain_events, timeout=OUTBOX_ANSWER_TIMEOUT_S)
        while self._unconfirmed:
            self._route.await_answer(read)

    def _on_ack(self, tag: int, multiple: bool) -> None:
        self._unconfirmed -= self._tags(tag, multiple)

    def _on_nack(self, tag: int, multiple: bool) -> None:
        self._rejected |= self._tags(tag, multiple)
        self._unconfirmed -= self._rejected

    def _tags(self, tag: int, multiple: bool) -> set[int]:
        return {each for each in self._unconfirmed if each <= tag} if multiple else {tag}
