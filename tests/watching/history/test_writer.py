import sqlite3
from contextlib import closing

import pytest

from cyme.values import replace
from cyme.watching.attempts.workflows import Ties, workflow_task
from cyme.watching.history import charts, schema, search, workflows
from cyme.watching.history import writer as writing
from cyme.watching.history.chart_figures import ChartFilter
from cyme.watching.history.period_figures import minutes_of
from cyme.watching.history.writer import DAY_S
from cyme.watching.listing.filters import TaskFilter
from cyme.watching.listing.positions import position_of
from cyme.watching.performance.runs import RUN_S_MAX
from tests.watching.history.tasks import NOW, as_version_4, task, writer

#: The tables of version 1.
TABLES_1 = """
CREATE TABLE labels (
    id INTEGER PRIMARY KEY,
    name TEXT, queue TEXT, worker TEXT, instance TEXT, app TEXT, state TEXT,
    UNIQUE (name, queue, worker, instance, app, state)
);
CREATE TABLE texts (id INTEGER PRIMARY KEY, text TEXT, day INTEGER);
CREATE TABLE tasks (
    position INTEGER PRIMARY KEY,
    uuid BLOB UNIQUE,
    labels INTEGER,
    -- Milliseconds before the moment of the position.
    sent INTEGER, received INTEGER, started INTEGER,
    run_us INTEGER,
    retries INTEGER,
    exception INTEGER, traceback INTEGER, url INTEGER,
    root BLOB, parent BLOB,
    args TEXT, kwargs TEXT
);
CREATE INDEX tasks_by_labels ON tasks (labels);
CREATE INDEX tasks_by_exception ON tasks (exception) WHERE exception IS NOT NULL;
CREATE INDEX tasks_by_url ON tasks (url) WHERE url IS NOT NULL;
CREATE INDEX tasks_by_root ON tasks (root) WHERE root IS NOT NULL;
CREATE TABLE minutes (
    minute INTEGER, app TEXT, queue TEXT, name TEXT,
    ended INTEGER, failed INTEGER, retried INTEGER,
    runs INTEGER, run_ms INTEGER, run_ms_max INTEGER,
    waits INTEGER, wait_ms INTEGER, wait_ms_max INTEGER,
    PRIMARY KEY (minute, app, queue, name)
) WITHOUT ROWID;
CREATE TABLE depths (
    minute INTEGER, broker TEXT, queue TEXT, app TEXT, depth INTEGER, oldest_s INTEGER,
    PRIMARY KEY (minute, broker, queue, app)
) WITHOUT ROWID;
"""


def kept(path):
    return search.search(path / "tasks.sqlite", TaskFilter(), 10_000, 5.0).tasks


def test_what_is_known_later_replaces_what_was_known_before(tmp_path):
    history = writer(tmp_path)
    history.write([task(1, state="STARTED", ended_at=None, runtime_s=None), task(2)], NOW)
    history.write([task(1, at=NOW + 9)], NOW)
    assert kept(tmp_path) == [task(1, at=NOW + 9), task(2)]


def test_a_task_whose_name_is_not_reported_again_keeps_it(tmp_path):
    """As after a restart of the branch in the middle of a task."""
    writer(tmp_path).write([task(1, state="STARTED", ended_at=None, root="r")], NOW)
    end = task(1, at=NOW + 9, name="", queue=None, received_at=None, started_at=None)
    writer(tmp_path).write([end, task(2, name="")], NOW)
    ended, other = kept(tmp_path)
    assert ended == replace(
        end, name="shop.add", queue="orders", received_at=NOW - 1, started_at=NOW, root="r"
    )
    assert other.name == ""


def test_tasks_are_kept_for_so_long(tmp_path):
    history = writer(tmp_path)
    history.write([task(number) for number in range(10)], NOW)
    history.write([], NOW + DAY_S + 4.5)
    assert [each.at - NOW for each in kept(tmp_path)] == [9, 8, 7, 6, 5]


def test_what_no_task_has_any_more_goes_too(tmp_path):
    history = writer(tmp_path)
    history.write([task(1, name="old", exception="Old()"), task(3 * DAY_S)], NOW)
    history.write([], NOW + 2 * DAY_S)
    history.write([task(3 * DAY_S + 1)], NOW + 3 * DAY_S)
    with closing(sqlite3.connect(tmp_path / "tasks.sqlite")) as db, db:
        assert db.execute("SELECT name FROM labels").fetchall() == [("shop.add",)]
        assert db.execute("SELECT text FROM texts").fetchall() == []
    assert len(kept(tmp_path)) == 2


def test_what_ended_just_before_a_pause_is_counted_after_it(tmp_path):
    writer(tmp_path).write([task(0)], NOW, ())
    writer(tmp_path).write([task(number) for number in range(1, 60)], NOW + 59)
    writer(tmp_path).write([], NOW + 3600, ())
    points = charts.chart(tmp_path / "tasks.sqlite", ChartFilter(hours=6), NOW + 3600, 5.0)
    assert sum(point.ended for point in points) == 60


def ended_and_failed(path, first, end):
    figures = charts.period(path / "tasks.sqlite", minutes_of(NOW + first, NOW + end), None, 5.0)
    return sum(each.ended for each in figures.points), sum(each.failed for each in figures.points)


def test_a_period_may_be_that_of_one_app(tmp_path):
    writer(tmp_path).write([task(0)], NOW + 1, ())
    path, minutes = tmp_path / "tasks.sqlite", minutes_of(NOW, NOW + 15)
    counts = [len(charts.period(path, minutes, (app,), 5.0).names) for app in ("shop", "other")]
    assert counts == [1, 0]


def test_figures_of_the_past_stay_when_tasks_run_again_and_the_branch_restarts(tmp_path):
    failed = [task(number, state="FAILURE") for number in range(10)]
    history = writer(tmp_path)
    history.write([*failed, task(10)], NOW + 11, ())
    history.write(failed[:5], NOW + 12)  # a late event adds to what is known of them
    assert ended_and_failed(tmp_path, 0, 15) == (11, 10)
    again = [task(number, at=NOW + 120 + number) for number in range(9)]
    history.write([*again, task(9, at=NOW + 129, state="FAILURE")], NOW + 130, ())
    writer(tmp_path).write([], NOW + 140, ())
    assert ended_and_failed(tmp_path, 0, 15) == (11, 10)
    assert ended_and_failed(tmp_path, 120, 135) == (10, 1)


def test_tasks_that_an_earlier_version_had_not_counted_yet_are_counted(tmp_path):
    writer(tmp_path).write([task(number) for number in range(100)], NOW + 100)
    with closing(sqlite3.connect(tmp_path / "tasks.sqlite")) as db, db:
        db.execute("DELETE FROM minutes WHERE minute = (SELECT max(minute) FROM minutes)")
    writer(tmp_path).write([], NOW + 3600)
    assert ended_and_failed(tmp_path, 0, 100) == (100, 0)


def test_the_file_stays_within_its_bytes_and_keeps_the_newest(tmp_path):
    history = writer(tmp_path, bytes_max=210_000)
    for first in range(0, 5_000, 500):
        history.write([task(number) for number in range(first, first + 500)], NOW + first + 500)
    history.close()
    assert (tmp_path / "tasks.sqlite").stat().st_size < 250_000
    left = kept(tmp_path)
    assert 200 < len(left) < 4_000  # most pages of so small a file are empty tables and indexes
    assert left[0] == task(4_999)


@pytest.mark.parametrize(
    "content", [b"no database", b"\0" * 8192, b"SQLite format 3\0" + b"x" * 9000]
)
def test_a_file_that_is_no_history_is_set_aside(tmp_path, caplog, content):
    (tmp_path / "tasks.sqlite").write_bytes(content)
    writer(tmp_path).write([task(1)], NOW)
    assert kept(tmp_path) == [task(1)]
    assert (tmp_path / "tasks.sqlite.damaged").read_bytes() == content
    assert "cannot be used" in caplog.text


def test_the_database_of_another_program_is_set_aside(tmp_path):
    with closing(sqlite3.connect(tmp_path / "tasks.sqlite")) as db, db:
        db.execute("CREATE TABLE tasks (id)")
    writer(tmp_path).write([task(1)], NOW)
    assert kept(tmp_path) == [task(1)]
    assert (tmp_path / "tasks.sqlite.damaged").exists()


def test_a_file_that_is_damaged_later_is_replaced(tmp_path):
    history = writer(tmp_path)
    history.write([task(number) for number in range(1_000)], NOW)
    history.close()
    path = tmp_path / "tasks.sqlite"
    with closing(sqlite3.connect(path)) as db:
        (page,) = db.execute("SELECT rootpage FROM sqlite_master WHERE name = 'tasks'").fetchone()
    with path.open("r+b") as file:
        file.seek((page - 1) * 4096)
        file.write(b"x" * 4096)
    with pytest.raises(sqlite3.DatabaseError):
        history.write([task(1)], NOW)
    history.write([task(2)], NOW)
    assert kept(tmp_path) == [task(2)]


def test_a_file_that_is_removed_is_begun_anew(tmp_path):
    history = writer(tmp_path)
    history.write([task(1)], NOW)
    for file in tmp_path.iterdir():
        file.unlink()
    history.write([task(2)], NOW)
    assert kept(tmp_path) == [task(2)]


def test_a_full_disk_is_left_to_others(tmp_path, monkeypatch):
    history = writer(tmp_path)
    monkeypatch.setattr(writing, "DISK_LEFT", 1 << 62)
    with pytest.raises(OSError, match="MB left"):
        history.write([task(1)], NOW)
    monkeypatch.undo()
    history.write([task(2)], NOW)
    assert kept(tmp_path) == [task(2)]


def test_whatever_a_worker_claims_can_be_written(tmp_path):
    odd = task(
        1, name="\0", runtime_s=1e300, sent_at=0.0, retries=10**6, exception="\U0001f600" * 99
    )
    writer(tmp_path).write([odd], NOW)
    assert kept(tmp_path) == [replace(odd, runtime_s=RUN_S_MAX)]


def test_a_write_that_fails_leaves_no_labels_behind(tmp_path):
    history = writer(tmp_path)
    with pytest.raises(OverflowError):
        history.write([task(1, name="lost"), task(2, retries=10**30)], NOW)
    history.write([task(3, name="other"), task(4, name="lost")], NOW)
    assert [each.name for each in kept(tmp_path)] == ["lost", "other"]


def test_only_the_owner_may_read_it(tmp_path):
    history = writer(tmp_path)
    history.write([task(1)], NOW)
    assert {each.stat().st_mode & 0o777 for each in tmp_path.iterdir()} == {0o600}


def test_what_version_1_wrote_is_kept(tmp_path):
    with closing(sqlite3.connect(tmp_path / "tasks.sqlite")) as db, db:
        db.executescript(f"""
            BEGIN;
            {TABLES_1}
            PRAGMA application_id = {schema.APPLICATION_ID}; PRAGMA user_version = 1;
            INSERT INTO labels VALUES (7, 'shop.add', 'orders', 'w1@b1', 'w1', 'shop', 'SUCCESS');
            INSERT INTO tasks (position, uuid, labels) VALUES ({position_of(NOW, "a")}, 'a', 7);
            COMMIT;
        """)
    writer(tmp_path).write([task(1, release="1.4", group="g")], NOW)
    new, old = kept(tmp_path)
    assert (old.uuid, old.name, old.instance, old.release) == ("a", "shop.add", "w1", None)
    assert (new.release, new.group) == ("1.4", "g")


def test_what_version_3_wrote_is_kept_and_a_return_is_stored_beside_it(tmp_path):
    path, history = tmp_path / "tasks.sqlite", writer(tmp_path)
    history.write([task(1)], NOW)
    as_version_4(history)
    with closing(sqlite3.connect(path)) as db, db:
        db.execute("ALTER TABLE tasks DROP COLUMN returned")
        db.execute("PRAGMA user_version = 3")
    new = task(2, returned="the worker w1@b1 ended")
    writer(tmp_path).write([new], NOW)
    assert search.find(path, [task(1).uuid, new.uuid], 5.0) == [task(1), new]


def test_what_version_2_wrote_is_kept_and_joins_a_workflow(tmp_path):
    path, history = tmp_path / "tasks.sqlite", writer(tmp_path)
    history.write([task(1, group="g")], NOW)
    as_version_4(history)
    with closing(sqlite3.connect(path)) as db, db:
        db.execute("DROP INDEX tasks_by_outer_group")
        for column in ("returned", "tries", "plan", "outer_group"):
            db.execute(f"ALTER TABLE tasks DROP COLUMN {column}")
        db.execute("PRAGMA user_version = 2")
    new = task(2, outer_group="g", plan="[]", tries=((1.0, 2.0, 3.0, "RETRY"),))
    writer(tmp_path).write([new], NOW)
    assert search.find(path, [task(1).uuid, new.uuid], 5.0) == [task(1, group="g"), new]
    tied = [each for _, each in workflows.tied(path, Ties(groups=("g",)), 0, 10, 5.0)]
    assert tied == [workflow_task(each, "shop", "w1") for each in (task(1, group="g"), new)]


def test_the_figures_have_failed_and_very_short_runs_and_no_countdown(tmp_path):
    history = writer(tmp_path)
    late = task(1, sent_at=NOW - 600, due_at=NOW - 3, state="FAILURE", runtime_s=None)
    for each in (late, task(2, runtime_s=0.0004)):
        history.write([each], NOW)
    (figures,) = charts.names(history.path, ChartFilter(), NOW, 5.0)
    assert (figures.runs, figures.run_s, figures.wait_s) == (2, pytest.approx(1.0004), 4)
    assert kept(tmp_path)[1] == late


def test_no_reader_finds_a_new_file_without_its_tables(tmp_path, monkeypatch):
    path, prepare, counts = tmp_path / "new.db", schema._prepare, []

    def read_and_prepare(db):
        if path.exists():
            with closing(schema.connect_to_read(path)) as reader:
                counts.extend(reader.execute("SELECT count(*) FROM tasks, spans"))
        prepare(db)

    monkeypatch.setattr(schema, "_prepare", read_and_prepare)
    (tmp_path / "new.db.partial").write_text("a killed branch has left this")
    schema.connect(path).close()
    assert counts == [(0,)]
    assert list(tmp_path.glob("new.db*")) == [path]
