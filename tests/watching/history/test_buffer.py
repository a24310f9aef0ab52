"""The write buffer is bounded, and answers join it with the file."""

import pytest

from cyme.errors import Unavailable
from cyme.watching.attempts.attempt import Attempt
from cyme.watching.attempts.seen_task import SeenTask
from cyme.watching.history import history as keeping
from cyme.watching.history import search
from cyme.watching.history.history import TaskHistory
from cyme.watching.history.queries import HistoryQueries
from cyme.watching.performance.runs import Run, Series
from tests.doubles import spy, stub
from tests.support import WALL_S, FakeClock
from tests.watching.history.test_history import Recorder

RUN = Run(Series("shop", "add", 0), "u1", WALL_S)


@pytest.fixture
def recorder(tmp_path, monkeypatch):
    monkeypatch.setattr(keeping, "WRITE_PERIOD_S", 3600.0)
    recorder = Recorder(tmp_path)
    recorder.history.start()
    yield recorder
    recorder.history.stop(5.0)


def test_a_history_that_has_not_started_does_no_work_and_gives_no_answer(tmp_path):
    recorder = Recorder(tmp_path)
    with pytest.raises(Unavailable, match="starting or stopping"):
        recorder.history.in_writer(list)
    assert recorder.history.read_volumes(search.find, [], timeout_s=5) == ([], True)
    recorder.writer.write([], WALL_S)
    assert recorder.history.read_volumes(search.find, [], timeout_s=5) == ([], False)


def test_a_branch_without_a_history_buffers_and_loses_nothing(monkeypatch):
    monkeypatch.setattr(keeping, "RUNS_PER_TASK", 0)
    history = TaskHistory(None, clock=FakeClock(), snapshot=SeenTask.snapshot)
    history.note_attempt(Attempt(uuid="u1", state="FAILURE"))
    history.note_run(RUN)
    assert (history.unwritten_attempts({"u1"}), history.drops.since(0)) == ([], [])
    assert HistoryQueries(history).without_news({"u1": WALL_S}, timeout_s=5) == []


def test_a_run_beyond_the_bound_is_recorded_as_dropped(recorder, monkeypatch):
    monkeypatch.setattr(keeping, "RUNS_PER_TASK", 0)
    recorder.history.note_run(RUN)
    assert [each.reason for each in recorder.history.drops.since(0)] == ["dropped"]


def test_a_task_has_only_its_own_unwritten_attempts(recorder):
    recorder.hear("failed", "u1")
    recorder.hear("failed", "u2")
    assert [each.uuid for each in recorder.history.unwritten_attempts({"u1"})] == ["u1"]


def test_a_task_that_is_handed_over_during_a_write_gets_no_row(recorder, monkeypatch):
    monkeypatch.setattr(keeping, "BATCH_MAX", 1)
    recorder.hear("received", "u1")
    recorder.hear("received", "u2")
    in_writer = recorder.history.in_writer

    def hand_over_meanwhile(work):
        in_writer(work)
        recorder.history.remove(["u2"])

    stub(recorder.history, "in_writer", side_effect=hand_over_meanwhile)
    recorder.history.write(whole=True)
    assert list(recorder.listed()) == ["u1"]


def test_an_empty_queue_is_not_sent_to_a_copy(recorder):
    writes = spy(recorder.history.store, "write")
    recorder.history.write()
    assert {each.name for each in writes.call_args.args[0].queues} == {"orders"}


def test_a_whole_task_in_the_buffer_needs_no_file(recorder):
    reads = spy(recorder.history, "read_volumes")
    recorder.hear("received", name="add")
    [task] = HistoryQueries(recorder.history).find(["u1"], timeout_s=5)
    assert task.name == "add"
    reads.assert_not_called()


def test_the_end_of_a_forgotten_task_gets_its_name_from_the_file(recorder):
    recorder.hear("received", name="add")
    recorder.history.write(whole=True)
    recorder.recents.forget("u1")
    recorder.hear("succeeded", after_s=1)
    [task] = recorder.queries.find(["u1"], timeout_s=5)
    assert (task.name, task.state) == ("add", "SUCCESS")


def test_only_an_end_or_a_later_event_is_news_of_a_task(recorder):
    recorder.hear("received", "quiet")
    recorder.hear("started", "running", 5)
    recorder.hear("succeeded", "done")
    since = dict.fromkeys(("quiet", "running", "done"), WALL_S + 1)
    assert recorder.queries.without_news(since, timeout_s=5) == ["quiet"]
