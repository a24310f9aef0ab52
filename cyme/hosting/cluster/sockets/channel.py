"""One ZeroMQ socket: its options, and how it is read and written without blocking the process.

Laws:

* Every operation is non-blocking. ``zmq.green`` is not needed for that, and its blocking operations
  break when two greenlets use one socket.
* One greenlet reads. A sender writes its message at once, or the message is dropped.
* ZeroMQ's descriptor is edge-triggered, and any operation may consume the edge. So the reader reads
  until the socket is empty, and every send checks the socket's events afterwards.
* The reader yields at least every ``SLICE_S`` and every ``MESSAGES_MAX`` messages, because
  receiving a waiting message never switches greenlets. It yields with a timer, because ``sleep(0)``
  returns up to fifty times before gevent checks timers and descriptors.
* ZeroMQ never reconnects to an address at which another protocol has answered, as the port check of
  ``cyme-branch join`` does. So the owner of a connecting socket has to do that.
"""

from __future__ import annotations

import logging
import sys
import time
from collections.abc import Callable, Sequence

import gevent
import zmq
from gevent.event import Event
from msgspec import Struct

from cyme.base.greenlets.rate_limit import RateLimit

logger = logging.getLogger(__name__)

Socket = zmq.Socket[bytes]
Context = zmq.Context[Socket]

#: The maximum size of a frame. ZeroMQ closes a connection that sends a larger one.
FRAME_BYTES_MAX = 1024 * 1024

#: Connections that wait to be accepted.
BACKLOG = 1024
#: Messages that wait in the pipe to one peer; those that do not fit are dropped.
SENT_WAITING_MAX = 256
#: The most messages of one peer that wait to be read. Beyond that, its connection is not read, so
#: further messages wait at the peer. Each may have a megabyte, and a peer may send faster than this
#: branch reads.
RECEIVED_WAITING_MAX = 32
#: A subscriber stalls with the hub, and a publisher sends only a few messages a second.
SUB_WAITING_MAX = 64

#: A dead machine does not close its connections, so both ends use TCP keepalive: the idle time and
#: probe interval, the number of probes, and the timeout for unacknowledged data. ZeroMQ's own
#: heartbeats mistake a connection with unread messages for a dead one, and libzmq 4.3.5 then aborts
#: the process (its issue 3937, ``_input_stopped``).
KEEPALIVE_S = 2
KEEPALIVE_PROBES = 2
SILENCE_S_MAX = 6.0
HANDSHAKE_S = 5.0
#: The system's connect timeout is two minutes, which would outlast most partitions.
CONNECT_TIMEOUT_S = 3.0
RECONNECT_S_MIN = 0.25
RECONNECT_S_MAX = 4.0

#: The bytes that CURVE adds to a frame, with a margin.
_OVERHEAD_BYTES = 64

#: The most frames in a message. A longer message is discarded frame by frame.
FRAMES_MAX = 8
#: The maximum size of all frames of a message together.
MESSAGE_BYTES_MAX = 2 * 1024 * 1024
#: The maximum length of the peer's id, which a ROUTER socket puts before a message.
ROUTING_ID_BYTES_MAX = 255

#: A reader yields to other greenlets after this many seconds, or this many messages or frames.
SLICE_S = 0.01
MESSAGES_MAX = 64

_MOMENT_S = 1e-6
_RECEIVED_BYTES_MAX = MESSAGE_BYTES_MAX + ROUTING_ID_BYTES_MAX
_WARN_PERIOD_S = 60.0

Take = Callable[[Sequence[bytes]], None]


def new_socket(context: Context, kind: int) -> Socket:
    socket: Socket = context.socket(kind)
    socket.linger = 0
    socket.maxmsgsize = FRAME_BYTES_MAX + _OVERHEAD_BYTES
    socket.sndhwm = SENT_WAITING_MAX
    socket.rcvhwm = SUB_WAITING_MAX if kind == zmq.SUB else RECEIVED_WAITING_MAX
    socket.backlog = BACKLOG
    socket.tcp_keepalive = 1
    socket.tcp_keepalive_idle = KEEPALIVE_S
    socket.tcp_keepalive_intvl = KEEPALIVE_S
    socket.tcp_keepalive_cnt = KEEPALIVE_PROBES
    socket.tcp_maxrt = _ms(SILENCE_S_MAX)
    socket.handshake_ivl = _ms(HANDSHAKE_S)
    socket.connect_timeout = _ms(CONNECT_TIMEOUT_S)
    socket.reconnect_ivl = _ms(RECONNECT_S_MIN)
    socket.reconnect_ivl_max = _ms(RECONNECT_S_MAX)
    return socket


def connect(socket: Socket, target: str) -> None:
    """Connect a socket to a numeric endpoint, asynchronously."""
    # With this option set, ZeroMQ also uses IPv6 sockets for IPv4, which fails on a machine without
    # IPv6. The option applies to later connections.
    socket.ipv6 = "[" in target
    socket.connect(target)


def _ms(seconds: float) -> int:
    return int(seconds * 1000)


class Traffic(Struct):
    """Counts since the start.

    Attributes:
        dropped: Messages that could not be sent: no connection, no room, too large.
        oversized: Messages thrown away because they had too many frames or bytes.
        denied: Connections that ended before the peer had shown the cluster's key.
        beacons_refused: Beacons with the cluster's name that were not signed with its secret.
    """

    received: int = 0
    sent: int = 0
    dropped: int = 0
    oversized: int = 0
    denied: int = 0
    beacons_heard: int = 0
    beacons_refused: int = 0


def is_sendable(frames: Sequence[bytes]) -> bool:
    """Return whether a message is within a peer's limits; exceeding them can end a connection."""
    sizes = [len(frame) for frame in frames]
    return (
        0 < len(sizes) <= FRAMES_MAX
        and max(sizes) <= FRAME_BYTES_MAX
        and sum(sizes) <= MESSAGE_BYTES_MAX
    )


class SocketChannel:
    """A socket and the greenlet that reads it.

    ``take`` handles a received message, and must not block or raise. ``on_change`` is called
    whenever the socket may have become writable.
    """

    def __init__(
        self,
        socket: Socket,
        take: Take,
        *,
        traffic: Traffic,
        name: str,
        frames_max: int = FRAMES_MAX,
        on_change: Callable[[], None] | None = None,
    ) -> None:
        self._socket = socket
        self._take = take
        self._traffic = traffic
        self._name = name
        self._frames_max = frames_max
        self._on_change = on_change
        self._changed = Event()
        self._watcher = gevent.get_hub().loop.io(socket.getsockopt(zmq.FD), 1)
        self._slice = _Slice()
        self._reader: gevent.Greenlet | None = None
        self._warning = RateLimit(1, 1 / _WARN_PERIOD_S)
        self.closed = False

    def start(self) -> None:
        self._watcher.start(self._changed.set)
        self._reader = gevent.spawn(self._read)

    def send(self, frames: Sequence[bytes]) -> bool:
        """Send a message if that is possible without blocking; return whether it was sent."""
        if self.closed:
            return False
        sent = self._send(frames)
        awaited_events = zmq.POLLIN if sent else zmq.POLLIN | zmq.POLLOUT
        if self._option(zmq.EVENTS) & awaited_events:
            self._changed.set()
        self._traffic.sent += sent
        return sent

    def close(self, linger_s: float = 0.0) -> None:
        """Close the socket, with ``linger_s`` for pending messages. The reader ends by itself."""
        if self.closed:
            return
        self.closed = True
        self._watcher.stop()
        self._watcher.close()
        self._socket.close(linger=int(linger_s * 1000))
        self._changed.set()

    def join(self, timeout_s: float) -> None:
        if self._reader is not None:
            self._reader.join(timeout_s)

    def _send(self, frames: Sequence[bytes]) -> bool:
        try:
            self._socket.send_multipart(frames, zmq.NOBLOCK)
        except zmq.ZMQError as exc:
            # EAGAIN: the queue is full or no peer is connected. EHOSTUNREACH: the peer is gone.
            if exc.errno not in {zmq.EAGAIN, zmq.EHOSTUNREACH}:
                self._warn("sending on %s failed: %s", self._name, exc)
            return False
        return True

    def _read(self) -> None:
        while not self.closed:
            try:
                self._changed.clear()
                self._drain()
                if self._on_change is not None and not self.closed:
                    self._on_change()
            except Exception:
                if self._warning.take(time.monotonic()):
                    logger.exception("reading %s failed; the branch continues", self._name)
                gevent.sleep(SLICE_S)
                continue
            self._changed.wait()

    def _drain(self) -> None:
        self._slice.begin()
        while not self.closed and (frames := self._receive()) is not None:
            if frames:
                self._traffic.received += 1
                self._take(frames)
            self._slice.give_way()

    def _receive(self) -> list[bytes] | None:
        """Return the next message, an empty list if it was discarded, or None if there is none."""
        frames: list[bytes] = []
        count = size = 0
        more = True
        while more:
            try:
                frame = self._socket.recv(zmq.NOBLOCK)
            except zmq.Again:
                return None
            except zmq.ZMQError:
                if self.closed:  # closed while the reader yielded
                    return None
                raise
            count = count + 1
            size = size + len(frame)
            more = bool(self._option(zmq.RCVMORE))
            if count <= self._frames_max and size <= _RECEIVED_BYTES_MAX:
                frames.append(frame)
            else:
                frames.clear()
                self._slice.give_way()
        if not frames:
            self._traffic.oversized += 1
            self._warn(
                "dropped a message of %d frames and %d bytes that arrived on %s",
                count,
                size,
                self._name,
            )
        return frames

    def _option(self, option: int) -> int:
        value = self._socket.getsockopt(option)
        assert isinstance(value, int), "only such options are asked for"
        return value

    def _warn(self, line: str, *values: object) -> None:
        if self._warning.take(time.monotonic()):
            logger.warning(line, *values)


class SocketMonitor(SocketChannel):
    """Passes some events of another socket to ``on_event``, each with its endpoint."""

    def __init__(
        self, context: Context, watched: Socket, events: int, on_event: Callable[[int, str], None]
    ) -> None:
        self._watched = watched
        self._on_event = on_event
        address = f"inproc://cyme.monitor.{watched.underlying}"
        watched.monitor(address, events)
        socket = context.socket(zmq.PAIR)
        socket.linger = 0
        # No limit, because a full queue would block ZeroMQ and all its connections.
        socket.rcvhwm = 0
        socket.connect(address)
        super().__init__(socket, self._decode, traffic=Traffic(), name="a monitor")

    def close(self, linger_s: float = 0.0) -> None:
        """Call this before closing the watched socket."""
        self._watched.disable_monitor()
        super().close(linger_s)

    def _decode(self, frames: Sequence[bytes]) -> None:
        event = int.from_bytes(frames[0][:2], sys.byteorder)
        if event != zmq.EVENT_MONITOR_STOPPED:
            self._on_event(event, frames[-1].decode(errors="replace"))


class _Slice:
    def __init__(self) -> None:
        self.begin()

    def begin(self) -> None:
        self._left = MESSAGES_MAX
        self._ends = time.monotonic() + SLICE_S

    def give_way(self) -> None:
        self._left -= 1
        if self._left <= 0 or time.monotonic() >= self._ends:
            gevent.sleep(_MOMENT_S)
            self.begin()
