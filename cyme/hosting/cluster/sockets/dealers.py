"""DEALER sockets: the calling ends of connections to the ROUTER sockets of other branches.

A message waits only briefly for its connection. ZeroMQ would keep it until the peer returns, even
an hour later, and the peer would then perform a call whose caller has given up.
"""

from __future__ import annotations

import hashlib
import logging
import secrets
import time
from collections import deque
from collections.abc import Callable, Sequence
from functools import partial
from math import inf

import zmq

from cyme.base.greenlets.rate_limit import RateLimit
from cyme.hosting.cluster.sockets.channel import (
    CONNECT_TIMEOUT_S,
    HANDSHAKE_S,
    Context,
    Socket,
    SocketChannel,
    Take,
    Traffic,
    connect,
    new_socket,
)
from cyme.hosting.cluster.sockets.curve import Keys
from cyme.hosting.cluster.sockets.endpoints import Addresses, parsed

logger = logging.getLogger(__name__)

#: The most open connections. An answer returns over the connection of its request, so this must
#: exceed the number of branches that are called at once.
DEALERS_MAX = 256
#: A connection that was idle for this many seconds is closed.
CONNECTION_IDLE_S_MAX = 60.0
#: So is one that could not send for this long, because ZeroMQ may have given it up. The next
#: message opens a new one. A monitor would know sooner, but needs two more sockets for each.
BLOCKED_S_MAX = CONNECT_TIMEOUT_S + HANDSHAKE_S

#: The limits of the messages that wait for one connection: seconds, number and bytes.
QUEUED_MESSAGE_TTL_S = 3.0
WAITING_MAX = 64
WAITING_BYTES_MAX = 2 * 1024 * 1024

#: The seconds that an evicted connection has to send its pending messages.
_LINGER_S = 1.0
#: The timeout for the greenlets of closed connections, which normally end at once.
_END_S = 1.0
_WARN_PERIOD_S = 60.0

#: Called with the endpoint of a connection and a message that arrived on it.
TakeDirected = Callable[[str, Sequence[bytes]], None]


class Dealer(SocketChannel):
    """A connection to the ROUTER socket at one endpoint."""

    def __init__(self, socket: Socket, take: Take, traffic: Traffic) -> None:
        # Queue messages only while connected, so that no stale ones are sent after a reconnect.
        socket.immediate = True
        self._take_answer = take
        self._target: str | None = None
        self._waiting: deque[tuple[float, Sequence[bytes]]] = deque()
        self._waiting_bytes = 0
        super().__init__(
            socket, self._took, traffic=traffic, name="a DEALER", on_change=self._send_waiting
        )
        self.used_at = time.monotonic()
        self.blocked_since = inf

    def aim(self, target: str | None) -> None:
        """Connect to a numeric endpoint in place of the previous one; None changes nothing."""
        if target is None or target == self._target:
            return
        if self._target is not None:
            self._socket.disconnect(self._target)
        self._target = target
        connect(self._socket, target)

    def send(self, frames: Sequence[bytes]) -> bool:
        is_sent = super().send(frames)
        self.blocked_since = inf if is_sent else min(self.blocked_since, time.monotonic())
        return is_sent

    def send_soon(self, frames: Sequence[bytes]) -> None:
        """Send a message as soon as the connection is established."""
        self.used_at = time.monotonic()
        self._send_waiting()
        if not self._waiting and self.send(frames):
            return
        self._waiting.append((self.used_at + QUEUED_MESSAGE_TTL_S, frames))
        self._waiting_bytes += _size(frames)
        while len(self._waiting) > WAITING_MAX or self._waiting_bytes > WAITING_BYTES_MAX:
            self._next_waiting()
            self._traffic.dropped += 1

    def expire(self, now: float) -> None:
        while self._waiting and self._waiting[0][0] < now:
            self._next_waiting()
            self._traffic.dropped += 1

    def close(self, linger_s: float = 0.0) -> None:
        self.expire(inf)
        super().close(linger_s)

    def _send_waiting(self) -> None:
        self.expire(time.monotonic())
        while self._waiting and self.send(self._waiting[0][1]):
            self._next_waiting()

    def _next_waiting(self) -> None:
        self._waiting_bytes -= _size(self._waiting.popleft()[1])

    def _took(self, frames: Sequence[bytes]) -> None:
        self.used_at = time.monotonic()
        self._take_answer(frames)


class Dealers:
    def __init__(
        self,
        context: Context,
        keys: Keys,
        addresses: Addresses,
        take: TakeDirected,
        traffic: Traffic,
    ) -> None:
        self.context = context
        self.keys = keys
        self.addresses = addresses
        self.take = take
        self.traffic = traffic
        self._nonce = secrets.token_bytes(32)
        self._dealers: dict[str, Dealer] = {}
        self._warning = RateLimit(1, 1 / _WARN_PERIOD_S)

    def __len__(self) -> int:
        return len(self._dealers)

    def send(self, endpoint: str, frames: Sequence[bytes]) -> None:
        dealer = self._dealers.get(endpoint) or self._opened(endpoint)
        if dealer is None:
            self.traffic.dropped += 1
        else:
            dealer.send_soon(frames)

    def tend(self) -> None:
        """Close idle and blocked connections, and drop expired messages. Call this every second."""
        now = time.monotonic()
        for endpoint, dealer in list(self._dealers.items()):
            is_idle = now > dealer.used_at + CONNECTION_IDLE_S_MAX
            is_blocked = now > dealer.blocked_since + BLOCKED_S_MAX
            if is_idle or is_blocked:
                self._close(endpoint, 0.0)
            else:
                dealer.expire(now)
        self.aim()

    def aim(self) -> None:
        for endpoint, dealer in self._dealers.items():
            dealer.aim(self.addresses.of(endpoint))

    def close(self, linger_s: float) -> None:
        closed = list(self._dealers.values())
        for endpoint in list(self._dealers):
            self._close(endpoint, linger_s)
        for dealer in closed:
            dealer.join(_END_S)

    def _opened(self, endpoint: str) -> Dealer | None:
        if parsed(endpoint) is None:
            if self._warning.take(time.monotonic()):
                logger.warning("%r is not a valid endpoint", endpoint)
            return None
        if len(self._dealers) >= DEALERS_MAX:
            self._close(self._least_used(), _LINGER_S)
        try:
            socket = new_socket(self.context, zmq.DEALER)
        except zmq.ZMQError as exc:
            if self._warning.take(time.monotonic()):
                logger.warning("no connection to %s can be opened: %s", endpoint, exc)
            return None
        self.keys.secure_client(socket)
        socket.routing_id = self._routing_id(endpoint)
        dealer = Dealer(socket, partial(self.take, endpoint), self.traffic)
        dealer.aim(self.addresses.of(endpoint))
        dealer.start()
        self._dealers[endpoint] = dealer
        return dealer

    def _routing_id(self, endpoint: str) -> bytes:
        """Return the id by which the peer knows this connection.

        The id survives reconnects, so that answers still arrive. It differs between endpoints,
        because two of them may lead to the same ROUTER.
        """
        return b"C" + hashlib.blake2b(endpoint.encode(), key=self._nonce, digest_size=16).digest()

    def _least_used(self) -> str:
        return min(self._dealers, key=lambda endpoint: self._dealers[endpoint].used_at)

    def _close(self, endpoint: str, linger_s: float) -> None:
        self._dealers.pop(endpoint).close(linger_s)


def _size(frames: Sequence[bytes]) -> int:
    return sum(map(len, frames))
