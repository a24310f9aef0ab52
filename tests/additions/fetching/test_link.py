"""A link gives each reply of Redis to the callback of its own command."""

import socket
from hashlib import sha1
from math import inf

import pytest
from redis import Connection as RedisConnection
from redis import ConnectionPool

from cyme.inside.worker.fetching import link as link_module
from cyme.inside.worker.fetching.link import Link, ignore
from cyme.inside.worker.fetching.replies import Push, Refused
from tests.doubles import double, recorder

HELLO = b"%2\r\n+proto\r\n:3\r\n+id\r\n:7\r\n"


def pool_with(sock):
    connection = double(RedisConnection, _sock=sock)
    return double(ConnectionPool, connection_class=lambda: connection, connection_kwargs={})


@pytest.fixture
def ends():
    """Yield a link, the socket at Redis's end, and the list of the link's notifications."""
    (near, far), pushes = socket.socketpair(), []
    far.settimeout(5)
    with near, far:
        yield Link(pool_with(near), pushes.append), far, pushes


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


@pytest.fixture
def opened(ends):
    link, redis, _ = ends
    redis.sendall(HELLO)
    link.open()
    redis.recv(999)
    return link, redis


@pytest.mark.parametrize("push", [b"", b">1\r\n+invalidate\r\n"])
def test_only_a_push_proves_that_redis_notifies(opened, push):
    link, redis = opened
    redis.sendall(b":0\r\n")
    assert link.is_notified(("EXISTS", "key"), lambda: redis.sendall(push), 0.01) == bool(push)


@pytest.mark.parametrize("name", ["BRPOP", "PUBLISH"])
def test_only_a_script_is_shortened(opened, name):
    link, redis = opened
    for _ in range(2):
        link.post((name, "größe"), print)
        assert redis.recv(999).split()[2:] == [name.encode(), b"$7", "größe".encode()]


def test_a_link_is_silent_since_its_oldest_open_command_or_its_last_reply(
    opened, clock, monkeypatch
):
    link, redis = opened
    monkeypatch.setattr("cyme.inside.worker.fetching.link.time", clock)
    clock.now = began = 1e12
    for _ in range(3):
        link.send(["PING"])
        clock.sleep(1)
    assert link.silent_since == began
    redis.sendall(b"+PONG\r\n")
    link.read(link.receive())
    assert link.silent_since == began + 3


def test_a_timeout_is_a_lost_connection_and_nothing_follows_half_a_command():
    sock = double(socket.socket, **{"recv.side_effect": [HELLO, TimeoutError]})
    link = Link(pool_with(sock))
    link.open()
    sock.sendall.side_effect = TimeoutError
    link.post(["PING"], print)
    sock.shutdown.assert_called_once_with(socket.SHUT_RDWR)
    with pytest.raises(ConnectionError):
        link.receive()


@pytest.mark.parametrize("is_readable", [False, True])
@pytest.mark.parametrize("has_poll", [False, True])
def test_the_wait_for_a_reply_has_its_length_also_under_eventlet(
    opened, monkeypatch, has_poll, is_readable
):
    link = opened[0]
    select = double(link_module.select)
    if has_poll:
        select.poll.return_value = double(type(link_module.select.poll()))
        del select.select
    else:
        del select.poll, select.POLLIN
    monkeypatch.setattr(link_module, "select", select)
    wait, found = select.poll().poll if has_poll else select.select, [link.fd] * is_readable
    wait.return_value = found if has_poll else (found, [], [])
    assert link.is_readable(2) is is_readable
    assert wait.call_args.args[-1] == (2000 if has_poll else 2)


def test_a_drain_gives_up_on_a_silent_redis(opened):
    link, redis = opened
    link.post(["PING"], on_reply := recorder(ignore))
    link.is_readable = lambda _: False
    redis.sendall(b"+too late\r\n")
    link.drain(2)
    on_reply.assert_not_called()


def test_the_key_is_read_before_it_is_changed(opened, monkeypatch):
    link, redis = opened
    monkeypatch.setattr(link_module, "LINK_TIMEOUT_S", 0)
    redis.settimeout(0)
    read = []
    link.is_notified(("GET", "key"), lambda: read.append(redis.recv(999)), 0)
    assert read[0].split()[2::2] == [b"GET", b"key"]


def test_a_link_with_nothing_to_send_does_not_write(opened):
    link, _ = opened
    link._socket = double(socket.socket)
    link.flush()
    link._socket.sendall.assert_not_called()
