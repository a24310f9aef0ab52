"""The task history travels to a store and back."""

import time

import pytest

from cyme.branch.storing import index, mirror
from cyme.watching.attempts.attempt import Attempt, Cause
from cyme.watching.attempts.snapshot import FIELDS
from cyme.watching.history import schema
from cyme.watching.history.missing_periods import Span
from cyme.watching.history.volume_file import Batch, write_original
from cyme.watching.history.writer import DAY_S
from cyme.watching.performance.runs import Run, Series
from tests.branch.storing.conftest import NOW, run, task
from tests.watching.history.tasks import writer

pytestmark = pytest.mark.postgres

OTHER_ID = task(99).uuid
FULL = task(
    1,
    at=NOW + 0.123,
    state="FAILURE",
    sent_at=NOW - 9.5,
    due_at=NOW - 4.25,
    exception="KeyError('Köln')",
    traceback='File "shop.py", line 1, in add',
    retries=2,
    url="https://shop/",
    release="v2",
    **dict.fromkeys(("root", "parent", "group"), OTHER_ID),
    outer_group="an id of the sender",
    **dict.fromkeys(("args", "kwargs", "result", "progress"), '("\\\\u0000", 東京)'),
    **dict.fromkeys(("plan", "returned", "own_state", "shadow"), "text"),
    tries=((1.5, 2.5, 3.5, "w1"),),
    cpu_s=0.25,
    peak_bytes=2048,
    kept_bytes=-1024,
    is_broadcast=True,
    is_expected=True,
)
ATTEMPT = Attempt(
    uuid=FULL.uuid,
    state="RETRY",
    started_at=NOW + 0.1234567,
    ended_at=NOW + 1,
    worker="w1",
    exception="Retry()",
    traceback="somewhere",
    next_cause=Cause.RETRY,
)
FIGURES = ("minutes", "totals", "details", "spans", "attempts", "texts", "depths")


def a_run(at):
    return Run(Series("shop", "shop.add", 1), OTHER_ID, at, run_s=0.5)


def figures(watch):
    return {name: sorted(watch.select(f"SELECT * FROM {name}")) for name in FIGURES}


def stored(sql):
    return sql("SELECT count(*) FROM cyme.tasks")[0][0]


@pytest.fixture
def small_pages(monkeypatch):
    monkeypatch.setattr(index, "PAGE_ROWS", 10)
    monkeypatch.setattr(mirror, "PAGE_ROWS", 10)


def test_a_successor_has_every_field_attempt_and_figure(start):
    assert all(getattr(FULL, name) for name, each in FIELDS.items() if each.column)
    first = start()
    spans = [Span(NOW, NOW + 9, "", "redis")]
    first.write(FULL, task(2), attempts=[ATTEMPT], runs=[a_run(NOW)], spans=spans, queues=[])
    before = first.tasks(), figures(first)
    first.settle().kill()
    second = start().settle()
    assert (second.tasks(), figures(second)) == before
    assert all(before[1].values())
    assert not second.store._index.has_changes()


def test_a_new_layout_of_the_history_needs_a_migration_of_the_store(start):
    widths = {"minutes": 13, "depths": 6, "spans": 4, "totals": 27, "details": 5, "attempts": 20}
    watch = start()
    assert {it: len(watch.select(f"PRAGMA table_info({it})")) for it in widths} == widths
    assert schema.VERSION == 5


def test_the_reader_of_the_view_reads_nothing_else(start, sql, url):
    watch = start()
    watch.write(FULL, task(2, exception="zero\0byte"))
    watch.settle()
    role = url.rpartition("/")[2]
    sql(f"CREATE ROLE {role}; GRANT USAGE ON SCHEMA cyme TO {role}")
    sql(f"GRANT SELECT ON cyme.tasks TO {role}")
    try:
        query = """SELECT id, name, queue, worker, release, state, error, retries,
            extract(epoch FROM ended_at - sent_at)::float FROM cyme.tasks ORDER BY updated_at"""
        failed, odd = run(f"{url}?options=-crole%3D{role}", query)
        readable = sql(
            "SELECT relname FROM pg_class WHERE relnamespace = 'cyme'::regnamespace"
            " AND has_table_privilege(%s, oid, 'SELECT')",
            role,
        )
    finally:
        sql(f"DROP OWNED BY {role}; DROP ROLE {role}")
    labels = (FULL.uuid, "shop.add", "orders", "w1@b1", "v2", "FAILURE", FULL.exception)
    assert failed == (*labels, 2, pytest.approx(9.623))
    assert odd[6].startswith("zero")
    assert readable == [("tasks",)]


@pytest.mark.usefixtures("small_pages")
def test_an_existing_history_is_taken_over_and_its_spans_come_last(start, sql, tmp_path):
    (tmp_path / "volume").mkdir(mode=0o700)
    earlier = writer(tmp_path / "volume")
    batch = Batch(now=NOW, tasks=[task(n) for n in range(35)], spans=[Span(NOW, NOW + 35)])
    write_original(earlier, batch, "b1", "life")
    earlier.close()
    watch = start("volume")
    watch.store.step()
    assert 0 < stored(sql) < 35
    assert not sql("SELECT 1 FROM cyme.stored_spans")
    watch.settle()
    assert (stored(sql), len(sql("SELECT 1 FROM cyme.stored_spans"))) == (35, 1)


@pytest.mark.usefixtures("small_pages")
def test_the_newest_tasks_are_loaded_first_and_the_rest_is_named(start):
    first = start()
    first.write(*map(task, range(35)))
    first.stop()
    second = start()
    while not second.tasks():
        second.store.step()
    loaded = second.tasks()
    assert [each.at - NOW for each in loaded] == list(range(24, 35))
    ((until,),) = second.select("SELECT until FROM spans WHERE reason = 'not-loaded'")
    assert until >= loaded[0].at
    second.stop()
    again = start(second.directory.name).settle()
    assert (len(again.tasks()), again.select("SELECT * FROM spans")) == (35, [])
    assert again.select("SELECT sum(ended) FROM minutes") == [(35,)]


@pytest.mark.parametrize("rounds", [1, 20])
def test_figures_of_a_watch_that_loads_add_up_and_replace_none(start, rounds):
    first = start()
    first.write(task(1, at=NOW), task(2, at=NOW), runs=[a_run(NOW)] * 2)
    first.stop()
    second = start()
    second.write(task(3, at=NOW), runs=[a_run(NOW)])
    for _ in range(rounds):
        second.store.step()
    second.kill()
    third = start().settle()
    count = 3 if rounds > 1 else 2
    assert third.select("SELECT ended, totals.runs FROM minutes, totals") == [(count, count)]


def test_a_successor_does_not_claim_to_have_listened_before_its_start(start):
    first = start()
    first.write(task(1), spans=[Span(NOW, NOW + 9)])
    first.stop()
    second = start().settle()
    second.write(task(2))
    assert second.select("SELECT since, until FROM spans") == [(NOW, NOW + 9)]


def test_a_task_that_ends_under_the_next_watch_keeps_its_beginning(start, sql):
    first = start()
    first.write(task(1, state="STARTED", args="(7,)"))
    first.stop()
    second = start()
    second.write(task(1, at=NOW + 60, name="", queue=None, received_at=None, started_at=None))
    (whole,) = second.settle().tasks()
    assert (whole.name, whole.args, whole.state) == ("shop.add", "(7,)", "SUCCESS")
    assert sql("SELECT name, state FROM cyme.tasks") == [("shop.add", "SUCCESS")]


def test_removed_rows_and_widened_steps_leave_the_store(start, sql):
    watch = start()
    now = time.time()
    watch.write(task(1), task(2, state="STARTED"), runs=[a_run(now), a_run(now - 120)])
    watch.settle()
    watch.write(handed_over=[task(2).uuid], expiry_now=now + 3 * 3600)
    watch.settle().stop()
    assert stored(sql) == 1
    assert start().settle().select("SELECT sum(runs) FROM totals") == [(2,)]


def test_the_store_keeps_as_many_days_as_the_directory(start, sql):
    first = start()
    first.write(task(1, at=NOW - 3 * DAY_S), task(2))
    first.stop()
    assert stored(sql) == 2
    second = start(task_history_days=1).settle()
    second.write(task(3))
    second.store._bounded_at = -1e9
    second.settle()
    assert sql("SELECT id FROM cyme.tasks ORDER BY 1") == [(task(2).uuid,), (task(3).uuid,)]


def test_a_watch_with_a_wrong_date_erases_no_stored_task(start, sql):
    watch = start()
    watch.write(task(1))
    watch.settle()
    watch.write(task(365 * DAY_S), expiry_now=NOW + 365 * DAY_S)
    watch.store._bounded_at = -1e9
    assert (len(watch.settle().tasks()), stored(sql)) == (1, 2)


def test_the_store_keeps_its_size_and_a_successor_names_the_rest(start, sql):
    first = start()
    first.write(*map(task, range(2000)))
    first.stop()
    second = start(task_history_bytes=500_000).settle()
    second.settle().stop()
    assert 300 < stored(sql) < 1000
    third = start().settle()
    tasks = third.tasks()
    assert tasks[-1].uuid == task(1999).uuid
    assert third.select("SELECT until, reason FROM spans") == [(tasks[0].at, "size-limit")]


def test_the_marks_of_expired_tasks_do_not_pile_up_without_the_store(start):
    watch = start()
    watch.write(*map(task, range(50)))
    watch.write(task(DAY_S * 8), expiry_now=NOW + DAY_S * 8)
    assert watch.select("SELECT count(*) FROM unsent_tasks") == [(1,)]
