"""What the commands for queues, limits and sent tasks report."""

import json

import pytest

from cyme.cli import actions
from cyme.client import Client, Limit, Limits, Queue, Queues, Schedules
from cyme.client.alerts import AlertTargets
from cyme.client.errors import Unavailable
from cyme.client.replies.apps import LimitInfo, QueueContentsInfo, TakenOverInfo
from cyme.client.replies.health import AlertTestInfo, QueueVitalsInfo
from cyme.client.replies.workers import OkInfo, UnmanagedWorkerInfo
from cyme.models.tasks import TaskOutcome, TaskState
from tests.cli.replies import model

pytestmark = pytest.mark.usefixtures("still_branch")


def test_a_peek_at_all_stages_counts_those_that_have_tasks(cli, answer):
    counts = {"running": 1, "reserved": 0, "queued": None}
    tasks = [{"uuid": "t1", "name": "pay", "stage": "running"}]
    answer(Queue, "contents", QueueContentsInfo({"tasks": tasks, "counts": counts}))
    ran = cli("peek shop orders --all")
    assert ran.lines[1].split()[:3] == ["t1", "pay", "running"]
    assert ran.err == "In all: 1 running, an unknown number queued.\n"


def test_an_empty_queue_is_not_purged(cli, answer):
    answer(Queue, "stats", QueueVitalsInfo({"depth": 0}))
    answer(Client, "cancel_tasks", 0)
    purges = answer(Queues, "purge", None)
    assert cli("purge shop orders").err == "The queue orders of the app shop is empty.\n"
    assert purges == []


def test_the_result_of_a_task_has_no_empty_members(cli, branch, url):
    branch.client.put("/shop/")
    branch.tasks.outcomes["t1"] = TaskOutcome(state=TaskState.SUCCESS, result=3)
    result = json.loads(cli("wait task t1 -a shop -o json").out)
    assert result == {"uuid": "t1", "state": "SUCCESS", "result": 3}


def test_tasks_may_wait_for_a_limit_that_cannot_be_read(session, answer):
    answer(Limits, "all", Unavailable("It is busy."))
    text = actions.for_limits(session, "shop", "orders")
    assert text == "Tasks of the queue orders may wait for a limit."


def test_one_task_that_stays_at_the_broker_is_named_in_the_singular(session, answer):
    answer(Limits, "all", [model(Limit, name="pay", waiting_by_queue={"orders": 1})])
    text = actions.left_at_broker(session, "shop")
    assert text == "1 task of the app shop waits for a limit, and stays at the broker."


def test_deleting_all_limits_skips_those_that_only_drain(cli, answer):
    answer(Limits, "all", [model(Limit, name="pay"), model(Limit, name="old", is_deleted=True)])
    removed = answer(Limits, "remove", OkInfo({}))
    cli("delete limits --all -a shop --yes")
    assert [each["name"] for each in removed] == ["pay"]


def test_deleting_all_queues_of_a_scaled_app_mentions_no_workers(cli, answer):
    answer(Queues, "remove", OkInfo({}))
    asked = answer(Client, "scaling_policies", [])
    assert cli("delete queues --all -a shop").err.endswith("of the app shop is deleted.\n")
    assert asked == []


def test_a_task_that_only_has_a_limit_was_not_paused(cli, answer):
    answer(Limits, "all", [model(Limit, name="pay", at_once=2)])
    answer(Limits, "resume", LimitInfo({"name": "pay"}))
    assert cli("resume task pay -a shop").err == "pay was not paused.\n"


def test_a_pause_names_only_the_running_workers_of_its_app(cli, answer):
    workers = [
        {"node": "ours@box", "state": "running", "apps": ["shop"]},
        {"node": "gone@box", "state": "gone", "apps": ["shop"]},
        {"node": "theirs@box", "state": "running", "apps": ["blog"]},
    ]
    rows = [UnmanagedWorkerInfo({**each, "queues": ["orders"]}) for each in workers]
    answer(Client, "unmanaged_workers", rows)
    answer(Queue, "pause", OkInfo({}))
    assert "-d ours@box' reaches the others" in cli("pause shop orders", code=8).err


def test_a_take_over_names_the_hooks_that_stop(cli, answer):
    taken = [{"entry": "nightly", "done": "created"}, {"entry": "on_tick", "done": "stops"}]
    answer(Schedules, "take_over", [TakenOverInfo(each) for each in taken])
    assert cli("take-over shop").err == "Without beat, these hooks no longer run: on_tick.\n"


def test_an_alert_target_that_is_silent_has_no_status(cli, answer):
    answer(AlertTargets, "test", AlertTestInfo({"name": "ops", "ok": False, "text": "timed out"}))
    assert cli("alert-target test ops", code=1).out == "ops did not answer: timed out\n"


def test_a_queue_that_may_have_further_messages_does_not_pass_for_empty(cli, answer):
    answer(Queue, "stats", QueueVitalsInfo({"depth": 0, "waiting": 0, "depth_doubt": "so"}))
    answer(Queue, "waiting", [])
    answer(Client, "cancel_tasks", 0)
    for command in ("peek", "purge"):
        error = cli(f"{command} shop orders").err
        assert ("messages" in error, ": so." in error, "is empty" in error) == (True, True, False)
    assert "unknown number" in cli("wait queue orders -a shop --timeout 0.1", code=None).err
