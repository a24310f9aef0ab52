"""Servers behind wires that can be cut for one process and not for others."""

import os
import socket
from collections import defaultdict
from contextlib import ExitStack, suppress
from pathlib import Path

import gevent
from gevent.event import Event
from gevent.pool import Group

CHUNK_BYTES = 65536
CONNECT_TIMEOUT_S = 5.0
#: A read of the table of sockets can miss a line while other sockets close.
TABLE_READS = 3


def two_ports():
    """Return the first of two free ports in a row; the system gives such to no connection."""
    # A port stays free until its branch starts, so each test process begins at another one.
    for port in range(20_000 + 2 * (os.getpid() % 4_000), 30_000, 2):
        with suppress(OSError), ExitStack() as stack:
            for each in (port, port + 1):
                for address in ("127.0.0.1", "127.0.0.2"):
                    stack.enter_context(socket.create_server((address, each)))
            return port
    raise AssertionError("no two ports in a row are free")


def _open():
    wire = Event()
    wire.set()
    return wire


def _inode_of(near):
    """Return the inode of the socket that an accepted connection comes from; empty if it is gone.

    Both addresses must match, because connections to different servers can share a local port.
    The table has thousands of lines where tests connect a lot, so it is searched and not parsed.
    """
    with suppress(OSError):
        addresses = f": {_in_table(near.getpeername())} {_in_table(near.getsockname())} "
        for _ in range(TABLE_READS):
            _, found, rest = Path("/proc/net/tcp").read_text().partition(addresses)
            if found:
                return rest.split(maxsplit=7)[6]
    return ""


def _in_table(address):
    host, port = address
    return f"{socket.inet_aton(host)[::-1].hex().upper()}:{port:04X}"


class Links:
    """Stands before a server, and knows which process each connection comes from.

    Args:
        server: The address of the server.
        pids: Returns the processes that may be cut off, by name.
        at: The address where it stands in for the server; any free port on loopback by default.
    """

    def __init__(self, server, pids, at=("127.0.0.1", 0)):
        self._server = server
        self._pids = pids
        self._listener = socket.create_server(at, backlog=128)
        self.port = int(self._listener.getsockname()[1])
        self._there = defaultdict(_open)
        self._back = defaultdict(_open)
        self._refused = set()
        self._pairs = defaultdict(list)
        self._greenlets = Group()

    def start(self):
        self._greenlets.spawn(self._accept)

    def stop(self):
        self._greenlets.kill()
        self._listener.close()
        for name in list(self._pairs):
            self.end(name)

    def stall(self, name, there=True, back=True):
        """Let what a process says, or what it is told, wait; no connection ends."""
        if there:
            self._there[name].clear()
        if back:
            self._back[name].clear()

    def refuse(self, name):
        """End the connections of a process, and take no new ones."""
        self._refused.add(name)
        self.end(name)

    def end(self, name):
        """End the connections of a process."""
        for each in self._pairs.pop(name, ()):
            with suppress(OSError):
                each.shutdown(socket.SHUT_RDWR)
            each.close()

    def mend(self, name):
        """Let everything through again, what waited first."""
        self._refused.discard(name)
        self._there[name].set()
        self._back[name].set()

    def _accept(self):
        while True:
            near, _ = self._listener.accept()
            self._greenlets.spawn(self._serve, near)

    def _serve(self, near):
        try:
            far = socket.create_connection(self._server, CONNECT_TIMEOUT_S)
        except OSError:
            near.close()
            return
        # This lookup holds up all wires, and peers try a dead server many times a second.
        name = self._name_of(near)
        if name in self._refused:
            near.close()
            far.close()
            return
        far.settimeout(None)
        self._pairs[name] += [near, far]
        self._greenlets.spawn(self._pass, near, far, self._there[name])
        self._greenlets.spawn(self._pass, far, near, self._back[name])

    def _name_of(self, near):
        """Return which process has a connection; an empty name for one that none is known by."""
        socket_name = f"socket:[{_inode_of(near)}]"
        for name, pid in self._pids().items():
            for descriptor in Path(f"/proc/{pid}/fd").glob("*"):
                with suppress(OSError):
                    if str(descriptor.readlink()) == socket_name:
                        return name
        return ""

    def _pass(self, source, sink, wire):
        with suppress(OSError):
            while data := source.recv(CHUNK_BYTES):
                wire.wait()
                sink.sendall(data)
        wire.wait()  # the end of a connection is not heard of either
        for end in (source, sink):
            with suppress(OSError):
                end.shutdown(socket.SHUT_RDWR)
            gevent.spawn(end.close)
