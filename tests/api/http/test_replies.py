"""How the server frames a reply, and what it does when an application or a client misbehaves."""

import socket
import ssl
import stat
import sys
import time
from pathlib import Path

import pytest

from cyme.api.http.problems import problem_of
from cyme.api.http.server import ConnectionLimits, listen_at_path, tls_context
from cyme.api.http.stream_client import SocketHandoff, StreamClient
from cyme.errors import BrokerRefused, NotFound, Unavailable
from cyme.hosting.cluster.authority import Authority
from tests.api.echo import serving
from tests.api.wire import TIMEOUT_S, RawClient

AUTHORITY = Authority(b"s" * 32, "default")


def answering(*headers):
    def application(env, start):
        start("200 OK", list(headers))
        return [b"ok"]

    return application


def test_an_application_may_close_the_connection():
    with serving(answering(("Connection", "close"))) as server, RawClient(server.address) as client:
        assert client.request("GET / HTTP/1.1").headers["connection"] == "close"
        assert client.is_closed()


@pytest.mark.parametrize("line_break", ["\r", "\n", "\r\n"])
def test_a_line_break_in_a_header_adds_no_header(line_break):
    application = answering(("Location", f"/a{line_break}Set-Cookie: a=b"))
    with serving(application) as server, RawClient(server.address) as client:
        reply = client.request("GET / HTTP/1.1")
    assert (reply.status, "set-cookie" in reply.headers) == (500, False)


def test_an_error_after_the_head_breaks_the_reply_off():
    def application(env, start):
        start("200 OK", [])
        yield b"begun"
        try:
            int("broken")
        except ValueError:
            start("500 Broken", [], sys.exc_info())
        yield b"error page"

    with serving(application) as server, RawClient(server.address) as client:
        client.ask("GET / HTTP/1.1")
        client.read_until(b"begun\r\n")
        with pytest.raises(EOFError):
            client.read_until(b"error page")


def test_a_broken_connection_is_no_error_of_the_server(caplog):
    def application(env, start):
        raise TimeoutError("timed out")

    with serving(application) as server, RawClient(server.address) as client:
        client.ask("GET / HTTP/1.1")
        assert client.socket.recv(100) == b""
    assert "HTTP request failed" not in caplog.text


@pytest.mark.parametrize(
    ("error", "is_worth_it"),
    [(Unavailable("Later."), True), (NotFound("No."), False), (BrokerRefused("No."), False)],
)
def test_a_client_is_invited_to_try_again_only_if_that_can_help(error, is_worth_it):
    _, headers = problem_of(error)
    assert ("Retry-After" in headers) is is_worth_it


def test_an_address_at_its_limit_loses_its_own_idle_connection():
    with serving(limits=ConnectionLimits(per_address_max=1)) as server:
        elsewhere = socket.create_connection(server.address, TIMEOUT_S, ("127.0.0.2", 0))
        with RawClient(server.address, elsewhere) as other, RawClient(server.address) as first:
            other.request("GET / HTTP/1.1")
            first.request("GET / HTTP/1.1")
            with RawClient(server.address) as second:
                second.request("GET / HTTP/1.1")
            assert other.request("GET / HTTP/1.1").status == 200
            assert first.is_closed()


def test_every_user_can_connect_to_the_unix_socket(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    path = Path("api")  # the path of a socket must be short
    with listen_at_path(path):
        assert stat.S_IMODE(path.stat().st_mode) == 0o666


@pytest.fixture(scope="module")
def certificate(tmp_path_factory):
    """One file with a certificate and its key."""
    now = time.time()
    both = tmp_path_factory.mktemp("tls") / "both.pem"
    both.write_text("".join(AUTHORITY.issue(["localhost"], now - 60, now + 86_400)))
    return both


def test_a_stream_over_tls_stays_encrypted(certificate):
    streams = []

    def take(sock):
        streams.append(StreamClient(sock, bool, bytes))
        streams[0].push(b"hello\n")

    def application(env, start):
        start("200 OK", [])
        return SocketHandoff(b"", take=take, give_up=bool)

    context = ssl.create_default_context(cadata=AUTHORITY.certificate)
    with serving(application, tls=tls_context(certificate, None)) as server:
        plain = socket.create_connection(server.address, TIMEOUT_S)
        with RawClient(None, context.wrap_socket(plain, server_hostname="localhost")) as client:
            client.ask("GET / HTTP/1.1")
            client.read_head()
            assert client.read_until(b"\n") == b"hello"
            streams[0].close()


def test_a_failed_handshake_ends_quietly(certificate):
    ours, theirs = socket.socketpair()
    with ours, theirs, serving(tls=tls_context(certificate, None)) as server:
        theirs.sendall(b"GET / HTTP/1.1\r\n\r\n")
        server.handle(ours, ("127.0.0.1", 1))
        assert server.connections == 0
