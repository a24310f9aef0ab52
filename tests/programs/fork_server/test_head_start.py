"""A load with guessed variables counts only if the application has read none that differs."""

import os
import sys

import pytest

from cyme.inside.programs.fork_server import HEAD_START
from cyme.inside.programs.fork_server.head_start import HeadStart


def having_read(name):
    head_start = HeadStart()
    with head_start.traced():
        os.environ.get(name)
    return head_start


@pytest.fixture
def guessing():
    os.environ[HEAD_START] = "1"


def test_a_variable_that_was_read_comes_too_late(app, guessing):
    assert having_read("SHOP_MODE").complete(app, ["worker"], {"SHOP_MODE": "live"}) == "SHOP_MODE"
    assert "SHOP_MODE" not in os.environ


def test_a_variable_of_cyme_never_comes_too_late(app, guessing):
    assert having_read("CYME_LIMITS").complete(app, [], {"CYME_LIMITS": "file"}) == ""
    assert os.environ["CYME_LIMITS"] == "file"


def test_nothing_is_traced_without_a_head_start(app):
    assert having_read("SHOP_MODE").complete(app, [], {"SHOP_MODE": "live"}) == ""


def test_the_real_command_line_keeps_the_modules_of_the_guess(app, guessing):
    sys.argv[1:] = ["worker", "--include=_cyme.tasks"]
    HeadStart().complete(app, ["worker", "-c2", "--include=cyme.tasks"], {})
    assert sys.argv[1:] == ["worker", "-c2", "--include=_cyme.tasks"]
