"""A change of the event leader passes on the open tasks, and takes each event once."""

import zlib

import msgspec
import pytest

from cyme.brokers.keys import broker_key
from cyme.errors import Conflict, NotFound
from cyme.models.branches import BranchState
from cyme.models.task_events import WorkerEvent
from cyme.watching.collecting import handover
from tests.controller.house import BROKER
from tests.support import WALL_S
from tests.watching.collecting.collecting import judge, task_event

KEY = broker_key(BROKER)
NOTHING = zlib.compress(msgspec.msgpack.encode([]))
BEAT = WorkerEvent("w1@b1", WALL_S, online=True)


@pytest.fixture
def collecting(house):
    house.members.change("b2", state=BranchState.FAILED)
    house.declare("q")
    judge(house)
    return house.service.telemetry.collecting


@pytest.fixture
def sink(collecting):
    return collecting.sink_of(KEY)


def test_a_heartbeat_passes_once_while_task_events_are_held(sink):
    sink.hold()
    sink.take([BEAT, task_event("started")])
    assert sink.ledger.events == 1
    sink.release()
    assert sink.ledger.events == 2


def test_a_heartbeat_is_not_skipped_with_the_events_of_the_former_leader(sink):
    sink.continue_after([("w1@b1", "started", WALL_S)], None)
    sink.take([BEAT, task_event("started")])
    assert (sink.ledger.events, len(sink.ledger.recents)) == (1, 0)


def test_only_open_tasks_from_after_the_last_gap_are_handed_over(house, sink):
    sink.take([task_event("started", "doubted")])
    house.clock.advance(10)
    sink.ledger.note_gap(house.clock.wall())
    sink.take([task_event("started", "open", 10), task_event("failed", "over", 10)])
    assert [each.uuid for each in sink.unfinished()] == ["open"]


def test_a_leader_that_has_gone_on_adopts_no_tasks(collecting):
    with pytest.raises(Conflict, match="has gone on"):
        collecting.handover.adopt_tasks_here(KEY, NOTHING)


def test_a_branch_that_does_not_listen_refuses_a_handover(collecting):
    with pytest.raises(NotFound, match="does not listen to that broker"):
        collecting.handover.continue_events_here("redis://other:6379/0", NOTHING, None)


def test_nobody_waits_for_a_former_leader_that_is_unknown(collecting, sink, monkeypatch):
    monkeypatch.setattr(handover, "HANDOVER_TIMEOUT_S", 3600.0)
    sink.hold()
    assert not collecting.handover.await_former(sink, ["b9"])


def test_a_ledger_under_an_alias_is_not_counted(house, collecting):
    house.namespace_of.answer_with(lambda _key: "redis://first:6379/0")
    assert list(collecting.ledgers()) == []
