from datetime import UTC, datetime

import pytest

from cyme.base.text.durations import duration_text, seconds_in
from cyme.client import Client, NotFound, PreconditionFailed
from cyme.client.fleet import observe
from cyme.models.prepared_tasks import BeatEntry, BeatSchedule
from cyme.models.task_events import TaskEvent, TaskEventKind
from tests.client.cluster import VIEWER_TOKEN, transport
from tests.support.clock import WALL_S
from tests.waiting import eventually


@pytest.fixture
def app(client):
    app = client.add("shop")
    app.queues.add("reports")
    return app


def test_a_schedule_is_made_changed_and_deleted(client, app):
    schedule = app.schedules.add(
        "nightly",
        "shop.report",
        [1],
        {"to": "x"},
        cron="30 2 * * *",
        timezone="Europe/Vienna",
        queue="reports",
    )
    assert (schedule.app, schedule.task, schedule.args, schedule.kwargs) == (
        "shop", "shop.report", [1], {"to": "x"},
    )  # fmt: skip
    assert [run.at.astimezone(UTC).minute for run in schedule.next_runs] == [30] * 5
    assert schedule in app.schedules
    with pytest.raises(PreconditionFailed):
        app.schedules.add("nightly", "shop.report", must_be_new=True)
    read = app.schedules["nightly"]
    assert schedule.update(every=90.0, if_match=read.etag).cron is None
    with pytest.raises(PreconditionFailed):
        read.delete(if_match=read.etag)
    later = app.schedules.add("later", "shop.report", every=1.5, queue="reports", nowait=True)
    eventually(lambda: list(app.schedules) == ["later", "nightly"])
    assert later.every == 1.5
    assert [(each.app, each.name) for each in client.all_schedules()] == [
        ("shop", "later"), ("shop", "nightly"),
    ]  # fmt: skip
    app.schedules.delete("later", nowait=True)
    eventually(lambda: list(app.schedules) == ["nightly"])
    del app.schedules["nightly"]
    with pytest.raises(NotFound, match="no schedule named 'nightly'"):
        app.schedules.get("nightly")


def test_a_schedule_lists_its_last_runs(branch, client, app):
    schedule = app.schedules.add("often", "shop.report", every=60, queue="reports")
    app.instances.add("w1", branch="branch1")
    branch.send_task_events("shop")
    branch.clock.advance(130.0)
    latest, before = schedule.refresh().last_runs
    assert latest.due == datetime.fromtimestamp(WALL_S + 120, UTC)
    assert (latest.state, latest.delay_s, latest.runtime_s) == (None, None, None)
    for kind, at, more in (
        (TaskEventKind.RECEIVED, 121.5, {}),
        (TaskEventKind.SUCCEEDED, 125.0, {"runtime_s": 3.0}),
    ):
        event = TaskEvent(kind, latest.uuid, "w1@branch1", WALL_S + at, name="shop.report", **more)
        branch.send_task_events("shop", event)
    latest, _ = schedule.refresh().last_runs
    assert (latest.state, latest.delay_s, latest.runtime_s) == ("SUCCESS", 1.5, 3.0)
    assert before.due < latest.due


def test_a_schedule_runs_now_and_pauses(branch, app):
    schedule = app.schedules.add("nightly", "shop.report", [1], cron="0 3 * * *", queue="reports")
    task = schedule.run()
    assert [each.id for each in branch.tasks.prepared] == [task.uuid]
    schedule.pause()
    assert (schedule.refresh().is_enabled, schedule.next_runs) == (False, ())
    schedule.resume()
    assert schedule.refresh().next_runs
    viewer = Client(transport=transport(branch, VIEWER_TOKEN))
    assert viewer.get("shop").schedules.get("nightly").args is None


def test_what_beat_sent_is_taken_over(branch, client):
    branch.tasks.beat = BeatSchedule(
        source="application",
        version="",
        entries=(BeatEntry(name="hourly", task="shop.sync", every_s=3600.0, message="{}"),),
    )
    app = client.add("shop", celery_app="shop")
    assert [(each.name, each.done) for each in app.schedules.take_over(dry_run=True)] == [
        ("hourly", "created")
    ]
    assert list(app.schedules) == []
    app.schedules.take_over()
    assert app.schedules["hourly"].source == "application"
    assert not observe(client).apps["shop"].schedules, "it stands in no fleet file"


@pytest.mark.parametrize(
    ("text", "seconds", "again"),
    [
        ("90", 90, "1m30s"),
        ("5m", 300, "5m"),
        ("1h30m", 5400, "1h30m"),
        (" 90\r", 90, "1m30s"),
        ("1w2d", 9 * 86400, "9d"),
        ("0.5s", 0.5, "0.5s"),
        ("1.5h", 5400, "1h30m"),
        ("0", 0, "0s"),
        ("0.00001", 1e-05, "0.00001s"),
    ],
)
def test_durations_are_read_and_written(text, seconds, again):
    assert seconds_in(text) == seconds
    assert duration_text(seconds) == again
    assert seconds_in(again) == seconds


@pytest.mark.parametrize("text", ["", "m", "5 m", "30m1h", "-5", "5x", "five", "\u0665m"])
def test_what_is_no_duration_is_not_guessed(text):
    assert seconds_in(text) is None
