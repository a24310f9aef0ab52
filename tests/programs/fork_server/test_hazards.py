"""What keeps a loaded application from being forked."""

import _socket
import fcntl
import gc
import mmap
import os
import posix
import signal
import tempfile
from contextlib import ExitStack, closing
from pathlib import Path

import kombu.common  # noqa: F401 - a loaded application has it
import pytest

from cyme.inside.programs.fork_server import hazards
from tests.doubles import double


@pytest.fixture
def objects(monkeypatch):
    """The objects that the application has made."""
    made = []
    monkeypatch.setattr(hazards, "gc", double(gc, get_objects=lambda: made))
    return made


@pytest.fixture
def trace(monkeypatch, objects):
    """Return what begins to trace, in a process that never forks."""
    monkeypatch.setattr(hazards, "posix", double(posix, fork=lambda: 1, dup=posix.dup))
    # The time limit of a test is an alarm.
    monkeypatch.setattr(hazards, "signal", double(signal, getitimer=lambda _: (0, 0)))
    return hazards.Hazards


@pytest.fixture
def keep():
    """Keep something open until the test ends."""
    with ExitStack() as stack:
        yield lambda it: stack.enter_context(closing(it))


def causes(tracer):
    return [each.cause.removeprefix("loading the application ") for each in tracer.all()]


def test_what_workers_can_share_is_no_hazard(trace, keep, tmp_path):
    tracer = trace()
    keep((tmp_path / "log").open("a"))
    keep((tmp_path / "log").open())
    keep(Path(os.devnull).open("w"))  # noqa: SIM115 - it is kept
    keep(mmap.mmap(-1, 4096, flags=mmap.MAP_PRIVATE))
    assert causes(tracer) == []


def test_a_device_is_a_hazard(trace, keep):
    tracer = trace()
    keep(Path("/dev/zero").open())  # noqa: SIM115 - it is kept
    assert causes(tracer) == ["opens the device /dev/zero"]


def test_shared_memory_is_a_hazard(trace, keep):
    tracer = trace()
    keep(mmap.mmap(-1, 4096))
    assert causes(tracer) == ["creates memory that processes share, as multiprocessing.Lock does"]


@pytest.mark.parametrize(("kind", "is_exclusive"), [(fcntl.LOCK_EX, True), (fcntl.LOCK_SH, False)])
def test_a_lock_is_a_hazard(trace, keep, tmp_path, kind, is_exclusive):
    tracer = trace()
    fcntl.flock(keep((tmp_path / "lock").open("a+")), kind)
    assert causes(tracer) == [f"locks the file {tmp_path / 'lock'}"]
    assert tracer.all()[0].is_exclusive is is_exclusive


def test_a_port_needs_a_cold_start(trace, keep):
    tracer = trace()
    keep(_socket.socket()).bind(("127.0.0.1", 0))
    assert causes(tracer) == ["opens a socket on a port"]
    assert tracer.all()[0].needs_cold_start


def test_a_connection_is_named_by_its_peer(trace, keep):
    tracer = trace()
    sock = keep(_socket.socket(type=_socket.SOCK_DGRAM))
    sock.bind(("127.0.0.1", 0))
    sock.connect(sock.getsockname())
    assert causes(tracer) == [f"opens a connection to 127.0.0.1:{sock.getsockname()[1]}"]


def test_only_a_traced_call_is_named_by_its_line_in_the_project(trace, keep, objects, tmp_path):
    tracer = trace()
    with tracer.traced():
        for end in posix.pipe():
            keep(os.fdopen(end, "rb"))
        objects.append(tempfile.TemporaryDirectory(dir=tmp_path))
    with objects[0]:
        pipe, directory = causes(tracer)
    assert pipe == "opens a pipe"
    assert directory.startswith(f"(at {__file__}, line ")
