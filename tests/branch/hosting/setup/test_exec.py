"""``cyme-branch exec``: which branch it asks, and which variables its command gets."""

import pytest

from cyme.branch.hosting import terminal
from cyme.interpreter import as_user
from tests.branch.parts import announce
from tests.doubles import double

EXEC = ("exec", "shop", "--", "ls")


@pytest.fixture(autouse=True)
def execute(computer, monkeypatch, tmp_path):
    monkeypatch.setattr(terminal, "as_user", double(as_user))
    invocation = {"env": {"A": "1"}, "cwd": str(tmp_path), "command": ["ls"]}
    computer.answers["POST /shop/invocations/"] = invocation
    return terminal.as_user.execute


def test_the_command_gets_only_the_terminal_of_the_caller(computer, execute, monkeypatch, tmp_path):
    monkeypatch.setattr(terminal, "worker_environment", lambda: {"TERM": "vt100", "KEY": "hush"})
    computer.set_up()
    computer.run(*EXEC)
    execute.assert_called_once_with(["ls"], {"A": "1", "TERM": "vt100", "PWD": str(tmp_path)})


def test_a_named_directory_needs_its_own_branch(computer, tmp_path):
    computer.set_up()
    assert "No such branch runs" in computer.refusal("exec", "-D", tmp_path, *EXEC[1:])


def test_one_of_several_clusters_must_be_chosen(computer, tmp_path):
    computer.set_up()
    announce(computer.state, tmp_path, cluster="dev")
    assert "Several clusters run here" in computer.refusal(*EXEC)


def test_a_branch_without_http_cannot_be_asked(computer, tmp_path):
    announce(computer.state, tmp_path)
    assert "needs the branch's HTTP API" in computer.refusal(*EXEC)
