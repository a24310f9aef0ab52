"""The history sorts its tasks as a branch sorts those in its memory."""

from itertools import product

import pytest

from cyme.watching.history import order, search
from cyme.watching.listing.filters import TaskFilter
from cyme.watching.listing.orders import TaskOrder
from tests.watching.history.tasks import NOW, task, writer

UNENDED = {"runtime_s": None, "ended_at": None}
TASKS = [
    task(1, runtime_s=9.0, name="slow"),
    task(2, runtime_s=0.0),
    task(3, runtime_s=None, state="FAILURE", started_at=NOW - 2, exception="OSError()"),
    task(4, state="STARTED", started_at=NOW + 4, **UNENDED),
    task(5, state="RECEIVED", started_at=None, **UNENDED),
    task(6, runtime_s=2.0),
]


@pytest.fixture
def path(tmp_path):
    history = writer(tmp_path)
    history.write(TASKS, NOW)
    return history.path


def first(path, limit, *, by_runtime=True, is_descending=True, **wanted):
    by = TaskOrder(by_runtime=by_runtime, is_descending=is_descending, now=NOW + 100)
    found = by.first(limit, order.first(path, TaskFilter(**wanted), by, limit, 60.0))
    return [round(each.at - NOW) for each in found]


def test_failed_and_running_tasks_have_a_run_time_and_those_without_one_come_last(path):
    assert first(path, 9) == [4, 1, 3, 6, 2, 5]
    assert first(path, 9, is_descending=False) == [2, 6, 3, 1, 4, 5]
    assert first(path, 2, by_runtime=False, is_descending=False) == [1, 2]


def test_a_short_list_is_the_beginning_of_the_whole(path):
    for limit, is_descending in product(range(1, 6), (False, True)):
        whole = first(path, 9, is_descending=is_descending)
        assert first(path, limit, is_descending=is_descending) == whole[:limit]


def test_the_filters_apply(path):
    assert first(path, 2, hidden=("slow",), until=NOW + 4) == [3, 2]
    assert first(path, 9, text="oserror") == [3]
    assert len(search.search(path, TaskFilter(hidden=("shop.add",)), 9, 60.0).tasks) == 1
