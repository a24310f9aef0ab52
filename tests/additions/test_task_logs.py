"""A worker notes what each task writes to its log, and the branch reads that."""

import io
import logging
import sys
from concurrent.futures import ThreadPoolExecutor
from threading import Barrier
from types import SimpleNamespace

import celery
import pytest
from celery.app import trace
from celery.app.defaults import DEFAULT_PROCESS_LOG_FMT, DEFAULT_TASK_LOG_FMT
from celery.app.log import TaskFormatter
from celery.app.trace import LOG_RECEIVED

from cyme.hosting.supervisor.celery_multi.logs import WorkerLogFiles
from cyme.inside.worker import task_logs
from cyme.inside.worker.hooks import Hooks, Points
from tests.doubles import double


@pytest.fixture
def worker(tmp_path, monkeypatch):
    """A worker whose one task calls a function, with its logger and its standard output."""
    log = tmp_path / "w1" / "worker.log"
    log.parent.mkdir()
    output, logger = io.TextIOWrapper(io.BytesIO()), logging.Logger("shop")  # noqa: LOG001 - apart
    monkeypatch.setattr(sys, "__stdout__", output)
    monkeypatch.setattr(sys, "__stderr__", None)
    monkeypatch.setattr(logging.FileHandler, "format", logging.FileHandler.format)
    monkeypatch.setattr(Hooks, "connect", lambda *_: None)
    logger.addHandler(logging.FileHandler(log))
    logger.addHandler(logging.FileHandler(tmp_path / "private.log"))
    app = celery.Celery(set_as_current=False)

    @app.task(name="call", shared=False)
    def call(function):
        function()

    hooks = Hooks(SimpleNamespace(app=app, options={"logfile": str(log)}), Points())
    task_logs.install(hooks)
    hooks.apply()
    yield SimpleNamespace(
        run=lambda uuid, function: call.apply([function], task_id=uuid).get(),
        call=call,
        noted=lambda uuid: WorkerLogFiles(tmp_path).of_task("w1", uuid),
        logger=logger,
        output=output,
        log=log,
    )
    for handler in logger.handlers:
        handler.close()


def test_tasks_that_run_at_once_keep_their_own_lines_in_any_format(worker):
    both = Barrier(2, timeout=10)

    def work(name):
        worker.logger.warning("billing %s\nsecond line", name)
        print("printed", end=" ", file=worker.output)
        both.wait()
        worker.call(lambda: print(name, file=worker.output))
        worker.output.buffer.write(b"\x1b[0m\xff\n")

    worker.logger.warning("no task")
    with ThreadPoolExecutor(2) as pool:
        list(pool.map(lambda name: worker.run(name, lambda: work(name)), ("a", "ab")))
    assert worker.noted("a") == ["billing a\nsecond line", "printed a", "\\x1b[0m\ufffd"]
    assert "\nbilling ab\n" in worker.log.read_text(), "the format stays the application's"


def test_a_line_in_celerys_format_costs_no_second_write(worker):
    worker.logger.handlers[0].setFormatter(TaskFormatter(DEFAULT_TASK_LOG_FMT))
    worker.run("a", lambda: worker.logger.warning("named"))
    assert worker.noted("a") == []


def test_the_notes_are_bounded(worker, monkeypatch):
    monkeypatch.setattr(task_logs, "FILE_BYTES_MAX", 100)
    worker.run("a", lambda: [worker.logger.warning("line %d", number) for number in range(100)])
    noted = worker.noted("a")
    assert noted[-1] == "line 99"
    assert 5 < len(noted) < 20


def test_only_the_lines_that_a_search_would_miss_are_noted(worker):
    def work():
        worker.logger.warning(LOG_RECEIVED, {"name": "call", "id": "b"})
        worker.logger.warning("unnamed")
        worker.logger.warning(KeyError(7))
        worker.logger.warning(LOG_RECEIVED, {"name": "two\nlines", "id": "a"})

    worker.logger.handlers[0].setFormatter(logging.Formatter(DEFAULT_PROCESS_LOG_FMT))
    worker.run("a", work)
    texts = [each.partition("] ")[2] for each in worker.noted("a")]
    assert texts == ["unnamed", "7", "Task two\nlines[a] received"]


def test_a_long_line_is_cut(worker, monkeypatch):
    monkeypatch.setattr(task_logs, "PIECE_CHARS_MAX", 5)
    worker.run("a", lambda: [worker.logger.warning(each) for each in ("1234", "1234567")])
    assert worker.noted("a") == ["1234", "12345 ... (cut here)"]


def test_a_worker_without_a_log_file_notes_nothing():
    hooks = double(Hooks, worker=SimpleNamespace(options={"logfile": None}))
    task_logs.install(hooks)
    hooks.wrap.assert_not_called()


def test_the_line_for_a_success_loses_its_result(caplog, monkeypatch):
    monkeypatch.setattr(trace.logger, "filters", [])
    task_logs.hide_results()
    with caplog.at_level(logging.INFO, trace.logger.name):
        trace.info(trace.LOG_SUCCESS, {"name": "a", "id": 1, "runtime": 2, "return_value": "hush"})
    [record] = caplog.records
    assert record.getMessage() == "Task a[1] succeeded in 2s: (result not logged)"
    assert "hush" not in str(record.data)
