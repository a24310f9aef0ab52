"""A task that polls fails a deploy only if it never ends, and its retries are in the verdict."""

import pytest

from cyme.watching.accounts.polls import Poll
from cyme.watching.releases.rules.rollout import next_step
from tests.rules.releases.sides import NOW, compared, counts, task, took
from tests.rules.releases.test_rollout import first, fleet


def test_a_retry_whose_next_try_is_not_due_fails_nothing():
    tasks = compared(task(took(0.2, 99), new=[counts("w2", 39.0, retried=9)]))
    assert (tasks.fault, tasks.polling) == ("", {"m"})


def test_a_worker_whose_tasks_all_poll_has_received_tasks():
    step = next_step(first(), fleet(tasks=compared(task(new=[counts("w2", retried=2)]))))
    assert step.reason == "w2 answers, but has only retried its tasks so far (2)"


@pytest.mark.parametrize(
    ("change", "is_endless"),
    [
        ({}, True),
        ({"polled_s": 140}, False),
        ({"earlier": []}, False),
        ({"earlier": [took(60.0, 9)]}, False),
        ({"earlier": [took(0.2, 9, repeated=1)]}, False),
        ({"earlier": [took(0.2, 900, repeated=1)]}, True),
        ({"earlier": [took(0.2, 900, repeated=1, ago_s=0)]}, False),
        ({"ended": 1}, False),
    ],
    ids=["endless", "early", "new", "long", "polled before", "outlier", "polls beside", "some end"],
)
def test_a_quick_task_that_now_polls_without_end_fails_a_deploy(change, is_endless):
    case = {"polled_s": 185, "earlier": [took(0.2, 9)], "ended": 0} | change
    new = counts("w2", retried=9, ended=case["ended"])
    for retries, ago_s in enumerate(range(case["polled_s"], -1, -5)):
        new.note_retry("t1", NOW - ago_s, retries)
    fault = compared(task(*case["earlier"], new=[new])).fault
    assert fault.startswith("only retries m: none has succeeded after 185 s") is is_endless
    assert bool(fault) is is_endless


def test_a_poll_lasts_while_one_task_is_retried_without_a_long_pause():
    def lasted_s(*tries, retries=10):
        poll = Poll()
        for uuid, at in tries:
            poll.note(uuid, at, retries)
        return poll.lasted_s

    assert lasted_s(("a", 0), ("b", 5), ("a", 15), ("a", 30), ("a", 15)) == 30
    assert lasted_s(("a", 0), ("a", 70), ("a", 140)) == 0
    assert lasted_s(("a", 0), ("a", 40), retries=3) == 0
    assert lasted_s(("a", 0), ("a", 10), ("b", 20), ("b", 75), ("b", 80)) == 5
