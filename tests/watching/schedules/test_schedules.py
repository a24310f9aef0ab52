"""Schedules are checked, written down as the messages that are sent, and known with their runs."""

from datetime import UTC, datetime

import gevent
import pytest

from cyme.errors import Conflict, InvalidRequest, NotFound
from cyme.models.application import Application
from cyme.models.branches import BranchInfo
from cyme.models.inspection import HeldTask, WorkerAnswer
from cyme.models.prepared_tasks import BeatEntry, BeatSchedule, prepared_task_of
from cyme.models.records import BranchId
from cyme.values import replace
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.collecting.monitor import TaskMonitor
from cyme.watching.schedules import runs as schedule_runs
from cyme.watching.schedules.rules.timetable import Run
from tests.controller.house import BROKER, OPERATOR, House
from tests.controller.town import Town

EACH_MINUTE = {"task": "report", "queue": "tasks", "every_s": 60.0}


@pytest.fixture
def house():
    house = House(BranchInfo(id=BranchId("b1"), instances_max=9))
    house.declare("tasks")
    yield house
    house.stop()


def put(house, changes, name="s", **more):
    return house.operator.schedules.put("shop", name, changes, **more).record


def test_a_schedule_is_written_down_as_the_message_that_is_sent(house):
    made = put(house, {**EACH_MINUTE, "args": [1], "kwargs": {"a": 2}})
    assert (made.arguments, made.since, made.version) == ('[[1], {"a": 2}]', house.clock.wall(), 1)
    assert '"routing_key": "tasks"' in made.message
    event = house.last_event()
    assert (event.kind, event.app, event.data["schedule"]) == ("schedule.created", "shop", "s")


def test_a_queue_must_be_named_that_is_there(house):
    with pytest.raises(InvalidRequest, match="queue: is required"):
        put(house, {"task": "report", "every_s": 5.0})
    with pytest.raises(NotFound):
        put(house, {**EACH_MINUTE, "queue": "tsaks"})
    assert house.service.schedules.all() == []


def test_runs_are_known_by_their_tasks_and_those_before_a_change_stay_so(house):
    made, last = put(house, EACH_MINUTE), house.service.schedule_runs.last
    house.clock.advance(130.0)
    runs = last([made])["shop", "s"]
    due = [made.since + 120, made.since + 60]
    assert [(each.due, each.uuid, each.task) for each in runs] == [
        (at, Run(made, at).id, None) for at in due
    ]
    changed = put(house, {"cron": "0 3 * * *"})
    house.clock.advance(60.0)
    assert last([changed])["shop", "s"] == runs
    paused = put(house, {"is_enabled": False})
    assert last([paused])["shop", "s"] == runs
    assert house.service.schedule_runs.next(paused) == []


def test_the_last_success_is_found_behind_many_runs_and_those_of_another_schedule(
    house, monkeypatch
):
    made, other = put(house, EACH_MINUTE), put(house, EACH_MINUTE, name="other")
    house.clock.advance(1_000_000.0)
    runs = house.service.schedule_runs
    last = runs.last([made])["shop", "s"]
    assert runs.last_success(made, last) is None
    own = Run(made, made.since + 120)
    successes = [
        TaskSnapshot(uuid=run.id, state="SUCCESS", at=run.due + 900, received_at=run.due + 70)
        for run in (Run(other, other.since + 600), own, Run(made, made.since + 60))
    ]
    monkeypatch.setattr(house.service.task_reports, "recent", lambda _wanted: successes)
    success = runs.last_success(made, last)
    assert (success.uuid, success.due) == (own.id, own.due)


def test_others_run_while_the_runs_of_many_schedules_are_worked_out(house):
    made = put(house, EACH_MINUTE)
    house.clock.advance(130.0)
    rounds = []
    other = gevent.spawn(lambda: [rounds.append(gevent.sleep(0.0001)) for _ in range(9_999)])
    runs = house.service.schedule_runs.last([replace(made, name=f"s{n}") for n in range(500)])
    other.kill()
    assert (len(runs), len(rounds) > 5) == (500, True)


def test_a_task_that_is_to_run_once_does_and_no_more(house):
    put(house, {"task": "report", "queue": "tasks", "at": "2100-12-24 18:00"})
    made = put(house, {"timezone": "Europe/Vienna"})
    [run] = house.service.schedule_runs.next(made)
    assert run.at == datetime(2100, 12, 24, 17, tzinfo=UTC).timestamp()
    house.clock.advance(run.at - house.clock.wall() + 1)
    assert house.service.schedule_runs.next(made) == []
    assert [each.due for each in house.service.schedule_runs.last([made])["shop", "s"]] == [run.at]
    assert put(house, {"kwargs": {"a": 1}}).since == made.since


def test_a_run_by_hand_is_sent_as_the_others_are(house):
    made = put(house, {**EACH_MINUTE, "args": [1], "expires_s": 5.0})
    uuid = house.operator.schedules.run_now("shop", "s")
    [task] = house.tasks.prepared
    assert (task.id, task.body) == (uuid, prepared_task_of(made.message).body)
    assert task.headers["expires"]


def test_every_branch_learns_of_a_run_by_hand():
    town = Town()
    town["b1"].declare("tasks")
    put(town["b1"], EACH_MINUTE)
    town["b1"].operator.schedules.run_now("shop", "s")
    town.close()
    assert [house.run_by_hand for house in town] == [[("shop", "s")]] * 2


def test_schedules_go_with_their_app(house):
    put(house, EACH_MINUTE)
    house.admin.apps.delete("shop", force=True)
    house.admin.apps.put("shop", {})
    assert house.service.schedules.all("shop") == []


def test_messages_follow_the_application_and_so_do_schedules_that_it_defines(house):
    house.code.there["store"] = Application(tasks=("report",), timezone="Europe/Vienna")
    house.admin.apps.put("store", {"celery_app": "store"})
    mine = {"task": "report", "cron": "0 3 * * *"}
    made = house.operator.schedules.put("store", "mine", mine).record
    assert made.timezone == "Europe/Vienna"
    house.service.beat_schedules.follow()
    assert house.records.schedule("store", "mine") is made
    house.tasks.routing_key = "elsewhere"
    house.code.there["store"] = replace(house.code.there["store"], celery="5.9")
    house.service.beat_schedules.follow()
    renewed = house.records.schedule("store", "mine")
    assert '"elsewhere"' in renewed.message
    assert renewed.since == made.since


def test_a_schedule_is_paused_though_its_application_cannot_be_loaded_any_more(house):
    house.code.there["store"] = Application(tasks=("report",))
    house.admin.apps.put("store", {"celery_app": "store"})
    change = house.operator.schedules.put
    change("store", "s", {"task": "report", "every_s": 5.0})
    house.code.there.clear()
    house.code.loaded.clear()
    assert not change("store", "s", {"is_enabled": False}).record.is_enabled


def test_a_run_is_shown_with_the_queue_that_its_application_chooses(house, monkeypatch):
    house.code.there["store"] = Application(tasks=("report",))
    house.admin.apps.put("store", {"celery_app": "store"})
    house.tasks.routing_key = "reports"
    made = house.operator.schedules.put("store", "s", {"task": "report", "every_s": 5.0}).record
    reported = []
    monkeypatch.setattr(
        TaskMonitor, "note_all_sent", lambda _self, _broker, sent: reported.extend(sent)
    )
    house.service.schedule_runs.note_sent(BROKER, [Run(made, made.since + 5)])
    assert [each.queue for each in reported] == ["reports"]


def test_what_follows_an_application_is_changed_there(house):
    house.code.there["store"] = Application(tasks=("report",))
    house.admin.apps.put("store", {"celery_app": "store"})
    entry = BeatEntry(
        name="theirs", task="report", every_s=5.0, message='{"headers": {}, "properties": {}}'
    )
    house.tasks.beat = BeatSchedule(source="application", version="", entries=(entry,))
    house.operator.beat_schedules.take_over("store", dry_run=False)
    for put in (house.operator.schedules.put, house.service.dry_run(OPERATOR).put_schedule):
        with pytest.raises(Conflict, match="beat_schedule: change every there"):
            put("store", "theirs", {"every_s": 7.0})
    paused = house.operator.schedules.put("store", "theirs", {"is_enabled": False}).record
    assert not paused.is_enabled


def test_a_run_overlaps_with_the_last_one_that_was_sent_whatever_was_left_out_since(
    house, monkeypatch
):
    made = put(house, {**EACH_MINUTE, "overlap": "skip"})
    first, second, third = (Run(made, made.since + 60 * number) for number in (1, 2, 3))
    house.clock.advance(190.0)
    going = {first.id: TaskSnapshot(uuid=first.id, state="STARTED")}
    monkeypatch.setattr(
        house.service.task_reports,
        "snapshots",
        lambda ids, timeout_s: {uuid: task for uuid, task in going.items() if uuid in ids},
    )
    for run in (second, third):
        assert house.service.schedule_runs.overlapping([run]) == {run.id}  # another branch sent it
    house.service.schedule_runs.note_sent(BROKER, [first])
    assert house.service.schedule_runs.overlapping([third]) == {third.id}
    house.service.schedule_runs.note_sent(BROKER, [second])
    assert house.service.schedule_runs.overlapping([third]) == frozenset()
    monkeypatch.setattr(schedule_runs, "SENT_MAX", 1)
    other = Run(replace(made, name="other"), second.due)
    house.service.schedule_runs.note_sent(BROKER, [other])
    assert list(house.service.schedule_runs._sent.values()) == [other]


@pytest.mark.parametrize(
    ("answers", "goes_on"),
    [
        ({"w1@b1": WorkerAnswer(tasks=(HeldTask(uuid="run", name="report"),))}, True),
        ({"w1@b1": WorkerAnswer()}, False),
        ({}, True),
    ],
    ids=["it runs", "its end was not heard of", "its worker is silent"],
)
def test_a_run_of_which_nothing_was_heard_for_long_is_asked_for(
    house, monkeypatch, answers, goes_on
):
    house.operator.instances.put("shop", "w1", {"queues": ["tasks"]})
    house.supervisor.runs("w1", 70)
    house.inspections.answers = answers
    made = put(house, {**EACH_MINUTE, "overlap": "skip"})
    run, now = Run(made, made.since + 60), house.clock.wall()
    known = {"run": TaskSnapshot(uuid="run", state="STARTED", instance="w1", at=now)}
    monkeypatch.setattr(house.service.task_reports, "snapshots", lambda ids, timeout_s: known)
    monkeypatch.setattr(house.service.schedule_runs, "_before", lambda run: ["run"])
    overlapping = house.service.schedule_runs.overlapping
    assert overlapping([run]) == {run.id}
    house.clock.advance(schedule_runs.CHECK_AFTER_SILENCE_S + 1)
    assert overlapping([run]) == ({run.id} if goes_on else frozenset())
