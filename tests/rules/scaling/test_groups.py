"""The policies of groups within the bounds of their app."""

import pytest

from cyme.models.scaling import Bounds, GroupBounds
from cyme.values import replace
from cyme.watching.scaling.rules.inputs import Phase, ScalingAction
from tests.rules.scaling.plant import Plant
from tests.rules.scaling.test_plan import actions, looked_at, worker

APP = Bounds(min=1, max=6, calm_s=60)


def shop(bounds=APP, *, by_hand=("mails", "orders"), **policies):
    plant = Plant(bounds, most=1, by_hand=("mails", "orders"))
    plant.workers = [each for each in plant.workers if each.queue in by_hand]
    plant.policies = {name: GroupBounds(**own) for name, own in policies.items()}
    return plant


def sizes(plant):
    return plant.size("mails"), plant.size("orders")


def reasons(plant, action):
    return {step.reason for _, step in plant.steps if step.action is action}


def test_a_group_stops_at_its_maximum_and_leaves_the_rest_to_others():
    plant = shop(mails={"max": 2})
    plant.send(5000, 1.0, "mails")
    plant.send(5000, 1.0, "orders")
    plant.run(60)
    assert sizes(plant) == (2, 4)
    limits = [each.obstacle.rpartition(", and ")[2] for each in plant.reports]
    assert limits == ["the group may have 2", "the app may have 6"]


@pytest.mark.parametrize("own", [{"max": 20}, {"wait_under_s": 5}])
def test_the_maximum_of_the_app_limits_a_group(own):
    plant = shop(mails=own)
    plant.send(5000, 1.0, "mails")
    plant.run(60)
    assert sizes(plant) == (5, 1)
    assert plant.reports[0].obstacle.endswith("the app may have 6")


def test_the_same_backlog_is_too_long_for_one_group_only():
    plant = shop(mails={"wait_under_s": 4})
    for queue in plant.queues:
        plant.send(14, 1.0, queue)
    plant.run(20)
    assert plant.size("mails") > plant.size("orders") == 1


def test_the_minimum_of_a_group_comes_before_the_backlog_of_another():
    plant = shop()
    plant.send(5000, 1.0, "orders")
    plant.run(60)
    plant.policies["mails"] = GroupBounds(min=4)
    plant.run(30)
    assert sizes(plant) == (4, 2)
    assert "the minimum of its group is 4" in reasons(plant, ScalingAction.ADD)


def test_minimums_never_exceed_the_maximum_of_the_app():
    plant = shop(mails={"min": 5}, orders={"min": 5})
    plant.run(30)
    assert sizes(plant) == (3, 3)


def test_one_group_goes_to_zero_while_the_app_keeps_its_minimum():
    plant = shop(replace(APP, min=3), by_hand=("orders",), mails={"min": 0, "calm_s": 10})
    plant.run(10)
    assert (sizes(plant), reasons(plant, ScalingAction.ADD)) == ((0, 3), {"the minimum is 3"})
    plant.send(1, 1.0, "mails")
    plant.run(10)
    assert plant.size("mails") == 1
    plant.run(120)
    assert sizes(plant) == (0, 3)


def test_groups_scale_without_a_policy_of_the_app():
    plant = shop(None, by_hand=(), mails={"max": 3}, orders={"min": 2, "max": 2})
    plant.send(5000, 1.0, "mails")
    plant.run(60)
    assert sizes(plant) == (3, 2)
    plant.policies["mails"] = GroupBounds(max=1)
    plant.run(10)
    assert sizes(plant) == (1, 2)
    assert reasons(plant, ScalingAction.RETIRE) == {"the maximum of its group is 1"}


def test_a_stopped_worker_that_retires_does_not_return_and_goes_when_it_has_ended():
    stopped = worker("a", is_added=True, is_retiring=True, phase=Phase.STOPPED, load=None)
    assert actions(looked_at(replace(stopped, is_up=True))) == [(ScalingAction.ADD, "")]
    assert (ScalingAction.DELETE, "a") in actions(looked_at(stopped))


def test_a_pause_is_an_obstacle_only_while_workers_run():
    paused = Bounds(min=0, max=0)
    busy = looked_at(worker(active=1), depth=50, bounds=paused)
    assert busy.reports[0].obstacle.endswith("is paused or has ended")
    assert looked_at(depth=50, bounds=paused).reports[0].obstacle == ""
