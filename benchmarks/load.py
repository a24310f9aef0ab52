"""HTTP clients in a separate process, kept cheap so that the server is the bottleneck.

``python -m benchmarks.load URL METHOD CONNECTIONS RATE`` prints ``ready`` once it is connected,
makes requests until its input is closed, and then prints each latency in milliseconds. With a rate,
latency counts from when the request was due, so a stalled server is charged for all the requests
that it delayed (Tene, "How NOT to measure latency", 2013). With the method ``FOLLOW``, it follows
events and prints the delay of each event at each client.
"""

from __future__ import annotations

import json
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import datetime
from itertools import count

import gevent
from gevent import socket
from gevent.event import Event
from gevent.fileobject import FileObject

from benchmarks.run import BenchmarkFailed, Run

#: Requests in flight when the input closes have this long to finish, in seconds.
REST_S = 30.0
#: ``{slot}`` in a URL cycles through this many values.
SLOTS = 256


@contextmanager
def loading(
    run: Run, url: str, method: str = "GET", *, connections: int = 1, rate: float = 0.0
) -> Iterator[list[float]]:
    """Make requests, or follow events, within a block; then the list has all latencies in ms.

    ``{n}`` in the URL becomes a number that no request had before, ``{slot}`` 1 to 256 in turn. A
    connection makes ``rate`` requests a second, or as many as it can. Raises ``BenchmarkFailed`` if
    one failed, or none was answered.
    """
    latencies_ms: list[float] = []
    client = run.start("-m", "benchmarks.load", url, method, str(connections), str(rate))
    client.stdout.readline()
    yield latencies_ms
    output, _ = client.communicate(timeout=2 * REST_S)
    latencies_ms += json.loads(output or "[]")
    if not latencies_ms:
        raise BenchmarkFailed(f"{method} {url} failed.")


def flood(
    run: Run, seconds: float, url: str, method: str = "GET", connections: int = 1
) -> list[float]:
    """Make requests for some seconds, and return their latencies in ms."""
    with loading(run, url, method, connections=connections) as latencies_ms:
        time.sleep(seconds)
    return latencies_ms


def _ask(
    connection: socket.socket, requests: Iterator[bytes], rate: float, over: Event, ms: list[float]
) -> None:
    """Make requests one after the other until ``over`` is set."""
    due_at = time.monotonic()
    while not over.is_set():
        if rate:
            due_at += 1.0 / rate
            gevent.sleep(max(0.0, due_at - time.monotonic()))
        else:
            due_at = time.monotonic()
        connection.sendall(next(requests))
        answer = _answer(connection)
        ms.append(1e3 * (time.monotonic() - due_at))
        if answer[9:10] != b"2":
            raise BenchmarkFailed(answer.decode(errors="replace"))


def _answer(connection: socket.socket) -> bytes:
    received: bytes = b""
    while more := connection.recv(65536):
        received += more
        head, end, body = received.partition(b"\r\n\r\n")
        length = head.lower().partition(b"\r\ncontent-length:")[2].partition(b"\r\n")[0]
        if end and len(body) >= int(length):
            return received
    raise ConnectionError("The server closed a connection that was to be kept.")


def _follow(connection: socket.socket, ms: list[float]) -> None:
    """Follow a stream that has begun."""
    rest = b""
    while more := connection.recv(65536):
        now = time.time()
        *frames, rest = (rest + more).split(b"\n\n")
        for frame in frames:
            if frame.startswith(b"id: "):
                at = datetime.fromisoformat(json.loads(frame.partition(b"data: ")[2])["at"])
                ms.append(1e3 * (now - at.timestamp()))


def main() -> None:
    url, method, connections, rate = sys.argv[1:]
    _, _, host, path = url.split("/", 3)
    follows = method == "FOLLOW"
    verb = "GET" if follows else method
    head = f"{verb} /{path} HTTP/1.1\r\nHost: {host}\r\nContent-Length: 0\r\n\r\n"
    numbers = count(time.time_ns() // 1000)
    requests = (head.format(n=number, slot=1 + number % SLOTS).encode() for number in numbers)
    made = []
    for _ in range(int(connections)):
        made.append(connection := socket.create_connection(host.split(":")))
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if follows:
            connection.sendall(next(requests))
            while b"event: hello" not in (received := connection.recv(65536)):
                assert received, "The stream ended before it began."
    print("ready", flush=True)
    over = Event()
    ms = list[float]()
    if follows:
        work = [gevent.spawn(_follow, each, ms) for each in made]
    else:
        work = [gevent.spawn(_ask, each, requests, float(rate), over, ms) for each in made]
    FileObject(sys.stdin.fileno(), close=False).read()
    over.set()
    gevent.joinall(work, timeout=1.0 if follows else REST_S, raise_error=True)
    print(json.dumps(ms))


if __name__ == "__main__":
    main()
