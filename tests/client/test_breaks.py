"""What the client does and says when a connection breaks."""

import errno
import socket
import ssl
import threading
from types import SimpleNamespace

import pytest

from cyme.client import (
    Client,
    ConnectionFailed,
    Request,
    Timeout,
    TooLarge,
    connections,
    messages,
    pinning,
    streams,
)
from cyme.client.addresses import address_of
from cyme.client.messages import Deadline
from cyme.values import replace
from tests.client.scripts import URL, Body, Script, fake_time
from tests.client.server import EVENTS, closes, event_frame, head, responds, sends, serving

BROKEN = ConnectionFailed("It broke.")


@pytest.fixture
def failing(monkeypatch):
    """Return a function that lets the next attempts to connect fail with some errors."""

    def fail_with(*errors):
        left = list(errors)

        def connect(*_):
            raise left.pop(0)

        monkeypatch.setattr(socket, "create_connection", connect)

    return fail_with


def ssl_error(reason):
    error = ssl.SSLError(1, "[SSL] details")
    error.reason = reason
    return error


@pytest.mark.parametrize(
    ("error", "reason"),
    [
        (TimeoutError("timed out"), "it does not answer"),
        (ssl_error("WRONG_VERSION_NUMBER"), "wrong version number"),
        (OSError(errno.ECONNREFUSED, "Connection refused"), "connection refused"),
    ],
)
def test_a_failure_to_connect_has_a_plain_reason(failing, error, reason):
    failing(error)
    with pytest.raises(ConnectionFailed, match=f"cannot be reached: {reason}\\. "):
        Client(URL, retries=0).all()


def test_an_error_of_tls_is_reported_before_that_of_a_dead_address(failing, monkeypatch):
    monkeypatch.setattr(connections, "hosts_of", lambda _: ["127.0.0.2", "127.0.0.3"])
    failing(OSError("dead"), ssl_error("WRONG_VERSION_NUMBER"))
    with pytest.raises(ConnectionFailed, match="Does it use https, or http"):
        Client(URL, retries=0).all()


def test_a_chosen_address_is_the_only_one_that_is_tried():
    assert connections.hosts_of(replace(address_of(URL), via="127.0.0.2")) == ["127.0.0.2"]


def test_no_branch_is_asked_after_the_deadline():
    transport = connections.Connections([address_of(URL)], {})
    with pytest.raises(Timeout, match="did not answer GET / within 0 s"):
        transport.send(Request("GET", "/"), Deadline(0.0))


def test_a_slow_lookup_of_the_name_uses_up_the_deadline(failing, monkeypatch):
    def slowly(address):
        clock.advance(60.0)
        return [address.host]

    clock = fake_time(monkeypatch, messages)
    monkeypatch.setattr(connections, "hosts_of", slowly)
    failing(OSError("it was tried"))
    with pytest.raises(ConnectionFailed, match="it does not answer"):
        Client(URL, retries=0).all()


def test_an_effect_is_not_repeated_when_a_kept_connection_breaks():
    with serving(responds([]), closes) as server, Client(server.url, retries=0) as client:
        client.all()
        with pytest.raises(ConnectionFailed):
            client.calls.ask("POST", "/shop/tasks/")
        assert server.targets().count("POST /shop/tasks/") == 1


@pytest.mark.parametrize(("idle_s", "pid"), [(connections.CONNECTION_IDLE_S_MAX + 1, 1), (0, 2)])
def test_a_connection_is_not_reused_after_a_long_rest_or_a_fork(monkeypatch, idle_s, pid):
    clock = fake_time(monkeypatch, connections)
    monkeypatch.setattr(connections, "os", SimpleNamespace(getpid=lambda: 1))
    with serving(responds([])) as server, Client(server.url) as client:
        client.all()
        client.all()
        clock.advance(idle_s)
        connections.os.getpid = lambda: pid
        client.all()
        assert [each.connection for each in server.asked] == [0, 0, 1]


def test_a_reply_beyond_the_limit_is_refused(monkeypatch):
    monkeypatch.setattr(connections, "REPLY_BYTES_MAX", 5)
    with (
        serving(responds(["a long name"])) as server,
        pytest.raises(TooLarge, match="ask for less"),
    ):
        Client(server.url).all()


def test_a_download_that_ends_early_is_truncated():
    with serving(sends(head(200, {"Content-Length": "9"}))) as server:
        opened = Client(server.url).calls.open("/cluster/backup/")
        with pytest.raises(ConnectionFailed, match="the answer is truncated"):
            opened.read(10.0)


def test_a_read_that_a_close_interrupts_ends_quietly(monkeypatch):
    def feed(_decoder, _part):
        opened.close()
        return b""

    monkeypatch.setattr(connections.ChunkDecoder, "feed", feed)
    with serving(sends(EVENTS + b"5\r\n")) as server:
        opened = Client(server.url).calls.open("/events/")
        assert opened.read(10.0) == b""


@pytest.mark.parametrize("others", [[], ["https://127.0.0.1:2"]])
def test_a_failed_login_names_further_urls_only_if_there_are_some(failing, monkeypatch, others):
    monkeypatch.setattr(pinning, "STAGGER_S", 0.0)
    failing(OSError("dead"), OSError("dead"))
    with (
        pytest.raises(ConnectionFailed) as raised,
        pinning.pinned(["https://127.0.0.1:1", *others], ""),
    ):
        pass
    assert ("No branch answers at" in raised.value.detail) is bool(others)


# --- streams -------------------------------------------------------------------------------------


@pytest.fixture
def pauses(monkeypatch):
    """The pauses of streams, which take no time."""
    pauses = []

    class Closed(threading.Event):
        def wait(self, timeout=None):
            pauses.append(timeout)

    monkeypatch.setattr(streams, "threading", SimpleNamespace(Event=Closed))
    return pauses


def frame(number):
    return event_frame(number).encode()


def test_a_stream_that_the_branch_ends_is_resumed(pauses):
    script = Script(Body(frame(1)), Body(frame(2)))
    stream = script.client.stream()
    assert [next(stream).seq, next(stream).seq] == [1, 2]
    assert script.requests[1].headers["Last-Event-ID"] == "e1"


def test_each_event_resets_the_count_of_failures(pauses):
    stream = Script(*(Body(frame(number), BROKEN) for number in range(4))).client.stream(
        reconnects=1
    )
    assert [next(stream).seq for _ in range(4)] == [0, 1, 2, 3]


def test_a_stream_that_has_lasted_is_resumed_without_a_pause(monkeypatch, pauses):
    def later():
        clock.advance(60.0)
        return frame(1)

    clock = fake_time(monkeypatch, streams)
    stream = Script(Body(later, BROKEN), Body(frame(2))).client.stream()
    assert ([next(stream).seq, next(stream).seq], pauses) == ([1, 2], [])


def test_a_break_after_the_close_is_no_error():
    def close():
        stream.close()
        raise BROKEN

    stream = Script(Body(close)).client.stream(reconnects=0)
    assert list(stream) == []


def test_a_stream_that_is_closed_while_it_connects_ends():
    def open_and_close(_request, _deadline):
        stream.close()
        return Body(frame(1))

    script = Script()
    script.open = open_and_close
    stream = script.client.stream()
    assert list(stream) == []


def test_a_stream_waits_only_as_long_as_a_heartbeat_takes():
    body = Body(frame(1))
    next(Script(body).client.stream())
    assert body.timeouts_s == [streams.STREAM_SILENCE_TIMEOUT_S]


def test_bytes_that_keep_coming_do_not_extend_the_deadline(monkeypatch):
    def slowly(sock, buffer, *more):
        if threading.current_thread() is not client_thread:
            return receive(sock, buffer, *more)
        clock.advance(10.0)
        return receive(sock, buffer, 1)

    clock = fake_time(monkeypatch, messages)
    client_thread, receive = threading.current_thread(), socket.socket.recv_into
    monkeypatch.setattr(socket.socket, "recv_into", slowly)
    began = clock.monotonic()
    with serving(responds([])) as server, pytest.raises(Timeout, match="within 30 s"):
        Client(server.url, retries=0).all()
    assert clock.monotonic() - began == 30.0


def test_a_connection_that_the_system_has_given_up_is_not_read_again(monkeypatch):
    def lost(sock, *given):
        if threading.current_thread() is client_thread and errors:
            raise errors.pop()
        return receive(sock, *given)

    errors = [TimeoutError(errno.ETIMEDOUT, "Connection timed out")]
    client_thread, receive = threading.current_thread(), socket.socket.recv_into
    monkeypatch.setattr(socket.socket, "recv_into", lost)
    with serving(responds([])) as server, pytest.raises(Timeout):
        Client(server.url, retries=0).all()
