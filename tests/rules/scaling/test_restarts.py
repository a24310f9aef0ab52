"""A restart adds no worker, and more load still does."""

import pytest

from cyme.models.scaling import Bounds
from cyme.watching.scaling.rules.demand import CATCH_UP_S
from cyme.watching.scaling.rules.inputs import Phase, ScalingAction
from tests.rules.scaling.plant import Plant
from tests.rules.scaling.test_plan import actions, looked_at, worker


def restarted(seconds, runtime_s=0.35):
    """Return a lone worker that gets two tasks a second, just after its restart."""
    plant = Plant(Bounds(wait_under_s=4, max=5))
    plant.run(120, lambda: plant.send(1, runtime_s))
    plant.restart("w-tasks", seconds)
    plant.run(seconds, lambda: plant.send(1, runtime_s))
    return plant


@pytest.mark.parametrize("seconds", [1, 8, 30])
def test_the_backlog_of_a_restart_changes_nothing(seconds):
    plant = restarted(seconds)
    plant.run(200, lambda: plant.send(1, 0.35))
    assert (plant.steps, len(plant.queues["tasks"])) == ([], 0)


def test_a_flood_during_a_restart_counts_when_the_worker_is_back():
    plant = restarted(10)
    plant.is_releasing = True
    plant.send(2000, 0.35)
    plant.run(8)
    assert plant.times(ScalingAction.ADD)


def test_a_restart_excuses_no_later_backlog():
    plant = restarted(30)
    plant.run(30)
    plant.send(25, 0.35)
    plant.run(4)
    assert plant.times(ScalingAction.RAISE_POOL)


def test_a_worker_that_cannot_catch_up_gets_help():
    plant = restarted(10, runtime_s=0.5)
    plant.run(CATCH_UP_S - 10, lambda: plant.send(1, 0.5))
    assert plant.steps == []
    plant.run(20, lambda: plant.send(1, 0.5))
    assert plant.steps


@pytest.mark.parametrize(("is_released", "steps"), [(True, []), (False, [(ScalingAction.ADD, "")])])
def test_a_worker_that_fails_in_a_release_is_not_replaced(is_released, steps):
    failing = worker(phase=Phase.FAILING, load=None, is_released=is_released)
    assert actions(looked_at(failing, depth=500)) == steps
