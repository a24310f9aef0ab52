"""A lifeline kills a process group, through the kernel on Linux and through a shell elsewhere."""

import signal
import subprocess
import sys

import psutil
import pytest

from tests.waiting import eventually

BRANCH = """
import os, sys
from cyme.interpreter.lifeline import Lifeline
from cyme.worker_protocol import linux

linux.HAS_PROC = sys.argv[2] == "linux"
lifeline = Lifeline.of(int(sys.argv[1]))
"""
WAIT_S = 60

pytestmark = pytest.mark.parametrize("system", ["linux", "macos"])


@pytest.fixture
def program():
    with subprocess.Popen(["sleep", "600"], start_new_session=True) as process:
        yield process
        process.kill()


def branch(program, system, ending):
    command = [sys.executable, "-c", BRANCH + ending, str(program.pid), system]
    return subprocess.Popen(command, stdin=subprocess.PIPE)


@pytest.mark.parametrize("ending", ["lifeline.cut(); sys.stdin.read()", "os.kill(os.getpid(), 9)"])
def test_the_group_is_killed_by_a_cut_and_by_the_death_of_the_branch(program, system, ending):
    with branch(program, system, ending):
        assert program.wait(WAIT_S) == -signal.SIGKILL


def test_a_released_group_outlives_the_branch(program, system):
    def has_shell():
        commands = (each.info["cmdline"] or [] for each in psutil.process_iter(["cmdline"]))
        return any(words[-1:] == [str(program.pid)] for words in commands)

    with branch(program, system, "lifeline.release()") as process:
        assert process.wait(WAIT_S) == 0
    eventually(lambda: not has_shell(), WAIT_S)
    program.terminate()
    assert program.wait(WAIT_S) == -signal.SIGTERM
