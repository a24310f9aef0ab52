import json
from itertools import pairwise

import pytest

from cyme.models.prepared_tasks import BeatEntry, BeatSchedule
from cyme.models.task_events import TaskEvent, TaskEventKind
from tests.api.branch import ADMIN
from tests.support.clock import WALL_S


@pytest.fixture(autouse=True)
def shop(cli, url):
    cli("create app shop")
    cli("create queue reports -a shop")
    cli("create", "schedule", "sync", "-a", "shop", "task=shop.sync", "every=1h30m",
        "queue=reports", "args=[1]", 'kwargs={"full": true}')  # fmt: skip


def columns_of(ran):
    """Return the cells of the only row of a table, by title."""
    titles, row = ran.lines
    starts = [titles.index(title) for title in ("NAME", "APP", "WHEN", "NEXT RUN", "LAST RUN")]
    return [row[start:end].strip() for start, end in pairwise(starts)]


def test_what_runs_once_shows_when(cli):
    cli("delete schedule sync -a shop")
    when = "2100-12-24 18:00"
    cli("create", "schedule", "sync", "-a", "shop", "task=x", "queue=reports", f"at={when}")
    assert columns_of(cli("get schedules"))[2:] == [f"once, {when}", f"{when}:00"]
    assert [line for line in cli("describe schedule sync").lines if when in line] == [
        f"  when          once, {when}", f"  {when}:00",
    ]  # fmt: skip


def test_a_schedule_is_made_listed_changed_and_deleted(cli):
    assert columns_of(cli("get schedules"))[:3] == ["sync", "shop", "every 1h30m"]
    cli("set schedule sync -a shop 'cron=0 3 * * *' kwargs.days=2 expires=1h")
    printed = json.loads(cli("get schedule sync -o json").out)
    assert (printed["cron"], printed["every"], printed["expires"]) == ("0 3 * * *", None, 3600.0)
    assert (printed["args"], printed["kwargs"]) == ([1], {"full": True, "days": 2})
    assert columns_of(cli("get schedules -a shop"))[2] == "0 3 * * *"
    cli("set schedule sync -a shop cron=@daily")
    assert columns_of(cli("get schedules -a shop"))[2] == "@daily"
    ran = cli("create schedule sync -a shop task=x", code=5)
    assert "'cyme set schedule sync" in ran.err
    assert cli("delete schedule sync -a shop").err == (
        "The schedule sync of the app shop is deleted.\n"
    )
    assert cli("get schedules -o name").out == ""


def test_a_schedule_is_paused_resumed_and_run(cli, branch):
    assert "'cyme resume schedule sync" in cli("pause schedule sync -a shop").err
    assert columns_of(cli("get schedules"))[3] == "paused"
    assert "to do" in cli("describe schedule sync").out
    cli("resume schedule/sync -a shop")
    assert columns_of(cli("get schedules"))[3] != "paused"
    ran = cli("run sync -a shop")
    (task,) = branch.tasks.prepared
    assert (task.id, task.headers["task"]) == (ran.out.strip(), "shop.sync")


def test_runs_are_shown_by_the_clocks_of_the_zone_and_of_the_reader(cli, here):
    def next_runs():
        lines = cli("describe schedule sync").lines
        return [" ".join(line.split()) for line in lines[lines.index("next runs") + 1 :]]

    cli("set schedule sync -a shop 'cron=30 2 24-26 3 *' timezone=europe/vienna")
    here("America/New_York")
    assert next_runs()[:3] == [
        "europe/vienna HERE NOTE",
        "2012-03-24 02:30:00 2012-03-23 21:30:00 -",
        "2012-03-25 03:00:00 2012-03-24 21:00:00 02:30 does not exist on that day",
    ]
    here("Europe/Vienna")
    cli("set schedule sync -a shop 'cron=0 9 * * *'")
    assert next_runs()[:2] == ["HERE", "2011-08-16 09:00:00"]
    assert "0 9 * * * (europe/vienna)" in cli("get schedules").out


@pytest.mark.parametrize(
    ("events", "shown", "trouble"),
    [
        ([("RECEIVED", 0.25, {}), ("SUCCEEDED", 2, {"runtime_s": 1.5})], "SUCCESS 250ms", "-"),
        ([("RECEIVED", 90, {})], "RECEIVED 1m30s", "a worker received it 1m30s late"),
        ([("RECEIVED", 0, {}), ("FAILED", 1, {"exception": "KeyError(7)"})], "FAILURE 0ms",
         "KeyError(7)"),
        ([("SENT", 0, {})], "PENDING -", "no worker has received its run of 2011-08-15 23:36:43"),
        ([], "- -", "-"),
    ],
)  # fmt: skip
def test_what_went_wrong_with_the_last_run_is_reported(events, shown, trouble, cli, branch, here):
    here("UTC")
    cli("create instance w1 -a shop --branch branch1")
    branch.send_task_events("shop")
    branch.clock.advance(5400.0)
    (run,) = json.loads(cli("get schedule sync -o json").out)["last_runs"]
    for kind, after_s, more in events:
        at = WALL_S + 5400 + after_s
        event = TaskEvent(TaskEventKind[kind], run["uuid"], "w1@branch1", at, "shop.sync", **more)
        branch.send_task_events("shop", event)
    titles, row = cli("get schedules").lines
    at = titles.index("STATE")
    assert " ".join(row[at : titles.index("TASK")].split()) == shown
    assert row[titles.index("TROUBLE") :] == trouble
    assert f"{run['uuid']}" in cli("describe schedule sync").lines[-1]


def test_what_beat_sent_is_taken_over(cli, branch):
    hourly = BeatEntry(name="hourly", task="shop.sync", every_s=3600.0, message="{}")
    branch.tasks.beat = BeatSchedule(source="application", version="", entries=(hourly,))
    branch.closed.simulate_put("/shop/", json={"celery_app": "shop"}, headers=ADMIN)
    taken = [line.split() for line in cli("take-over shop").lines]
    assert taken[1][:3] == ["hourly", "hourly", "created"]


def test_what_is_disabled_in_the_admin_of_django_is_enabled_there(cli, branch):
    off = BeatEntry(name="off", task="shop.sync", every_s=9.0, message="{}", is_enabled=False)
    branch.tasks.beat = BeatSchedule(source="django", version="1", entries=(off,))
    branch.closed.simulate_put("/shop/", json={"celery_app": "shop"}, headers=ADMIN)
    cli("take-over shop")
    assert "Django's admin" in cli("resume schedule off -a shop", code=5).err
    printed = cli("describe schedule off").out
    assert "Django's admin" in printed
    assert "cyme resume" not in printed
