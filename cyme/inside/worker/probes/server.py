"""Answers ``GET /alive`` and ``GET /ready`` from a worker's health file.

It is a process and not a thread, because a task in C code can block all threads of its worker. It
runs beside each worker, and ``http.server`` would double its memory.

The arguments are the path of the file, and the descriptor of the listening socket.
"""

from __future__ import annotations

import os
import select
import signal
import socket
import sys
from contextlib import suppress

from cyme.worker_protocol.health import PROBES, health_in

#: Beyond this many connections without a whole request, the oldest is closed.
CONNECTIONS_MAX = 64
REQUEST_BYTES_MAX = 16 * 1024
PARENT_CHECK_PERIOD_S = 1.0


def reply_to(request: bytes, path: str) -> bytes:
    method, _, rest = request.decode("latin-1").partition(" ")
    probe = rest.partition(" ")[0].partition("?")[0].strip("/")
    status, body = "404 Not Found", "Use /alive or /ready.\n"
    if probe in PROBES:
        health = health_in(path)
        status = "200 OK" if probe in health.passes else "503 Service Unavailable"
        body = f"{health.detail}\n"
    headers = f"Content-Type: text/plain\r\nContent-Length: {len(body)}\r\nConnection: close"
    return f"HTTP/1.1 {status}\r\n{headers}\r\n\r\n{'' if method == 'HEAD' else body}".encode()


class Server:
    def __init__(self, path: str, listener: socket.socket) -> None:
        self._path = path
        self._listener = listener
        self._requests: dict[socket.socket, bytes] = {}

    def serve(self) -> None:
        """Serve until the worker ends, or closes the pipe by restarting itself after HUP."""
        worker = os.getppid()
        self._listener.setblocking(False)
        while os.getppid() == worker:
            files = [sys.stdin, self._listener, *self._requests]
            readable, _, _ = select.select(files, (), (), PARENT_CHECK_PERIOD_S)
            if sys.stdin in readable:
                return
            for connection in [each for each in self._requests if each in readable]:
                self._read(connection)
            if self._listener in readable:
                self._accept()

    def _accept(self) -> None:
        with suppress(OSError):  # the client has gone
            connection, _ = self._listener.accept()
            connection.setblocking(False)
            self._requests[connection] = b""
        if len(self._requests) > CONNECTIONS_MAX:
            self._close(next(iter(self._requests)))

    def _read(self, connection: socket.socket) -> None:
        with suppress(OSError):  # the client has gone
            part = connection.recv(REQUEST_BYTES_MAX)
            request = self._requests[connection] = self._requests[connection] + part
            if b"\n\n" in request.replace(b"\r", b""):
                connection.sendall(reply_to(request, self._path))
            elif part and len(request) < REQUEST_BYTES_MAX:
                return
        self._close(connection)

    def _close(self, connection: socket.socket) -> None:
        del self._requests[connection]
        connection.close()


def main(path: str, listener: str) -> None:
    # Some platforms signal every process, and probe while the worker finishes its tasks.
    for each in (signal.SIGTERM, signal.SIGINT, signal.SIGQUIT, signal.SIGHUP):
        signal.signal(each, signal.SIG_IGN)
    Server(path, socket.socket(fileno=int(listener))).serve()
