"""Fixtures of the tests that run programs."""

import os
import shutil
import subprocess
import tempfile
from pathlib import Path

import pytest

from cyme.branch import command_line
from tests.branch.running import Program, environment


@pytest.fixture
def home():
    """Yield a directory with a short path, for sockets have little room for one."""
    path = Path(tempfile.mkdtemp(prefix="cyme-"))
    yield path
    shutil.rmtree(path, ignore_errors=True)


@pytest.fixture
def program(home):
    """Yield a branch that is not started yet, and end it afterwards."""
    branch = Program(home)
    yield branch
    branch.clean_up()


@pytest.fixture
def command(home, monkeypatch, capsys):
    """Return what runs a command line that starts no branch, which needs no process of its own."""
    for name in {*os.environ} - {*environment(home)}:
        monkeypatch.delenv(name)
    monkeypatch.setenv("HOME", str(home))
    monkeypatch.chdir(home)

    def command(*arguments):
        code = command_line.run(arguments)
        captured = capsys.readouterr()
        return subprocess.CompletedProcess(arguments, code, captured.out, captured.err)

    return command


@pytest.fixture
def state(tmp_path, monkeypatch):
    """Return the state directory of a user who has no settings, and works in ``tmp_path``."""
    for name in [each for each in os.environ if each.startswith("CYME_")]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("CYME_STATE_DIR", str(tmp_path / "state"))
    monkeypatch.chdir(tmp_path)
    return tmp_path / "state"
