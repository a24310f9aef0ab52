"""Claiming what a branch left behind that is gone."""

import pytest

from cyme.hosting.cluster.protocol.actions import Examine, Prepare, ReportEvent, Write
from cyme.hosting.cluster.protocol.ownership_policy import Availability
from cyme.models.records import Stamp, WorkerSpec
from tests.rules import records
from tests.rules.cluster.nodes import ALIVE, FAILED, LEAVING, LEFT, SUSPECT
from tests.rules.cluster.ownership_view import (
    Seat,
    but,
    edited,
    event_kinds,
    instance,
    of,
    only,
)

GONE = None


def orphaned(*others, record=None, **policy):
    """Return the seat of b2, whose neighbour b1 owns an instance and has just failed."""
    seat = Seat("b2", "b1", *others, **policy).know(record or instance("w", "b1"))
    seat.wait(5)
    return seat.fate("b1", FAILED)


def examining():
    """Return the same seat when it examines the instance, and the instance."""
    seat = orphaned()
    return seat, only(Examine, seat.wait(31)).instance


def test_takes_over_what_nobody_runs_when_the_grace_is_over():
    seat = orphaned()
    assert seat.wait(29) == []
    record = only(Examine, seat.wait(2)).instance
    written = only(Write, seat.examined(record, Availability.FREE)).instance
    assert written == but(record, owner="b2", epoch=2)
    assert written.home == "b1"
    taken_over = only(ReportEvent, seat.learn(written))
    assert taken_over.kind == "instance.claimed"
    assert taken_over.reason == "its branch 'b1' failed and no worker answers: it runs here now"
    assert taken_over.data == {"from": "b1", "home": "b1", "epoch": 2}
    assert (taken_over.instance, taken_over.app) == ("w", "shop")
    assert seat.wait(300) == []


def test_a_takeover_reports_that_the_worker_could_not_be_asked():
    seat, record = examining()
    actions = seat.examined(record, Availability.FREE, "its worker cannot be asked")
    reason = only(ReportEvent, seat.learn(only(Write, actions).instance)).reason
    assert reason == "its branch 'b1' failed and its worker cannot be asked: it runs here now"


@pytest.mark.parametrize("state", [ALIVE, SUSPECT, LEAVING])
def test_takes_over_nothing_of_a_branch_that_is_there(state):
    seat = orphaned()
    seat.fate("b1", state)
    assert seat.wait(3600) == []


def test_the_grace_begins_when_the_record_arrives_if_that_is_later():
    seat = Seat("b2", "b1", "b3", "b4").fate("b1", FAILED)
    seat.wait(100)
    seat.learn(instance("w", "b1"))
    seat.change("b3", drained=True).change("b4", drained=True)
    assert seat.wait(29) == []
    only(Examine, seat.wait(2))


def test_the_grace_for_a_branch_that_nobody_knows_begins_with_this_branch():
    seat = Seat("b2", "b3", "b4").know(instance("w", "b1"))
    seat.change("b3", drained=True).change("b4", drained=True)
    assert seat.wait(29) == []
    record = only(Examine, seat.wait(2)).instance
    seat.examined(record, Availability.FREE)
    taken_over = only(ReportEvent, seat.learn(but(record, owner="b2", epoch=2)))
    assert taken_over.reason.startswith("its branch 'b1' is absent")


def test_waits_six_times_as_long_while_most_are_failed():
    seat = orphaned("b3", "b4", "b5").fate("b3", FAILED).fate("b4", FAILED).fate("b5", LEFT)
    assert seat.wait(179) == []
    only(Examine, seat.wait(2))


def test_owners_that_nobody_knows_count_as_failed():
    """After a power cut the first branch that is up gives the others time to come."""
    seat = Seat("b2").know(instance("v", "b1"), instance("w", "b3"))
    assert seat.wait(179) == []
    assert len(of(Examine, seat.wait(2))) == 2


def test_a_pinned_instance_is_not_taken_over():
    assert orphaned(record=instance("w", "b1", pinned=True)).wait(1000) == []


def test_what_is_at_home_here_is_taken_back_and_not_taken_over():
    seat = Seat("b2", "b1")
    seat.wait(5)
    seat.know(instance("w", "b2", "b1")).fate("b1", FAILED)
    seat.prepared(only(Prepare, seat.wait(5)).instance, running=False)
    assert of(Examine, seat.wait(300)) == []


def test_an_instance_without_its_app_is_not_taken_over_yet():
    seat = orphaned()
    app = seat.view.app("shop")
    seat.view.table.drop(("app", "shop"))
    assert seat.wait(100) == []
    seat.view.table.put(app)
    only(Examine, seat.wait(2))


def test_a_branch_that_is_fenced_takes_over_nothing_until_it_has_settled():
    seat = orphaned()
    seat.fence(up=True)
    assert seat.wait(100) == []
    seat.fence(up=False)
    assert seat.wait(2.5) == []
    only(Examine, seat.wait(2))


def test_a_branch_that_is_drained_or_leaves_takes_over_nothing():
    seat = orphaned().change("b2", drained=True)
    assert seat.wait(100) == []
    seat.change("b2", drained=False).fate("b2", LEAVING)
    assert seat.wait(100) == []


def test_what_is_examined_at_a_time_is_bounded():
    seat = Seat("b2", "b1").fate("b1", FAILED)
    seat.know(*(instance(f"w{n:02}", "b1") for n in range(20)))
    begun = [action.instance for action in of(Examine, seat.wait(32))]
    assert [record.name for record in begun] == [f"w{n:02}" for n in range(8)]
    seat.examined(begun[0], Availability.ALIVE)
    assert [action.instance.name for action in of(Examine, seat.wait(1))] == ["w08"]


@pytest.mark.parametrize(
    ("worker", "app", "mine", "fits"),
    [
        (None, None, (), True),
        ((("zone", "a"),), None, (), False),
        ((("zone", "a"),), None, (("zone", "b"),), False),
        ((("zone", "a"),), None, (("gpu", "1"), ("zone", "a")), True),
        (None, (("zone", "a"),), (), False),
        (None, (("zone", "a"),), (("zone", "a"),), True),
        ((), (("zone", "a"),), (), True),
    ],
)
def test_a_branch_takes_over_what_its_labels_allow(worker, app, mine, fits):
    seat = orphaned(record=instance("w", "b1", spec=WorkerSpec(labels=worker)))
    seat.view.table.put(records.app(labels=app))
    seat.change("b2", labels=mine)
    assert len(of(Examine, seat.wait(35))) == fits


def test_candidates_come_five_seconds_after_each_other():
    """All agree on the order without a word."""
    others = ["b2", "b3", "b4", "b5"]
    waits = []
    for me in others:
        seat = Seat(me, "b1", *(other for other in others if other != me))
        seat.know(instance("w", "b1")).fate("b1", FAILED)
        for tenths in range(1000):
            if of(Examine, seat.wait(0.1)):
                waits.append(tenths / 10)
                break
    assert sorted(round(wait / 5) * 5 for wait in waits) == [30, 35, 40, 45]


def test_those_that_cannot_take_it_are_not_waited_for():
    seat = orphaned("b3", "b4", "b5", "b6", "b7", "b8", "b9")
    seat.change("b3", drained=True).change("b4", instances_max=0).fate("b5", FAILED)
    seat.fate("b6", LEFT).fate("b7", LEAVING).fate("b8", GONE).fate("b9", FAILED)
    assert seat.wait(29) == []
    only(Examine, seat.wait(2))


def test_a_worker_that_is_alive_is_left_alone_and_asked_again_later():
    seat, record = examining()
    left = only(ReportEvent, seat.examined(record, Availability.ALIVE, "w@b1 answered"))
    assert left.kind == "instance.not-claimed"
    assert left.reason == (
        "its branch 'b1' failed, but its worker is still alive, so it is not taken over: w@b1 "
        "answered"
    )
    assert seat.wait(59) == []
    again = only(Examine, seat.wait(2)).instance
    assert seat.examined(again, Availability.ALIVE) == [], "it was told before"
    only(Examine, seat.wait(61))
    only(Write, seat.examined(again, Availability.FREE))


@pytest.mark.parametrize(
    ("verdict", "again_s"), [(Availability.BROKER_AWAY, 15), (Availability.UNFIT, 20)]
)
def test_what_cannot_be_examined_or_run_here_is_tried_again_later(verdict, again_s):
    seat, record = examining()
    assert event_kinds(seat.examined(record, verdict)) == ["instance.not-claimed"]
    assert seat.wait(again_s - 1) == []
    only(Examine, seat.wait(2))


@pytest.mark.parametrize("verdict", [Availability.BROKER_AWAY, Availability.UNFIT])
@pytest.mark.parametrize("during_the_examination", [False, True])
def test_a_change_of_the_app_ends_the_pause(verdict, during_the_examination):
    seat, record = examining()
    mended = but(records.app(), stamp=Stamp(9, 0, "b9"))
    if during_the_examination:
        seat.know(mended)
    seat.examined(record, verdict)
    seat.know(mended)
    only(Write, seat.examined(only(Examine, seat.wait(2)).instance, Availability.FREE))


def test_a_later_candidate_asks_less_often():
    pauses = []
    for me, other in (("b2", "b3"), ("b3", "b2")):
        seat = Seat(me, "b1", other).know(instance("w", "b1")).fate("b1", FAILED)
        record = only(Examine, seat.wait(36)).instance
        again = only(ReportEvent, seat.examined(record, Availability.ALIVE)).data["again_s"]
        pauses.append(again)
    assert sorted(map(str, pauses)) == ["120.0", "60.0"]


def test_an_examination_that_nobody_answers_is_repeated():
    seat, record = examining()
    assert event_kinds(seat.wait(31)) == ["instance.not-claimed"]
    assert seat.examined(record, Availability.FREE) == [], "it comes too late"
    only(Examine, seat.wait(16))


@pytest.mark.parametrize(
    "meanwhile",
    [
        lambda record: but(record, owner="b3", epoch=2),
        lambda record: but(record, epoch=3),
        lambda record: edited(record, deleted=True),
        lambda record: edited(record, pinned=True),
        lambda record: but(record, generation=2),
        lambda record: but(record, generation=2, owner="b2"),
    ],
)
def test_what_changed_hands_meanwhile_is_not_taken_over(meanwhile):
    seat = orphaned("b3")
    record = only(Examine, seat.wait(36)).instance
    assert seat.learn(meanwhile(record)) == []
    assert seat.examined(record, Availability.FREE) == []


def test_an_answer_about_another_epoch_or_twice_means_nothing():
    seat, record = examining()
    assert seat.examined(but(record, epoch=9), Availability.FREE) == []
    assert seat.examined(instance("other"), Availability.FREE) == []
    only(Write, seat.examined(record, Availability.FREE))
    assert seat.examined(record, Availability.FREE) == []


@pytest.mark.parametrize("what", ["drained", "full", "fenced", "returned"])
def test_a_branch_that_cannot_any_more_does_not_take_over_what_is_free(what):
    seat, record = examining()
    if what == "full":
        seat.change("b2", instances_max=0)
    seat.change("b2", drained=what == "drained")
    if what == "fenced":
        seat.fence(up=True)
    seat.fate("b1", ALIVE if what == "returned" else FAILED)
    assert seat.examined(record, Availability.FREE) == []


def test_a_takeover_that_cannot_be_written_is_begun_again():
    seat, record = examining()
    assert seat.not_written(but(record, owner="b2", epoch=2)) == [], "nothing was written"
    written = only(Write, seat.examined(record, Availability.FREE)).instance
    assert seat.not_written(but(written, epoch=7)) == []
    assert event_kinds(seat.not_written(written)) == ["instance.not-claimed"]
    assert seat.wait(14) == []
    only(Examine, seat.wait(2))


def test_a_write_that_nobody_answers_is_begun_again():
    seat = orphaned()
    seat.examined(only(Examine, seat.wait(31)).instance, Availability.FREE)
    assert event_kinds(seat.wait(31)) == ["instance.not-claimed"]
    only(Examine, seat.wait(15))


def test_a_home_that_is_gone_for_days_is_replaced():
    seat = Seat("b2", "b1", "b3", forget_s=1000.0).know(instance("w", "b1", "b3", epoch=5))
    seat.fate("b1", GONE)
    seat.wait(990)
    seat.fate("b3", FAILED)
    record = only(Examine, seat.wait(31)).instance
    written = only(Write, seat.examined(record, Availability.FREE)).instance
    assert (written.home, written.owner, written.epoch) == ("b2", "b2", 6)


def test_what_is_known_of_orphans_is_forgotten_with_them():
    seat = orphaned()
    takeovers = seat.ownership._takeovers
    seat.examined(only(Examine, seat.wait(31)).instance, Availability.UNFIT)
    seat.wait(1)
    assert takeovers._pauses
    seat.fate("b1", ALIVE).wait(2)
    assert (takeovers._pauses, takeovers._takeovers) == ({}, {})


def deleted_owner(*others, record=None):
    """Return the seat of b2, whose neighbour b1 owned an instance and was deleted."""
    return orphaned(*others, record=record).delete("b1")


def test_takes_over_what_a_deleted_branch_owned_though_its_worker_answers():
    seat = deleted_owner()
    record = only(Examine, seat.wait(31)).instance
    written = only(Write, seat.examined(record, Availability.ALIVE)).instance
    assert written == but(record, owner="b2", home="b2", epoch=2)
    taken_over = only(ReportEvent, seat.learn(written))
    assert taken_over.reason == "its branch 'b1' was deleted: it runs here now"


def test_it_is_known_why_an_instance_was_not_taken_over():
    seat, record = examining()
    assert seat.ownership.why_not_taken_over("w") == ""
    event = only(ReportEvent, seat.examined(record, Availability.ALIVE, "it answers"))
    assert seat.ownership.why_not_taken_over("w") == event.reason


def test_deleted_branches_are_none_of_those_that_most_have_to_be_heard_of():
    seat = Seat("b2", "b1").know(instance("v", "b8"), instance("w", "b9")).fate("b1", LEFT)
    seat.delete("b8", "b9")
    assert seat.wait(29) == []
    assert {each.instance.name for each in of(Examine, seat.wait(10))} == {"v", "w"}


@pytest.mark.parametrize(
    ("record", "home"),
    [
        (instance("w", home="b1", owner="b2", epoch=3), "b2"),
        (instance("w", home="b1", owner="b3", epoch=3), None),
        (instance("w", home="b3", owner="b2", epoch=3), None),
    ],
)
def test_what_runs_here_for_a_deleted_branch_has_its_home_here(record, home):
    seat = deleted_owner("b3", record=record)
    written = [write.instance for write in of(Write, seat.wait(15))]
    if home is None:
        assert written == []
        return
    assert written[0] == but(record, home=home, epoch=4)
    seat.learn(written[0])
    assert of(Write, seat.wait(60)) == []


def test_takes_over_of_a_branch_that_left_after_ten_minutes():
    seat = orphaned().fate("b1", LEFT)
    assert seat.wait(599) == []
    record = only(Examine, seat.wait(2)).instance
    seat.examined(record, Availability.FREE)
    taken_over = only(ReportEvent, seat.learn(but(record, owner="b2", epoch=2)))
    assert taken_over.reason.startswith("its branch 'b1' left")


def test_takeover_can_be_turned_off():
    seat = orphaned(takeover_s=None)
    assert seat.wait(1000) == []
    assert seat.fate("b1", LEFT).wait(1000) == []


def test_a_takeover_keeps_what_was_changed_while_it_was_examined():
    seat, record = examining()
    seat.learn(edited(record, queues=("mail",)))
    assert only(Write, seat.examined(record, Availability.FREE)).instance.queues == ("mail",)
