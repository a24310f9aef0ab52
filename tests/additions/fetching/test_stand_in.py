"""A native thread renews a worker's marks while a task blocks all greenlets."""

import socket
from math import inf
from types import SimpleNamespace

import pytest
from redis import Connection, ConnectionPool

from cyme.inside.worker.fetching import keeper, stand_in
from cyme.inside.worker.fetching.messages import Messages
from cyme.inside.worker.fetching.replies import encoded
from cyme.inside.worker.life.lifecycle import Life
from cyme.worker_protocol.sessions.store import SessionStore
from tests.doubles import double


@pytest.fixture
def sock(monkeypatch):
    sock = double(socket.socket, family=socket.AF_INET, getpeername=lambda: ("redis", 6379))
    sock.send.side_effect = len
    sock.recv.side_effect = [b"+OK\r\n+OK\r\n"]
    monkeypatch.setattr(stand_in, "_Socket", lambda _: sock)
    return sock


@pytest.fixture
def messages():
    return double(Messages, reached_at=-inf, tags_to_extend=lambda _: [], open_sessions=list)


@pytest.fixture
def thread(sock, messages, clock, threads, monkeypatch):
    """Its module has no ``time.sleep``, because that of gevent would take the hub's locks."""

    def sleep(seconds):
        clock.sleep(seconds)

    natives = {"start_new_thread": threads.start_new_thread, "sleep": sleep}
    monkeypatch.setattr(stand_in, "time", SimpleNamespace(monotonic=clock.monotonic))
    monkeypatch.setattr(stand_in, "native", lambda _, name: natives[name])
    pool = double(
        ConnectionPool,
        connection_class=lambda **_: double(Connection, _sock=sock),
        connection_kwargs={"password": "secret"},
    )
    thread = stand_in.StandIn(messages)
    thread.follow(double(SessionStore, renewal=lambda *_: [["RENEW"]]), pool)
    return thread


def test_it_logs_in_with_a_password_alone_and_renews(thread, sock, messages):
    assert thread.step() == 0
    sock.send.assert_called_once_with(encoded(["AUTH", "secret"]) + encoded(["RENEW"]))
    messages.note_extended.assert_called_once_with()


def test_it_rests_while_the_keeper_works(thread, sock, messages, clock, threads):
    def renew():
        messages.reached_at = clock.now

    renew()
    assert clock.pauses_of(threads.started[0], 1, renew) == [stand_in.STAND_IN_AFTER_S]
    sock.connect.assert_not_called()


def test_a_closed_connection_ends_the_try(thread, sock, messages):
    sock.recv.side_effect = [b"", b"+OK\r\n+OK\r\n"]
    thread.step()
    messages.note_extended.assert_not_called()


def test_the_keeper_of_a_fork_renews_nothing(messages, clock, threads, monkeypatch):
    monkeypatch.setattr(keeper, "threading", threads)
    monkeypatch.setattr(keeper, "has_greenlets", lambda: False)
    monkeypatch.setattr(keeper, "private_pool", lambda *_: double(ConnectionPool))
    monkeypatch.setattr(keeper, "SessionStore", lambda *_: double(SessionStore))
    keeper.Keeper(messages, double(Life, is_forked=True)).follow(None)
    assert len(clock.pauses_of(threads.started[0], 3)) == 1
    messages.keep.assert_not_called()
