"""What a deploy, a rollback and a wait report of a release, and their exit codes."""

import pytest

from cyme.cli.exits import Exit
from cyme.client import Instances, Release
from cyme.client.performance import Performance
from cyme.client.releases import Releases
from cyme.client.replies.performance import RegressionsInfo
from cyme.client.replies.releases import VerdictInfo
from tests.cli.replies import instance, model

pytestmark = pytest.mark.usefixtures("still_branch")


def release(state, **members):
    ended_at = "now" if state in {"done", "reverted", "failed"} else None
    usual = {"app": "shop", "number": 7, "kind": "deploy", "reason": "so it is"}
    return model(Release, **usual | members, state=state, ended_at=ended_at)


@pytest.fixture(autouse=True)
def started(answer):
    """The requests for a release, which is done at the first look."""
    answer(Releases, "get", release("done"))
    answer(Performance, "regressions", RegressionsInfo({}))
    return answer(Releases, "add_with", release("checking"))


def test_a_deploy_sends_only_the_options_that_were_given(cli, started):
    cli("deploy shop pool=solo --strict --workers-from ''")
    assert {"pool": "solo", "strict": True, "dry_run": False} in started[0].values()


def test_a_step_that_takes_too_long_is_a_timeout(cli, answer):
    answer(Releases, "get", release("running", updated=1, instances=3))
    ran = cli("deploy shop --wait-timeout 0", code=Exit.TIMED_OUT)
    assert "running: 1 of 3 instances have it\n" in ran.err
    assert "The cluster continues release 7." in ran.err


def test_a_worker_that_keeps_the_earlier_code_makes_a_deploy_partial(cli, answer):
    answer(Releases, "get", release("done", behind=["w1"]))
    assert "done: so it is" in cli("deploy shop", code=Exit.PARTLY).err


def test_a_deploy_is_not_blamed_for_what_an_earlier_one_slowed_down(cli, answer):
    slower = [{"release": 6, "summary": "mail is slower"}, {"release": 7, "summary": "pay too"}]
    answer(Performance, "regressions", RegressionsInfo({"regressions": slower}))
    assert cli("deploy shop").err.splitlines()[-2:] == ["done: so it is", "pay too"]


def test_a_rollback_to_the_current_release_begins_nothing(cli, answer):
    answer(Releases, "rollback_with", release("done"))
    ran = cli("rollback shop --to 7")
    assert ran.err == "The app shop has the code and the settings of release 7 already.\n"


def test_a_release_that_is_taken_back_is_not_announced_as_new(cli, answer):
    answer(Releases, "rollback_with", release("reverting", way_back="The pool returns."))
    assert cli("rollback shop --nowait").err == "Release 7 is rolled back. The pool returns.\n"


def test_a_wait_for_an_app_times_out_with_its_release(cli, answer):
    answer(Instances, "get", instance("w1"))
    answer(Releases, "all", [release("first")])
    answer(Releases, "get", release("first"))
    ran = cli("wait app shop --wait-timeout 0", code=Exit.TIMED_OUT)
    assert "The cluster continues release 7." in ran.err


def test_a_wait_for_an_app_fails_with_its_release(cli, answer):
    answer(Instances, "get", instance("w1"))
    answer(Releases, "all", [release("first")])
    answer(Releases, "get", release("reverted"))
    assert "The app shop runs as before" in cli("wait app shop", code=Exit.FAILED).err


def test_a_wait_for_the_workers_to_stop_ignores_a_release(cli, answer):
    answer(Instances, "get", instance("w1", state="stopped"))
    answer(Releases, "all", [release("first")])
    answer(Releases, "get", release("reverted"))
    assert cli("wait app shop --for stopped").err == "w1: stopped\n"


def test_an_app_without_an_enabled_instance_is_not_waited_for(cli, answer):
    answer(Instances, "all", [instance("w1", is_enabled=False), instance("w2", app="blog")])
    assert cli("wait app shop").err == "There is nothing to wait for.\n"


def test_a_verdict_is_shown_once_until_it_changes(cli, answer):
    pending = VerdictInfo({"verdict": "pending", "reason": "it is on trial"})
    good = VerdictInfo({"verdict": "good", "reason": "it ran"})
    answer(Releases, "verdict", pending, pending, good)
    lines = cli("wait release v2 -a shop").err.splitlines()
    assert lines == ["pending: it is on trial", "Release v2 is good: it ran."]
