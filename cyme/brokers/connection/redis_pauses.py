"""Keeps a branch from piling up connections at a Redis that stands still.

The kernel accepts connections for such a server, and keeps those that the client has given up.
When Redis goes on, all of them count against ``maxclients``, and it refuses the application's.

So after a timeout, one connection waits for the server, and all others wait for that one.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, Final

import gevent
import redis
from gevent import socket

from cyme.models.latest import Latest

#: The waiting connection is replaced after this many seconds, in case only it is dead.
PAUSE_WAIT_S: Final = 30.0

SERVERS_MAX: Final = 256


class _Pause:
    """The time from a server's timeout until its next answer."""

    def __init__(self, address: tuple[str, int]) -> None:
        self._address = address
        self._waiting: Any = None  # the greenlet, which ends at its timeouts

    def await_end(self, connect_timeout_s: float, timeout_s: float) -> None:
        if self._waiting is None or self._waiting.dead:
            self._waiting = gevent.spawn(self._ping, connect_timeout_s)
        self._waiting.join(timeout_s)
        if _pauses.get(self._address) is self:
            raise TimeoutError

    def _ping(self, connect_timeout_s: float) -> None:
        """Any reaction ends the pause, so this needs neither a login nor TLS."""
        try:
            with socket.create_connection(self._address, connect_timeout_s) as connection:
                connection.settimeout(PAUSE_WAIT_S)
                connection.sendall(b"PING\r\n")
                connection.recv(1)
        except TimeoutError:
            return
        except OSError:  # the next connection reports it
            pass
        _pauses.pop(self._address, None)


_pauses: Latest[tuple[str, int], _Pause] = Latest(SERVERS_MAX)


class PatientConnection:
    """A mixin for a TCP connection of redis-py. With Sentinel, its address is the master's."""

    host: str
    port: int
    socket_timeout: float
    socket_connect_timeout: float

    def _connect(self) -> Any:
        if pause := _pauses.get((self.host, self.port)):
            pause.await_end(self.socket_connect_timeout, self.socket_timeout)
        with self._noting_timeout():  # of the handshake of TLS
            return super()._connect()  # type: ignore[misc]

    def read_response(self, *args: Any, **kwargs: Any) -> Any:
        with self._noting_timeout():
            return super().read_response(*args, **kwargs)  # type: ignore[misc]

    @contextmanager
    def _noting_timeout(self) -> Iterator[None]:
        try:
            yield
        except (TimeoutError, redis.TimeoutError, gevent.Timeout):
            if (address := (self.host, self.port)) not in _pauses:
                _pauses[address] = _Pause(address)
            raise
