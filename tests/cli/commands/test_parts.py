"""A command that has done only a part of its work exits with 8."""

import pytest

from cyme.cli.exits import Exit
from cyme.client import Branch, Client, Instance, Move, Queue, Queues, Schedules
from cyme.client.alerts import AlertTargets
from cyme.client.errors import NotFound, Unavailable
from cyme.client.membership import Membership
from cyme.client.mutes import Mutes
from cyme.client.replies.apps import TakenOverInfo
from cyme.client.replies.backups import BackupInfo
from cyme.client.replies.cluster import RotationInfo, RotationPlanInfo
from cyme.client.replies.health import AlertTestInfo, MuteInfo
from cyme.client.replies.workers import OkInfo

pytestmark = pytest.mark.usefixtures("still_branch")

MOVING, STUCK = Move("w1", "b1", "b2", ""), Move("w2", "b1", None, "it is pinned")
ACCEPTED, REFUSED = (
    AlertTestInfo({"name": "ops", "ok": ok, "status": 200}) for ok in (True, False)
)
AWAY = Unavailable("The branch is away.")


@pytest.mark.parametrize(
    ("words", "moves", "code"),
    [
        ("rebalance", [MOVING, STUCK], Exit.PARTLY),
        ("rebalance", [STUCK], Exit.FAILED),
        ("rebalance --dry-run", [MOVING, STUCK], Exit.FAILED),
    ],
)
def test_moves_of_some_instances(cli, answer, words, moves, code):
    answer(Client, "rebalance", moves)
    assert "1 cannot move" in cli(words, code=code).err


def test_the_deletion_of_a_branch_that_strands_an_instance(cli, answer):
    answer(Branch, "delete", [STUCK])
    assert "run nowhere" in cli("delete branch b1", code=Exit.PARTLY).err


@pytest.mark.parametrize("second", [REFUSED, NotFound("There is no such target.")])
def test_a_test_that_one_target_accepts(cli, answer, second):
    answer(AlertTargets, "test", ACCEPTED, second)
    assert "ops accepted" in cli("alert-target test ops old", code=Exit.PARTLY).out


@pytest.mark.parametrize(
    ("words", "done", "code"),
    [
        ("take-over shop", ["created", "refused"], Exit.PARTLY),
        ("take-over shop", ["stops", "refused"], Exit.FAILED),
        ("take-over shop --dry-run", ["created", "refused"], Exit.FAILED),
    ],
)
def test_a_take_over_of_some_entries(cli, answer, words, done, code):
    answer(Schedules, "take_over", [TakenOverInfo({"entry": each, "done": each}) for each in done])
    assert "cannot send 1 periodic task" in cli(words, code=code).err


@pytest.mark.parametrize("verb", ["pause", "resume"])
def test_a_pause_or_a_resume_that_misses_workers(cli, answer, verb):
    answer(Client, "unmanaged_workers", [])
    answer(Queue, verb, OkInfo({"note": "Plain workers miss this.", "is_partial": True}))
    assert "Plain workers miss this." in cli(f"{verb} shop orders", code=Exit.PARTLY).err


def test_the_deletion_of_a_queue_that_comes_back(cli, answer):
    answer(Queues, "remove", OkInfo({"note": "The watch declares it.", "is_partial": True}))
    assert "The watch declares it." in cli("delete queue mail -a shop", code=Exit.PARTLY).err


def test_a_backup_that_lacks_a_history(cli, answer):
    counts = dict.fromkeys(("apps", "instances", "schedules", "bytes"), 1)
    answer(Client, "backup", BackupInfo({**counts, "warnings": ["Branch b2 does not answer."]}))
    assert "Saved 1 app" in cli("backup file", code=Exit.PARTLY).out


def test_a_rotation_that_a_branch_has_not_confirmed(cli, answer):
    answer(Membership, "plan_rotation", RotationPlanInfo({"branches": ["b1", "b2"]}))
    answer(Membership, "rotate_secret", RotationInfo({"branches": ["b1"], "unconfirmed": ["b2"]}))
    assert "no answer from b2" in cli("rotate-secret --yes", code=Exit.PARTLY).err


def test_an_unmute_that_ends_one_of_two_mutes(cli, answer):
    answer(Mutes, "all", [MuteInfo({"id": each, "cause": "failure"}) for each in "ab"])
    answer(Mutes, "delete", None, AWAY)
    assert "Done: 1 of 2" in cli("unmute failure", code=Exit.PARTLY).err


def test_the_end_of_one_of_two_earlier_workers(cli, answer):
    answer(Instance, "end_earlier_workers", [], AWAY)
    assert "Done: 1 of 2" in cli("delete earlier-workers w1 7 8", code=Exit.PARTLY).err
