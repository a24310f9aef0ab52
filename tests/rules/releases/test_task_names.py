"""A task that only one code of a release knows waits for a worker of that code."""

import pytest

from cyme.models.records import ReleaseKind, ReleaseState
from cyme.models.releases import COMPARISON, EVERYONE, AwaitedTasks, awaited_tasks
from cyme.values import replace
from cyme.watching.diagnosis.rules.findings import Cause
from cyme.watching.releases.rules.blame import health
from cyme.watching.releases.rules.rollout import next_step
from tests.rules.releases.samples import deploy
from tests.rules.releases.test_blame import found
from tests.rules.releases.test_rollout import BUSY, LOADED, fleet

CHECKING, FIRST, RUNNING, REVERTING, REVERTED, FAILED, DONE = ReleaseState
BOTH = frozenset({"receipt", "mail"})


def renaming(state, **fields):
    return deploy(state=state, added_tasks=("receipt",), removed_tasks=("mail",), **fields)


def test_the_step_that_restarts_the_first_worker_has_the_names_of_all_branches():
    checks = {
        "b1": replace(LOADED, added_tasks=("receipt",), removed_tasks=("mail",)),
        "b2": replace(LOADED, added_tasks=("fax", "receipt")),
    }
    step = next_step(deploy(), fleet(checks=checks))
    assert (step.state, step.added_tasks, step.removed_tasks) == (
        FIRST,
        ("fax", "receipt"),
        ("mail",),
    )


@pytest.mark.parametrize(
    ("release", "reported"),
    [
        (renaming(FIRST), {"mail"}),
        (renaming(RUNNING), {"mail"}),
        (renaming(REVERTING), set()),
        (replace(renaming(FIRST), kind=ReleaseKind.ROLLBACK), set()),
        (renaming(FIRST, waived=(COMPARISON,)), set()),
    ],
)
def test_both_names_wait_and_only_a_removed_one_counts_against_a_release(release, reported):
    assert awaited_tasks([release]) == (BOTH, reported)


def test_the_tasks_of_a_replaced_release_wait_on_but_not_those_of_a_completed_one():
    assert awaited_tasks([deploy(), deploy(state=FAILED), renaming(FAILED)]) == (BOTH, set())
    assert awaited_tasks([deploy(), renaming(DONE)]) == AwaitedTasks()


def test_the_lines_are_emptied_after_a_release_and_forgotten_some_releases_later():
    assert awaited_tasks([renaming(REVERTED)]) == awaited_tasks([renaming(DONE)]) == AwaitedTasks()
    assert awaited_tasks([deploy(state=DONE)] * 3 + [renaming(DONE)]) is None
    assert awaited_tasks([deploy(state=FIRST)]) is awaited_tasks([]) is None


@pytest.mark.parametrize("cause", [Cause.TASK_NOT_REGISTERED, Cause.WORKFLOW_STALLED])
def test_an_added_task_that_waits_or_is_refused_is_no_reason_for_a_rollback(cause):
    def faults(name):
        earlier, later = (found(cause, name=name, tasks=each) for each in (("a", "b"), ("c", "d")))
        return health(renaming(FIRST), [earlier, later], BUSY).fault

    assert (bool(faults("receipt")), bool(faults("mail"))) == (False, True)


def test_the_last_step_names_the_tasks_that_no_worker_can_run():
    done = next_step(renaming(RUNNING, reached=EVERYONE), fleet(tasks=BUSY))
    assert done.reason.endswith("new code lacks mail, so any such message is kept for 'cyme retry'")
    assert "earlier code lacks receipt, so" in next_step(renaming(REVERTING), fleet()).reason
    overwritten = next_step(renaming(REVERTING, is_in_place=True), fleet()).reason
    assert "lacks mail" in overwritten
    assert "lacks receipt" in overwritten
