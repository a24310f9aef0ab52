"""Finds out whether the other end of a connection belongs to this process's user, or to root.

Linux names the owner of a socket. macOS and some sandboxes do not, so there the processes of
these two users are searched for the socket. If neither way finds it, the peer is a stranger.
"""

from __future__ import annotations

import os
import socket
from contextlib import suppress
from functools import cached_property
from typing import Any

import psutil
from gevent.lock import Semaphore

from cyme.base.greenlets.threads import in_thread
from cyme.worker_protocol import linux

#: The WSGI environ key of a request's ``Peer``.
PEER = "cyme.peer"

_SEARCH_WAIT_S = 10.0

Address = tuple[str, int]


class SocketSearch:
    """Searches processes for a socket. One search runs at a time, so it takes only one thread."""

    def __init__(self) -> None:
        self._lock = Semaphore()
        self._last_pid = 0  # a browser opens many connections

    def finds(self, local: Address, remote: Address) -> bool:
        """Return whether this user or root has the established socket with these ends."""
        if not self._lock.acquire(timeout=_SEARCH_WAIT_S):
            return False
        try:
            return in_thread(lambda: self._search(local, remote))
        finally:
            self._lock.release()

    def _search(self, local: Address, remote: Address) -> bool:
        # A command such as curl has just started, so its pid is among the highest.
        for pid in sorted(psutil.pids(), key=lambda it: (it != self._last_pid, -it)):
            if (local, remote) in _connections_of(pid):
                self._last_pid = pid
                return True
        return False


class Peer:
    """The other end of a connection."""

    def __init__(self, connection: socket.socket, search: SocketSearch) -> None:
        self._connection = connection
        self._search = search

    @cached_property
    def is_owner(self) -> bool:
        """Whether it is a TCP socket of this user or of root, on this machine."""
        if self._connection.family == socket.AF_UNIX:
            return False
        try:
            ours = _address(self._connection.getsockname())
            theirs = _address(self._connection.getpeername())
            is_owner = self._is_of_owner(theirs, ours)
            # This fails after a reset, when another connection may have taken the same ports.
            self._connection.getpeername()
        except OSError:
            return False
        return is_owner

    def _is_of_owner(self, theirs: Address, ours: Address) -> bool:
        if linux.HAS_PROC:
            with suppress(OSError):
                if (uid := linux.socket_owner(theirs, ours)) is not None:
                    return uid in _owners()
                # A kernel that cannot tell, as without tcp_diag, names no owner of our end either.
                if linux.socket_owner(ours, theirs) is not None:
                    return False
        return self._search.finds(theirs, ours)


def _owners() -> set[int]:
    return {0, os.geteuid()}


def _connections_of(pid: int) -> list[tuple[Address, Address]]:
    """Return the ends of a process's established sockets, if it is of this user or of root."""
    with suppress(psutil.Error, OSError):
        process = psutil.Process(pid)
        if _owners().issuperset(process.uids()):
            sockets = process.net_connections("tcp")
            established = [it for it in sockets if it.status == psutil.CONN_ESTABLISHED]
            return [(_address(it.laddr), _address(it.raddr)) for it in established]
    return []


def _address(of_socket: tuple[Any, ...]) -> Address:
    """Return a host and a port. An IPv6 socket shows an IPv4 address with a prefix."""
    host, port = of_socket[:2]
    return host.removeprefix("::ffff:") if "." in host else host, port
