"""What ``cyme retry``, ``continue`` and ``cancel`` report of each outcome."""

import pytest

from cyme.cli.exits import Exit
from cyme.client import Client
from cyme.client.replies.tasks import CancelledInfo, ContinuedInfo, TaskRetryInfo

pytestmark = pytest.mark.usefixtures("still_branch")


def retry(**members):
    usual = {"id": "r1", "broker": "mq", "state": "done", "ended_at": "now", "rate": 50}
    usual |= {"refused": 0, "unsure": 0, "in_chord": 0, "cancelled": 0}
    return TaskRetryInfo({**usual, "matched": 2, "sent": 2, **members})


def cancelled(**members):
    usual = {"count": 0, "terminated": 0, "running": 0, "unread": 0, "is_complete": True}
    return CancelledInfo(usual | members)


def test_the_retry_of_a_group_reports_its_counts(cli, answer):
    answer(Client, "retry", [retry()])
    assert cli("retry g1").err == "mq: 2 failed tasks match, 2 were sent again.\n"


def test_the_retry_of_a_group_fails_if_none_of_it_can_be_sent(cli, answer):
    answer(Client, "retry", [retry(sent=0, not_kept=2)])
    assert "None of 2 failed tasks was sent again." in cli("retry g1", code=Exit.FAILED).err


def test_a_retry_that_has_failed_ends_the_command_with_its_reason(cli, answer):
    answer(Client, "retry", [retry(state="failed", reason="The broker is away.")])
    assert cli("retry g1", code=Exit.FAILED).err.endswith("cyme: The broker is away.\n")


def test_a_retry_that_its_branch_has_forgotten_is_no_success(cli, answer):
    answer(Client, "retry", [retry(state="running", ended_at=None)])
    answer(Client, "task_retries", [retry(id="another")])
    assert "The branch that sent the tasks has stopped." in cli("retry g1", code=Exit.FAILED).err


def test_a_workflow_with_an_unsent_task_does_not_continue(cli, answer):
    answer(Client, "continue_workflow", ContinuedInfo({"tasks": 2, "retry": retry(sent=1)}))
    assert "1 task could not be sent." in cli("continue t1", code=Exit.FAILED).err
    assert "can continue: 2 failed tasks" in cli("continue t1 --dry-run").err


@pytest.mark.parametrize(
    ("outcome", "option", "text"),
    [
        ({"count": 1}, "", "The task t1 is cancelled."),
        ({"count": 1, "terminated": 1}, "--terminate", "The task t1 is ended."),
        ({"count": 3}, "", "Group t1: 3 tasks are cancelled."),
        ({"running": 1}, "", "The task t1 has started and keeps running"),
        ({"running": 1}, "--terminate", "The task t1 is not known to have ended."),
        ({"missed": 1}, "", "The task t1 was not cancelled."),
        ({"out_of_reach": 1}, "", "The task t1 may still run."),
        ({}, "", "No waiting task was found for t1."),
    ],
)
def test_a_cancel_by_id_reports_what_became_of_the_task(cli, answer, outcome, option, text):
    answer(Client, "cancel", cancelled(**outcome))
    assert cli(f"cancel t1 {option}").err.startswith(text)


def test_an_empty_app_does_not_matter_for_tasks_that_are_named(cli, answer):
    answer(Client, "cancel", cancelled(count=1))
    assert "The task t1 is cancelled." in cli("cancel t1 -a ''").err
