"""``cyme-branch init``: what it refuses, and which secret, address and directory it takes."""

import os
import tomllib

import click
import pytest

from cyme.branch.cluster_memory import ClusterMemory
from cyme.branch.directory import SECRET_FILE, SETTINGS_FILE
from cyme.branch.hosting.setup import commands
from cyme.branch.hosting.setup.machine import Machine
from tests.branch.parts import announce

INIT = ("init", "--advertise", "127.0.0.1")
SECRET = b"s" * 43


def written(computer):
    return tomllib.loads((computer.directory / SETTINGS_FILE).read_text())


def write_secret(path):
    path.touch(mode=0o600)
    path.write_bytes(SECRET)
    return path


def test_a_second_init_keeps_the_settings_and_the_branch(computer):
    computer.set_up()
    code, printed = computer.run(*INIT, "--capacity", "3")
    assert (code, computer.done) == (0, [])
    assert "This machine is set up already" in printed
    assert "capacity" not in written(computer)


def test_a_branch_that_was_started_by_hand_must_stop_first(computer):
    computer.give_data()
    computer.start()
    assert "Stop it; its workers keep running" in computer.refusal(*INIT)


def test_the_options_of_one_run_are_neither_offered_nor_written(computer, tmp_path, monkeypatch):
    monkeypatch.setenv("CYME_WORKDIR", str(tmp_path))
    computer.set_up()
    assert "workdir" not in written(computer)
    offered = {each.name for each in commands.set_up_options(lambda: None).__click_params__}
    assert {"detach", "uid", "capacity"} & offered == {"capacity"}


def test_only_root_can_ask_for_a_service_of_root(computer, monkeypatch):
    monkeypatch.setattr(os, "geteuid", lambda: 1001)
    assert "Only root can give --as-root" in computer.refusal(*INIT, "--as-root")


def test_a_secret_of_the_user_is_not_copied_or_replaced(computer, tmp_path):
    own = write_secret(tmp_path / "own.secret")
    assert computer.run(*INIT, "--cluster-secret", own)[0] == 0
    assert written(computer)["cluster-secret"] == str(own)
    assert not (computer.directory / SECRET_FILE).exists()


@pytest.mark.parametrize("has_data", [True, False])
def test_only_a_branch_that_has_run_keeps_the_secret_of_this_machine(computer, has_data):
    computer.state.mkdir()
    write_secret(computer.state / "default.secret")
    if has_data:
        computer.give_data()
    computer.set_up()
    assert ((computer.directory / SECRET_FILE).read_bytes().strip() == SECRET) is has_data


def test_a_member_of_a_larger_cluster_gets_no_new_secret(computer):
    computer.give_data()
    ClusterMemory(computer.directory).keep_branches({"tcp://192.0.2.2:7700": "m2"})
    assert "belongs to a cluster of several machines" in computer.refusal(*INIT)


def test_the_only_address_of_the_machine_is_taken(computer, monkeypatch):
    monkeypatch.setattr(commands, "machine_addresses", lambda: {"127.0.0.1": "eth0"})
    assert commands.host_of(Machine.find({}, None, may_install=False)) == "127.0.0.1"


@pytest.mark.parametrize(
    ("addresses", "text"),
    [
        ({}, "has no address that another machine can reach"),
        ({"192.0.2.1": "a", "192.0.2.2": "b"}, "several addresses: 192.0.2.1 (a), 192.0.2.2 (b)"),
    ],
)
def test_without_a_terminal_an_unclear_address_is_refused(computer, monkeypatch, addresses, text):
    monkeypatch.setattr(commands, "machine_addresses", lambda: addresses)
    assert text in computer.refusal("init")


def test_without_a_terminal_nobody_is_asked_for_the_broker(computer, monkeypatch):
    monkeypatch.setattr(click, "prompt", lambda *_, **__: pytest.fail("it has asked"))
    computer.set_up()
    assert "broker" not in written(computer)


@pytest.mark.parametrize(
    ("state_of_other", "text"), [("alive", "is set up,"), ("failed", "has started a cluster")]
)
def test_a_machine_without_living_peers_has_started_a_cluster(computer, state_of_other, text):
    computer.meet({"id": "m2", "state": state_of_other})
    assert f"This machine {text}" in computer.run(*INIT)[1]


def test_a_start_that_fails_gives_the_reason_and_leaves_nothing(computer):
    computer.start_fails = "cyme-branch: The port is in use."
    assert "The branch did not start. The port is in use." in computer.refusal(*INIT)
    assert not computer.directory.exists()


@pytest.mark.parametrize(("cluster", "is_taken"), [("default", True), ("dev", False)])
def test_the_directory_of_a_running_branch_of_the_cluster_is_taken(
    computer, tmp_path, cluster, is_taken
):
    (tmp_path / "old").mkdir()
    (tmp_path / "old" / "branch.id").write_text("b2")
    announce(computer.state, tmp_path / "old", cluster=cluster)
    found = Machine.find({}, None, may_install=False).runner.directory
    assert found == (tmp_path / "old" if is_taken else computer.directory)
