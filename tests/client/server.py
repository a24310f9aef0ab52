"""A real HTTP server that says what a test tells it to, byte for byte."""

from __future__ import annotations

import json
import socket
import threading
from collections.abc import Callable, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass

RECEIVE_TIMEOUT_S = 10.0


@dataclass(frozen=True)
class Asked:
    """A request as it came.

    Attributes:
        connection: Which connection it came over, counted from 0.
    """

    method: str
    target: str
    headers: Mapping[str, str]
    body: bytes
    connection: int


#: Answers a request over the socket; closes the connection unless it returns True.
Answer = Callable[[socket.socket, Asked], bool]


class Server:
    """Answers the requests that come with the answers it was given, one after the other.

    The last answer is given again and again.

    Attributes:
        asked: What was asked so far.
        connections: How many connections were taken so far.
    """

    def __init__(self, *answers):
        self._answers = list(answers)
        self._lock = threading.Lock()
        self._listening = socket.create_server(("127.0.0.1", 0))
        self._open = []
        self.asked = []
        self.connections = 0
        self._thread = threading.Thread(target=self._accept, daemon=True)
        self._thread.start()

    @property
    def port(self):
        return int(self._listening.getsockname()[1])

    @property
    def url(self):
        return f"http://127.0.0.1:{self.port}"

    def targets(self):
        return [f"{each.method} {each.target}" for each in self.asked]

    def stop(self):
        """End as a killed process does: everything is closed at once."""
        with suppress(OSError):
            self._listening.shutdown(socket.SHUT_RDWR)
        self._listening.close()
        for each in list(self._open):
            _reset(each)
        self._thread.join(RECEIVE_TIMEOUT_S)

    def _accept(self):
        while True:
            try:
                taken, _ = self._listening.accept()
            except OSError:
                return
            self._open.append(taken)
            number = self.connections
            self.connections += 1
            threading.Thread(target=self._serve, args=(taken, number), daemon=True).start()

    def _serve(self, taken, number):
        taken.settimeout(RECEIVE_TIMEOUT_S)
        with suppress(OSError), taken, taken.makefile("rb") as stream:
            while (asked := _read(stream, number)) is not None:
                with self._lock:
                    self.asked.append(asked)
                    answer = self._answers[0] if len(self._answers) == 1 else self._answers.pop(0)
                if not answer(taken, asked):
                    return


def _read(stream, number):
    line = stream.readline().decode("latin-1").split()
    if not line:
        return None
    headers = {}
    while field := stream.readline().strip():
        name, _, value = field.decode("latin-1").partition(":")
        headers[name.lower()] = value.strip()
    body = stream.read(int(headers.get("content-length", 0)))
    return Asked(line[0], line[1], headers, body, number)


def _reset(taken):
    with suppress(OSError):
        taken.shutdown(socket.SHUT_RDWR)
    taken.close()


@contextmanager
def serving(*answers):
    server = Server(*answers)
    try:
        yield server
    finally:
        server.stop()


# --- answers -------------------------------------------------------------------------------------


def responds(value, status=200, **headers):
    """Answer with JSON, and keep the connection."""

    def answer(taken, asked):
        body = b"" if asked.method == "HEAD" else json.dumps(value).encode()
        fields = {"Content-Type": "application/json", "Content-Length": str(len(body))}
        fields |= {name.replace("_", "-"): text for name, text in headers.items()}
        taken.sendall(head(status, fields) + body)
        return True

    return answer


def problem(status, detail="Success.", **headers):
    return responds({"detail": detail, "status": status, "title": "Problem"}, status, **headers)


def sends(*parts):
    """Answer with bytes as they are, and close the connection."""

    def answer(taken, asked):
        for part in parts:
            taken.sendall(part)
        return False

    return answer


def waits(event, *parts):
    """Send bytes, and hold the connection until the event is set."""

    def answer(taken, asked):
        for part in parts:
            taken.sendall(part)
        event.wait(RECEIVE_TIMEOUT_S)
        return False

    return answer


def trickles(event, part, period_s):
    """Send a byte now and then, until the event is set."""

    def answer(taken, asked):
        for byte in part:
            taken.sendall(bytes([byte]))
            if event.wait(period_s):
                return False
        return False

    return answer


def closes(taken, asked):
    """Close the connection without an answer."""
    return False


def head(status, fields):
    lines = [f"HTTP/1.1 {status} Said", *(f"{name}: {value}" for name, value in fields.items())]
    return ("\r\n".join(lines) + "\r\n\r\n").encode("latin-1")


EVENTS = head(200, {"Content-Type": "text/event-stream", "Transfer-Encoding": "chunked"})


def chunk(text):
    part = text.encode()
    return f"{len(part):x}\r\n".encode() + part + b"\r\n"


def event_frame(number, kind="instance.running"):
    members = {"id": f"e{number}", "seq": number, "at": "2026-01-01T00:00:00Z", "kind": kind}
    return f"id: e{number}\ndata: {json.dumps(members)}\n\n"
