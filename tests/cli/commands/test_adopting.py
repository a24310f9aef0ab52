"""``cyme adopt`` follows each adoption, and tells how to keep the old worker from returning."""

import pytest

from cyme.cli.exits import Exit
from cyme.client.adoptions import Adoptions
from cyme.client.replies.workers import AdoptionInfo, CandidateInfo

pytestmark = pytest.mark.usefixtures("still_branch")

BY_SYSTEMD = {"manager": "systemd", "line": "systemctl disable celery", "advice": ""}


def adoption(state, **more):
    usual = {"node": "w@web1", "pid": 4711, "branch": "web1", "app": "shop", "instance": "w"}
    return AdoptionInfo({**usual, "state": state, "reason": f"it is {state}", **more})


def test_without_a_worker_the_candidates_are_listed(cli, answer):
    answer(Adoptions, "candidates", [CandidateInfo({"node": "w@web1", "pid": 4711})])
    assert cli("adopt").lines[1].split()[:2] == ["w@web1", "4711"]


def test_a_dry_run_shows_the_twin_and_adopts_nothing(cli, answer):
    asked = answer(Adoptions, "add", adoption("planned"))
    ran = cli("adopt w@web1 --dry-run")
    assert ran.out == "w@web1 (pid 4711) becomes the instance w of the app shop, on web1.\n"
    assert len(asked) == 1


def test_nothing_is_adopted_if_the_user_declines(cli, answer, terminal):
    asked = answer(Adoptions, "add", adoption("planned"))
    terminal("n\n")
    assert "Adopt w@web1? [y/N]" in cli("adopt w@web1", code=Exit.REFUSED).err
    assert len(asked) == 1


def test_a_twin_that_fails_spares_the_other_workers_and_their_manager(cli, answer):
    asked = answer(Adoptions, "add", adoption("failed", **BY_SYSTEMD))
    ran = cli("adopt w@web1 x@web1 --yes", code=Exit.FAILED)
    assert len(asked) == 1
    assert ran.out == ""
    assert "systemd" not in ran.err


def test_an_adoption_that_outlasts_the_wait_is_a_timeout(cli, answer):
    answer(Adoptions, "add", adoption("stopping"))
    ran = cli("adopt w@web1 --yes --wait-timeout 0", code=Exit.TIMED_OUT)
    assert "The wait is over, and the branch continues" in ran.err


def test_another_adoption_is_not_taken_for_this_one(cli, answer):
    answer(Adoptions, "add", adoption("starting", **BY_SYSTEMD))
    answer(Adoptions, "all", [adoption("failed", pid=1), adoption("done", **BY_SYSTEMD)])
    ran = cli("adopt w@web1 --yes")
    assert ran.out == "systemctl disable celery\n"
    assert "Keep systemd from starting the old worker again." in ran.err


def test_a_worker_without_a_manager_needs_no_advice(cli, answer):
    answer(Adoptions, "add", adoption("done"))
    assert cli("adopt w@web1 --yes").err == "w@web1: it is done as shop/w\n"


def test_a_manager_without_a_line_gets_only_the_advice(cli, answer):
    answer(Adoptions, "add", adoption("done", manager="runit", line="", advice="Remove its link."))
    ran = cli("adopt w@web1 --yes")
    assert "Keep runit from starting the old worker again. Remove its link." in ran.err
    assert ran.out == ""
