"""Items wait within a bound, and those that matter least give way."""

import pickle

import pytest
from hypothesis import given
from hypothesis import strategies as st

from cyme.inside.worker.outbox.backlog import (
    LARGE_ITEM_BYTES,
    OVERHEAD_BYTES,
    Backlog,
    first_within,
    new_item,
)
from cyme.inside.worker.outbox.copies import largest_share_first
from cyme.inside.worker.outbox.event_routes import batch_of
from cyme.inside.worker.outbox.events import EVENT_BYTES_MAX, event_of, item_of, successes_first

SIZE = 1000


def item(kind, task_id="", size=SIZE):
    return new_item(kind, task_id, None, size - OVERHEAD_BYTES)


def events_of(task_id, *kinds):
    return [item(f"task-{kind}", task_id) for kind in kinds]


def filled(items, count_max, order=successes_first):
    backlog = Backlog(count_max * SIZE, order)
    for each in items:
        backlog.add(each)
    return backlog


@given(st.lists(st.tuples(st.sampled_from(["task-failed", "task-started"]), st.integers(0, 9000))))
def test_each_item_waits_in_its_order_or_is_counted(contents):
    backlog = Backlog(10_000, successes_first)
    for number, (kind, size) in enumerate(contents):
        backlog.add(new_item(kind, str(number), None, size))
        assert backlog.size == sum(each.size for each in backlog) <= 10_000
    numbers = [each.number for each in backlog]
    assert numbers == sorted(numbers)
    assert len(numbers) + backlog.given_up.total() == len(contents)


def test_a_failure_outlasts_any_number_of_successes_and_keeps_its_name():
    failure = events_of("failed", "received", "started", "failed")
    end_of_reported = events_of("long", "succeeded")
    successes = [
        each
        for number in range(100)
        for each in events_of(f"t{number}", "received", "started", "succeeded")
    ]
    backlog = filled([*failure, *end_of_reported, *successes], 20)
    assert list(backlog)[:4] == [*failure, *end_of_reported]
    assert list(backlog)[-3:] == successes[-3:]
    assert "task-failed" not in backlog.given_up


def test_the_latest_failures_stay_when_all_tasks_fail():
    failures = [each for name in "abcde" for each in events_of(name, "received", "failed")]
    assert list(filled(failures[:9], 8)) == failures[4:9]


def test_an_item_that_is_under_way_does_not_give_way():
    first, *later = (item("task-started", f"t{number}") for number in range(9))
    backlog = filled([first], 4)
    backlog.begin([first])
    for each in later:
        backlog.add(each)
    assert first in list(backlog)


def test_a_flood_of_one_task_pushes_no_other_copy_out():
    rare, *flood = [item("rare"), *(item("flood") for _ in range(8))]
    assert list(filled([rare, *flood], 8, largest_share_first)) == [rare, *flood[3:]]


@pytest.mark.parametrize(
    ("sizes", "count"),
    [
        ([], 0),
        ([400] * 9, 5),
        ([3000, 400], 1),
    ],
)
def test_a_batch_has_a_bound_unless_it_is_one_item(sizes, count):
    assert len(first_within([item("pay", size=each) for each in sizes], 2000)) == count


def test_a_large_item_travels_alone():
    small, large = item("pay"), item("pay", size=LARGE_ITEM_BYTES + 1)
    assert first_within([small, large, small], 10**6) == [small]
    assert first_within([large, small], 10**6) == [large]


def test_only_events_of_tasks_share_a_batch():
    task, heartbeat = item("task-started"), item("worker-heartbeat")
    assert batch_of([task, task, heartbeat, task]) == [task, task]
    assert batch_of([heartbeat, heartbeat, task]) == [heartbeat]


def test_an_event_within_its_bound_stays_as_it_is():
    event = {"type": "task-failed", "uuid": "t1", "traceback": "\ud83d" + "x" * 200_000}
    assert event_of(item_of(event)) == event


@pytest.mark.parametrize("character", ["x", "\N{PILE OF POO}"])
def test_a_huge_event_keeps_the_beginning_and_the_end_of_its_texts(character):
    text = f"Traceback{character * 5_000_000}ValueError"
    kept = event_of(item_of({"type": "task-failed", "exception": text[1:], "traceback": text}))
    assert kept["traceback"].startswith("Traceback")
    assert kept["traceback"].endswith("ValueError")
    assert "4984019 characters left out" in kept["traceback"]
    assert len(pickle.dumps(kept)) <= EVENT_BYTES_MAX


def test_an_event_that_cannot_be_shortened_is_refused():
    with pytest.raises(ValueError, match="an event of"):
        item_of({"type": "shop-report", "rows": bytes(EVENT_BYTES_MAX)})


def test_an_item_that_the_broker_may_have_is_not_amended():
    backlog = Backlog(10 * SIZE, successes_first)
    items = [item("task-received", task_id) for task_id in "abc"]
    for each in items:
        backlog.add(each)
    backlog.begin(items[:2])
    backlog.begin(items[:1])  # the second try has a smaller batch
    amended = [backlog.amend("task-received", task_id, lambda _: "new") for task_id in "abc"]
    assert (amended, [each.content for each in backlog]) == (
        [False, False, True],
        [None, None, "new"],
    )
