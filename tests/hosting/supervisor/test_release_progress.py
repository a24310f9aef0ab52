"""What the supervisor reports of a change: to a release, and to callers who wait."""

from cyme.models.status import ChangeState
from cyme.models.workers import RunningTasks
from tests.hosting.supervisor.world import running


def restart_with_a_task(world):
    worker = world.workers.of("w1")
    worker.tasks = RunningTasks(1)
    world.supervisor.restart("w1")
    world.pass_time(10)
    return worker


def test_a_release_may_not_end_a_worker_with_tasks_although_its_successor_waits(world):
    running(world, "w1", restart_order="stop-first", stop_timeout=9999)
    restart_with_a_task(world)
    world.pass_time(60)
    assert world.supervisor.progress("w1").blocking_pid is None


def test_a_worker_that_hangs_in_its_start_blocks_its_successor(world):
    world.workers.boot_s = 1000
    world.put("w1", stop_timeout=9999)
    world.pass_time(2)
    worker = world.workers.of("w1")
    worker.ignores = {"TERM"}
    world.put("w1", is_enabled=False)
    world.pass_time(5)
    assert world.supervisor.progress("w1").blocking_pid == worker.process.pid


def test_a_worker_that_waits_behind_three_earlier_ones_is_not_blocking(world):
    running(world, "w1", stop_timeout=9999)
    workers = [restart_with_a_task(world) for _ in range(4)]
    world.pass_time(60)
    assert world.state("w1") == "stopping"
    assert "3 earlier workers are still running" in world.status("w1").reason
    assert sum("3 earlier workers" in each for each in world.events_of("w1")) == 1
    assert world.supervisor.progress("w1").blocking_pid is None
    world.supervisor.end_earlier_worker("w1", workers[-1].process.pid)
    world.pass_time(2)
    assert ["QUIT" in each.signals for each in workers] == [False, False, False, True]


def test_a_starting_worker_is_idle_once_it_has_stopped_computing(world):
    world.workers.boot_s = 1000
    world.put("w1")
    world.pass_time(2)
    for _ in range(10):
        world.workers.of("w1").cpu_s += 0.1
        world.pass_time(1)
    assert not world.supervisor.progress("w1").is_idle
    world.pass_time(7)
    assert world.supervisor.progress("w1").is_idle


def test_an_instance_that_waits_for_its_turn_shows_it_as_data(world):
    running(world, "w1", "w2")
    assert world.status("w1").change is ChangeState.NONE
    world.workers.boot_s = 20
    for name in ("w1", "w2"):
        world.put(name, pool="threads")
    world.pass_time(5)
    assert sorted(world.status(name).change for name in ("w1", "w2")) == ["none", "queued"]
