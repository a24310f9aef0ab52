"""Receives events on Redis and Valkey, through a subscription on its own connection.

Redis sends a subscriber every message and counts no losses. So the branch always reads the socket
into its own backlog (``intake``), which is cheap. If even that is too slow, Redis closes the
connection (``client-output-buffer-limit pubsub``), and only events are lost.
"""

from __future__ import annotations

import ssl
from contextlib import suppress
from typing import Any, Final

import redis

from cyme.brokers.connection.connections import CLOSE_TIMEOUT_S, connection_to, leave, open_channel
from cyme.brokers.events.decoding import ENVELOPE
from cyme.brokers.events.intake import FINISH_S, Intake
from cyme.brokers.events.redis_protocol import Replies
from cyme.brokers.events.time_slices import TimeSlices
from cyme.models.records import Broker

WRITE_TIMEOUT_S: Final = 2.0

#: After this many seconds of silence the branch pings Redis, and waits as long for the answer.
PING_AFTER_S: Final = 10.0

RECEIVED_BYTES_MAX: Final = 64 * 1024

#: If the connection ends after this many bytes without a pause, Redis had more that it has dropped.
FLOOD_BYTES: Final = 128 * 1024


class RedisSubscription:
    """The event source for one Redis database: a subscription.

    Any method may raise any exception. The source can be opened again after ``close``.
    """

    def __init__(self, broker: Broker, name: str, intake: Intake, slices: TimeSlices) -> None:
        self._broker = broker
        self._name = name
        self._intake = intake
        self._slices = slices
        self._connection: Any = None
        self._replies = Replies()
        self._unbroken_bytes = 0  # since the socket was last empty
        self._is_asked = False

    def open(self) -> None:
        line = connection_to(self._broker, self._name)
        try:
            # kombu knows where the server is, how to log in, and what workers call their topics.
            channel = open_channel(line)
            channel.pool.disconnect()  # the server may have room for only one connection
            self._connection = channel.pool.make_connection()
            self._connection.connect()
            self._speak_resp2()
            exchange = self._broker.options.event_exchange
            topic = f"{channel.global_keyprefix}{channel.keyprefix_fanout}{exchange}"
        finally:
            leave(line, CLOSE_TIMEOUT_S)
        # Without `fanout_patterns` workers publish to the second one.
        self._connection.send_command("PSUBSCRIBE", f"{topic}/*", topic)
        while not (data := self._receive(PING_AFTER_S)):
            pass  # it raises after a second silence
        self._sort(data)  # the confirmation, or a refusal

    def receive(self) -> bool:
        """Wait for messages, process them for one time slice, and return whether more wait."""
        self._slices.wait()
        data = self._receive(0.0 if self._intake.has_backlog else PING_AFTER_S)
        with self._slices.take() as ends_at:
            while data:
                self._sort(data)
                if self._slices.is_over(ends_at):
                    break
                data = self._receive(0.0)
        self._intake.work(self._slices, has_unread=bool(data))
        return self._intake.has_backlog

    def close(self) -> None:
        self._unbroken_bytes = 0
        self._replies = Replies()
        self._is_asked = False
        connection = self._connection
        self._connection = None
        if connection is not None:
            connection.disconnect()

    def _speak_resp2(self) -> None:
        """Switch the server to the protocol that ``Replies`` reads, whatever the client chose."""
        self._connection.send_command("HELLO", "2")
        # Servers that do not know the command know no other protocol.
        with suppress(redis.ResponseError):
            self._connection.read_response()

    # --- receiving ------------------------------------------------------------------------------

    def _receive(self, timeout_s: float) -> bytes:
        """Return the bytes that arrive within the timeout; empty if none do."""
        sock = self._connection._sock  # noqa: SLF001 - as kombu does; there is no public accessor
        sock.settimeout(timeout_s)
        try:
            data: bytes = sock.recv(RECEIVED_BYTES_MAX)
        except (BlockingIOError, ssl.SSLWantReadError):
            self._unbroken_bytes = 0
            return b""
        except TimeoutError:
            self._ask_for_life(sock)
            return b""
        if not data:
            if self._unbroken_bytes > FLOOD_BYTES:
                self._intake.finish(self._slices, FINISH_S, missed=1)  # Redis gives no number
            raise ConnectionError("it closed the connection")
        self._unbroken_bytes += len(data)
        self._is_asked = False
        return data

    def _ask_for_life(self, sock: Any) -> None:
        if self._is_asked:
            raise TimeoutError(f"it has been silent for {2 * PING_AFTER_S:g} s")
        self._is_asked = True
        sock.settimeout(WRITE_TIMEOUT_S)
        sock.sendall(b"PING\r\n")

    def _sort(self, data: bytes) -> None:
        if messages := self._replies.messages_in(data):
            self._intake.put(messages, ENVELOPE)
