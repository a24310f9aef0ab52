"""A command that does harm asks first, and does nothing unless the user agrees."""

import pytest

from cyme.cli.exits import Exit
from cyme.client import Branch, Client, Instance, Instances, Move
from cyme.client.alerts import AlertTargets
from cyme.client.branches import ClusterTokens, Tokens
from cyme.client.queues import Consumers
from cyme.client.replies.cluster import AccessInfo
from cyme.client.replies.tasks import CancelledInfo, TaskRetryInfo
from cyme.client.replies.workers import ControlInfo
from tests.cli.replies import model

pytestmark = pytest.mark.usefixtures("still_branch")


@pytest.mark.parametrize(
    ("words", "question", "action"),
    [
        ("alert-target delete ops", "Send no more alerts to ops", (AlertTargets, "delete")),
        ("control w@box shutdown", "Shut w@box down, which Cyme cannot start again",
         (Client, "control_with")),
        ("delete consumer w1 orders", "Stop w1 from consuming from orders", (Consumers, "delete")),
        ("delete earlier-workers w1", "End earlier workers of w1 and drop their tasks",
         (Instance, "end_earlier_workers")),
        ("restart-all", "Restart 2 instances of the branch branch1 at once",
         (Instances, "restart")),
        ("token revoke ci", "Revoke the token ci", (ClusterTokens, "revoke")),
        ("token revoke admin", "Revoke the token admin of the branch branch1", (Tokens, "revoke")),
    ],
)  # fmt: skip
def test_nothing_is_done_if_the_user_declines(cli, answer, terminal, *, words, question, action):
    answer(ClusterTokens, "infos", [])
    answer(ClusterTokens, "access", AccessInfo({}))
    done = answer(*action, None)
    terminal("n\n")
    assert f"{question}? [y/N]" in cli(words, code=Exit.REFUSED).err
    assert done == []


def test_another_command_to_a_worker_is_sent_without_a_question(cli, answer, terminal):
    sent = answer(Client, "control_with", ControlInfo({"answer": "pool will grow"}))
    terminal("n\n")
    assert cli("control w@box pool_grow n=2").out == "w@box: pool will grow\n"
    assert {"n": "2", "command": "pool_grow"} in sent[0].values()


def test_a_script_drains_a_branch_of_several_instances_only_with_yes(cli, answer):
    answer(Client, "branch", model(Branch, id="branch1", instances=2))
    drains = answer(Branch, "drain", [])
    assert "Move 2 instances off the branch branch1?" in cli("drain branch1", code=9).err
    assert drains == []


def test_a_rebalance_asks_about_the_instances_that_can_move(cli, answer):
    moves = [Move("w1", "b1", "b2", ""), Move("w2", "b1", "b2", ""), Move("w3", "b1", None, "")]
    asked = answer(Client, "rebalance", moves)
    assert "Move 2 instances?" in cli("rebalance", code=Exit.REFUSED).err
    assert [each.get("dry_run") for each in asked] == [True]


def test_a_script_retries_several_tasks_only_with_yes(cli, answer):
    counts = {"kept": 2, "refused": 0, "unsure": 0, "in_chord": 0, "cancelled": 0}
    asked = answer(Client, "retry_tasks", [TaskRetryInfo({**counts, "ended_at": "now"})])
    assert "Run 2 failed tasks again?" in cli("retry --all", code=Exit.REFUSED).err
    assert [each.get("dry_run") for each in asked] == [True]


def test_a_script_cancels_several_tasks_only_with_yes(cli, answer):
    asked = answer(Client, "cancel_matching", CancelledInfo({"count": 2, "unread": 3}))
    assert "Cancel up to 5 tasks?" in cli("cancel --all", code=Exit.REFUSED).err
    assert [each["dry_run"] for each in asked] == [True]
