"""What ``cyme apply`` waits for, and where it stops."""

import pytest

from cyme.cli.exits import Exit
from cyme.cli.rollout import Rollout
from cyme.client import fleet
from cyme.client.errors import Conflict, Unavailable
from cyme.client.releases import Releases
from tests.cli.conftest import put_in_state, shown

SHOP = "[apps.shop]\n"


@pytest.fixture
def apply(cli, branch, url, tmp_path):
    """Return a function that applies a text to an app with the instances w1 and w2."""
    for path in ("/shop/", "/shop/instances/w1/", "/shop/instances/w2/"):
        branch.client.put(path)

    def apply(text, options="", code=0):
        (tmp_path / "fleet.toml").write_text(text)
        return cli(f"apply -f fleet.toml {options}", code=code).err

    return apply


def test_only_the_enabled_instances_that_changed_are_waited_for(apply, branch):
    branch.supervisor.runs("new")
    text = SHOP + "queues.w1 = {}\ninstances.new = {}\ninstances.off = { is_enabled = false }"
    assert apply(text, "--wait --wait-timeout 0").endswith("made.\nnew: running: it answers\n")


def test_a_pause_of_the_scaler_is_named_only_for_instances_that_should_run(apply, cli):
    cli("scale shop --max 3")
    cli("scale shop --pause")
    assert "is paused" not in apply(SHOP + "queues.mails = {}\ninstances.w1 = {}", "--prune")
    assert "is paused" in apply(SHOP + "instances.new = {}")


def test_a_script_deletes_several_objects_only_with_yes(apply, branch):
    assert "add --yes" in apply(SHOP + "instances.new = {}", "--prune", code=Exit.REFUSED)
    assert shown(branch, "/instances/") == ["w1", "w2"]


def test_a_branch_that_is_away_is_not_taken_for_one_that_matches(apply, answer):
    answer(fleet, "observe", Unavailable("It is busy."))
    assert apply(SHOP, code=Exit.UNREACHABLE) == "cyme: It is busy.\n"


def test_a_stopped_instance_gets_its_change_without_a_restart(apply, branch, monkeypatch):
    perform = Rollout.perform

    def after_a_stop(rollout):
        put_in_state(branch, "w1", "stopped")
        return perform(rollout)

    monkeypatch.setattr(Rollout, "perform", after_a_stop)
    branch.supervisor.runs("w1", 1)
    printed = apply(SHOP + 'instances.w1 = { pool = "solo" }', "--rolling --wait-timeout 0")
    assert "restart.\ndone: update instance shop/w1\n1 change is made.\n" in printed


def test_an_instance_may_return_to_the_value_of_its_app_in_turn(apply, branch):
    branch.client.put("/shop/instances/w1/?pool=solo&is_enabled=false")
    put_in_state(branch, "w1", "stopped")
    apply(SHOP + "instances.w1 = { is_enabled = false }", "--rolling")
    assert "pool" not in shown(branch, "/instances/w1/")["own"]


def test_a_change_that_is_refused_in_its_turn_is_not_counted_as_made(apply, branch):
    branch.supervisor.runs("w1", 1)

    def refuse(_records):
        raise Conflict("Somebody was faster.")

    branch.store.before_write = refuse
    text = SHOP + 'instances.w1 = { pool = "solo" }'
    printed = apply(text, "--rolling --wait-timeout 0", code=Exit.CONFLICT)
    assert "0 of 1 changes are made.\nnot made: update instance shop/w1\n" in printed


def test_an_app_that_has_changed_since_the_plan_gets_no_release(apply, branch, answer, monkeypatch):
    perform = Rollout.perform

    def after_another_change(rollout):
        branch.client.put("/shop/?pool=gevent")
        return perform(rollout)

    monkeypatch.setattr(Rollout, "perform", after_another_change)
    started = answer(Releases, "add_with", Unavailable("It is busy."))
    assert "not made: update app" in apply(SHOP + 'pool = "solo"', "--rolling", code=Exit.CONFLICT)
    assert started == []
