"""The proxy that cuts off one process knows the connections of that process."""

import os
import socket
from contextlib import ExitStack

import pytest

from tests.system.links import Links

ANY_PORT = ("127.0.0.1", 0)


def connected(source, target):
    client = socket.socket()
    client.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    client.settimeout(10)
    client.bind(source)
    client.connect(target)
    return client


@pytest.mark.skipif(not os.access("/proc/net/tcp", os.R_OK), reason="needs Linux")
def test_a_process_is_refused_although_closed_connections_have_its_port():
    with ExitStack() as stack:
        source = ANY_PORT
        for _ in range(50):
            server = stack.enter_context(socket.create_server(ANY_PORT))
            with connected(source, server.getsockname()) as client:
                source = client.getsockname()
        links = Links(server.getsockname(), lambda: {"this": os.getpid()})
        links.refuse("this")
        links.start()
        stack.callback(links.stop)

        with connected(source, ("127.0.0.1", links.port)) as client:
            assert client.recv(1) == b""
