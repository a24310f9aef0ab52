import socket
import time
from contextlib import contextmanager

import gevent
import pytest

from cyme.api.http import connection as connections
from cyme.api.http.connection import Body, Connection, Timeouts
from cyme.api.http.problems import Refusal
from tests.api.echo import echo, serving
from tests.api.wire import RawClient

#: So often somebody works for so long without a pause while timers are counted, in seconds: less
#: often than gevent lets others run who are ready before it looks at timers.
TIMES = 40
WORK_S = 0.003


@pytest.fixture
def pair():
    """A client's socket, and the server's connection at its other end."""
    client, server = socket.socketpair()
    yield client, Connection(server, Timeouts(idle_s=0.5, head_s=0.5, linger_s=0.5))
    client.close()
    server.close()


def work():
    """Hold the process for a while."""
    ends = time.perf_counter() + WORK_S
    while time.perf_counter() < ends:
        pass


@contextmanager
def timers_fire():
    """Check that timers fire while others work without a pause."""
    rounds = []

    def count():
        while True:
            gevent.sleep(0.001)
            rounds.append(1)

    counting = gevent.spawn(count)
    yield
    counting.kill()
    assert len(rounds) >= TIMES / 2


def body_of(connection, length=None, *, expects_continue=False):
    return Body(connection, length, expects_continue=expects_continue)


def test_a_body_can_be_read_in_parts(pair):
    client, connection = pair
    client.sendall(b"4\r\nabcd\r\n3\r\nefg\r\n0\r\n\r\nnext")
    body = body_of(connection)
    assert (body.read(3), body.read(3), body.is_finished) == (b"abc", b"def", False)
    assert (body.read(3), body.is_finished) == (b"g", True)
    assert connection.read(4, connection.body_deadline()) == b"next"


def test_a_client_that_goes_away_within_its_body_is_refused(pair):
    client, connection = pair
    body = body_of(connection, 9, expects_continue=True)
    client.close()
    with pytest.raises(Refusal):
        body.read()
    assert not body.is_finished


def test_timers_fire_beside_a_client_that_pipelines():
    def slow(env, start):
        work()
        return echo(env, start)

    with serving(slow) as server, RawClient(server.address) as client, timers_fire():
        client.send(b"GET / HTTP/1.1\r\nHost: x\r\n\r\n" * TIMES)
        for _ in range(TIMES):
            client.reply()


def test_timers_fire_beside_a_client_that_sends_many_chunks(pair, monkeypatch):
    client, connection = pair
    client.sendall(b"1\r\na\r\n" * TIMES + b"0\r\n\r\n")
    read_line = connection.read_line

    def read_slowly(size_max, deadline):
        work()
        return read_line(size_max, deadline)

    monkeypatch.setattr(connection, "read_line", read_slowly)
    monkeypatch.setattr(connections, "_CHUNKS_PER_BATCH", 1)
    with timers_fire():
        assert len(body_of(connection).read()) == TIMES


class Fountain:
    """A socket whose client sends on and on."""

    taken = 0

    def recv(self, size, /):
        work()
        self.taken += size
        return b"x" * size

    def settimeout(self, seconds, /):
        pass

    def shutdown(self, how, /):
        pass


def test_nobody_has_endless_sending_swallowed_and_timers_fire_meanwhile(monkeypatch):
    bytes_max = TIMES * connections._RECEIVE_BYTES
    monkeypatch.setattr(connections, "_LINGERED_BYTES_MAX", bytes_max)
    fountain = Fountain()
    with timers_fire():
        Connection(fountain, Timeouts(linger_s=60.0)).linger()
    assert fountain.taken == bytes_max


def test_a_client_that_sends_nothing_gets_no_refusal():
    client, server = socket.socketpair()
    with client, server:
        assert Connection(server, Timeouts(idle_s=0.0)).read_head() is None


@pytest.mark.parametrize("line", [b"12\n", b"1\r2\r\n"])
def test_a_line_of_a_chunked_body_has_no_bare_end(pair, line):
    client, connection = pair
    client.sendall(line)
    with pytest.raises(Refusal, match="must end with CR LF"):
        connection.read_line(100, connection.body_deadline())


def test_a_body_that_keeps_coming_ends_at_its_deadline(pair):
    client, connection = pair
    client.sendall(b"more")
    with pytest.raises(Refusal, match="did not arrive in time"):
        connection.read(4, time.monotonic() - 1)
