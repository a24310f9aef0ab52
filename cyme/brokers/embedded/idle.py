"""Ends the embedded broker when nobody has used it for a while and nothing waits in it.

The broker outlives its branches, so this is a process of its own beside it. It runs this file
alone, with the standard library and no package, so that it takes little memory for all its life:

    python idle.py DIRECTORY SECONDS

Laws:

* a client that is connected uses the broker, and so did one that came and went since the last look;
* a message that waits, or that a worker took and did not acknowledge, keeps the broker running, as
  long as there is the directory by which somebody finds it;
* it is ended under the lock of those who start and stop it, as a branch may be about to use it.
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

#: Whoever watches the broker of a directory holds this file's lock.
WATCHED = "broker.watched"
LOCK = "broker.lock"
PLACE = "broker.json"

HOST = "127.0.0.1"
ANSWER_TIMEOUT_S = 10.0

#: It is looked so often for use; where less time is allowed without use, so often within that.
POLL_S = 30.0
POLL_S_MIN = 0.1
POLLS = 4

#: So often it is tried to take a lock that somebody else holds.
LOCK_POLL_S = 0.01

#: The one before may still be on its way out.
PREDECESSOR_S = 5.0

#: Tells whether a message waits in a queue, or was taken and not acknowledged. What remote control
#: leaves behind are no messages that anybody waits for.
HOLDS_MESSAGES = """\
for _, key in ipairs(redis.call('KEYS', '*')) do
    local kind, ending = redis.call('TYPE', key).ok, key:sub(-7)
    if kind == 'list' and ending ~= '.pidbox' or kind == 'hash' and ending == 'unacked' then
        return 1
    end
end
return 0
"""


class Refused(Exception):
    """The broker does not do what it was asked for."""


class Server:
    """A connection to the broker, in its own protocol (RESP)."""

    def __init__(self, port: int, password: str) -> None:
        self._socket = socket.create_connection((HOST, port), ANSWER_TIMEOUT_S)
        self._stream: BinaryIO = self._socket.makefile("rb")
        self.ask("AUTH", password)

    def close(self) -> None:
        self._socket.close()

    def ask(self, *words: str) -> bytes:
        """Return what it answers, a line or a text; raise ``ConnectionError`` if it has ended."""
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
        """Wait; tell whether it ended meanwhile."""
        # It says nothing of itself but that it ends.
        return bool(select.select([self._socket], [], [], seconds)[0])

    def uses(self) -> tuple[int, int]:
        """Return how many others are connected, and how many clients there ever were."""
        lines = self.ask("INFO", "all").decode().splitlines()
        facts = dict(line.split(":", 1) for line in lines if ":" in line)
        return int(facts["connected_clients"]) - 1, int(facts["total_connections_received"])


@contextmanager
def held(path: Path, deadline: float) -> Iterator[int | None]:
    """Hold the lock of a file; yield its descriptor, or None if it cannot be had in time."""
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
    """Wait until the broker ends, or nobody needs it: then end it, and return True."""
    place = json.loads((directory / PLACE).read_bytes())
    with closing(Server(place["port"], place["password"])) as server:
        _, clients = server.uses()
        used_at = time.monotonic()
        while not server.ends_within(min(POLL_S, max(POLL_S_MIN, idle_s / POLLS))):
            others, now_clients = server.uses()
            if others or now_clients != clients:
                used_at, clients = time.monotonic(), now_clients
            is_idle = time.monotonic() >= used_at + idle_s
            if is_idle and not directory.exists():
                return _ended(server, "NOSAVE")
            if is_idle and server.ask("EVAL", HOLDS_MESSAGES, "0") == b"0":
                with held(directory / LOCK, time.monotonic() + ANSWER_TIMEOUT_S) as lock:
                    # Whoever waits for the lock will start it again.
                    if lock is not None and server.uses() == (0, clients):
                        return _ended(server)
        return False


def _ended(server: Server, *how: str) -> bool:
    try:
        server.ask("SHUTDOWN", *how)
    except (Refused, OSError) as exc:
        return isinstance(exc, ConnectionError)  # it says nothing when it ends
    return False


def main(directory: Path, idle_s: float) -> None:
    """Watch the broker of a directory until it has ended, unless somebody does already."""
    with held(directory / WATCHED, time.monotonic() + PREDECESSOR_S) as lock:
        if lock is not None and watch(directory, idle_s):
            now = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
            # Its standard output is the log of the broker.
            sys.stdout.write(f"{now} ended: unused for {idle_s:g} s, and nothing waits in it\n")


if __name__ == "__main__":
    try:
        main(Path(sys.argv[1]), float(sys.argv[2]))
    except ConnectionError:
        pass  # it ended while it was asked
    except (OSError, Refused) as exc:
        sys.exit(f"the check for an unused broker has stopped: {exc}")
