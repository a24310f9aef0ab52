"""A link gives each reply of Redis to the callback of its own command."""

import socket
from hashlib import sha1
from math import inf
from unittest.mock import Mock

import pytest

from cyme.inside.worker.fetching.link import Link
from cyme.inside.worker.fetching.replies import Push, Refused

HELLO = b"%2\r\n+proto\r\n:3\r\n+id\r\n:7\r\n"


@pytest.fixture
def ends():
    """Yield a link, the socket at Redis's end, and the list of the link's notifications."""
    (near, far), pushes = socket.socketpair(), []
    far.settimeout(5)
    with near, far:
        pool = Mock(connection_class=Mock, connection_kwargs={"_sock": near})
        yield Link(pool, pushes.append), far, pushes


def test_a_script_that_redis_has_forgotten_is_sent_again(ends):
    link, redis, pushes = ends
    redis.sendall(HELLO)
    link.open()
    assert (redis.recv(999), link.id) == (b"*2\r\n$5\r\nHELLO\r\n$1\r\n3\r\n", 7)
    first, second = [], []
    link.post(("EVAL", "code", 0), first.append)
    whole = redis.recv(999)
    link.post(("EVAL", "code", 0), second.append)
    assert redis.recv(999).split()[2::2] == [b"EVALSHA", sha1(b"code").hexdigest().encode(), b"0"]
    assert link.silent_since < inf
    redis.sendall(b">1\r\n+changed\r\n:1\r\n-NOSCRIPT\r\n:2\r\n")
    link.drain(5)
    assert (first, second, pushes, redis.recv(999)) == ([1], [2], [Push(["changed"])], whole)
    assert link.silent_since == inf


@pytest.mark.parametrize(
    ("reply", "error"),
    [
        (b"-NOPERM\r\n", Refused),
        (b"-LOADING\r\n", ConnectionError),
        (HELLO + b"+unasked\r\n", ConnectionError),
        (b"", ConnectionError),
    ],
)
def test_only_a_lasting_refusal_counts_as_one(ends, reply, error):
    link, redis, _ = ends
    redis.sendall(reply)
    redis.shutdown(socket.SHUT_WR)
    with pytest.raises(error):
        link.open()
    link._connection.disconnect.assert_called_once()
