"""Thin evidence lengthens a trial within its limit, and the release is kept with a doubt."""

import pytest

from cyme.values import replace
from cyme.watching.releases.rules.errors import ErrorVerdict
from cyme.watching.releases.rules.rollout import next_step
from tests.rules.releases.samples import change, deploy
from tests.rules.releases.test_blame import last
from tests.rules.releases.test_rollout import (
    BUSY,
    DONE,
    FIRST,
    OWNERS,
    REVERTING,
    RUNNING,
    UP,
    first,
    fleet,
    waits,
)  # fmt: skip

DOUBT = "pay raised KeyError()"
YOUNG = dict.fromkeys(OWNERS, UP | {"up_s": 30.0})


def erring(**verdict):
    return replace(BUSY, errors=ErrorVerdict(**verdict))


def test_the_reason_of_a_rollback_is_the_error():
    step = next_step(first(), fleet(tasks=erring(fault=DOUBT)))
    assert (step.state, step.reason) == (REVERTING, DOUBT)


@pytest.mark.parametrize("release", [first(), deploy(state=RUNNING, reached="w1"), last()])
def test_an_open_doubt_delays_each_step_until_the_watch_ends(release):
    assert waits(release, tasks=erring(doubts=(DOUBT,), is_open=True), **YOUNG)
    assert not waits(release, tasks=erring(doubts=(DOUBT,)), **YOUNG)
    assert not waits(release, tasks=erring(doubts=(DOUBT,), is_open=True))


@pytest.mark.parametrize("release", [first(), last(), change(state=FIRST, first="w2")[1]])
def test_an_error_that_may_pass_delays_a_release_beyond_its_watch(release):
    step = next_step(replace(release, watch_s=5.0), fleet(tasks=erring(pending=DOUBT), **YOUNG))
    assert (step.state, "unless it passes" in step.waits_for) == (release.state, True)


def test_a_release_is_kept_with_its_doubts_and_the_tasks_that_it_has_not_seen():
    tasks = replace(erring(doubts=(DOUBT,), unseen=("report",)), long_runs=("mail runs on",))
    done = next_step(last(), fleet(tasks=tasks))
    assert (done.state, done.reason) == (DONE, "kept with 2 doubts; it ran")
    assert (done.doubts, done.unseen) == ((DOUBT, "mail runs on"), ("report",))


@pytest.mark.parametrize("release", [first(is_strict=True), last(is_strict=True)])
def test_a_strict_release_goes_back_for_a_doubt(release):
    step = next_step(release, fleet(tasks=erring(doubts=(DOUBT,))))
    assert (step.state, step.reason.startswith(DOUBT)) == (REVERTING, True)
    assert next_step(release, fleet(tasks=erring(unseen=("report",)))).state is not REVERTING


def test_one_killed_worker_is_a_doubt_and_its_second_end_a_fault():
    killed = {"failures": 1, "trouble": "killed"}
    release = next_step(first(), fleet(w2=killed))
    assert (release.state, release.doubts) == (FIRST, ("w2 failed once: killed",))
    assert waits(release, tasks=BUSY, w2=YOUNG["w2"] | killed)
    release = next_step(release, fleet())  # its branch has forgotten the failure
    assert next_step(release, fleet()).has_passed
    assert next_step(release, fleet(w2=killed)).state is REVERTING
