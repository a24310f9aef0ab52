"""Fixtures of the tests that run the real program."""

import shutil
import tempfile
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.system.branches import Branch
from tests.system.target import http_target

StartBranch = Callable[..., Branch]


@pytest.fixture
def room():
    """Yield a directory with a short path, for sockets have little room for one."""
    path = Path(tempfile.mkdtemp(prefix="cyme-"))
    yield path
    shutil.rmtree(path, ignore_errors=True)


@pytest.fixture
def start_branch(room):
    """Yield a function that starts branches, which are gone with their workers afterwards."""
    branches = []

    def start(*arguments, name="branch1", **options):
        branch = Branch(room / name, arguments, name, **options)
        branches.append(branch)
        branch.start()
        return branch

    yield start
    for branch in branches:
        branch.clean_up()


@pytest.fixture
def target():
    """Yield a real HTTP server that records what it is asked."""
    with http_target() as server:
        yield server
