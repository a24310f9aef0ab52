"""A branch that has the application sends the runs that need it, and reports what came of them."""

import json

import pytest

from cyme.errors import Conflict, DeadlineExceeded, NotSupported, Unavailable
from cyme.models.application import Application
from cyme.models.branches import BranchState
from cyme.models.prepared_tasks import BeatEntry, BeatSchedule, Sending, SendingPlan, with_plan
from cyme.values import replace
from cyme.watching.schedules.application_runs import KEEP_LOADED_S
from cyme.watching.schedules.rules.timetable import Run
from tests.doubles import stub
from tests.waiting import eventually
from tests.watching.schedules.test_broker_schedules import MESSAGE

LOCKED = Sending(why="apply_async published no message", is_declined=True)


@pytest.fixture
def run(three):
    """Return a run of a schedule with a hook, whose application every branch has."""
    for house in three:
        house.code.there["shop"] = Application(tasks=("shop.report",))
    house = three["b1"]
    house.admin.apps.put("shop", {"celery_app": "shop", "workdir": "/shop"})
    message = with_plan(
        MESSAGE, SendingPlan(hook="Once overrides apply_async", entry="every night")
    )
    entry = BeatEntry(name="every night", task="shop.report", every_s=60.0, message=message)
    house.tasks.beat = BeatSchedule(source="application", version="", entries=(entry,))
    [taken] = house.operator.beat_schedules.take_over("shop", dry_run=False)
    assert taken.why == "the application sends each run: Once overrides apply_async"
    three.gossip()
    return Run(house.records.schedule("shop", "every-night"), 120.0)


def senders(three):
    return [house.records.branch_id for house in three for _ in house.tasks.runs]


def test_the_holder_has_its_own_application_send_a_run(three, run):
    assert three["b1"].service.application_runs.send(run) == Sending(id=run.id)
    [request] = three["b1"].tasks.runs
    assert (request.task.id, request.entry) == (run.id, "every night")
    assert json.loads(request.headers)["cyme_schedule"] == "shop/every-night"


def test_a_holder_without_the_application_finds_a_branch_that_answers(three, run):
    three["b1"].machine.missing.add("/shop")
    runs = three["b1"].service.application_runs
    runs.send(run)
    three.cut.add("b2")
    runs.send(run)
    assert senders(three) == ["b2", "b3"]
    three["b3"].machine.missing.add("/shop")
    with pytest.raises(Unavailable):
        runs.send(run)


def test_sending_is_never_repeated(three, run):
    def carry(branch, call, arguments):
        if call == "send_run_here":
            calls.append(branch)
            raise DeadlineExceeded("no")
        return three.carry(branch, call, arguments)

    calls, house = [], three["b1"]
    house.machine.missing.add("/shop")
    house.members.answer = carry
    with pytest.raises(DeadlineExceeded):
        house.service.application_runs.send(run)
    assert (calls, len(house.tasks.prepared), senders(three)) == (["b2"], 0, [])


def test_the_event_leader_learns_of_a_declined_run(three, run):
    three["b1"].tasks.sending = LOCKED
    assert three["b1"].service.application_runs.send(run) == LOCKED
    assert [house.service.application_runs.task_of(run.id) for house in three].count("") == 1


def test_an_application_is_kept_loaded_only_while_a_schedule_needs_it(three, run):
    house = three["b1"]
    house.service.application_runs.keep_loaded(["shop"])
    eventually(lambda: house.tasks.loaded == ["shop"])
    house.operator.schedules.put("shop", "every-night", {"is_enabled": False})
    house.clock.advance(60.0)
    house.service.application_runs.keep_loaded(["shop"])
    house.service.application_runs._greenlets.join()
    assert house.tasks.loaded == ["shop"]


@pytest.mark.parametrize("is_here", [True, False])
def test_send_and_run_report_what_the_application_did(three, run, is_here):
    house = three["b1"]
    if not is_here:
        house.give_away(house.put("w1").name)
        three.gossip()
        house.machine.missing.add("/shop")
    tasks = three["b1" if is_here else "b2"].tasks
    acts = (
        lambda: house.operator.task_sending.send("shop", "shop.report"),
        lambda: house.operator.schedules.run_now("shop", "every-night"),
    )
    tasks.sending = Sending(id="its-own")
    assert [act() for act in acts] == ["its-own", "its-own"]
    tasks.sending, sent = LOCKED, house.kinds().count("tasks.sent")
    for act in acts:
        with pytest.raises(Conflict, match=r"did not send shop.report: apply_async published no"):
            act()
    assert (len(tasks.requests), len(tasks.runs)) == (2, 2)
    assert house.kinds().count("tasks.sent") == sent


def test_a_schedule_without_a_stored_message_is_not_published(three, run):
    house = three["b1"]
    app, bare = house.records.app("shop"), replace(run.schedule, message=None)
    with pytest.raises(NotSupported, match="does not know how the app 'shop' sends"):
        house.service.application_runs.send_stored(app, bare, run.id, run.due, 5.0)


def test_a_stored_message_is_not_published_where_its_broker_is_out_of_reach(
    three, run, monkeypatch
):
    def check_reached(_embedded, _app):
        raise Conflict("Its broker is on another machine.")

    house = three["b1"]
    monkeypatch.setattr(type(house.service.context.embedded), "check_reached", check_reached)
    app = house.records.app("shop")
    with pytest.raises(Conflict, match="another machine"):
        house.service.application_runs.send_stored(app, run.schedule, run.id, run.due, 5.0)
    assert house.tasks.prepared == []


def test_an_application_is_checked_again_once_in_each_period(three, run):
    house = three["b1"]
    counts = []
    for passed_s in (0, KEEP_LOADED_S - 1, 1):
        house.clock.advance(passed_s)
        house.service.application_runs.keep_loaded(["shop"])
        house.service.application_runs._greenlets.join()
        counts.append(len(house.tasks.loaded))
    assert counts == [1, 1, 2]


def test_the_branch_that_has_loaded_an_application_goes_on_sending(three, run):
    runs = three["b1"].service.application_runs
    three["b1"].machine.missing.add("/shop")
    runs.send(run)
    three["b1"].machine.missing.clear()
    runs.keep_loaded([])
    runs.send(run)
    assert senders(three) == ["b2", "b2"]


def test_a_failed_branch_is_not_asked_for_the_application(three, run):
    for name in ("b1", "b3"):
        three[name].machine.missing.add("/shop")
    three["b1"].members.change("b2", state=BranchState.FAILED)
    with pytest.raises(Unavailable, match="No branch has the application's code"):
        three["b1"].service.application_runs.send(run)


def test_only_a_branch_that_reaches_the_broker_sends_a_run(three, run, monkeypatch):
    embedded = type(three["b1"].service.context.embedded)
    monkeypatch.setattr(embedded, "reaches", lambda _self, branch, _app: branch == "b3")
    three["b1"].service.application_runs.send(run)
    assert senders(three) == ["b3"]


def test_a_task_that_the_loaded_code_lacks_is_tried_once_with_the_current_code(three, run):
    unknown = Sending(parameter="name", why="is unknown")
    stub(three["b1"].tasks, "send_run", side_effect=[unknown, Sending(id=run.id)])
    assert three["b1"].service.application_runs.send(run) == Sending(id=run.id)
