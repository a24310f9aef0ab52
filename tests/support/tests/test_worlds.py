"""The machines, the network and the branches of the simulator behave as real ones do."""

import io
import sys
from random import Random
from types import SimpleNamespace

import pytest

from cyme.hosting.cluster.protocol.actions import Halt, ReportEvent
from cyme.hosting.cluster.protocol.node import Node
from cyme.hosting.cluster.protocol.ownership_policy import Availability
from tests.simulation.clusters import APP, formed
from tests.support.__main__ import main
from tests.support.simulation import turnover
from tests.support.simulation.faults import FAULTS, ScheduledEvent, plan
from tests.support.simulation.machines import Disk, Phase, Timeline
from tests.support.simulation.network import Network, Weather
from tests.support.simulation.world import World
from tests.support.tests.worlds import DISABLED, instance, lines, store, worker_on


@pytest.fixture
def world():
    return formed(2)


@pytest.fixture
def life(world):
    return world.lives()[0]


class End:
    """One end of the network, which keeps what it receives."""

    def __init__(self, name):
        self.name = self.link = self.calls_at = self.heartbeats_at = name
        self.received = []

    def receive(self, _link, message):
        self.received.append(message)


@pytest.fixture
def wire():
    timeline = Timeline()
    network = Network(timeline, Random(0), Weather(loss=1.0))
    source = End("source")
    target = End("target")
    network.attach(target)
    network.listen(target, frozenset({"source"}))
    timeline.run_until(1.0)
    return SimpleNamespace(timeline=timeline, network=network, source=source, target=target)


def test_a_lossy_network_loses_published_messages(wire):
    wire.network.publish(wire.source, "lost")
    wire.network.weather = Weather()
    wire.network.publish(wire.source, "heard")
    wire.timeline.run_until(2.0)
    assert wire.target.received == ["heard"]


def test_a_broken_connection_loses_messages_until_it_is_restored(wire):
    wire.network.send(wire.source, "target", "breaks it")
    wire.network.weather = Weather()
    wire.network.send(wire.source, "target", "too early")
    wire.timeline.run_until(3.0)
    wire.network.send(wire.source, "target", "heard")
    wire.timeline.run_until(4.0)
    assert wire.target.received == ["heard"]


def test_a_split_parts_a_group_from_the_rest():
    world = World(0, 3)
    FAULTS["split"](world, ScheduledEvent(at=0, kind="split", who="b1", others=("b2",)))
    assert world.network.reaches("b1", "b2")
    assert not world.network.reaches("b1", "b3")


def test_a_fault_of_a_machine_that_does_not_exist_is_left_out():
    world = World(0, 1)
    plan(world, [ScheduledEvent(at=0, kind="crash", who="b9")])
    world.run(0.1)
    assert world.transcript.latest == []


def test_a_branch_is_not_told_to_join_itself():
    joins = []

    def node(settings, records):
        joins.extend(settings.joins)
        return Node(settings, records)

    World(0, 2, node=node).start("b1")
    assert joins == ["tcp://b2:9000"]


def test_a_deleted_instance_takes_no_room():
    disk = Disk()
    disk.merge(instance(deleted=True))
    assert disk.count_owned("b1") == 0


def test_a_machine_without_power_cannot_shut_down(world):
    world.power_off("b1")
    turnover.shut_down(world, "b1")
    assert lines(world, "shuts down") == []


def test_a_new_machine_does_not_know_the_one_that_it_replaces(world):
    new = turnover.replace_machine(world, "b1", is_orderly=False)
    assert "b1" not in world.machines[new].disk.known.values()


def test_a_branch_is_asked_to_stop_only_once(world):
    world.leave("b1")
    world.leave("b1")
    assert len(lines(world, "is asked to stop")) == 1


def test_the_end_of_an_earlier_life_does_not_end_the_next(world, life):
    world.crash("b1")
    world.start("b1")
    life.end()
    assert world.machines["b1"].life.alive


def test_a_life_that_has_ended_does_not_resume(life):
    life.pause()
    life.end()
    life.resume()
    assert life.paused


def test_a_branch_that_has_halted_performs_nothing_more(world, life):
    life.perform([Halt("it has a twin"), ReportEvent("later", "it goes on")])
    assert lines(world, "it goes on") == []


def test_a_branch_that_ends_during_a_commit_confirms_no_further_write(world, life):
    outcomes = []
    life.write([instance("w1")], lambda _: life.end(), list)
    life.write([instance("w2")], outcomes.append, list)
    world.run(0.1)
    assert outcomes == []


def test_a_full_disk_refuses_a_write(world, life):
    outcomes = []
    life.machine.disk.full = True
    life.write([instance()], outcomes.append, lambda: outcomes.append("refused"))
    world.run(0.1)
    assert outcomes == ["refused"]
    assert life.machine.disk.instances() == []


def test_deleting_an_app_that_does_not_exist_writes_nothing(world, life):
    life.service.declare(APP, "delete")
    world.run(0.1)
    assert life.machine.disk.records == {}


@pytest.mark.parametrize(
    ("change", "asked", "why"),
    [
        (lambda life: None, ("w1", "create"), "exists"),
        (lambda life: None, ("w1", "move", "b9"), "b9 is absent"),
        (lambda life: setattr(life.machine, "drained", True), ("w2", "create"), "drained"),
        (lambda life: setattr(life.machine, "instances_max", 1), ("w2", "create"), "full"),
        (
            lambda life: setattr(life, "ticked_at", life.now - 10),
            ("w2", "create"),
            "this branch does not know yet what it owns",
        ),
    ],
)
def test_a_branch_refuses_a_request_that_a_real_one_refuses(world, life, change, asked, why):
    store(world, instance())
    change(life)
    life.service.ask(*asked)
    assert world.transcript.latest[-1].endswith(f"refused: {why}")


@pytest.mark.parametrize(
    ("method", "arguments", "why"),
    [
        ("take", {"name": "w9"}, b"not known here"),
        ("instance", {"name": "w1", "action": "change", "target": ""}, b"owned by b1"),
    ],
)
def test_a_branch_refuses_a_call_that_a_real_one_refuses(
    world, life, monkeypatch, method, arguments, why
):
    answers = []
    monkeypatch.setattr(world.watch, "settles", lambda _, settle: answers.append(settle))
    store(world, instance())
    life.service.call("b2", method, arguments)
    world.run(0.5)
    assert [(each.ok, each.value) for each in answers] == [(False, why)]


@pytest.mark.parametrize(
    ("change", "verdict"),
    [
        (lambda world: None, "FREE"),
        (lambda world: setattr(world.machines["b1"], "capable", False), "UNFIT"),
        (lambda world: world.broker.cut_off.add("b1"), "BROKER_AWAY"),
    ],
)
def test_an_examination_finds_what_keeps_a_worker_from_running(world, life, change, verdict):
    change(world)
    life.supervisor.examine(instance(owner="b2"))
    world.run(1.0)
    assert lines(world, f"finds w1 of b2 {Availability[verdict]}")


def test_a_disabled_instance_gets_no_worker(world):
    store(world, instance("w1", spec=DISABLED), instance("w2"))
    world.run(1.2)
    assert [each.instance for each in world.broker.workers()] == ["w2"]


def test_a_branch_that_is_leaving_starts_no_worker(world, life):
    store(world, instance())
    life.leaving = True
    world.run(1.2)
    assert world.broker.workers() == []


def test_a_worker_that_is_killed_during_its_start_never_runs(world):
    store(world, instance())
    world.lives()[0].supervisor.nudge()
    world.run(0.1)
    [worker] = world.broker.workers()
    world.power_off("b1")
    world.run(3.0)
    assert worker.phase is Phase.STARTING


def test_a_worker_that_is_killed_during_its_stop_does_not_stop_in_order(world, life):
    worker = worker_on(world, "b1")
    life.supervisor.nudge()
    world.run(0.1)
    assert worker.phase is Phase.STOPPING
    world.power_off("b1")
    world.run(3.0)
    assert lines(world, "stopped w1") == []


def test_a_branch_reports_no_status_of_an_instance_that_it_does_not_own(world, life, monkeypatch):
    reported = []
    monkeypatch.setattr(Node, "on_status", lambda *call: reported.append(call) or [])
    worker_on(world, "b1")
    life.supervisor.nudge()
    world.run(0.1)
    assert lines(world, "stops w1")
    assert reported == []


@pytest.fixture
def moves(monkeypatch):
    """Return the targets of the moves that ``b1`` asks for when it is drained, or no longer is."""

    def of(world, *, drained):
        targets = set()
        service = world.machines["b1"].life.service
        monkeypatch.setattr(service, "ask", lambda _name, _kind, target: targets.add(target))
        store(world, *(instance(f"w{number}") for number in range(20)))
        world.drain("b1", drained=drained)
        world.run(0.0)
        return targets

    return of


def test_a_drained_branch_moves_its_instances_to_members_that_are_not_drained(moves):
    world = formed(3)
    world.machines["b3"].drained = True
    world.add_machine("b4", "b4")
    world.start("b4")
    assert moves(world, drained=True) == {"b2"}


def test_a_branch_that_is_no_longer_drained_moves_nothing(world, moves):
    assert moves(world, drained=False) == set()


@pytest.mark.parametrize("faults", ["none", ""])
def test_the_program_runs_a_seed_without_faults(faults, capsys):
    assert main(["--seed", "1", "--branches", "1", "--until", "9", "--faults", faults]) == 0
    assert "fault:" not in capsys.readouterr().out


def test_the_progress_of_the_program_reaches_a_pipe_at_once(monkeypatch):
    pipe = io.BytesIO()
    monkeypatch.setattr(sys, "stdout", io.TextIOWrapper(pipe))
    main(["--releases", "--seed", "5", "--quiet"])
    assert pipe.getvalue() == b"seeds 5 to 5: 0 broke a rule\n"
