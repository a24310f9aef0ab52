"""A proxy on loopback that puts a broker at a distance."""

from __future__ import annotations

import socket
import time
from collections.abc import Callable
from contextlib import suppress
from queue import Queue
from threading import Thread

CHUNK_BYTES = 256 * 1024
CHUNKS_IN_FLIGHT_MAX = 256

#: Receives the bytes that one client sends.
Tap = Callable[[bytes], None]


def reserved_port() -> socket.socket:
    """Return a socket whose port the kernel gives to nobody else, though a server can bind it."""
    reservation = socket.socket()
    reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    reservation.bind(("127.0.0.1", 0))
    return reservation


class Proxy:
    """Delays each direction by half a round trip. Its threads end with the process."""

    def __init__(
        self, port: int, round_trip_s: float, new_tap: Callable[[], Tap] | None = None
    ) -> None:
        self._server_port, self._delay_s, self._new_tap = port, round_trip_s / 2, new_tap
        self.clients: set[socket.socket] = set()

    def start(self) -> int:
        """Return the port for the clients."""
        listener = socket.create_server(("127.0.0.1", 0))
        _spawn(self._accept, listener)
        return int(listener.getsockname()[1])

    def disconnect(self) -> None:
        for client in list(self.clients):
            _shut_down(client)

    def _accept(self, listener: socket.socket) -> None:
        while True:
            _spawn(self._serve, listener.accept()[0])

    def _serve(self, client: socket.socket) -> None:
        address = ("127.0.0.1", self._server_port)
        with client, suppress(OSError), socket.create_connection(address) as server:
            for end in (client, server):
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self.clients.add(client)
            replies = _spawn(self._carry, server, client, None)
            self._carry(client, server, self._new_tap() if self._new_tap else None)
            replies.join()
            self.clients.discard(client)

    def _carry(self, source: socket.socket, sink: socket.socket, tap: Tap | None) -> None:
        in_flight: Queue[tuple[float, bytes] | None] = Queue(CHUNKS_IN_FLIGHT_MAX)
        delivery = _spawn(_deliver, in_flight, sink)
        with suppress(OSError):
            while chunk := source.recv(CHUNK_BYTES):
                if tap:
                    tap(chunk)
                in_flight.put((time.monotonic() + self._delay_s, chunk))
        in_flight.put(None)
        delivery.join()


def _deliver(in_flight: Queue[tuple[float, bytes] | None], sink: socket.socket) -> None:
    for due_at, chunk in iter(in_flight.get, None):
        time.sleep(max(0.0, due_at - time.monotonic()))
        with suppress(OSError):
            sink.sendall(chunk)
    _shut_down(sink)


def _shut_down(end: socket.socket) -> None:
    with suppress(OSError):
        end.shutdown(socket.SHUT_RDWR)


def _spawn(function: Callable[..., None], *arguments: object) -> Thread:
    thread = Thread(target=function, args=arguments, daemon=True)
    thread.start()
    return thread
