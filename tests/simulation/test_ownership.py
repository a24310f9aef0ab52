"""Who runs an instance when branches die, pause, part, come back and move things about."""

from cyme.models.branches import BranchState
from tests.simulation.clusters import (
    formed,
    held,
    record,
    runs,
    seconds_until,
    with_instances,
)
from tests.support.simulation.network import split
from tests.support.simulation.transcript import Transcript


def test_the_home_takes_its_instance_back_when_it_returns_and_it_runs_all_the_while():
    world = with_instances(formed(4), "b2")
    world.power_off("b2")
    seconds_until(world, most_s=40.0, so=lambda: runs(world, "w1"))
    world.power_on("b2")
    for _ in range(400):
        world.run(0.05)
        assert runs(world, "w1"), "a hand-back passes through no moment without a worker"
        if record_of(world, "b2", "w1") == ("b2", 3) and runs(world, "w1") == ["b2"]:
            break
    world.settle()
    assert runs(world, "w1") == ["b2"]
    assert (record(world, "w1").owner, record(world, "w1").epoch) == ("b2", 3)


def test_workers_whose_branch_alone_dies_are_left_alone_and_adopted():
    world = with_instances(formed(4), "b2")
    (worker,) = world.broker.workers("w1")
    world.crash("b2")
    world.run(60.0)
    assert held(world, "b2") == {BranchState.FAILED}
    assert world.broker.workers("w1") == [worker]
    world.start("b2")
    world.settle()
    assert world.broker.workers("w1") == [worker]
    assert record(world, "w1").epoch == 1


def test_a_home_that_kept_running_is_not_stopped_when_a_partition_heals():
    world = with_instances(formed(5), "b2")
    (worker,) = world.broker.workers("w1")
    cut_off(world, "b2")
    seconds_until(world, most_s=60.0, so=lambda: len(runs(world, "w1")) == 2)
    world.run(5.0)
    rejoin(world, "b2")
    world.settle()
    assert world.broker.workers("w1") == [worker]
    assert (record(world, "w1").owner, record(world, "w1").epoch) == ("b2", 3)


def test_a_machine_that_wakes_after_two_minutes_does_nothing_by_its_old_epoch():
    lines = []
    world = with_instances(formed(4, transcript=Transcript(lines.append)), "b2")
    (worker,) = world.broker.workers("w1")
    world.pause("b2", machine=True)
    world.run(120.0)
    assert record_of(world, "b1", "w1")[1] == 2
    lines.clear()
    world.resume("b2")
    world.settle()
    actions = [line.split(None, 2)[2] for line in lines if line.split()[1] == "b2"]
    assert actions[0] == "goes on"
    acts = next(index for index, kind in enumerate(actions) if kind.startswith("branch.acts"))
    assert not [kind for kind in actions[:acts] if kind.startswith(("starts", "stops", "writes"))]
    # Its worker ran all the time and is the one that stays.
    assert world.broker.workers("w1") == [worker]
    assert (record(world, "w1").owner, record(world, "w1").epoch) == ("b2", 3)


def test_a_move_starts_the_new_worker_before_it_stops_the_old_one():
    world = with_instances(formed(3), "b2")
    world.lives()[0].service.ask("w1", "move", "b3")
    for _ in range(400):
        world.run(0.05)
        assert runs(world, "w1")
    assert runs(world, "w1") == ["b3"]
    world.settle()
    assert (record(world, "w1").owner, record(world, "w1").epoch) == ("b3", 2)


def record_of(world, machine, instance):
    found = world.machines[machine].disk.instance(instance)
    return found.owner, found.epoch


def cut_off(world, name, *, broker=True):
    world.disturb()
    world.network.walls.append(split([name], [other for other in world.machines if other != name]))
    if broker:
        world.broker.cut_off.add(name)


def rejoin(world, name):
    world.disturb()
    world.network.walls.clear()
    world.broker.cut_off.discard(name)
