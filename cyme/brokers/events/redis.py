"""The events of workers on Redis and Valkey: a subscription, on a connection of its own.

Redis sends a subscriber whatever comes and counts nothing. So what comes is always taken from
the connection and cut into messages, which is cheap; as many of them become events as the turns
allow, and the oldest of the others are left out and counted. Should even that be too slow, Redis
drops the connection by itself (``client-output-buffer-limit pubsub``) and loses no more than the
events.
"""

from __future__ import annotations

import ssl
from collections import deque
from contextlib import suppress
from typing import Any, Final

import redis

from cyme.brokers.connection.connections import LEAVE_S, connection_to, leave, open_channel
from cyme.brokers.events.decoding import Intake
from cyme.brokers.events.redis_protocol import Replies
from cyme.brokers.events.time_slices import TimeSlices
from cyme.models.records import Broker

WRITE_TIMEOUT_S: Final = 2.0

#: After so long a silence Redis is asked for a sign of life, and given as long again, in seconds.
SILENCE_S: Final = 10.0

#: The bytes of messages that wait for their turn; where there are more the oldest go.
WAITING_BYTES_MAX: Final = 4 * 1024 * 1024

RECEIVED_BYTES_MAX: Final = 64 * 1024

#: So much of a turn goes at most to what comes; the rest is for what waits.
RECEIVING_PART: Final = 0.5

_MESSAGE: Final = b"pmessage"
_MESSAGE_ELEMENTS: Final = 4


class RedisSubscription:
    """Where the events of one Redis database come from: a subscription.

    All methods may raise whatever went wrong; after ``close`` it can be opened again.
    """

    def __init__(self, broker: Broker, name: str, intake: Intake, turns: TimeSlices) -> None:
        self._broker = broker
        self._name = name
        self._intake = intake
        self._turns = turns
        self._connection: Any = None
        self._replies = Replies()
        self._waiting: deque[bytes] = deque()
        self._waiting_bytes = 0
        self._is_asked = False

    def open(self) -> None:
        line = connection_to(self._broker, self._name)
        try:
            # kombu knows where the server is, how to log in, and what workers call their topics.
            channel = open_channel(line)
            self._connection = channel.pool.make_connection()
            self._connection.connect()
            self._speak_resp2()
            exchange = self._broker.options.event_exchange
            topic = f"{channel.global_keyprefix}{channel.keyprefix_fanout}{exchange}"
        finally:
            leave(line, LEAVE_S)
        # Without `fanout_patterns` workers publish to the second one.
        self._connection.send_command("PSUBSCRIBE", f"{topic}/*", topic)

    def turn(self) -> bool:
        """Wait for messages, take what the turns allow, and return whether more wait."""
        self._turns.wait()
        received = b"" if self._waiting else self._receive(SILENCE_S)
        with self._turns.turn() as ends_at:
            self._sort(received)
            self._empty_socket(self._turns.part(ends_at, RECEIVING_PART))
            self._empty_waiting(ends_at)
        return bool(self._waiting)

    def close(self) -> None:
        self._intake.shed(len(self._waiting))
        self._waiting.clear()
        self._waiting_bytes = 0
        self._replies = Replies()
        self._is_asked = False
        connection, self._connection = self._connection, None
        if connection is not None:
            connection.disconnect()

    def _speak_resp2(self) -> None:
        """Have the server use the protocol that ``Replies`` reads, whatever the client chose."""
        self._connection.send_command("HELLO", "2")
        # Servers that do not know the command know no other protocol.
        with suppress(redis.ResponseError):
            self._connection.read_response()

    # --- what comes -----------------------------------------------------------------------------

    def _receive(self, timeout_s: float) -> bytes:
        """Return what comes within the time, nothing if nothing does."""
        sock = self._connection._sock  # noqa: SLF001 - as kombu does; there is no other way to it
        sock.settimeout(timeout_s)
        try:
            data: bytes = sock.recv(RECEIVED_BYTES_MAX)
        except (BlockingIOError, ssl.SSLWantReadError):
            return b""
        except TimeoutError:
            self._ask_for_life(sock)
            return b""
        if not data:
            raise ConnectionError("it closed the connection")
        self._is_asked = False
        return data

    def _ask_for_life(self, sock: Any) -> None:
        if self._is_asked:
            raise TimeoutError(f"it has been silent for {2 * SILENCE_S:g} s")
        self._is_asked = True
        sock.settimeout(WRITE_TIMEOUT_S)
        sock.sendall(b"PING\r\n")

    def _empty_socket(self, until: float) -> None:
        while not self._turns.is_over(until):
            data = self._receive(0.0)
            if not data:
                return
            self._sort(data)

    def _sort(self, data: bytes) -> None:
        """Put messages into the row of those that wait; the oldest go where there are too many."""
        for reply in self._replies.take(data):
            if len(reply) == _MESSAGE_ELEMENTS and reply[0] == _MESSAGE:
                self._waiting.append(reply[-1])
                self._waiting_bytes += len(reply[-1])
        shed = 0
        while self._waiting_bytes > WAITING_BYTES_MAX:
            self._waiting_bytes -= len(self._waiting.popleft())
            shed += 1
        self._intake.shed(shed)

    def _empty_waiting(self, ends_at: float) -> None:
        while self._waiting:
            data = self._waiting.popleft()
            self._waiting_bytes -= len(data)
            self._intake.envelope(data)
            if self._turns.is_over(ends_at):
                return
