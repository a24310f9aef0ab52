"""What moves away is stopped gracefully, and what is about to be ours again runs on."""

import pytest

from cyme.models.status import InstanceState
from cyme.values import replace
from tests.hosting.supervisor.world import BRANCH, OTHER, OTHER_BROKER, World, prepared, running
from tests.support import MemoryStore


@pytest.mark.parametrize("home", [BRANCH, OTHER])
def test_what_moves_away_is_stopped_gracefully_exactly_once(world, home):
    running(world, "w1")
    world.workers.logs["w1"] = ["why it was moved"]
    world.hand_to("w1", OTHER, home=home)
    world.pass_time(30)
    assert world.workers.logs["w1"] == ["why it was moved"], "its log stays"
    assert world.workers.signalled == [("w1", "TERM")]
    assert world.workers.discarded == ["w1"]
    assert world.kinds("w1").count("instance.moved-away") == 1
    moved = next(each for each in world.events_of("w1") if each.startswith("instance.moved-away"))
    assert "'branch2'" in moved


def test_one_can_wait_until_nothing_of_what_moved_away_is_left(world):
    running(world, "w1", "w2")
    assert world.supervisor.wait_left(0) == ["w1", "w2"]
    world.hand_to("w1", OTHER)
    assert world.supervisor.wait_left(0, staying=["w2"]) == ["w1"]
    world.pass_time(5)
    assert world.supervisor.wait_left(0, staying=["w2"]) == []


def test_a_worker_without_any_record_is_left_here_too(world):
    running(world, "w1")
    world.close()
    forgetful = World(MemoryStore(), world.workers, world.clock)
    forgetful.pass_time(5)
    assert forgetful.supervisor.wait_left(0) == ["w1"]


def test_what_comes_back_while_it_stops_runs_again(world):
    running(world, "w1")
    world.workers.of("w1").ignores.add("TERM")
    world.hand_to("w1", OTHER)
    world.pass_time(1)
    world.hand_to("w1", BRANCH)
    world.pass_time(60)
    assert world.state("w1") is InstanceState.RUNNING
    assert world.workers.discarded == []


@pytest.fixture
def keeping(world):
    """A branch with a worker whose instance another branch owns, until it is ours again."""
    running(world, "w1")
    world.kept.add("w1")
    world.hand_to("w1", OTHER)
    return world


def change(world, **spec):
    record = world.record("w1")
    stamp = record.stamp.next(1, OTHER)
    world.arrive(replace(record, spec=replace(record.spec, **spec), stamp=stamp))


def test_what_is_about_to_be_ours_again_runs_on_untouched(keeping):
    change(keeping, pool="gevent")
    keeping.workers.of("w1").queues.clear()
    keeping.pass_time(300)
    assert keeping.workers.signalled == []
    assert keeping.controls.calls_of("add_consumer") == []
    assert keeping.supervisor.standby() == ["w1"]


def test_what_is_kept_is_asked_on_the_broker_that_it_was_started_with(keeping):
    change(keeping, broker=OTHER_BROKER)
    keeping.controls.down.add(OTHER_BROKER.url)
    keeping.pass_time(20)
    assert keeping.state("w1") is InstanceState.RUNNING


def test_what_was_kept_and_becomes_ours_was_never_restarted(keeping):
    keeping.pass_time(10)
    keeping.hand_to("w1", BRANCH)
    keeping.kept.clear()
    keeping.pass_time(10)
    assert keeping.workers.signalled == []
    assert keeping.status("w1").restarts == 0
    assert keeping.supervisor.standby() == []


def test_what_was_kept_is_prepared_at_once(keeping):
    keeping.pass_time(2)
    keeping.supervisor.prepare(keeping.record("w1"))
    keeping.pass_time(0.5)
    assert [running for _, running, _ in keeping.prepared] == [True]
    assert keeping.workers.signalled == []


def test_what_is_kept_no_more_is_stopped(keeping):
    keeping.pass_time(10)
    keeping.kept.clear()
    keeping.pass_time(1)
    assert keeping.workers.signalled == [("w1", "TERM")]


def test_stopping_all_workers_stops_standby_workers_and_what_is_kept_too(keeping):
    prepared(keeping, "w2")
    keeping.supervisor.stop_workers(0)
    keeping.pass_time(10)
    assert keeping.workers.alive() == []
