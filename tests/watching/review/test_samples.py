"""Which runs the review reads from the history."""

import pytest

from cyme.values import replace
from cyme.watching.accounts.periods import all_run_times
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.review.rules.inputs import Retried
from cyme.watching.review.samples import FOLLOWERS_S, Samples, run_of
from cyme.watching.tasks.use_cases import TaskReports
from tests.doubles import double
from tests.rules.review.builders import Past

SEEN = TaskSnapshot(uuid="a", name="mail", at=9.0, state="FAILURE", worker="w1", started_at=8.0)


@pytest.fixture
def reports():
    return double(TaskReports)


def timed(past):
    return [(all_run_times(past.account.periods), past.account)]


def test_the_history_is_not_searched_for_quick_tasks(reports):
    assert Samples(reports).stored_runs(timed(Past().runs(0.1, 5))) == []
    reports.recent.assert_not_called()


def test_only_a_long_run_that_has_ended_has_followers(reports):
    ended = replace(SEEN, state="SUCCESS", at=70.0, ended_at=70.0)
    running = replace(SEEN, uuid="b", state="STARTED")
    reports.recent.side_effect = [[running, ended], [SEEN]]
    assert Samples(reports).stored_runs(timed(Past().runs(60, 5))) == [running, ended, SEEN]
    (wanted,) = reports.recent.call_args.args
    assert (wanted.since, wanted.until) == (70.0, 70.0 + FOLLOWERS_S)


def test_only_retried_tasks_that_are_still_stored_have_attempts(reports):
    retried = replace(SEEN, retries=1)
    at_once = replace(SEEN, uuid="b")
    reports.recent.side_effect = [[], [retried, at_once, replace(retried, uuid="forgotten")]]
    reports.snapshots.return_value = {"a": retried, "b": at_once}
    assert Samples(reports).retried([Past().runs(1).account]) == {
        ("shop", "mail"): [Retried([(8.0, 9.0)], has_failed=True, left_out=1)]
    }


def test_a_task_that_no_worker_has_received_has_no_run():
    assert run_of(replace(SEEN, state="PENDING", started_at=None)) is None
