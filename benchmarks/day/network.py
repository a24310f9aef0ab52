"""A proxy on loopback that puts a broker at a distance, and acts as its load balancer."""

from __future__ import annotations

import socket
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from queue import Queue
from threading import Thread
from typing import Protocol

CHUNK_BYTES = 256 * 1024
#: A long way holds more than a short one.
CHUNKS_IN_FLIGHT_MIN = 16
CHUNKS_IN_FLIGHT_PER_S = 6400
#: Linux sizes the buffers of a socket by its packets. With the large ones of loopback, a client
#: could send megabytes to a broker that has stopped reading.
ETHERNET_SEGMENT_BYTES = 1460
#: The proxy's own sockets add little to that.
BUFFER_BYTES = 32 * 1024


class Tap(Protocol):
    """Reads the bytes that one client sends."""

    has_heartbeat: bool

    def read(self, chunk: bytes) -> None: ...


@dataclass(slots=True)
class _Use:
    tap: Tap | None
    at: float  # when the connection last carried something, in either direction


def reserved_port() -> socket.socket:
    """Return a socket whose port the kernel gives to nobody else, though a server can bind it."""
    reservation = socket.socket()
    reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    reservation.bind(("127.0.0.1", 0))
    return reservation


class Proxy:
    """Delays each direction by half a round trip. Its threads end with the process.

    A client reaches the first of the ports that accepts it.
    """

    def __init__(
        self, ports: Sequence[int], round_trip_s: float, new_tap: Callable[[], Tap] | None = None
    ) -> None:
        self._ports = ports
        self._delay_s = round_trip_s / 2
        self._new_tap = new_tap
        self.clients: dict[socket.socket, _Use] = {}

    def start(self) -> int:
        """Return the port for the clients."""
        listener = socket.create_server(("127.0.0.1", 0))
        _limit_buffers(listener)
        _spawn(self._accept, listener)
        return int(listener.getsockname()[1])

    def disconnect(self) -> None:
        for client in list(self.clients):
            _shut_down(client)

    def close_idle_connections(self, limit_s: float) -> None:
        """From now on, close each connection that carries nothing for a time.

        That time stands for a host's minute, in which each heartbeat is due. So a connection with a
        heartbeat stays.
        """
        _spawn(self._close_idle, limit_s)

    def _close_idle(self, limit_s: float) -> None:
        while True:
            time.sleep(limit_s / 20)
            for client, use in list(self.clients.items()):
                has_heartbeat = use.tap and use.tap.has_heartbeat
                if time.monotonic() > use.at + limit_s and not has_heartbeat:
                    _shut_down(client)

    def _accept(self, listener: socket.socket) -> None:
        while True:
            _spawn(self._serve, listener.accept()[0])

    def _serve(self, client: socket.socket) -> None:
        with client, suppress(OSError), self._connect() as server:
            for end in (client, server):
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            tap = self._new_tap() if self._new_tap else None
            use = self.clients[client] = _Use(tap, time.monotonic())
            replies = _spawn(self._carry, server, client, use, None)
            self._carry(client, server, use, tap)
            replies.join()
            del self.clients[client]

    def _connect(self) -> socket.socket:
        for port in self._ports:
            server = socket.socket()
            _limit_buffers(server)
            if server.connect_ex(("127.0.0.1", port)) == 0:
                return server
            server.close()
        raise ConnectionRefusedError

    def _carry(
        self, source: socket.socket, sink: socket.socket, use: _Use, tap: Tap | None
    ) -> None:
        chunks_max = max(CHUNKS_IN_FLIGHT_MIN, int(CHUNKS_IN_FLIGHT_PER_S * self._delay_s))
        in_flight: Queue[tuple[float, bytes] | None] = Queue(chunks_max)
        delivery = _spawn(_deliver, in_flight, sink)
        with suppress(OSError):
            while chunk := source.recv(CHUNK_BYTES):
                use.at = time.monotonic()
                if tap:
                    tap.read(chunk)
                in_flight.put((time.monotonic() + self._delay_s, chunk))
        in_flight.put(None)
        delivery.join()


def _deliver(in_flight: Queue[tuple[float, bytes] | None], sink: socket.socket) -> None:
    for due_at, chunk in iter(in_flight.get, None):
        time.sleep(max(0.0, due_at - time.monotonic()))
        with suppress(OSError):
            sink.sendall(chunk)
    _shut_down(sink)


def _limit_buffers(end: socket.socket) -> None:
    end.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, ETHERNET_SEGMENT_BYTES)
    for buffer in (socket.SO_RCVBUF, socket.SO_SNDBUF):
        end.setsockopt(socket.SOL_SOCKET, buffer, BUFFER_BYTES)


def _shut_down(end: socket.socket) -> None:
    with suppress(OSError):
        end.shutdown(socket.SHUT_RDWR)


def _spawn(function: Callable[..., None], *arguments: object) -> Thread:
    thread = Thread(target=function, args=arguments, daemon=True)
    thread.start()
    return thread
