"""Stops the embedded broker when it has been unused for a while and has no messages.

The broker outlives its branches, so this watcher is a separate process. It runs as long as the
broker does, so it saves memory by importing only the standard library:

    python idle.py DIRECTORY SECONDS

Laws:

* the broker is in use if a client is connected, or has connected since the last check;
* a waiting or unacknowledged message keeps the broker running, as long as the directory through
  which clients find the broker exists;
* the watcher stops the broker under the lock for starts and stops, because a branch may be about to
  use it.
"""

from __future__ import annotations

import fcntl
import json
import os
import select
import socket
import sys
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import BinaryIO

#: The watcher of a directory's broker holds the lock on this file.
WATCHED = "broker.watched"
LOCK = "broker.lock"
RENDEZVOUS = "broker.json"

HOST = "127.0.0.1"
ANSWER_TIMEOUT_S = 10.0

#: The interval of checking for use. A short idle limit is checked ``POLLS`` times instead.
USE_POLL_S = 30.0
USE_POLL_S_MIN = 0.1
POLLS = 4

#: The interval of retrying a lock that another process holds.
LOCK_POLL_S = 0.01

#: The time to wait for the previous watcher, which may still be exiting.
PREDECESSOR_S = 5.0

#: Returns whether a message waits in a queue or is unacknowledged. It ignores leftover remote
#: control messages, which no client waits for.
HAS_MESSAGES = """\
for kind, pattern in pairs({list = '*', hash = '*unacked'}) do
    local cursor = '0'
    repeat
        local page = redis.call('SCAN', cursor, 'MATCH', pattern, 'COUNT', 1000, 'TYPE', kind)
        for _, key in ipairs(page[2]) do
            if key:sub(-7) ~= '.pidbox' then return 1 end
        end
        cursor = page[1]
    until cursor == '0'
end
return 0
"""


class Refused(Exception):
    """The broker answered a command with an error."""


class Server:
    """A connection to the broker, in its own protocol (RESP)."""

    def __init__(self, port: int, password: str) -> None:
        self._socket = socket.create_connection((HOST, port), ANSWER_TIMEOUT_S)
        self._stream: BinaryIO = self._socket.makefile("rb")
        self.ask("AUTH", password)

    def close(self) -> None:
        self._socket.close()

    def ask(self, *words: str) -> bytes:
        """Send a command and return its reply. Raises ``ConnectionError`` if the server exited."""
        parts = [word.encode() for word in words]
        body = b"".join(b"$%d\r\n%s\r\n" % (len(part), part) for part in parts)
        self._socket.sendall(b"*%d\r\n%s" % (len(parts), body))
        line = answer = self._stream.readline()
        if line[:1] == b"$":
            answer = line[:1] + self._stream.read(int(line[1:]) + 2)
        if not answer.endswith(b"\r\n"):
            raise ConnectionError("it has ended")
        if line[:1] == b"-":
            raise Refused(answer[1:-2].decode())
        return answer[1:-2]

    def ends_within(self, seconds: float) -> bool:
        """Wait up to ``seconds``, and return whether the server exited."""
        # The server sends nothing unasked, so a readable socket means that it exited.
        return bool(select.select([self._socket], [], [], seconds)[0])

    def uses(self) -> tuple[int, int]:
        """Return the number of other connected clients, and of all connections so far."""
        lines = self.ask("INFO", "all").decode().splitlines()
        facts = dict(line.split(":", 1) for line in lines if ":" in line)
        return int(facts["connected_clients"]) - 1, int(facts["total_connections_received"])


@contextmanager
def held(path: Path, deadline: float) -> Iterator[int | None]:
    """Lock a file and yield its descriptor, or None if the deadline passes first."""
    descriptor = os.open(path, os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW, 0o600)
    try:
        while not (has_it := _locked(descriptor)) and time.monotonic() < deadline:
            time.sleep(LOCK_POLL_S)
        yield descriptor if has_it else None
    finally:
        os.close(descriptor)


def _locked(descriptor: int) -> bool:
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True


def watch(directory: Path, idle_s: float) -> bool:
    """Stop the broker once it is unused, and return True. Return False if it exits first."""
    rendezvous = json.loads((directory / RENDEZVOUS).read_bytes())
    with closing(Server(rendezvous["port"], rendezvous["password"])) as server:
        _, clients = server.uses()
        used_at = time.monotonic()
        while not server.ends_within(min(USE_POLL_S, max(USE_POLL_S_MIN, idle_s / POLLS))):
            others, now_clients = server.uses()
            if others or now_clients != clients:
                used_at = time.monotonic()
                clients = now_clients
            is_idle = time.monotonic() >= used_at + idle_s
            if is_idle and not directory.exists():
                return _ended(server, "NOSAVE")
            if is_idle and server.ask("EVAL", HAS_MESSAGES, "0") == b"0":
                with held(directory / LOCK, time.monotonic() + ANSWER_TIMEOUT_S) as lock:
                    # A branch that waits for the lock will start the broker again.
                    if lock is not None and server.uses() == (0, clients):
                        return _ended(server)
        return False


def _ended(server: Server, *how: str) -> bool:
    try:
        server.ask("SHUTDOWN", *how)
    except (Refused, OSError) as exc:
        return isinstance(exc, ConnectionError)  # the server exits without a reply
    return False


def main(directory: Path, idle_s: float) -> None:
    """Watch the broker of a directory until it exits, unless another watcher runs."""
    with held(directory / WATCHED, time.monotonic() + PREDECESSOR_S) as lock:
        if lock is not None and watch(directory, idle_s):
            now = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
            # Standard output is the broker's log.
            sys.stdout.write(f"{now} ended: unused for {idle_s:g} s, and nothing waits in it\n")


if __name__ == "__main__":
    try:
        main(Path(sys.argv[1]), float(sys.argv[2]))
    except ConnectionError:
        pass  # the broker exited during a command
    except (OSError, Refused) as exc:
        sys.exit(f"the check for an unused broker has stopped: {exc}")
