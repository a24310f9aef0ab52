"""The driver follows tasks that poll through the states in which their events show them."""

from dataclasses import replace

import pytest

from cyme.models.records import ReleaseState
from cyme.models.workers import WorkerProgress
from cyme.monitoring.vitals import TaskSighting
from tests.features.releases.test_releases import driven, on_trial, town  # noqa: F401

RAISED = {"state": "RETRY", "exception": "NotReady()"}
HELD = {"state": "RECEIVED", "retries": 1}


@pytest.fixture
def earlier():
    """Return the tasks from before the release, for a test to fill."""
    return []


@pytest.fixture
def after(town, monkeypatch, earlier):  # noqa: F811
    """Return a function that puts the first worker's tasks in a state, and lets time pass."""
    house, first = on_trial(town, watch_s=20.0)
    name, began, tasks = house.records.release("shop").first, house.clock.wall(), []
    first.supervisor.progress = lambda each: WorkerProgress(
        instance=each, is_current=True, up_s=house.clock.wall() - began, started_at=began
    )

    def recent(wanted, **_):
        if wanted.instances is None and wanted.until is not None:
            return earlier
        is_asked = name in (wanted.instances or ()) and wanted.until is None
        return [each for each in tasks if is_asked and each.state in wanted.states]

    monkeypatch.setattr(house.service.task_reports, "recent", recent)

    def after(seconds, count=9, **state):
        task = TaskSighting(uuid="", name="poll", app="shop", instance=name, at=house.clock.wall())
        tasks[:] = (replace(task, uuid=str(n), **state) for n in range(count))
        for step_s in (2.0, seconds - 2.0):
            for clock in {house.clock, first.clock}:
                clock.advance(step_s)
            release = driven(house, 4)
        return release

    return after


def test_a_retry_that_a_worker_holds_is_a_task_that_it_has_received(after):
    assert "has only retried its tasks so far (2)" in after(30.0, count=2, **HELD).reason


@pytest.mark.parametrize(
    ("second_try", "has_passed"), [({"state": "SUCCESS", "retries": 1}, True), (HELD, False)]
)
def test_a_deploy_waits_for_the_next_try_of_a_task(after, second_try, has_passed):
    after(4.0, **RAISED)
    assert after(36.0, **HELD).state is ReleaseState.FIRST
    assert after(4.0, **second_try).has_passed is has_passed


def test_a_task_that_polls_without_end_fails_a_deploy(after, earlier):
    done = TaskSighting(uuid="", name="poll", app="shop", state="SUCCESS", runtime_s=0.1, at=0.0)
    earlier += (replace(done, uuid=f"old{n}") for n in range(5))
    for tries in range(1, 11):
        assert after(15.0, state="RETRY", retries=tries).state is ReleaseState.FIRST
    assert "only retries poll" in after(15.0, state="RETRY", retries=11).reason
