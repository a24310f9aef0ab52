"""The command sends a failed task anew or corrected, and only once."""

import json

import pytest

from cyme.cli.exits import Exit
from cyme.models.task_events import TaskEvent, TaskEventKind
from tests.api.branch import ADMIN
from tests.support import WALL_S
from tests.support.tasks import FakeFailedTasks


@pytest.fixture
def sent(branch, url):
    """Two tasks have failed without a kept message. Return a function that lists what was sent."""
    branch.client.put("/foo/instances/w1/?branch=branch1")
    branch.client.put("/foo/queues/orders/")
    branch.closed.put("/foo/?show_arguments=true", headers=ADMIN)
    for uuid, bank in (("whole", "north"), ("starred", "**** 0077")):
        call = {"args": "(4711, 'EUR')", "kwargs": repr({"bank": bank, "note": "x"})}
        branch.send_task_events(
            "foo",
            TaskEvent(
                TaskEventKind.RECEIVED,
                uuid,
                "w1@branch1",
                WALL_S - 2,
                "pay",
                queue="orders",
                **call,
            ),
            TaskEvent(TaskEventKind.FAILED, uuid, "w1@branch1", WALL_S - 1),
        )
    branch.tasks.failed[branch.service.find.app("foo").spec.broker.url] = FakeFailedTasks()
    return lambda: [json.loads(each.arguments) for each in branch.tasks.requests]


def test_a_yes_sends_nothing_anew(cli, sent):
    assert "Add --anew" in cli("retry --all --yes", code=Exit.FAILED).err
    assert sent() == []


def test_a_retry_anew_shows_its_calls_and_leaves_out_a_starred_one(cli, sent):
    ran = cli("retry --all --anew --yes", code=Exit.PARTLY)
    assert "whole  pay  (4711, 'EUR')" in ran.err
    assert "no chain goes on" in ran.err
    assert "was run again already" in cli("retry task/whole --anew").err
    assert sent() == [[[4711, "EUR"], {"bank": "north", "note": "x"}]]


def test_a_correction_changes_only_what_it_names(cli, sent):
    first, second = (cli("correct whole --arg 2=USD --drop note") for _ in range(2))
    assert first.out == second.out
    assert "already" in cli("correct whole --arg 2=CHF", code=Exit.CONFLICT).err
    assert sent() == [[[4711, "USD"], {"bank": "north"}]]


def test_a_correction_needs_a_value_for_each_starred_argument(cli, sent):
    assert "bank" in cli("correct starred -k note=y", code=Exit.USAGE).err
    cli("correct starred -k bank=south")
    assert sent() == [[[4711, "EUR"], {"bank": "south", "note": "x"}]]
