"""Whatever fills a history, the file keeps its size and its newest tasks."""

import sqlite3
from contextlib import closing

import pytest

from cyme.watching.history import search
from cyme.watching.listing.filters import TaskFilter
from tests.watching.history.tasks import NOW, task, writer

SIZE = 1_010_000


def failure(number, **more):
    """As from ``requests``, whose chained exceptions name the address of an object."""
    error = f"ConnectionError(<HTTPConnection object at {number:#x}>)"
    given = {"state": "FAILURE", "exception": error, "traceback": "  frame\n" * 400 + error}
    return task(number, **given | more)


def kept(history):
    return search.search(history.path, TaskFilter(), 100_000, 30.0).tasks


def used(history):
    with closing(sqlite3.connect(history.path)) as db:
        query = "SELECT page_count - freelist_count FROM pragma_page_count, pragma_freelist_count"
        return db.execute(query).fetchone()[0] * 4096


FILLERS = {
    "tracebacks": failure,
    "workflows": lambda number: failure(
        number, root=f"r{number}", group=f"g{number}", plan=f"[{number}]" + " " * 500
    ),
    "urls": lambda number: task(number, url=f"http://localhost/{number}/" + "x" * 900),
    "arguments": lambda number: task(number, args=f"({number}, '{number**9:x}')" * 20, result="1"),
    "workers": lambda number: task(number, worker=f"{number}@" + "x" * 200),
    "names": lambda number: task(number, name=f"{number % 60}." + "x" * 200),
}


@pytest.mark.parametrize("filler", FILLERS)
@pytest.mark.long
def test_the_newest_tasks_stay_whole(tmp_path, filler):
    history = writer(tmp_path, bytes_max=SIZE)
    for first in range(0, 6_000, 50):
        tasks = [FILLERS[filler](number) for number in range(first, first + 50)]
        history.write(tasks, NOW + first + 50)
        assert used(history) <= SIZE
    assert len(kept(history)) > 100  # the count swings by about one batch
    assert search.find(history.path, [each.uuid for each in tasks], 30.0) == tasks


def test_large_tasks_displace_enough_small_ones(tmp_path):
    history = writer(tmp_path, bytes_max=SIZE)
    history.write([task(number) for number in range(10_000)], NOW)
    history.write([failure(number) for number in range(10_000, 10_100)], NOW)
    assert used(history) <= SIZE
    assert len(kept(history)) > 100


def test_the_texts_of_earlier_tries_go_before_any_task(tmp_path):
    history = writer(tmp_path, bytes_max=SIZE)
    history.write([task(0)], NOW)
    for first in range(1, 1_000, 20):
        tries = [failure(first + each, uuid=f"t{each}", state="RETRY") for each in range(20)]
        history.write(tries, NOW + first)
    assert used(history) <= SIZE
    assert len(kept(history)) == 21


def test_a_text_stays_while_a_task_has_it(tmp_path):
    history = writer(tmp_path, kept_s=100)
    later = failure(1, uuid="later", at=NOW + 90)
    history.write([failure(1), later], NOW)
    history.write([], NOW + 150)
    assert search.find(history.path, [task(1).uuid, "later"], 30.0) == [later]


def test_a_file_that_an_earlier_version_filled_with_texts_takes_tasks_again(tmp_path):
    writer(tmp_path).write([failure(number) for number in range(2_000)], NOW)
    with closing(sqlite3.connect(tmp_path / "tasks.sqlite")) as db:
        db.executescript("DELETE FROM tasks; DROP INDEX IF EXISTS tasks_by_traceback")
    history = writer(tmp_path, bytes_max=SIZE)
    for number in range(10):
        history.write([task(number)], NOW)
    assert len(kept(history)) == 10
    assert history.size() <= SIZE
