"""Which command lines start a branch, and which are refused before that."""

import os
import sys

import click
import pytest

from cyme.branch import __main__ as program
from cyme.branch import command_line, commands, daemon, serve
from cyme.branch.options import options
from cyme.errors import DirectoryUnusable, StorageUnavailable
from tests.branch.parts import Screen
from tests.branch.running import NO_BROKER
from tests.doubles import recorder

WATCH = f"--watch -b {NO_BROKER}"


@pytest.fixture
def served(state, monkeypatch):
    monkeypatch.setattr(command_line, "UNUSED", ())
    monkeypatch.setattr(command_line, "DRIVERS", ())
    monkeypatch.setattr(daemon, "detach", recorder(daemon.detach, return_value=7))
    monkeypatch.setattr(serve, "serve", recorder(serve.serve, return_value=0))
    return serve.serve


@pytest.mark.parametrize(
    ("line", "reason"),
    [
        ("--prune", "--prune: it needs --apply."),
        ("--watch-name shop", "--watch-name: it needs --watch."),
        ("--watch --watch-app a --watch-key-prefix p", "the application's own setting applies."),
        (f"{WATCH} --flower-open-api", "--flower-open-api: it needs --flower."),
        ("--watch --watch-app a --watch-command b", "--watch-command chooses the application."),
        (f"{WATCH} --watch-python python", "it needs --watch-app or --watch-command."),
        ("--watch", "name the workers' broker in CYME_BROKER"),
        ("--id --drain", "a value is missing before '--drain'."),
    ],
)
def test_an_option_without_an_effect_is_refused(served, capsys, line, reason):
    assert command_line.run(line.split()) == 2
    assert reason in capsys.readouterr().err
    served.assert_not_called()


def test_only_the_second_process_of_a_detached_branch_serves(served):
    assert (command_line.run(["--detach"]), served.call_count) == (7, 0)
    assert (command_line.run(["--detach", "--ready-fd=9"]), served.call_count) == (0, 1)


def test_a_full_disk_has_the_exit_code_of_an_unusable_directory(served):
    served.side_effect = StorageUnavailable("The disk is full.")
    assert command_line.run([]) == DirectoryUnusable.exit_code


def test_the_address_is_an_argument_and_a_switch_shows_no_default():
    command = click.command(options(["address", "drain"])(lambda **given: given))
    assert command.main([":8001"], standalone_mode=False)["address"] == ":8001"
    [drain] = [each for each in command.params if each.name == "drain"]
    assert "default" not in drain.help


@pytest.mark.parametrize(
    ("line", "runs"), [("", True), ("--help", False), ("token list", False), ("--detach", False)]
)
def test_gevent_is_loaded_only_for_a_branch(line, runs):
    assert program._runs_a_branch(line.split()) is runs


def test_the_last_words_leave_before_the_process_ends(monkeypatch):
    screen, ends = Screen(), []
    monkeypatch.setattr("logging.shutdown", lambda: None)
    monkeypatch.setattr(os, "_exit", lambda code: ends.append((code, screen.shown)))
    monkeypatch.setattr(sys, "stdout", screen)
    screen.write("bye")
    program.end(3)
    assert ends == [(3, "bye")]


def test_tokens_are_made_in_the_directory_that_init_has_set_up(state, tmp_path, monkeypatch):
    monkeypatch.setattr(commands, "SERVICE_HOME", tmp_path / "service")
    (state / "branch").mkdir(mode=0o700, parents=True)
    assert command_line.run(["token", "create", "ann"]) == 0
    assert any((state / "branch").iterdir())
