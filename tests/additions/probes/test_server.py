"""The probes' server answers each whole request, and no client can keep it from that."""

import os
import select
import signal
import socket
import subprocess
import sys
from pathlib import Path
from unittest.mock import call

import pytest

import cyme
from cyme.inside.worker.probes import server, serving
from cyme.inside.worker.probes.health_file import HealthFile
from cyme.worker_protocol import health
from tests.doubles import double, recorder

REQUEST = b"GET /ready HTTP/1.1\r\n\r\n"


class Socket:
    """It is readable while some of its parts are left. Those of a listener are connections."""

    def __init__(self, *parts):
        self.parts, self.sent, self.is_closed, self.blocks = list(parts), b"", False, True

    def fileno(self):
        return id(self)

    def setblocking(self, blocks):
        self.blocks = blocks

    def recv(self, _size):
        assert not self.blocks
        if isinstance(part := self.parts.pop(0), Exception):
            raise part
        return part

    def accept(self):
        return self.recv(0), None

    def sendall(self, data):
        self.sent += data

    def close(self):
        self.is_closed = True


class Poll(list):
    def register(self, sock, _events):
        self.append(sock)

    def poll(self, _timeout_ms):
        return [(each.fileno(), 1) for each in self if each.parts]


@pytest.fixture
def serve(monkeypatch, clock):
    monkeypatch.setattr(server, "select", double(select, poll=Poll))

    def serve(*clients):
        is_wanted = recorder(lambda: True, side_effect=[True] * 9 + [False])
        server.Server(Socket(*clients), lambda: health.CONSUMING).serve(is_wanted)

    return serve


def test_a_request_in_parts_is_answered_beside_a_silent_client(serve):
    silent, client = Socket(REQUEST[:5]), Socket(REQUEST[:5], REQUEST[5:])
    serve(silent, client)
    assert client.sent == (
        b"HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nContent-Length: 21\r\n"
        b"Connection: close\r\n\r\nThe worker consumes.\n"
    )
    assert (client.is_closed, silent.is_closed, silent.sent) == (True, False, b"")


@pytest.mark.parametrize(
    "rest",
    [b"", ConnectionResetError(), bytes(server.REQUEST_BYTES_MAX)],
    ids=["closed", "reset", "endless"],
)
def test_a_request_that_cannot_become_whole_loses_its_connection(serve, rest):
    serve(client := Socket(b"GET", rest))
    assert (client.is_closed, client.sent) == (True, b"")


def test_the_oldest_silent_client_makes_room(serve, monkeypatch):
    monkeypatch.setattr(server, "CONNECTIONS_MAX", 2)
    clients = [Socket() for _ in range(3)]
    serve(*clients)
    assert [each.is_closed for each in clients] == [True, False, False]


def test_without_a_free_descriptor_the_server_pauses_and_goes_on(serve, clock):
    began = clock.now
    serve(OSError("too many open files"), client := Socket(REQUEST))
    assert (clock.now - began, client.sent[:12]) == (server.POLL_TIMEOUT_MS / 1000, b"HTTP/1.1 200")


@pytest.mark.parametrize(
    ("parent", "closed_pipes", "goes_on"),
    [(700, [], True), (1, [], False), (900, [], False), (700, ["stdin"], False)],
)
def test_the_process_ignores_signals_and_ends_with_its_worker(
    monkeypatch, parent, closed_pipes, goes_on
):
    getppid = recorder(os.getppid, side_effect=[700, parent])
    monkeypatch.setattr(server, "os", double(os, getppid=getppid))
    monkeypatch.setattr(
        server, "select", double(select, **{"select.return_value": (closed_pipes, [], [])})
    )
    monkeypatch.setattr(server, "socket", double(socket))
    monkeypatch.setattr(server, "Server", recorder(server.Server))
    monkeypatch.setattr(server, "signal", double(signal))
    server.main("file", "5")
    (is_wanted,) = server.Server.return_value.serve.call_args.args
    assert is_wanted() is goes_on
    assert all(each.args[-1] == 0 for each in server.select.select.mock_calls), "it must not wait"
    server.signal.signal.assert_any_call(signal.SIGTERM, signal.SIG_IGN)


# --- its start -----------------------------------------------------------------------------------


@pytest.fixture
def listen(monkeypatch, threads):
    """The function that would open the port."""
    monkeypatch.setattr(socket, "create_server", listen := recorder(socket.create_server))
    listen.return_value = double(socket.socket)
    monkeypatch.setattr(serving.os, "register_at_fork", recorder(serving.os.register_at_fork))
    monkeypatch.setattr(serving, "subprocess", double(subprocess))
    monkeypatch.setattr(serving, "threading", threads)
    return listen


def start(monkeypatch, address, *, needs_process=False):
    monkeypatch.setenv(serving.ADDRESS_VARIABLE, address)
    serving.Serving(double(HealthFile, path="/run/health"), needs_process=needs_process).start()


@pytest.mark.parametrize(
    ("address", "has_ipv6", "expected"),
    [
        ("81", True, call(("", 81), family=socket.AF_INET6, dualstack_ipv6=True)),
        ("81", False, call(("", 81), family=socket.AF_INET, dualstack_ipv6=False)),
        (
            "localhost:81",
            True,
            call(("localhost", 81), family=socket.AF_INET, dualstack_ipv6=False),
        ),
        ("[::1]:81", True, call(("::1", 81), family=socket.AF_INET6, dualstack_ipv6=False)),
    ],
)
def test_a_thread_listens_where_the_variable_says(
    listen, threads, monkeypatch, address, has_ipv6, expected
):
    monkeypatch.setattr(socket, "has_dualstack_ipv6", lambda: has_ipv6)
    start(monkeypatch, address)
    assert (listen.call_args, len(threads.started)) == (expected, 1)


@pytest.mark.parametrize(
    ("address", "error", "warnings"),
    [(" ", None, 0), ("http", None, 1), ("81", OSError, 1), ("99999", OverflowError, 1)],
)
def test_a_worker_starts_without_a_usable_address(
    listen, threads, monkeypatch, caplog, address, error, warnings
):
    listen.side_effect = error
    start(monkeypatch, address)
    assert (threads.started, caplog.text.count("no probe is served")) == ([], warnings)


def test_where_tasks_can_block_all_threads_a_process_gets_the_port(listen, threads, monkeypatch):
    listen.return_value.fileno.return_value = 5
    start(monkeypatch, "localhost:81", needs_process=True)
    (command,), options = serving.subprocess.Popen.call_args
    root = str(Path(cyme.__file__).parent.parent)
    assert (command[0], command[-3:]) == (sys.executable, [root, "/run/health", "5"])
    assert (options["pass_fds"], threads.started) == ([5], [])


def test_an_address_without_a_port_is_explained(monkeypatch, caplog):
    start(monkeypatch, "localhost")
    assert "the value must be PORT or HOST:PORT" in caplog.text
