"""What the command takes from this machine: its paths, its branches and their directories."""

import json

import pytest

from cyme.branch import offline, registry
from cyme.cli import list_branches
from cyme.cli.discovery import choose
from cyme.cli.local_paths import with_absolute_paths
from cyme.client import Client, Instances
from tests.cli.replies import instance
from tests.cli.test_connecting import register


def test_with_local_all_requests_go_to_the_directory(session, answer):
    opened = Client("http://127.0.0.1:1")
    answer(offline, "open_directory", opened)
    session.given.values["local"] = True
    assert session.client is opened
    assert session.patient_client is opened


def test_with_local_a_relative_path_needs_no_running_branch(session, tmp_path):
    session.given.values["local"] = True
    assert with_absolute_paths(session, {"workdir": "src"}) == {"workdir": str(tmp_path / "src")}


def test_the_branches_of_this_machine_are_not_read_for_another_one(answer):
    read = answer(registry, "running", [])
    assert choose("https://cyme.test", None).tokens == {}
    assert read == []


def test_a_branch_without_http_or_without_a_token_contributes_none(tmp_path):
    register(tmp_path, None, id_="a")
    register(tmp_path, "http://127.0.0.1:1", id_="b", token=None)
    chosen = choose(None, None)
    assert (chosen.urls, chosen.tokens, chosen.token_from) == (("http://127.0.0.1:1",), {}, "")


@pytest.mark.usefixtures("still_branch")
def test_an_instance_without_a_broker_is_on_none(answer, capfd):
    on_broker = instance("w2", branch="b2", broker={"url": "redis://mq:6379/1"})
    answer(Instances, "all", [instance("w1", branch="b1"), on_broker])
    assert list_branches.run(["--broker", "redis://mq:6379/1"]) == 0
    assert json.loads(capfd.readouterr().out) == ["b2"]
