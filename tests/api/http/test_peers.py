"""Whose the other end of a real connection is: by the kernel's word, and by a search."""

import os
import socket
import struct
from contextlib import ExitStack
from unittest.mock import create_autospec

import psutil
import pytest

from cyme.api.http.peers import Peer, SocketSearch
from cyme.worker_protocol import linux

NOBODY = 65534
RESET = struct.pack("ii", 1, 0)


@pytest.fixture
def connect():
    """Return a function that returns the two ends of a new connection: client and server."""
    with ExitStack() as stack:

        def ends(listens_on="127.0.0.1", connects_to="127.0.0.1"):
            listening, client = (
                stack.enter_context(socket.socket(socket.AF_INET6 if ":" in it else socket.AF_INET))
                for it in (listens_on, connects_to)
            )
            listening.bind((listens_on, 0))
            listening.listen()
            client.connect((connects_to, listening.getsockname()[1]))
            return client, stack.enter_context(listening.accept()[0])

        yield ends


@pytest.fixture(params=["linux", "macos", "without netlink", "without tcp_diag"])
def system(request, monkeypatch):
    if request.param == "macos":
        monkeypatch.setattr(linux, "HAS_PROC", False)
    elif request.param != "linux":
        error = OSError if request.param == "without netlink" else None
        unable = create_autospec(linux.socket_owner, return_value=None, side_effect=error)
        monkeypatch.setattr(linux, "socket_owner", unable)
    return request.param


def has_ipv6():
    try:
        socket.create_server(("::1", 0), family=socket.AF_INET6).close()
    except OSError:
        return False
    return True


def is_owner(connection):
    return Peer(connection, SocketSearch()).is_owner


@pytest.mark.parametrize(
    "hosts",
    [
        ("127.0.0.1", "127.0.0.1"),
        ("127.0.1.1", "127.0.1.1"),
        ("::1", "::1"),
        ("127.0.0.1", "::ffff:127.0.0.1"),
        ("::ffff:127.0.0.1", "127.0.0.1"),
    ],
)
def test_a_socket_of_this_user_is_the_owners(connect, system, hosts):
    if ":" in "".join(hosts) and not has_ipv6():
        pytest.skip("needs IPv6")
    assert is_owner(connect(*hosts)[1])


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give a socket away")
@pytest.mark.parametrize(
    ("branch", "client", "is_admitted"),
    [(0, NOBODY, False), (7, NOBODY, False), (7, 7, True), (7, 0, True)],
)
def test_the_kernel_tells_users_apart(connect, monkeypatch, branch, client, is_admitted):
    theirs, ours = connect()
    os.fchown(theirs.fileno(), client, -1)
    monkeypatch.setattr(os, "geteuid", lambda: branch)
    assert is_owner(ours) is is_admitted


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give a socket away")
def test_the_uid_of_all_users_outside_a_container_names_none_of_them(connect, monkeypatch):
    theirs, ours = connect()
    os.fchown(theirs.fileno(), NOBODY, -1)
    monkeypatch.setattr(linux, "read_proc", lambda _pid, _name: b"0 100000 65536\n")
    assert linux.socket_owner(theirs.getsockname(), ours.getsockname()) is None


def test_a_search_leaves_out_the_processes_of_other_users(connect, monkeypatch):
    monkeypatch.setattr(linux, "HAS_PROC", False)
    monkeypatch.setattr(psutil.Process, "uids", lambda _: (os.geteuid() + 1, 0, 0))
    assert not is_owner(connect()[1])


@pytest.mark.parametrize("is_reset", [False, True])
def test_a_closed_socket_is_nobodys(connect, system, is_reset):
    theirs, ours = connect()
    if is_reset:
        theirs.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, RESET)
    theirs.close()
    assert not is_owner(ours)


def test_the_peer_of_a_unix_socket_is_a_proxy():
    ours, theirs = socket.socketpair()
    with ours, theirs:
        assert not is_owner(ours)


def test_linux_is_asked_once_for_a_connection_and_nothing_is_searched(connect, monkeypatch):
    ask = create_autospec(linux.socket_owner, side_effect=linux.socket_owner)
    monkeypatch.setattr(linux, "socket_owner", ask)
    search = create_autospec(SocketSearch, instance=True)
    peer = Peer(connect()[1], search)
    assert (peer.is_owner, peer.is_owner) == (True, True)
    assert (ask.call_count, search.mock_calls) == (1, [])
