"""How a program's end and its output reach the caller; a greenlet stands for the process."""

import os
import sys

import gevent
import gevent.os
import pytest
from gevent.event import AsyncResult

from cyme.hosting.shipping import programs
from cyme.hosting.shipping.invocations import Invocation
from cyme.hosting.shipping.one_off import run as runs
from cyme.hosting.shipping.programs import BuildFailed
from cyme.interpreter.programs import Interpreter
from tests.doubles import recorder

SECRET = "hush-hush-hush"
LONG = bytes(range(256)) * (2 * runs.KEPT_BYTES_MAX // 256)


class Imitation(Interpreter):
    """Its one program prints ``text``, and ends with ``status`` unless that is None."""

    def __init__(self, directory):
        super().__init__(directory, {})
        self.text = b""
        self.status = 0
        self.ended = AsyncResult()
        self.printing = None

    def spawn(self, _command, *, output_fd, **_):
        self.printing = gevent.spawn(self._print, os.dup(output_fd))

    def watch(self, _child):
        return self

    def end(self):
        self.printing.join()
        if not self.ended.ready():
            self.ended.set(-9)

    def _print(self, fd):
        os.set_blocking(fd, False)
        rest = memoryview(self.text)
        while rest:
            rest = rest[gevent.os.nb_write(fd, rest) :]
        os.close(fd)
        if self.status is not None:
            self.ended.set(self.status)


@pytest.fixture
def imitation(tmp_path, monkeypatch):
    imitation = Imitation(tmp_path)
    monkeypatch.setattr(programs, "spawn", imitation.spawn)
    monkeypatch.setattr(programs, "PROGRAM_END_POLL_S", 0.001)
    return imitation


@pytest.fixture
def run(imitation, tmp_path):
    def run(name=sys.executable, check=lambda: None):
        env = {"API_TOKEN": SECRET, "PATH": str(tmp_path)}
        programs.run(imitation, [name], what="it", env=env, cwd=tmp_path, check=check)

    return run


# --- the programs of a build ---------------------------------------------------------------------


def test_a_missing_program_is_named(run):
    with pytest.raises(BuildFailed, match="there is no program 'make'"):
        run("make")


@pytest.mark.parametrize(("status", "how"), [(2, "with exit code 2"), (-9, "by signal 9")])
def test_a_failed_program_shows_its_output_without_secrets(run, imitation, status, how):
    imitation.text = f"the token {SECRET} is wrong".encode()
    imitation.status = status
    with pytest.raises(BuildFailed, match=f"it ended {how}") as raised:
        run()
    assert raised.value.log.endswith(" is wrong\n")
    assert SECRET not in raised.value.log


def test_a_program_that_takes_too_long_is_ended(run, imitation, monkeypatch):
    monkeypatch.setattr(programs, "PROGRAM_S", 0.0)
    imitation.status = None
    with pytest.raises(BuildFailed, match="it has not ended after 0 s"):
        run()
    assert imitation.ended.value == -9


def test_a_failed_check_keeps_a_program_from_starting(run, imitation):
    with pytest.raises(OSError, match="too full"):
        run(check=recorder(list, side_effect=OSError("The disk is too full")))
    assert imitation.printing is None


def test_a_check_that_fails_later_ends_the_program(run, imitation):
    imitation.status = None
    with pytest.raises(OSError, match="too full"):
        run(check=recorder(list, side_effect=[None, OSError("The disk is too full")]))
    assert imitation.ended.value == -9


# --- one-off commands ----------------------------------------------------------------------------


@pytest.fixture
def start(imitation, tmp_path):
    def start():
        imitation.text = LONG
        command = runs.Run()
        how = Invocation([sys.executable], {}, tmp_path)
        options = {"is_merged": True, "time_limit_s": 3600.0}
        return command, gevent.spawn(
            lambda: command.end(*command.perform(imitation, how, **options))
        )

    return start


def test_a_command_waits_for_its_reader_who_may_repeat_each_read(start, imitation):
    command, performing = start()
    for _ in range(200):
        gevent.idle()
    assert not imitation.ended.ready()
    received = b""
    while len(received) < len(LONG):
        lost = command.read(len(received), 0, 3600.0)
        part = command.read(len(received), 0, 3600.0)
        assert part.stdout.startswith(lost.stdout)
        received += part.stdout
    performing.get()
    assert (received == LONG, command.read(len(LONG), 0, 0.0).exit_code) == (True, 0)


def test_a_command_without_a_reader_runs_on_and_its_oldest_output_gives_way(start, monkeypatch):
    monkeypatch.setattr(runs, "READER_PATIENCE_S", 0.0)
    command, performing = start()
    performing.get()
    assert command.read(0, 0, 0.0).stdout_offset == len(LONG) - runs.KEPT_BYTES_MAX
