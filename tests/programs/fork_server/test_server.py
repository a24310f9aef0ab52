"""A server that may not fork becomes the worker of the first complete request."""

import _socket
import json
import posix
import sys
from array import array
from contextlib import ExitStack, closing
from unittest.mock import patch

import pytest

from cyme.inside.programs.fork_server import server
from cyme.inside.programs.fork_server.identity import Identity, Inheritance
from cyme.inside.programs.fork_server.loaded_code import LoadedCode
from tests.doubles import double, recorder
from tests.programs.processes import Ended, ending_os

ORDER = {"options": ["-c2"], "variables": {}, "title": "w1", "directory": None}


def send_descriptor(sock, fd):
    sock.sendmsg([b"."], [(_socket.SOL_SOCKET, _socket.SCM_RIGHTS, array("i", [fd]))])


class Branch:
    """It sends all its requests before the server reads the first."""

    def __init__(self, stack):
        self._stack = stack
        self._own, self._of_server = self._pair()

    def _pair(self):
        return [self._stack.enter_context(closing(each)) for each in _socket.socketpair()]

    def request(self, order=b"", *, has_output=True):
        own, other = self._pair()
        send_descriptor(self._own, other.fileno())
        if has_output:
            send_descriptor(own, 2)
        own.sendall(order)
        own.shutdown(_socket.SHUT_WR)

    def be_served(self):
        self._own.shutdown(_socket.SHUT_WR)
        server._serve(self._of_server, None, None, None)


@pytest.fixture
def branch(monkeypatch):
    def receive(peer, real=server.linux.receive_descriptor):
        fd = real(peer)
        if fd is not None and peer is not branch._of_server:
            stack.callback(posix.close, fd)
        return fd

    loaded = (double(Inheritance), double(LoadedCode, changed=lambda: ""), False)
    monkeypatch.setattr(server, "_load", lambda *_: loaded)
    monkeypatch.setattr(server, "Identity", recorder(Identity))
    monkeypatch.setattr(server, "posix", double(posix))
    monkeypatch.setattr(server, "os", ending_os(getpid=lambda: 7))
    monkeypatch.setattr(server.linux, "receive_descriptor", receive)
    with ExitStack() as stack:
        branch = Branch(stack)
        yield branch


def test_requests_that_break_off_leave_the_server_to_the_next_one(branch):
    branch.request(has_output=False)
    branch.request(b'{"options": ')
    branch.request(json.dumps(ORDER).encode() + b"\n")
    branch.be_served()
    server.Identity.assert_called_once_with(**ORDER)
    server.posix.fork.assert_not_called()


def test_the_error_of_a_failed_load_is_written_before_the_end(branch, monkeypatch, tmp_path):
    monkeypatch.setattr(server, "_load", lambda *_: sys.exit("no such app"))
    with (tmp_path / "errors").open("w") as errors, patch.object(sys, "stderr", errors):
        with pytest.raises(Ended):
            branch.be_served()
        assert (tmp_path / "errors").read_text() == "no such app"
    server.os._exit.assert_called_once_with(1)
