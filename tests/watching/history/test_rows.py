"""A file stores each fact once, and its searches end where they should."""

import json
import sqlite3
from contextlib import closing

import pytest

from cyme.base.runtime import sqlite_library
from cyme.models.figures.vitals import QueueVitals
from cyme.watching.attempts.attempt import Attempt
from cyme.watching.history import (
    attempts,
    bounds,
    performance,
    rows,
    schema,
    search,
    words,
    workflows,
)
from cyme.watching.history.columns import columns_of
from cyme.watching.listing.filters import TaskFilter
from cyme.watching.performance.runs import Run, Series
from tests.rules.ledger.notes import operators_note
from tests.watching.history.tasks import NOW, as_version_4, task, writer

UUID = task(1).uuid


@pytest.fixture
def history(tmp_path):
    return writer(tmp_path)


def column(history, query):
    with closing(schema.connect_to_read(history.path)) as db:
        return [value for (value,) in db.execute(query)]


def stored(history):
    [found] = search.find(history.path, [UUID], 5)
    return found


def record(history, attempt):
    history.write([], NOW, first=lambda db: attempts.write(db, [attempt]))
    return attempts.find(history.path, UUID, 5)


def test_an_sqlite_without_json_is_named_only_where_json_is_needed(monkeypatch):
    monkeypatch.setattr(sqlite_library, "_has_json", lambda: False)
    assert sqlite_library.lack() == ""
    assert sqlite_library.lack(needs_json=True).endswith("without the extension JSON1")


def test_a_late_attempt_does_not_replace_the_retry_that_has_followed_it(history):
    history.write([task(1, at=NOW + 50, retries=1)], NOW)
    history.write([task(1, state="RETRY", ended_at=None)], NOW)
    assert stored(history).state == "SUCCESS"
    assert column(history, "SELECT sum(ended) FROM minutes") == [1]


def test_a_task_with_its_sending_takes_nothing_from_an_open_row(history):
    history.write([task(1, state="STARTED", args="(1,)")], NOW)
    history.write([task(1, sent_at=NOW - 5)], NOW)
    assert stored(history).args is None


def test_missing_texts_and_empty_queues_get_no_rows(history):
    queue = QueueVitals(app="shop", name="orders", broker="b", depth=0)
    history.write([task(1, state="FAILURE", exception="KeyError()")], NOW, [queue])
    assert column(history, "SELECT text FROM texts") == ["KeyError()"]
    assert column(history, "SELECT queue FROM depths") == [""]


def test_a_statement_names_only_the_columns_that_its_tasks_have():
    assert "args" not in columns_of([task(1)])


def test_a_run_without_a_wait_counts_without_one():
    run = Run(Series("shop", "add", 0), "u", 60.0, run_s=2.0)
    [minute] = rows.unlisted_minutes([("q", run)])
    assert minute[-6:] == (1, 2000, 2000, 0, 0, 0)


def test_only_an_operators_retry_copies_the_attempt_of_a_row(history):
    history.write([task(1, state="FAILURE")], NOW)
    later = Attempt(uuid=UUID, state="FAILURE", started_at=NOW + 5, worker="w1@b1")
    assert record(history, later) == [later]


def test_an_operators_retry_copies_no_row_whose_attempts_are_stored(history):
    history.write([task(1, state="FAILURE")], NOW)
    note = operators_note(UUID, NOW + 1, next_uuid="new", request="ab12", is_unconfirmed=True)
    earlier = Attempt(uuid=UUID, state="FAILURE", started_at=NOW - 5, worker="w1@b1")
    record(history, earlier)
    assert record(history, note) == [earlier, note]


def test_a_task_of_an_earlier_version_without_a_name_is_not_ranked(history):
    history.write([task(1), task(2, name="")], NOW)
    as_version_4(history)
    history.write([], NOW)
    assert column(history, "SELECT name FROM totals") == ["shop.add"]


def test_a_part_of_the_index_has_a_bounded_size(tmp_path):
    history = writer(tmp_path, bytes_max=words.PARTS * words.PART_CHARS_MIN)
    history.write([task(each, args="a " * 10_000) for each in range(4)], NOW)
    assert len(column(history, "SELECT id FROM word_parts")) == 2


def test_the_vocabulary_has_no_numbers_and_knows_a_missing_word(history):
    history.write([task(1, args="('ann', 4711)")], NOW)
    assert column(history, "SELECT word FROM vocabulary") == ["ann"]
    with closing(schema.connect_to_read(history.path)) as db:
        assert words.query_for(db, "bob") is None


def test_a_task_that_matches_by_its_name_and_its_id_is_found_once(history, monkeypatch):
    monkeypatch.setattr(search, "NEWEST_READ", 0)
    history.write([task(1, name="add"), task(2, name="add", uuid="add"), task(3, name="x")], NOW)
    found = search.search(history.path, TaskFilter(text="add"), 2, 5).tasks
    assert [each.uuid for each in found] == ["add", UUID]


def test_a_search_in_a_broken_index_fails_and_is_not_taken_for_a_slow_one(history):
    history.write([task(1, args="('ann',)")], NOW)
    history.write([], NOW, first=lambda db: db.execute("DROP TABLE words_1"))
    with pytest.raises(sqlite3.OperationalError, match="no such table"):
        search.search(history.path, TaskFilter(text="ann", in_arguments=True), 5, 60)


def test_a_page_of_workflows_ends_at_its_limit(history, monkeypatch):
    monkeypatch.setattr(workflows, "WINDOW_ROWS", 2)
    monkeypatch.setattr(workflows, "SCAN_S", 3600.0)
    history.write([task(number, root=root) for number, root in enumerate("abcdd")], NOW)
    leads = workflows.leads(history.path, TaskFilter(limit=2), False, 3600)
    assert [each.key for each in leads.leads] == ["d", "c"]
    assert leads.cursor == leads.leads[-1].position


def test_a_step_without_a_name_does_not_keep_a_workflow_open(history):
    history.write([task(1, plan=json.dumps([[], ["g", ""]]))], NOW)
    assert workflows.leads(history.path, TaskFilter(), True, 60).leads == ()


def test_unused_texts_make_room_before_any_task_does(history):
    history.write([task(1)], NOW)
    texts = [(f"{number}" * 5000, NOW) for number in range(9)]
    with closing(schema.connect(history.path)) as db:
        target = bounds.used_bytes(db) + 4096
        rows.write_texts(db, texts)
        bounds.Bounds().make_room(db, target=target, room=1 << 30)
        assert db.execute("SELECT count(*) FROM tasks").fetchone() == (1,)


def test_making_room_stops_as_soon_as_the_file_fits(history, monkeypatch):
    monkeypatch.setattr(bounds, "PRUNED_MIN", 1)
    with closing(schema.connect(history.path)) as db:
        rows.write_texts(db, [(f"{number}" * 20_000, NOW) for number in range(5)])
        for excess, left in ((0, 5), (1, 4)):
            bounds.Bounds().make_room(db, target=bounds.used_bytes(db) - excess, room=1 << 30)
            assert db.execute("SELECT count(*) FROM texts").fetchone() == (left,)


def test_a_write_to_a_full_file_frees_what_it_has_added(tmp_path):
    history = writer(tmp_path, bytes_max=300_000)
    for first in (0, 40):
        history.write([task(first + each, plan="x" * 8000) for each in range(40)], NOW)
        with closing(schema.connect_to_read(history.path)) as db:
            assert bounds.used_bytes(db) <= 300_000


def test_one_write_removes_only_some_of_the_expired_tasks(history, monkeypatch):
    monkeypatch.setattr(bounds, "PRUNED_MIN", 2)
    history.write([task(each) for each in range(5)], NOW)
    history.write([], NOW + 2 * history.kept_s)
    assert column(history, "SELECT count(*) FROM tasks") == [3]


def test_one_write_moves_only_some_summaries_to_wider_steps(history, monkeypatch):
    monkeypatch.setattr(performance, "MOVED_MAX", 2)
    at = NOW // 86_400 * 86_400 + 3000
    history.write([], at, runs=[Run(Series("shop", name, 0), "u", at) for name in "abcde"])
    history.write([], at + 5 * 86_400)
    assert column(history, "SELECT count(*) FROM totals GROUP BY at ORDER BY at") == [2, 3]
