"""Starts, stops, restarts and waits take exactly the instances that they are about."""

import pytest

from cyme.cli import actions, waiting
from cyme.cli.exits import Exit
from cyme.client import App, Apps, Branch, Client, Instance, Instances, Scaling
from cyme.client.errors import ConnectionFailed, PreconditionFailed
from cyme.client.replies.apps import ScalingInfo
from cyme.client.replies.workers import OkInfo
from cyme.client.sections import Written
from tests.cli.replies import instance, model

pytestmark = pytest.mark.usefixtures("still_branch")

POLICY = {"app": "shop", "min": 1, "max": 3, "wait_under": 30}


@pytest.fixture
def written(answer):
    """The instances that are created."""
    return answer(Instances, "write", Written(instance("new").info, existed=False))


def test_starting_all_resumes_no_scaling_that_is_not_paused(cli, answer):
    answer(Client, "scaling_policies", [ScalingInfo(POLICY)])
    resumed = answer(Scaling, "resume", None)
    assert cli("start -a shop --all").err == "The instance w1 will start.\n"
    assert resumed == []


def test_starting_all_does_not_call_the_scaling_paused_that_it_resumes(cli, answer):
    answer(Client, "scaling_policies", [ScalingInfo({**POLICY, "is_paused": True})])
    answer(Scaling, "resume", None)
    assert cli("start -a shop --all").err.splitlines()[1:] == ["The scaling of shop continues."]


def test_a_start_names_no_pause_of_another_app(cli, answer):
    answer(Client, "scaling_policies", [ScalingInfo({**POLICY, "is_paused": True})])
    assert cli("start w2").err == "The instance w2 will start.\n"


def test_starting_all_leaves_out_an_instance_that_the_scaler_retires(cli, answer):
    retiring = instance("auto-1", is_enabled=False, scaling={"is_retiring": True})
    answer(Instances, "all", [instance("w1"), retiring])
    started = answer(Instance, "start", None)
    assert cli("start --all").err == "The instance w1 will start.\n"
    assert started == []


def test_a_number_of_instances_ignores_the_workers_and_the_beat_of_another_app(
    cli, answer, written
):
    of_blog = instance("auto-1", app="blog", arguments="-B", scaling={"is_added": True})
    answer(Instances, "all", [of_blog])
    answer(Apps, "get", model(App, name="shop", arguments="-B"))
    assert cli("scale shop 1").err == "The instance shop-1 is created.\n"
    assert written[0]["parameters"] == {}


def test_an_instance_without_a_name_is_not_reported_to_exist(cli, answer):
    answer(Instances, "write", PreconditionFailed("The app has changed."))
    assert cli("create instance -a shop", code=Exit.CONFLICT).err == "cyme: The app has changed.\n"


def test_one_failure_is_the_error_of_the_command_and_not_a_warning(cli):
    assert cli("delete instance nope", code=Exit.NOT_FOUND).err.startswith("cyme: ")


def test_a_branch_that_is_away_is_not_asked_for_each_object(session):
    asked = []

    def action(name):
        asked.append(name)
        raise ConnectionFailed("Nobody answers.")

    with pytest.raises(ConnectionFailed):
        actions.each_of(session, ["w1", "w2"], action)
    assert asked == ["w1"]


def test_ctrl_c_ends_a_restart_in_turn_with_what_is_left(cli, answer):
    answer(Instances, "restart", KeyboardInterrupt())
    ran = cli("restart w1 w2", code=Exit.INTERRUPTED)
    assert ran.err.endswith("not running yet: w1\nnot restarted: w2\n")


def test_a_restart_in_turn_ends_at_a_worker_that_cannot_take_its_change(cli, answer):
    old = instance("w1", pids=[1])
    blocked = instance("w1", pids=[1], change="blocked", reason="No module named 'stripe'")
    answer(Instances, "get", old, instance("w2"), old, blocked)
    answer(Instances, "restart", OkInfo({}))
    assert "w1 keeps running unchanged" in cli("restart w1 w2", code=Exit.FAILED).err


def test_no_state_is_waited_for_of_an_instance_that_does_not_exist(cli):
    ran = cli("wait instance nope --for starting", code=Exit.NOT_FOUND)
    assert "There is no instance named 'nope'." in ran.err


def test_a_timeout_mentions_no_restart_if_there_was_none(cli, answer):
    answer(Instances, "get", instance("w1", state="starting", restarts=2))
    ran = cli("wait instance w1 --wait-timeout 0", code=Exit.TIMED_OUT)
    assert ran.err.endswith("w1 is not running: w1 is starting.\n")


def test_many_instances_are_read_in_one_request(session, answer):
    names = [f"w{number}" for number in range(6)]
    lists = answer(Instances, "all", [instance(name) for name in names])
    singles = answer(Instances, "get", instance("w1"))
    waiting.wait_for(session, names, waiting.is_running, "running")
    assert (len(lists), len(singles)) == (1, 0)


def test_the_wait_for_a_drain_ends_when_somebody_undrains(cli, answer):
    answer(Client, "branch", model(Branch, id="b1", instances=0, drained=False))
    answer(Branch, "drain", [])
    assert "accepts instances again" in cli("drain b1 --wait", code=Exit.FAILED).err


def test_a_drained_branch_that_names_no_workers_is_judged_by_its_instances(session, answer, capfd):
    rows = [model(Branch, id="b1", drained=True, leaving=None, instances=it) for it in (2, 0)]
    answer(Client, "branch", *rows)
    waiting.wait_until_empty(session, "b1")
    assert capfd.readouterr().err.startswith("The branch b1 still has 2 instances.\n")
