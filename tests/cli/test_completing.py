"""What a shell is told that may follow."""

import socket
from collections.abc import Callable

import pytest

from cyme.cli.completing import COMPLETION_TIMEOUT_S
from cyme.client.calls import Calls
from cyme.models.task_events import TaskEvent, TaskEventKind
from tests.support import WALL_S

Complete = Callable[[str], list[str]]


@pytest.fixture
def complete(cli, monkeypatch):
    """Return what tells the completions of a command line."""

    def completions(line):
        monkeypatch.setenv("COMP_WORDS", line)
        monkeypatch.setenv("COMP_CWORD", str(len(line.split(" ")) - 1))
        monkeypatch.setenv("_CYME_COMPLETE", "bash_complete")
        ran = cli()
        monkeypatch.delenv("_CYME_COMPLETE")
        assert not ran.err
        return [each.removeprefix("plain,") for each in ran.lines if each]

    return completions


@pytest.mark.usefixtures("still_branch")
@pytest.mark.parametrize(
    ("line", "found"),
    [
        ("cyme restart-", ["restart-all"]),
        ("cyme get b", ["branch", "branches"]),
        ("cyme get instances w1 ", ["w2"]),
        ("cyme get instance/w", ["instance/w1", "instance/w2"]),
        ("cyme -a shop get i ", ["w1"]),
        ("cyme get i -a ", ["blog", "shop"]),
        ("cyme describe queue ", ["orders"]),
        ("cyme get schedules ", ["nightly"]),
        ("cyme pause ", ["orders"]),
        ("cyme -a shop pause schedule ", ["nightly"]),
        ("cyme run ", ["nightly"]),
        ("cyme help rollb", ["rollback"]),
        ("cyme move w1 ", ["branch1"]),
        ("cyme queue shop ", ["orders"]),
        ("cyme instances ad", ["add"]),
        ("cyme get -o j", ["json", "jsonl", "jsonpath="]),
        ("cyme get i --state un", ["unknown", "unresponsive"]),
        ("cyme -a shop instances.a", ["instances.add", "instances.autoscale"]),
        ("cyme apply.", []),
        ("cyme get --sel", ["--selector"]),
        ("cyme get nothing ", []),
    ],
)
def test_completes(line, found, complete):
    assert complete(line) == found


def test_what_a_shell_would_obey_is_not_offered(branch, url, complete):
    del url
    branch.client.simulate_put("/shop/instances/w1/?branch=branch1")
    harm = ("x;touch y", "$(touch y)", "`touch y`", "x\nplain,z", "\x1b[2J", "-x", "a b", "*")
    for uuid in (*harm, "0d5f-1"):
        event = TaskEvent(TaskEventKind.RECEIVED, uuid, "w1@branch1", WALL_S)
        branch.send_task_events("shop", event)
    assert complete("cyme describe task ") == ["0d5f-1"]


def test_a_branch_that_is_away_is_no_error(complete, monkeypatch):
    monkeypatch.setenv("CYME_URL", "http://127.0.0.1:1")
    assert complete("cyme get instances ") == []
    assert complete("cyme --context ") == []


def test_nobody_waits_long_for_a_tab(complete, monkeypatch):
    asked = []
    ask = Calls.ask

    def seen(self, *words, **options):
        asked.append(self.timeout_s)
        return ask(self, *words, **options)

    monkeypatch.setattr(Calls, "ask", seen)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        monkeypatch.setenv("CYME_URL", f"http://127.0.0.1:{silent.getsockname()[1]}")
        assert complete("cyme --timeout 60 get instances ") == []
    assert asked == [COMPLETION_TIMEOUT_S]


def test_contexts_are_completed(cli, complete):
    cli("context set prod http://x:1")
    assert complete("cyme context use p") == ["prod"]
    assert complete("cyme --context p") == ["prod"]


def test_prints_what_makes_a_shell_complete(cli):
    assert "_CYME_COMPLETE" in cli("completion zsh").out
