"""A retry and a correction share one path, on which a failure runs again only once."""

import json
from unittest.mock import call

import gevent
import pytest

from cyme.base.text.arguments import Unmasked
from cyme.base.text.corrections import Correction
from cyme.base.text.urls import MASK
from cyme.errors import (
    BrokerUnavailable,
    Conflict,
    Forbidden,
    InvalidRequest,
    NotFound,
    StorageUnavailable,
    Unavailable,
)
from cyme.models.tasks import CallShape, KeptChord, KeptDetails
from cyme.peers.late_branches import note_late
from cyme.values import replace
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.listing.filters import TaskFilter
from cyme.watching.retrying.rules import RerunOptions
from cyme.watching.tasks.use_cases import SELECTED_MAX
from tests.controller.house import BROKER
from tests.doubles import spy, stub
from tests.rules.workflows.tasks import IN_CHORD
from tests.support.tasks import FakeFailedTasks
from tests.waiting import eventually

ANEW = RerunOptions(anew=True)
ALONE = CallShape(count=1, names=("bank",), is_in_workflow=False)


@pytest.fixture
def house(watched):
    """The task ``a`` has failed on a plain worker with one queue."""
    watched.admin.apps.put("shop", {"show_arguments": True})
    watched.declare("orders")
    watched.joins(queues=("orders",), lasting_queues=("orders",))
    watched.listed()
    fail(watched, "a")
    return watched


def fail(house, uuid, kwargs="{'bank': 'north'}", **more):
    house.clock.advance(1.0)
    house.reports("received", uuid, queue="", name="pay", args="(4711,)", kwargs=kwargs)
    house.reports("failed", uuid, queue="", exception="SoldOut()", **more)


def keep(house, shape=ALONE):
    kept = house.tasks.failed[BROKER.url] = FakeFailedTasks("a")
    kept.described["a"] = KeptDetails(name="pay", shape=shape)
    return kept


def correct(house, bank="south", **options):
    return house.operator.corrections.correct(Correction.of("a", kwargs={"bank": bank}), **options)


def retry_all(house, options=ANEW, **wanted):
    retries = house.operator.task_retries
    every = TaskFilter(limit=SELECTED_MAX, **wanted)
    [begun] = retries.retry_all(every, rate=1e4, dry_run=False, options=options)
    return eventually(
        lambda: next((it for it in retries.retries() if it.id == begun.id and it.ended_at), None)
    )


def open_failures(house):
    reports = house.service.task_reports
    return [it.uuid for it in reports.still_open(reports.matching(TaskFilter(states=("FAILURE",))))]


def test_a_correction_uses_the_kept_message_and_closes_the_failure(house):
    kept = keep(house)
    assert open_failures(house) == ["a"]
    first = correct(house)
    assert (first.is_kept, first.rerun.successor) == (True, kept.corrected["a"].successor)
    assert first.rerun.successor != "a"
    assert (open_failures(house), house.tasks.requests) == ([], [])


def test_the_diagnosis_of_a_corrected_task_names_its_successor(house):
    keep(house)
    successor = correct(house).rerun.successor
    assert f"run it again as {successor}." in house.service.diagnoses.why("a").task_state


def test_a_step_of_a_workflow_keeps_its_id(house):
    keep(house, replace(ALONE, is_in_workflow=True))
    assert correct(house).rerun.successor == "a"
    assert correct(house).is_repeated


@pytest.mark.parametrize("shape", [ALONE, None], ids=["kept", "from its record"])
def test_no_further_request_sends_a_corrected_task(house, shape):
    kept = keep(house, shape)
    first, second = (each.get() for each in [gevent.spawn(correct, house) for _ in range(2)])
    assert (first.is_repeated, second.is_repeated, second.rerun) == (False, True, first.rerun)
    with pytest.raises(Conflict, match=f"already as {first.rerun.successor}"):
        correct(house, "east")
    [by_id] = house.operator.retries_by_id.retry("a", ANEW)
    assert (by_id.sent, by_id.rerun) == (0, first.rerun)
    by_time = retry_all(house)
    assert (by_time.matched, by_time.sent, by_time.repeated) == (0, 0, 1)
    assert (len(kept.resent) + len(house.tasks.requests), kept.kept) == (1, [])


def test_a_retry_offers_to_send_a_task_anew_and_does_it_only_when_asked(house):
    fail(house, "starred", "{'card': '**** 0077'}")
    with pytest.raises(Conflict, match="a --anew"):
        house.operator.retries_by_id.retry("a")
    offer = retry_all(house, RerunOptions())
    assert (offer.not_kept, offer.recorded, house.tasks.requests) == (2, 1, [])
    done = retry_all(house)
    [request] = house.tasks.requests
    assert json.loads(request.arguments) == [[4711], {"bank": "north"}]
    assert (request.queue, done.sent, [it.uuid for it in done.tasks]) == ("orders", 1, ["a"])
    assert "card is masked. 'cyme correct starred -k card=VALUE'" in done.reason
    assert open_failures(house) == ["starred"]


def test_a_retry_does_not_list_the_workers_for_each_task(house):
    failed = [TaskSnapshot(uuid=it, name="pay", app="shop", state="FAILURE") for it in "bcde"]
    stub(house.service.task_reports, "matching", return_value=failed)
    surveyed = spy(house.service.running_workers, "surveyed")
    assert retry_all(house, RerunOptions()).matched == len(failed)
    assert surveyed.call_args_list.count(call("shop")) == 1


def test_no_finding_advises_sending_a_lost_task_that_was_sent_anew(house):
    house.reports("received", "gone", name="pay", args="()", kwargs="{}")
    house.reports("started", "gone")
    house.reports("lost", "gone", after=house.clock.wall())
    [ledger] = house.service.telemetry.collecting.ledgers().values()
    assert list(ledger.outcomes.by_name["pay"].casualties) == ["gone"]
    assert retry_all(house, names=("pay",), states=("LOST",)).sent == 1
    assert not ledger.outcomes.by_name["pay"].casualties
    [request] = house.tasks.requests
    reports = house.service.task_reports
    assert reports.successor_of(reports.find("gone")) == request.id


def test_a_correction_supplies_the_positional_arguments_that_are_cut(house):
    house.reports("received", "cut", queue="", name="pay", args="(1, 'a', ...)", kwargs="{}")
    house.reports("failed", "cut", queue="", exception="SoldOut()")
    with pytest.raises(Conflict, match="cyme correct cut ARGUMENT"):
        house.operator.corrections.correct(Correction.of("cut", kwargs={"bank": "south"}))
    house.operator.corrections.correct(Correction.of("cut", args=[1, "a", 3]))
    assert [json.loads(each.arguments) for each in house.tasks.requests] == [[[1, "a", 3], {}]]


def test_the_last_message_of_a_chord_is_not_used_up_without_the_application(house):
    kept = house.tasks.failed[BROKER.url] = FakeFailedTasks("m")
    chord = KeptChord(group="G", callback=("end",))
    kept.described["m"] = KeptDetails(name="pay", is_in_chord=True, chords=(chord,))
    house.reports("received", "m", name="pay", group="G", plan=IN_CHORD)
    house.reports("failed", "m", exception="SoldOut()")
    with pytest.raises(Conflict, match="Start the watch with -A"):
        house.operator.retries_by_id.retry("m")
    assert kept.resent == []
    house.operator.retries_by_id.retry("m", RerunOptions(force=True))
    assert kept.resent == ["m"]
    house.clock.advance(1.0)
    house.reports("received", "m", name="pay", group="G", plan=IN_CHORD)
    house.reports("succeeded", "m")
    with pytest.raises(Conflict, match="send only the callback"):
        house.operator.workflows.continue_("m", rate=50, dry_run=False)


def test_a_successor_that_fails_can_be_sent_again(house):
    successor = correct(house).rerun.successor
    fail(house, successor)
    assert (open_failures(house), retry_all(house).sent) == ([successor], 1)


def test_a_task_whose_sending_was_cut_off_is_sent_again_only_by_force(house, monkeypatch):
    def cut_off(*_, **__):
        raise BrokerUnavailable("It went away.")

    with monkeypatch.context() as broken:
        broken.setattr(house.tasks, "send_task", cut_off)
        with pytest.raises(BrokerUnavailable):
            correct(house)
    with pytest.raises(Conflict, match="cannot tell whether"):
        correct(house)
    assert "may have been sent: a." in retry_all(house).reason
    assert (retry_all(house).unsure, open_failures(house), house.tasks.requests) == (1, ["a"], [])
    assert not correct(house, force=True).is_repeated


def test_a_retry_says_if_a_history_was_too_slow_to_search(house, monkeypatch):
    def slow(_wanted):
        note_late(["b2"])
        return []

    monkeypatch.setattr(house.service.task_reports, "matching", slow)
    retry = retry_all(house)
    assert (retry.is_partial, "b2 was too slow" in retry.reason) == (True, True)


def test_a_refused_task_stays_open(house):
    house.joins(queues=("orders",), lasting_queues=("orders",), registered=("other",))
    house.clock.advance(600.0)
    house.listed()
    with pytest.raises(InvalidRequest, match="no watched worker has the task"):
        correct(house)
    assert (retry_all(house).refused, open_failures(house)) == (1, ["a"])


def test_nothing_is_sent_anew_unless_the_history_can_be_read_and_written(house, monkeypatch):
    monkeypatch.setattr(house.service.telemetry.history, "write_notes", lambda _: False)
    with pytest.raises(StorageUnavailable):
        correct(house)
    monkeypatch.setattr(house.service.task_reports, "operators_notes", lambda _: ({}, False))
    with pytest.raises(Unavailable, match="cannot tell which"):
        correct(house)
    assert house.tasks.requests == []


def test_a_retry_by_time_counts_the_expected_errors_and_leaves_them(house):
    fail(house, "refused", is_expected=True)
    done = retry_all(house)
    assert (done.sent, done.expected, open_failures(house)) == (1, 1, ["refused"])
    [by_id] = house.operator.retries_by_id.retry("refused", ANEW)
    assert by_id.sent == 1


def test_the_form_of_a_correction_has_a_mask_for_each_hidden_argument(house):
    hidden = Unmasked("<secret>", "{'bank': 'north'}")
    shape = replace(ALONE, names=("bank", "card"))
    keep(house).described["a"] = KeptDetails(unmasked=hidden, shape=shape)
    call, is_kept = house.operator.corrections.call_of("a")
    assert (call.args, call.kwargs, is_kept) == ([MASK], {"bank": "north", "card": MASK}, True)


def test_only_an_operator_corrects_and_only_a_failed_task_into_a_known_queue(house):
    with pytest.raises(Forbidden):
        house.viewer.corrections.correct(Correction.of("a"))
    with pytest.raises(NotFound, match="ordres"):
        house.operator.corrections.correct(Correction.of("a", queue="ordres"))
    house.reports("succeeded", "done", name="pay")
    with pytest.raises(Conflict, match="has not failed"):
        house.operator.corrections.correct(Correction.of("done"))
