"""A worker at rest costs little, and the supervisor still notices what happens to it."""

import pytest

from cyme.hosting.supervisor.rules import decide
from cyme.models.status import InstanceState
from cyme.models.workers import ProcessState
from tests.doubles import recorder
from tests.hosting.supervisor.world import running

M = 1024**2


def spied(world, monkeypatch, name):
    spy = recorder(getattr(world.workers, name), wraps=getattr(world.workers, name))
    monkeypatch.setattr(world.workers, name, spy)
    return spy


@pytest.mark.parametrize(("spec", "is_rare"), [({}, True), ({"max_memory": 1024 * M}, False)])
def test_its_pool_is_observed_rarely_unless_its_memory_is_limited(
    world, monkeypatch, spec, is_rare
):
    running(world, "w1", **spec)
    monkeypatch.setattr(world.workers, "has_changed", lambda *_: False)
    observe = spied(world, monkeypatch, "observe")

    world.pass_time(30)

    assert (5 <= observe.call_count <= 8) if is_rare else (observe.call_count >= 30)


def test_its_end_is_noticed_at_the_next_pass(world):
    running(world, "w1")
    world.workers.of("w1").state = ProcessState.GONE

    world.supervisor.reconcile()

    assert world.state("w1") is not InstanceState.RUNNING


def test_its_memory_is_measured_rarely_until_its_resident_size_changes(world, monkeypatch):
    running(world, "w1")
    measure = spied(world, monkeypatch, "proportional_memory")
    world.pass_time(60)
    assert measure.call_count == 0

    world.workers.of("w1").resident_bytes += M
    world.pass_time(7)

    assert measure.call_count == 1


def test_a_settled_instance_is_not_decided_again_while_nothing_happens(world, monkeypatch):
    world.put("w1", is_enabled=False)
    world.pass_time(5)
    monkeypatch.setattr(decide, "decide", spy := recorder(decide.decide, wraps=decide.decide))

    world.pass_time(10)

    spy.assert_not_called()
