import os
import sqlite3

import gevent
import pytest

from cyme.models.figures.vitals import QueueVitals
from cyme.models.task_events import TaskEvent, TaskEventKind
from cyme.watching.history import connections, schema, search, volume_file
from cyme.watching.history import history as keeping
from cyme.watching.history.chart_figures import ChartFilter
from cyme.watching.history.history import TaskHistory
from cyme.watching.history.missing_periods import Span
from cyme.watching.history.queries import HistoryQueries
from cyme.watching.ledger.recent_tasks import RecentTasks
from cyme.watching.listing.filters import TaskFilter
from cyme.watching.listing.merging import Matches
from cyme.watching.performance.runs import Run, Series
from tests.support import WALL_S, FakeClock
from tests.waiting import eventually
from tests.watching.history.tasks import writer

QUEUES = (
    QueueVitals(app="shop", name="orders", broker="b", depth=7, oldest_s=3.0),
    QueueVitals(app="mail", name="orders", broker="b", depth=7, oldest_s=3.0),
    QueueVitals(app="mail", name="letters", broker="b", depth=0),
)


class Recorder:
    """A history that hears events as a collector does."""

    def __init__(self, path, wall_s=WALL_S):
        self.clock = FakeClock(wall_s=wall_s)
        self.recents = RecentTasks()
        self.writer = writer(path)
        self.history = TaskHistory(
            self.writer,
            clock=self.clock,
            snapshot=lambda task: task.snapshot(),
            queues=lambda: QUEUES,
        )
        self.queries = HistoryQueries(self.history)

    def hear(self, kind, uuid="u1", after_s=0.0, **more):
        event = TaskEvent(TaskEventKind(kind), uuid, "w1@b1", WALL_S + after_s, **more)
        self.history.note(self.recents.take(event), event)

    def listed(self):
        found = self.queries.search(TaskFilter(), 100, timeout_s=5.0).tasks
        return {task.uuid: task.state for task in found}

    def unwritten(self):
        return {task.uuid for task in self.history.unwritten()}


@pytest.fixture
def recorder(tmp_path, monkeypatch):
    monkeypatch.setattr(keeping, "WRITE_PERIOD_S", 60.0)  # a test writes itself
    recorder = Recorder(tmp_path)
    recorder.history.start()
    yield recorder
    recorder.history.stop(5.0)


def test_a_full_batch_is_written_without_a_pause(tmp_path, monkeypatch):
    monkeypatch.setattr(keeping, "WRITE_PERIOD_S", 3600.0)
    monkeypatch.setattr(keeping, "BATCH_MAX", 2)
    recorder = Recorder(tmp_path)
    recorder.history.start()
    for uuid in "ab":
        gevent.idle()
        assert recorder.listed() == {}
        recorder.hear("succeeded", uuid, name="add")
        recorder.history.note_run(Run(Series("shop", "add", 0), uuid, WALL_S))
    eventually(lambda: recorder.listed() == {"a": "SUCCESS", "b": "SUCCESS"})
    recorder.history.stop(5.0)


def test_a_task_is_written_when_it_is_over_and_known_before(recorder):
    recorder.hear("received", name="add")
    recorder.history.write()
    assert (recorder.listed(), recorder.unwritten()) == ({}, {"u1"})
    recorder.hear("failed", after_s=1, exception="E()", traceback="  in f")
    assert recorder.queries.find(["u1"], timeout_s=5.0)[0].traceback == "  in f"
    recorder.history.write()
    assert (recorder.listed(), recorder.unwritten()) == ({"u1": "FAILURE"}, set())
    recorder.hear("sent", queue="q")  # its sender tells late
    recorder.history.write()
    (written,) = recorder.queries.find(["u1"], timeout_s=5.0)
    assert (written.traceback, written.queue) == ("  in f", "q")


def test_a_task_that_succeeds_has_no_traceback_of_an_earlier_try(recorder):
    recorder.hear("retried", name="add", exception="E()", traceback="  in f")
    recorder.hear("succeeded", after_s=1)
    recorder.history.write()
    assert recorder.queries.find(["u1"], timeout_s=5.0)[0].traceback is None


@pytest.mark.parametrize("kind", TaskEventKind)
def test_a_long_task_is_written_before_its_end(recorder, kind):
    recorder.hear(kind, name="add")
    known = recorder.queries.find(["u1"], timeout_s=5.0)
    for _ in range(keeping.ROUNDS_OPEN + 2):
        recorder.history.write()
    assert recorder.unwritten() == set()
    assert recorder.queries.find(["u1"], timeout_s=5.0) == known


def test_the_file_claims_no_time_whose_open_tasks_it_lacks(recorder, monkeypatch):
    history = recorder.history
    began_at = history.clock.wall()
    history.listening = lambda: [Span(0.0, history.clock.wall())]
    batches = []
    monkeypatch.setattr(history.store, "write", batches.append)
    recorder.hear("started", name="add")
    history.clock.advance(8)
    history.write()
    history.write(whole=True)
    assert [each.spans[0].until - began_at for each in batches] == [0, 8]


def test_what_waits_is_written_at_the_end(recorder, tmp_path):
    recorder.hear("started", name="add")
    recorder.history.stop(5.0)
    assert [each.name for each in tmp_path.iterdir()] == ["tasks.sqlite"]
    assert search.find(tmp_path / "tasks.sqlite", ["u1"], 5.0)[0].state == "STARTED"


def test_what_cannot_be_written_waits_within_a_bound_and_delays_nobody(
    recorder, monkeypatch, caplog
):
    monkeypatch.setattr(keeping, "UNWRITTEN_MAX", 3)

    def fail(*_):
        raise sqlite3.OperationalError("database or disk is full")

    with monkeypatch.context() as patched:
        patched.setattr(recorder.writer, "write", fail)
        for number in range(9):
            recorder.hear("succeeded", f"u{number}", number)
            recorder.history.write()
    assert not recorder.history.is_well
    assert len(recorder.unwritten()) <= 3
    assert caplog.text.count("disk is full") == 1
    recorder.history.write()
    assert recorder.history.is_well
    assert "u8" in recorder.listed()


def test_a_slow_disk_holds_up_nobody_who_reports(recorder, monkeypatch):
    disk, other_end = os.pipe()
    with monkeypatch.context() as patched:
        patched.setattr(recorder.writer, "write", lambda *_: os.read(disk, 1))
        recorder.hear("succeeded")
        writing = gevent.spawn(recorder.history.write)
        gevent.sleep(0.001)
        recorder.hear("succeeded", "u2")
        assert recorder.unwritten() == {"u1", "u2"}
        os.write(other_end, b"!")
        writing.join()


def test_a_chart_shows_tasks_and_queues_by_minute(recorder):
    recorder.hear("received", name="add", queue="orders")
    recorder.hear("started", after_s=1.5)
    recorder.hear("succeeded", after_s=2, runtime_s=0.5)
    recorder.hear("failed", "u2", after_s=2)
    recorder.clock.advance(60.0)
    recorder.history.write()
    ended, latest = recorder.queries.chart(ChartFilter(), timeout_s=5.0)[-2:]
    assert (ended.ended, ended.failed, ended.runs, ended.run_s, ended.wait_s_max) == (
        *(2, 1, 1, 0.5),
        1.5,
    )
    assert (latest.at, latest.depth, latest.oldest_s) == (ended.at + 60, 7, 3.0)
    (alone,) = recorder.queries.chart(ChartFilter(names=("add",), queues=("x",)), timeout_s=5.0)[
        -1:
    ]
    assert (alone.ended, alone.depth) == (0, 0)
    names = recorder.queries.names(ChartFilter(), timeout_s=5.0)
    assert [(each.name, each.ended, each.failed, each.run_s) for each in names] == [
        ("", 1, 1, 0.0),
        ("add", 1, 0, 0.5),
    ]


def test_a_search_that_runs_out_of_time_says_so(recorder, monkeypatch):
    def interrupted(*_arguments):
        raise sqlite3.OperationalError("interrupted")

    recorder.hear("succeeded")
    recorder.history.write()
    assert not recorder.queries.search(TaskFilter(), 9, timeout_s=5.0).is_late
    monkeypatch.setattr(search, "search", interrupted)
    assert recorder.queries.search(TaskFilter(), 9, timeout_s=5.0) == Matches([], is_late=True)


def test_without_a_file_nothing_is_kept():
    history = TaskHistory(None, clock=FakeClock(), snapshot=lambda task: task.snapshot())
    history.start()
    assert HistoryQueries(history).search(TaskFilter(), 10, timeout_s=1.0) == Matches([])
    assert HistoryQueries(history).find(["u1"], timeout_s=1.0) == []
    assert not history.is_well
    history.stop(1.0)


def test_a_write_that_sqlite_refuses_holds_up_no_later_one(recorder):
    recorder.hear("failed", "u1", retries=2**70)
    recorder.history.write()
    recorder.hear("succeeded", "u2")
    recorder.history.write()
    assert recorder.history.is_well
    assert recorder.listed() == {"u2": "SUCCESS"}
    reasons = [each.reason for each in volume_file.spans(recorder.writer.path, 5.0)]
    assert reasons == ["write-refused"]


@pytest.mark.parametrize("is_restarted", [False, True])
def test_a_wrong_date_erases_neither_tasks_nor_figures(tmp_path, recorder, is_restarted):
    recorder.hear("succeeded", name="add")
    recorder.history.note_run(Run(Series("shop", "add", 0), "u1", WALL_S))
    recorder.history.write()
    if is_restarted:
        recorder.history.stop(5.0)
        os.utime(recorder.writer.path, (WALL_S, WALL_S))
        recorder = Recorder(tmp_path, wall_s=WALL_S + 30 * 86_400)
        recorder.history.start()
    else:
        recorder.clock.jump(30 * 86_400)
    recorder.history.write()
    assert recorder.listed() == {"u1": "SUCCESS"}
    with connections.reading(recorder.writer.path, 5.0) as db:
        assert db.execute("SELECT count(*) FROM totals, minutes").fetchone() == (1,)
    recorder.clock.advance(2 * 86_400)
    recorder.history.write()
    assert recorder.listed() == {}
    recorder.history.stop(5.0)


def test_reads_between_two_writes_share_a_connection(recorder, monkeypatch):
    opened = []
    connect = schema.connect_to_read
    monkeypatch.setattr(schema, "connect_to_read", lambda it: opened.append(it) or connect(it))
    recorder.hear("succeeded", name="add")
    recorder.history.write()
    assert [recorder.listed() for _ in range(3)] == [{"u1": "SUCCESS"}] * 3
    assert len(opened) == 1
    for _ in range(2):  # each count has a temporary table
        assert recorder.queries.counts([TaskFilter()], [], timeout_s=5.0)[0].count == 1
    recorder.hear("failed", "u2", name="add")
    recorder.history.write()
    assert recorder.listed() == {"u1": "SUCCESS", "u2": "FAILURE"}
