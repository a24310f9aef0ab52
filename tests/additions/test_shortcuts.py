"""A shortcut has the same result as the code of Celery, py-amqp or ``logging`` that it spares."""

import logging
import time
from datetime import datetime
from decimal import Decimal
from functools import wraps
from logging.handlers import WatchedFileHandler
from types import SimpleNamespace
from unittest.mock import Mock, call

import pytest
from amqp import serialization
from amqp.channel import Channel
from amqp.exceptions import RecoverableConnectionError, UnexpectedFrame
from amqp.transport import TCPTransport
from celery.app.defaults import DEFAULT_PROCESS_LOG_FMT
from celery.app.trace import LOG_RECEIVED
from celery.concurrency.asynpool import AsynPool, ResultHandler
from celery.utils.log import ColorFormatter
from hypothesis import example, given
from hypothesis import strategies as st

from cyme.inside.worker.read_ahead import take_frame
from cyme.inside.worker.shortcuts import addition, log_lines
from cyme.inside.worker.shortcuts.frames import acknowledge, read_headers
from cyme.inside.worker.shortcuts.log_lines import USUAL_LINES, DirectLines

# --- frames --------------------------------------------------------------------------------------

NAMES = st.text(max_size=8)
VALUES = st.recursive(
    st.none() | st.booleans() | st.integers(-(2**62), 2**62) | st.text() | st.binary(),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(NAMES, inner, max_size=3),
    max_leaves=4,
)


@given(st.dictionaries(NAMES, VALUES, max_size=6))
@example({"a": b"\xff", "b": None})
@example({"a": "é", "b": None, "c": 1.5, "d": Decimal("1.5"), "e": datetime(2020, 1, 2)})  # noqa: DTZ001
def test_headers_are_read_as_by_py_amqp(headers):
    data = b"..." + serialization.dumps("F", [headers]) + b"..."
    assert read_headers(serialization.loads, "F", data, 3) == serialization.loads("F", data, 3)


def test_usual_headers_need_no_help_of_py_amqp():
    headers = {"task": "pay", "eta": None, "id": "größe", "root": None, "retries": 3, "stamps": {}}
    for offset in range(8):
        data = bytes(offset) + serialization.dumps("F", [headers])
        assert read_headers(None, "F", data, offset) == ([headers], len(data))


@pytest.mark.parametrize(
    ("layout", "data"),
    [("B", bytes(4)), ("L", bytes(4)), ("F", memoryview(bytes(4))), ("F", b"\0\0\0\7\1a")],
)
def test_other_fields_and_a_broken_table_are_left_to_py_amqp(layout, data):
    assert read_headers(lambda *_: "by py-amqp", layout, data, 0) == "by py-amqp"


@pytest.mark.parametrize("arguments", [(1,), (2**40, True)])
def test_an_acknowledgement_is_py_amqps_frame(arguments):
    frames, channel = [], Channel.__new__(Channel)
    channel.channel_id = 3
    channel.connection = SimpleNamespace(frame_writer=lambda *frame: frames.append(frame))
    channel.basic_ack(*arguments)
    acknowledge(None, None, channel, *arguments)
    assert frames[0] == frames[1]
    channel.connection = None
    with pytest.raises(RecoverableConnectionError):
        acknowledge(None, Channel.basic_ack, channel, *arguments)


def test_only_a_whole_frame_leaves_the_buffer():
    frame, transport = b"\3\0\2\0\0\0\4body\xce", TCPTransport("127.0.0.1")
    transport._quick_recv = None
    for size in range(len(frame)):
        transport._read_buffer = frame + frame[:size]
        assert [take_frame(transport), take_frame(transport)] == [(3, 2, b"body"), None]
        assert transport._read_buffer == frame[:size]
    transport._read_buffer = frame[:-1] + b"?"
    with pytest.raises(UnexpectedFrame):
        take_frame(transport)


# --- log lines -----------------------------------------------------------------------------------


class Log:
    """A worker's log, with a clock that stands still."""

    def __init__(self, path):
        self.path, self.now = path, 1_700_000_000.0625
        self.logger, self.root = logging.Logger("celery.x"), logging.Logger("top")  # noqa: LOG001 - apart
        self.logger.parent = self.root
        self.logger.addHandler(logging.NullHandler())
        self.handler = WatchedFileHandler(path, encoding="utf-8")
        self.handler.setFormatter(ColorFormatter(DEFAULT_PROCESS_LOG_FMT))
        self.root.addHandler(self.handler)
        self._lines = DirectLines(self.logger)

    def write(self, name="größe"):
        return self._lines.write(LOG_RECEIVED, {"name": name, "id": "1"})

    def begin_busy_second(self):
        self.now += 1
        assert not any(self.write() for _ in range(USUAL_LINES))


@pytest.fixture
def log(tmp_path, monkeypatch):
    log = Log(tmp_path / "log")
    monkeypatch.setattr(
        log_lines, "time", SimpleNamespace(**vars(time) | {"time": lambda: log.now})
    )
    log.begin_busy_second()
    assert log.write()
    yield log
    log.handler.close()


def test_a_direct_line_is_the_usual_line_also_after_a_rotation(log):
    log.path.unlink()
    assert log.write()
    record = logging.LogRecord("celery.x", logging.INFO, "", 0, "Task größe[1] received", (), None)
    record.created, record.msecs = log.now, 62
    assert log.path.read_text("utf-8") == f"{log.handler.format(record)}\n"


@pytest.mark.parametrize("name", ["two\nlines", "no text \udc80"])
def test_an_unusual_line_is_left_to_logging(log, name):
    before = log.path.read_bytes()
    assert not log.write(name)
    assert log.path.read_bytes() == before


@pytest.mark.parametrize(
    "change",
    [
        lambda log: log.logger.addFilter(bool),
        lambda log: log.handler.addFilter(bool),
        lambda log: log.logger.addHandler(logging.Handler()),
        lambda log: log.root.addHandler(logging.Handler()),
        lambda log: setattr(log.logger, "isEnabledFor", lambda _: False),
        lambda log: log.handler.setLevel(logging.ERROR),
        lambda log: log.handler.setFormatter(logging.Formatter("%(message)s")),
        lambda log: log.handler.setFormatter(logging.Formatter(DEFAULT_PROCESS_LOG_FMT, "%H")),
        lambda log: setattr(log.logger, "propagate", False),
        lambda log: setattr(log.logger, "disabled", True),
    ],
)
def test_a_change_of_the_setup_ends_the_shortcut_at_once(log, change):
    change(log)
    assert not log.write()
    log.begin_busy_second()
    assert not log.write()


@pytest.mark.parametrize(
    ("owner", "name"),
    [
        (logging.Logger, "callHandlers"),
        (logging.Logger, "makeRecord"),
        (logging.StreamHandler, "emit"),
        (logging.Formatter, "format"),
        (logging.LogRecord, "getMessage"),
        (logging, "_logRecordFactory"),
    ],
)
def test_a_library_that_replaces_a_function_of_logging_ends_it(log, monkeypatch, owner, name):
    original = getattr(owner, name)
    monkeypatch.setattr(owner, name, wraps(original)(lambda *args: original(*args)))  # noqa: PLW0108
    log.begin_busy_second()
    assert not log.write()


def test_a_quiet_worker_has_no_shortcut(log):
    for seconds in (1, -3):  # the clock may be set back
        for _ in range(2 * USUAL_LINES):
            log.now += seconds
            assert not log.write()
    log.begin_busy_second()
    log.now += 0.875
    assert log.write()
    assert ",937: INFO" in log.path.read_text("utf-8")


def test_a_line_that_stays_in_the_buffer_is_not_logged_twice(log, monkeypatch):
    with monkeypatch.context() as full:
        full.setattr(log.handler, "flush", Mock(side_effect=OSError))
        assert [log.write(), log.write()] == [True, False]


@pytest.mark.parametrize("is_direct", [False, True])
def test_each_line_of_a_task_takes_one_way(worker, monkeypatch, caplog, is_direct):
    caplog.set_level("INFO")
    monkeypatch.setattr(DirectLines, "write", write := Mock(return_value=is_direct))
    worker.start(addition.install)
    worker.receive("t1")
    worker.work()
    assert [each.args[1]["id"] for each in write.mock_calls] == ["t1", "t1"]
    assert [each.module for each in caplog.records] == ([] if is_direct else ["strategy", "trace"])


# --- pipes ---------------------------------------------------------------------------------------


@pytest.mark.parametrize(("jobs", "writers"), [([], {}), (["job"], {}), ([], {5: "writer"})])
def test_the_pool_updates_its_pipes_only_with_something_to_write(
    worker, monkeypatch, jobs, writers
):
    monkeypatch.setattr(AsynPool, "_create_write_handlers", Mock())
    worker.install(addition.install)
    pool = Mock(outbound_buffer=jobs, on_poll_start=(update := Mock()))
    AsynPool._create_write_handlers(pool, Mock(writers=writers))
    pool.on_poll_start()
    assert update.called is bool(jobs or writers)


def test_the_reader_of_results_is_added_only_where_it_is_missing(worker, monkeypatch):
    monkeypatch.setattr(ResultHandler, "_make_process_result", lambda _, hub: hub.add_reader)
    worker.install(addition.install)
    add_reader = ResultHandler._make_process_result(None, hub := Mock(readers={5: (print, (5,))}))
    for fd in (5, 6):
        add_reader(fd, print, fd)
    assert hub.add_reader.mock_calls == [call(6, print, 6)]
