"""What the supervisor tells of the instances that run here, while that changes."""

import pytest

from cyme.models.status import InstanceState
from cyme.models.workers import RunningTasks, WorkerProgress
from tests.hosting.supervisor.world import BRANCH, BROKER, OTHER, running


@pytest.fixture
def quiet(world):
    """A branch whose worker runs, and of which everything was told."""
    running(world, "w1")
    world.statuses.clear()
    return world


def states(world):
    return [status.state for _, status in world.statuses]


def test_reports_every_state_that_an_instance_comes_into(world):
    running(world, "w1")
    world.put("w1", is_enabled=False)
    world.pass_time(5)
    passed = dict.fromkeys(states(world))  # without what changed within a state
    assert [str(state) for state in passed] == [
        *("pending", "starting", "running", "stopping", "stopped")
    ]
    assert world.statuses[-1] == ("w1", world.status("w1"))


def test_reports_nothing_while_nothing_changes(quiet):
    quiet.pass_time(60)
    assert quiet.statuses == []


def test_reports_its_processes_once_a_second_at_most(quiet, monkeypatch):
    monkeypatch.setattr("cyme.hosting.supervisor.managed_instance.AT_REST_S", 0.0)
    for child in range(100, 140):
        quiet.workers.of("w1").children = (child,)
        quiet.clock.advance(0.1)
        quiet.supervisor.reconcile()
    assert len(quiet.statuses) == 4
    quiet.pass_time(1)
    assert quiet.statuses[-1][1].pids == (10_001, 139)


def test_reports_a_new_state_at_once(quiet):
    quiet.workers.kill("w1")
    quiet.supervisor.reconcile()
    assert states(quiet) == [InstanceState.PENDING]


def test_reports_a_standby_worker_and_again_when_it_becomes_ours(world):
    world.supervisor.prepare(world.foreign("w1"))
    world.pass_time(5)
    assert states(world)[-1] is InstanceState.RUNNING
    world.statuses.clear()
    world.hand_to("w1", BRANCH)
    world.pass_time(1)
    assert world.statuses == [("w1", world.status("w1"))]


def test_reports_nothing_more_of_what_moved_away(quiet):
    quiet.hand_to("w1", OTHER)
    quiet.pass_time(5)
    assert quiet.statuses == []
    quiet.hand_to("w1", BRANCH)
    quiet.pass_time(5)
    assert states(quiet)[-1] is InstanceState.RUNNING


def test_reports_nothing_after_a_change_that_leaves_the_status_as_it_is(quiet):
    quiet.put("w1", stop_timeout=99)
    quiet.pass_time(5)
    assert quiet.statuses == []


def test_has_nothing_to_tell_of_an_unknown_instance(world):
    supervisor = world.supervisor
    assert (supervisor.obstacle("w9"), supervisor.trouble("w9")) == ("", "")
    assert supervisor.progress("w9") == WorkerProgress(instance="w9")


def test_a_stopped_instance_has_no_obstacle_no_tasks_and_does_not_consume(quiet):
    running(quiet, "w2")
    quiet.put("w1", is_enabled=False)
    quiet.pass_time(5)
    quiet.workers.obstacles["w1"] = "the disk is full"
    assert (quiet.supervisor.obstacle("w1"), quiet.supervisor.task_holders(["w1"])) == ("", {})
    assert [each.name for each in quiet.supervisor.consuming()] == ["w2"]


def test_a_worker_on_the_wrong_machine_is_in_trouble(quiet):
    quiet.misplaced = "Its broker is on branch2."
    assert quiet.supervisor.trouble("w1") == "it gets no tasks here. Its broker is on branch2"


def test_only_a_running_worker_gets_remarks_about_its_memory(world):
    running(world, "w1", max_memory=20 * 1024**2)
    assert "max_memory" in world.status("w1").reason
    world.controls.down.add(BROKER.url)
    world.pass_time(20)
    assert world.state("w1") is InstanceState.UNKNOWN
    assert "max_memory" not in world.status("w1").reason


def test_workers_that_end_while_the_branch_is_fenced_are_not_listed(quiet):
    earlier = quiet.workers.of("w1")
    earlier.tasks = RunningTasks(1)
    quiet.supervisor.restart("w1")
    quiet.pass_time(5)
    assert len(quiet.supervisor.earlier_workers()) == 1
    quiet.is_unfenced = False
    quiet.workers.finish(earlier.process)
    quiet.workers.kill("w1")
    quiet.pass_time(1)
    assert (quiet.supervisor.earlier_workers(), quiet.supervisor.uptimes(["w1"])) == ([], {})
