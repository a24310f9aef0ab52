"""What ``cyme retry``, ``continue`` and ``cancel`` report of each outcome."""

import pytest

from cyme.cli.exits import Exit
from cyme.client import Client
from cyme.client.replies.tasks import CancelledInfo, ContinuedInfo, TaskRetryInfo
from cyme.watching.cancelling.report import Outcome

pytestmark = pytest.mark.usefixtures("still_branch")


def retry(**members):
    usual = {"id": "r1", "broker": "mq", "state": "done", "ended_at": "now", "rate": 50}
    usual |= {"refused": 0, "unsure": 0, "in_chord": 0, "cancelled": 0, "succeeded": 0}
    return TaskRetryInfo({**usual, "matched": 2, "kept": 2, "sent": 2, **members})


def cancelled(**members):
    usual = {"count": 0, "terminated": 0, "running": 0, "unread": 0, "is_complete": True}
    return CancelledInfo(usual | members)


def test_the_retry_of_a_group_reports_its_counts(cli, answer):
    answer(Client, "retry", [retry()])
    assert cli("retry g1").err == "mq: 2 failed tasks match, 2 were sent again.\n"


def test_the_retry_of_a_group_fails_if_none_of_it_can_be_sent(cli, answer):
    answer(Client, "retry", [retry(sent=0, not_kept=2)])
    assert "None of 2 failed tasks was sent again." in cli("retry g1", code=Exit.FAILED).err


@pytest.mark.parametrize(("sent", "code"), [(0, Exit.FAILED), (1, Exit.PARTLY)])
def test_a_retry_that_has_failed_ends_the_command_with_its_reason(cli, answer, sent, code):
    answer(Client, "retry", [retry(state="failed", sent=sent, reason="The broker is away.")])
    assert cli("retry g1", code=code).err.endswith("cyme: The broker is away.\n")


def test_a_retry_that_may_have_missed_tasks_has_done_a_part(cli, answer):
    answer(Client, "retry", [retry(is_partial=True, reason="More may match.")])
    assert "More may match." in cli("retry g1", code=Exit.PARTLY).err


def test_a_retry_that_its_branch_has_forgotten_is_no_success(cli, answer):
    answer(Client, "retry", [retry(state="running", ended_at=None)])
    answer(Client, "task_retries", [retry(id="another")])
    assert "Cyme has stopped while it sent the tasks." in cli("retry g1", code=Exit.FAILED).err


def test_a_workflow_with_an_unsent_task_does_not_continue(cli, answer):
    answer(Client, "continue_workflow", ContinuedInfo({"tasks": 2, "retry": retry(sent=1)}))
    assert "1 task could not be sent." in cli("continue t1", code=Exit.PARTLY).err
    assert "can continue: 2 failed tasks" in cli("continue t1 --dry-run").err


@pytest.mark.parametrize(
    ("outcome", "option", "text"),
    [
        ({"outcome": "waiting"}, "", "The task t1 is cancelled. It has not started"),
        ({"outcome": "discarded"}, "", "The task t1 is cancelled. Its worker has discarded it."),
        ({"outcome": "terminated"}, "--terminate", "The task t1 is ended."),
        ({"outcome": "group", "count": 3}, "", "Group t1: 3 tasks are cancelled."),
        ({"outcome": "running"}, "", "The task t1 has started and keeps running"),
        ({"outcome": "running"}, "--terminate", "The task t1 is not known to have ended."),
        ({"outcome": "ended"}, "", "The task t1 was not cancelled"),
        ({"outcome": "uncertain"}, "", "The task t1 may still run."),
        ({"outcome": "not-found"}, "", "No task t1 was found"),
        ({"count": 1}, "", "t1: 1 task is cancelled."),  # from a branch of 0.7
    ],
)
def test_a_cancel_by_id_reports_what_became_of_the_task(cli, answer, outcome, option, text):
    answer(Client, "cancel", cancelled(**outcome))
    assert cli(f"cancel t1 {option}").err.startswith(text)


@pytest.mark.parametrize("outcome", [each for each in Outcome if each is not Outcome.GROUP])
def test_each_outcome_has_its_own_sentence(cli, answer, outcome):
    answer(Client, "cancel", cancelled(outcome=outcome.value))
    assert "0 tasks" not in cli("cancel t1").err


def test_an_empty_app_does_not_matter_for_tasks_that_are_named(cli, answer):
    answer(Client, "cancel", cancelled(outcome="waiting"))
    assert "The task t1 is cancelled." in cli("cancel t1 -a ''").err
