"""Very many unfinished tasks, or very many events at a change of the leader, falsify no figure."""

import gevent
import pytest

from cyme.watching.history.missing_periods import Reason
from cyme.watching.ledger import collected, recent_tasks
from tests.controller.house import BROKER
from tests.support import WALL_S
from tests.watching.history.test_copies import open_town  # noqa: F401 - a fixture
from tests.watching.history.test_overload import listed, reasons, run


@pytest.fixture
def town(request, monkeypatch):
    monkeypatch.setattr(recent_tasks, "OPEN_MAX", 3)
    monkeypatch.setattr(collected, "RELEASED_MAX", 10)
    return request.getfixturevalue("open_town")()


@pytest.fixture
def sink(town):
    return town.leader.listeners.listening[BROKER.url]


def test_the_end_of_a_forgotten_task_is_a_missing_period(town):
    for uuid in "abcd":
        run(town, uuid, end=None)
    town.wait(100)
    town.publish("succeeded", "d")
    town.publish("failed", "never-received", exception="NotRegistered('gone')")
    assert town.missing() == []
    town.publish("succeeded", "a")
    town.settle()
    assert town.missing() == [(98, 100, Reason.DROPPED)]


def test_a_long_queue_costs_no_count(town):
    run(town, "long", end=None)
    for uuid in "abcdef":
        town.publish("sent", uuid, name="add", queue="q")
    for uuid in "abcdef":
        run(town, uuid)
    town.publish("succeeded", "long")
    town.settle()
    assert (town.counts(), town.missing()) == ({7}, [])


def test_a_new_leader_answers_at_once_and_takes_the_held_events_in_pieces(town, sink):
    sink.hold()
    town.run(5)
    taken_at = town.leader.clock.wall()
    town.run(50)
    sink.continue_after([("w1@b1", kind, taken_at) for kind in ("received", "succeeded")], WALL_S)
    assert (sink.ledger.events, sink.is_holding) == (0, False)
    assert sink.lag_s > 1  # so no task counts as lost, whose end may be among those events
    releasing, steps = gevent.spawn(sink.release), set()
    while not releasing.dead:
        steps.add(sink.ledger.events)
        if town.tasks < 58:
            town.run()
        gevent.sleep(collected.RELEASE_PAUSE_S)
    town.settle()
    assert len(steps) > 3
    assert (town.counts(), town.missing(), sink.lag_s) == ({53}, [], 0)


def test_a_new_leader_goes_on_alone_before_it_holds_too_much(town, sink, monkeypatch):
    monkeypatch.setattr(collected, "HELD_EVENTS_MAX", 30)
    sink.hold()
    town.run(20)
    town.settle()
    assert town.counts() == {20}


def test_held_events_come_before_a_gap(town, sink):
    sink.hold()
    run(town, "ended")
    run(town, "open", end=None)
    sink.on_shed(5)
    assert (listed(town), reasons(town)) == ({"ended": "SUCCESS"}, [Reason.EVENTS_DROPPED])
