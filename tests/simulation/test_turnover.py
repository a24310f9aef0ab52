"""Machines come and go, with the timeouts of real branches."""

import pytest

from cyme.hosting.cluster.protocol.node import Node
from cyme.models.records import tombstones
from tests.simulation.clusters import PATIENT, formed, with_instances
from tests.support.simulation.turnover import replace_machine, return_after_months
from tests.support.simulation.watch import Violation


def test_the_twentieth_replacement_is_as_quick_as_the_first():
    world = with_instances(formed(3, policy=PATIENT), "b1")
    for number in range(20):
        [worker] = world.broker.workers("w1")
        is_orderly = number % 3 == 0
        if number % 6 == 0:
            world.leave(worker.machine)  # only the command is left to report the shutdown
            world.run(3)
        replace_machine(world, worker.machine, is_orderly=is_orderly)
        world.run(12 if is_orderly else 60)
        assert [each.works for each in world.broker.workers("w1")] == [True], number
    world.settle()


def after_a_deletion_and_months():
    """Return a cluster in which no running machine has seen the deletion of w1 itself."""
    world = with_instances(formed(3, beacon=True), "b1", "b1")
    world.power_off("b3")
    world.machines["b1"].life.service.ask("w1", "delete")
    for name in ("b1", "b2"):
        world.run(30)
        replace_machine(world, name, is_orderly=True)
    world.run(30)
    return_after_months(world, "b3")
    world.settle()
    return world


def test_a_machine_that_returns_after_months_brings_nothing_back():
    assert [each.instance for each in after_a_deletion_and_months().broker.workers()] == ["w2"]


def test_a_deleted_record_that_returns_is_caught(monkeypatch):
    monkeypatch.setattr(tombstones, "KEPT_MAX", 0)
    with pytest.raises(Violation, match="nothing deleted returns"):
        after_a_deletion_and_months()


def test_a_false_report_of_stopped_workers_is_caught():
    class Boasts(Node):
        def left(self, now, **_):
            return super().left(now, has_stopped_workers=True)

    world = with_instances(formed(2, node=Boasts), "b1")
    world.leave("b1")
    with pytest.raises(Violation, match="a running worker has its grace period"):
        world.run(10)
