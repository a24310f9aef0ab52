"""The link reads Redis's replies and notifications, however the network splits them."""

import socket
from types import SimpleNamespace

import pytest

from cyme.inside.worker.fetching.link import CHANGED, Link, Refused

STREAM = (
    b">2\r\n$10\r\ninvalidate\r\n_\r\n"
    b"*4\r\n:1\r\n$4\r\na\r\nb\r\n:2\r\n$0\r\n\r\n"
    b":0\r\n"
    b">2\r\n$10\r\ninvalidate\r\n*1\r\n$1\r\nq\r\n"
)


@pytest.fixture
def ends():
    near, far = socket.socketpair()
    link = Link(SimpleNamespace(disconnect=near.close))
    link._socket = near
    with near, far:
        yield link, far


@pytest.mark.parametrize("size", [1, 2, 7, len(STREAM)])
def test_replies_are_whole(ends, size):
    link, server = ends
    replies = []
    for at in range(0, len(STREAM), size):
        server.sendall(STREAM[at : at + size])
        replies += link.read()
    assert replies == [CHANGED, [1, b"a\r\nb", 2, b""], 0, CHANGED]


def test_an_error_is_a_reply_and_an_end_is_an_error(ends):
    link, server = ends
    server.sendall(b"-NOPERM no\r\n")
    server.close()
    (reply,) = link.read()
    assert (type(reply), str(reply)) == (Refused, "NOPERM no")
    with pytest.raises(ConnectionError):
        link.read()
