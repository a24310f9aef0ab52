"""Each copy of a broadcast is a run of its own, so no success mends the failure of another."""

import random
from itertools import chain

import pytest

from cyme.watching.ledger.task_stats import TaskLedger
from tests.rules.ledger.test_attempts import event, story
from tests.rules.ledger.test_joining import after


def copy(node, end, at=1.0, **receipt):
    ended = {"exception": "OSError()"} if end == "failed" else {"runtime_s": 0.1}
    return [
        event("received", at, node, **{"name": "reload", "is_broadcast": True} | receipt),
        event("started", at + 0.1, node),
        event(end, at + 0.2, node, **ended),
    ]


def plain(node, end, at=1.0, **receipt):
    return copy(node, end, at, is_broadcast=False, **receipt)


def ledger_after(*events, has_queue=True):
    ledger = TaskLedger()
    ledger.broadcasts.note("a", has_queue=has_queue)
    for each in events:
        ledger.take(each, each.at)
    return ledger


@pytest.mark.parametrize("workers", [2, 5, 40])
@pytest.mark.parametrize("seed", range(5))
def test_one_failed_copy_sets_the_state_in_any_order(workers, seed):
    chance = random.Random(seed)
    copies = [copy(f"w{n}", "succeeded", chance.uniform(1, 60)) for n in range(1, workers)]
    copies.append(copy("w0", "failed", chance.uniform(1, 60)))
    task = after()
    while copies:
        task.take(chance.choice(copies).pop(0))
        copies = [each for each in copies if each]
    assert (task.name, task.state, task.worker) == ("reload", "FAILURE", "w0")
    assert (task.exception, task.earlier_receipt) == ("OSError()", None)


def test_a_broadcast_without_a_failure_has_succeeded_and_not_twice():
    task = after(*plain("a", "succeeded"), *copy("b", "succeeded", 60, queue="all"))
    assert (task.state, task.earlier_receipt) == ("SUCCESS", None)


def test_the_next_broadcast_with_the_same_id_mends_a_failure():
    first = *copy("a", "failed"), *copy("b", "succeeded", 2)
    assert after(*first, *copy("b", "succeeded", 9)).state == "SUCCESS"


def test_copies_that_begin_at_once_are_attempts_of_their_own_and_none_follows_another():
    ends = {"a": "succeeded", "b": "failed", "c": "succeeded"}
    copies = [copy(node, end, 1 + ord(node) / 1e6) for node, end in ends.items()]
    attempts = story(*chain(*zip(*copies, strict=True)))
    assert [(it.worker, it.state, it.exception, it.next_cause) for it in attempts] == [
        ("a", "SUCCESS", None, None),
        ("b", "FAILURE", "OSError()", None),
        ("c", "SUCCESS", None, None),
    ]


def test_each_copy_counts_for_its_own_worker():
    outcomes = ledger_after(*copy("a", "failed"), *copy("b", "succeeded", 2)).outcomes
    assert [worker for _, _, worker in outcomes.by_worker] == ["a", "b"]
    assert (list(outcomes.failed), outcomes.by_name["reload"].succeeded) == (["u"], 1)


@pytest.mark.parametrize(
    ("events", "has_queue", "state"),
    [
        ([*plain("a", "failed"), *plain("b", "succeeded", 2)], True, "FAILURE"),
        ([*plain("b", "failed"), *plain("a", "succeeded", 2)], True, "FAILURE"),
        ([*plain("a", "failed"), *plain("b", "succeeded", 2)], False, "SUCCESS"),
        ([*plain("a", "failed"), *plain("b", "succeeded", 9)], True, "SUCCESS"),
        ([*plain("a", "failed"), *plain("a", "succeeded", 2)], True, "SUCCESS"),
        ([*plain("a", "failed"), *plain("b", "succeeded", 2, queue="mail")], True, "SUCCESS"),
        (
            [*plain("a", "failed"), event("rejected", 1.5), *plain("b", "succeeded", 2)],
            True,
            "SUCCESS",
        ),
    ],
)
def test_plain_workers_get_copies_at_once_and_from_a_broadcast_queue(events, has_queue, state):
    assert ledger_after(*events, has_queue=has_queue).recents.find("u").state == state


def test_a_wrong_clock_does_not_make_a_copy_late():
    ledger = ledger_after(*plain("a", "failed", 1000))
    for now in (990, 995):
        ledger.clocks.note("b", now - 900, now)
    for each in plain("b", "succeeded", 101):
        ledger.take(each, each.at + 900)
    assert ledger.recents.find("u").is_broadcast
