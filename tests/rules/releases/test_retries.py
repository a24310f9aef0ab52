"""A task that polls fails a deploy only if it never ends, and its retries are in the verdict."""

import pytest

from cyme.features.releases.rules.retries import Poll
from cyme.features.releases.rules.rollout import next_step
from cyme.features.releases.rules.task_comparison import TaskRun, compare
from tests.rules.releases.test_rollout import first, fleet


def test_a_retry_whose_next_try_is_not_due_fails_nothing():
    new = [TaskRun(name="m", error="NotReady()", is_retried=True, age_s=39.0)] * 9
    tasks = compare(new, [], [TaskRun(name="m")] * 99)
    assert (tasks.fault, tasks.polling) == ("", {"m"})


def test_a_worker_whose_tasks_all_poll_has_received_tasks():
    polls = [TaskRun(name="m", instance="w2", is_retried=True)] * 2
    step = next_step(first(), fleet(tasks=compare(polls, [], [])))
    assert step.reason == "w2 answers, but has only retried its tasks so far (2)"


@pytest.mark.parametrize(
    ("change", "is_endless"),
    [
        ({}, True),
        ({"polled_s": 140.0}, False),
        ({"earlier": []}, False),
        ({"earlier": [TaskRun(name="m", runtime_s=60.0)] * 9}, False),
        ({"earlier": [TaskRun(name="m", has_recovered=True)] * 9}, False),
        ({"others": [TaskRun(name="m")]}, False),
    ],
    ids=["endless", "early", "new task", "long work", "polled before", "some end"],
)
def test_a_quick_task_that_now_polls_without_end_fails_a_deploy(change, is_endless):
    quick = [TaskRun(name="m", runtime_s=0.2)] * 9
    case = {"polled_s": 185.0, "earlier": quick, "others": []} | change
    new = [TaskRun(name="m", is_retried=True)] * 9 + case["others"]
    tasks = compare(new, [], case["earlier"], polled_s={"m": case["polled_s"]})
    assert tasks.fault.startswith("only retries m: none has succeeded after 185 s") is is_endless


def test_a_poll_lasts_while_one_task_is_retried_without_a_long_pause():
    def lasted_s(*tries, retries=10):
        poll = Poll()
        for task, at in tries:
            poll.note(task, at, retries)
        return poll.lasted_s

    assert lasted_s(("a", 0), ("b", 5), ("a", 15), ("a", 30), ("a", 15)) == 30
    assert lasted_s(("a", 0), ("a", 70), ("a", 140)) == 0
    assert lasted_s(("a", 0), ("a", 40), retries=3) == 0
    assert lasted_s(("a", 0), ("a", 10), ("b", 20), ("b", 75), ("b", 80)) == 5
