"""``cyme-branch upgrade``, and the start of a branch that may run already."""

import os

import pytest

from cyme.branch.cluster_memory import ClusterMemory
from cyme.branch.directory import SETTINGS_FILE
from cyme.branch.hosting.setup.machine import Machine
from cyme.branch.hosting.setup.process import DetachedProcess
from cyme.errors import StartupError
from tests.branch.parts import announce


@pytest.fixture
def member(computer):
    computer.set_up()
    ClusterMemory(computer.directory).keep_branches({"tcp://a": "m2", "tcp://b": "m3"})
    computer.answers |= {
        "GET /readyz": {},
        "GET /branches/m1/": {"version": "2"},
        "GET /branches/m2/": {"version": "1"},
    }
    return computer


@pytest.fixture
def runner(computer):
    computer.give_data()
    return DetachedProcess(computer.directory, computer.state)


def test_the_running_branches_with_another_version_are_named(member):
    member.meet({"id": "m2", "state": "alive"}, {"id": "m3", "state": "failed"})
    code, printed = member.run("upgrade")
    assert (code, member.done) == (0, ["SIGTERM", "start"])
    assert "These branches run another version: m2 (1)." in printed


def test_a_branch_that_does_not_catch_up_with_the_living_stops_the_upgrade(member):
    member.meet({"id": "m2", "state": "alive"}, {"id": "m3", "state": "failed"}, caught_up=False)
    assert "could not compare its records with m2. Upgrade no other" in member.refusal("upgrade")


def test_another_user_cannot_restart_the_branch(member, monkeypatch):
    monkeypatch.setattr(os, "geteuid", lambda: member.directory.stat().st_uid + 1)
    assert "Run the command as the user who owns" in member.refusal("upgrade")
    assert member.done == []


def test_a_running_branch_is_not_started_again(computer, runner):
    runner.start()
    runner.start()
    assert computer.done == ["start"]


def test_a_branch_in_another_directory_does_not_count(computer, runner, tmp_path):
    announce(computer.state, tmp_path)
    runner.start()
    assert computer.done == ["start"]


def test_a_branch_that_never_ends_its_start_is_named(computer, runner):
    file = str(computer.directory / SETTINGS_FILE)
    computer.processes[77] = ["cyme-branch", "--ready-fd=4", "--config", file, "--detach"]
    with pytest.raises(StartupError, match=r"\(process 77\) is still starting or stopping"):
        runner.start()


def test_the_api_needs_the_token_of_the_first_administrator(member):
    (member.directory / "admin.token").unlink()
    machine = Machine.find({}, None, may_install=False)
    with pytest.raises(StartupError, match=r"has no file .*admin\.token"), machine.own_api():
        pass
