"""The driver follows the tasks of a worker on trial, from their events to the verdict."""

from itertools import count

import pytest

from cyme.models.records import ReleaseState
from cyme.models.task_events import TaskEvent, TaskEventKind
from cyme.models.workers import WorkerProgress
from tests.hosting.deploys.test_releases import driven, on_trial, town  # noqa: F401


class Trial:
    """A deploy at its first worker. Each worker has run five quick tasks before."""

    def __init__(self, town):  # noqa: F811
        self.town = town
        self._ids = count()
        for house in town:
            house.service.telemetry.collecting.judge()
        (self.leader,) = (house for house in town if house.listeners.listening)
        for instance in self.leader.records.instances_of("shop"):
            self.node = instance.node
            self.run(5, "succeeded", pid=1, runtime_s=0.1)
        self.wait(1.0)
        self.driver, first = on_trial(town, watch_s=20.0)
        town.gossip()
        self.node = first.records.instance(self.driver.records.release("shop").first).node
        began = first.clock.wall()
        first.supervisor.progress = lambda each: WorkerProgress(
            instance=each, is_current=True, up_s=first.clock.wall() - began, started_at=began
        )

    def run(self, tasks, end, *, retries=None, pid=2, **more):
        """With ``retries``, the same tasks run each time."""
        about = {"name": "poll", "pid": pid}
        now = self.leader.clock.wall()
        for number in range(tasks):
            where = (f"t{next(self._ids)}" if retries is None else f"r{number}"), self.node, now
            events = [
                TaskEvent(TaskEventKind.RECEIVED, *where, retries=retries or 0, **about),
                TaskEvent(TaskEventKind.STARTED, *where, **about),
                TaskEvent(TaskEventKind(end), *where, **about, **more),
            ]
            for sink in self.leader.listeners.listening.values():
                sink.take(events)

    def wait(self, seconds):
        for clock in {house.clock for house in self.town}:
            clock.advance(seconds)

    def after(self, seconds):
        for step_s in (2.0, seconds - 2.0):
            self.wait(step_s)
            release = driven(self.driver, 4)
        return release


@pytest.fixture
def trial(town):  # noqa: F811
    return Trial(town)


def test_the_verdict_counts_each_task_of_the_new_worker(trial):
    trial.run(250, "succeeded", runtime_s=0.1)
    assert "ran 250 tasks, of which 0 failed" in trial.after(12.0).reason


def test_a_task_that_is_retried_twice_counts_once(trial):
    for retries in range(2):
        trial.wait(1.0)
        trial.run(2, "retried", retries=retries)
    assert "has only retried its tasks so far (2)" in trial.after(30.0).reason


@pytest.mark.parametrize(("second_try", "has_passed"), [("succeeded", True), ("retried", False)])
def test_a_deploy_waits_for_the_next_try_of_a_task(trial, second_try, has_passed):
    trial.run(9, "retried", retries=0)
    assert trial.after(40.0).state is ReleaseState.FIRST
    trial.run(9, second_try, retries=1)
    assert trial.after(4.0).has_passed is has_passed


def test_a_task_that_polls_without_end_fails_a_deploy(trial):
    for retries in range(10):
        trial.run(9, "retried", retries=retries)
        assert trial.after(15.0).state is ReleaseState.FIRST
    trial.run(9, "retried", retries=10)
    assert "only retries poll" in trial.after(15.0).reason
