"""Answers ``GET /alive`` and ``GET /ready``.

It may run as a process beside each worker, whose memory ``api.http.server`` would double.
"""

from __future__ import annotations

import os
import select
import signal
import socket
import sys
from collections.abc import Callable
from contextlib import suppress

from cyme.inside.worker.life.sleeping import sleep
from cyme.worker_protocol.health import PROBES, Health, health_in

#: Beyond this many connections without a whole request, the oldest is closed.
CONNECTIONS_MAX = 64
REQUEST_BYTES_MAX = 16 * 1024
POLL_TIMEOUT_MS = 500


def reply_to(request: bytes, health: Health) -> bytes:
    method, _, rest = request.decode("latin-1").partition(" ")
    probe = rest.partition(" ")[0].partition("?")[0].strip("/")
    status = "404 Not Found"
    body = "Use /alive or /ready.\n"
    if probe in PROBES:
        status = "200 OK" if probe in health.passes else "503 Service Unavailable"
        body = f"{health.detail}\n"
    headers = f"Content-Type: text/plain\r\nContent-Length: {len(body)}\r\nConnection: close"
    return f"HTTP/1.1 {status}\r\n{headers}\r\n\r\n{'' if method == 'HEAD' else body}".encode()


class Server:
    def __init__(self, listener: socket.socket, read_health: Callable[[], Health]) -> None:
        listener.setblocking(False)
        self._listener = listener
        self._read_health = read_health
        self._requests: dict[socket.socket, bytes] = {}

    def serve(self, is_wanted: Callable[[], bool] = lambda: True) -> None:
        while is_wanted():
            poll = select.poll()
            for each in (self._listener, *self._requests):
                poll.register(each, select.POLLIN)
            readable = dict(poll.poll(POLL_TIMEOUT_MS))
            for connection in [each for each in self._requests if each.fileno() in readable]:
                self._read(connection)
            if self._listener.fileno() in readable:
                self._accept()

    def _accept(self) -> None:
        try:
            connection, _ = self._listener.accept()
        except OSError:  # without a free descriptor, the listener stays readable
            sleep(POLL_TIMEOUT_MS / 1000)
        else:
            connection.setblocking(False)
            self._requests[connection] = b""
        if len(self._requests) > CONNECTIONS_MAX:
            self._close(next(iter(self._requests)))

    def _read(self, connection: socket.socket) -> None:
        with suppress(OSError):  # the client has gone
            part = connection.recv(REQUEST_BYTES_MAX)
            request = self._requests[connection] = self._requests[connection] + part
            if b"\n\n" in request.replace(b"\r", b""):
                connection.sendall(reply_to(request, self._read_health()))
            elif part and len(request) < REQUEST_BYTES_MAX:
                return
        self._close(connection)

    def _close(self, connection: socket.socket) -> None:
        del self._requests[connection]
        connection.close()


def main(path: str, listener: str) -> None:
    """Serve a health file on an inherited socket, as a child of the worker."""
    # Some platforms signal every process, and probe while the worker finishes its tasks.
    for each in (signal.SIGTERM, signal.SIGINT, signal.SIGQUIT, signal.SIGHUP):
        signal.signal(each, signal.SIG_IGN)
    worker = os.getppid()

    def has_worker() -> bool:
        # A worker that restarts itself after HUP keeps its pid, but closes the pipe.
        return os.getppid() == worker and not select.select([sys.stdin], (), (), 0)[0]

    Server(socket.socket(fileno=int(listener)), lambda: health_in(path)).serve(has_worker)
