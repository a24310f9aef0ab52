"""A shortcut has the same result as the code of Celery, py-amqp or ``logging`` that it spares."""

import logging
import time
from datetime import datetime
from decimal import Decimal
from functools import wraps
from logging.handlers import WatchedFileHandler
from types import SimpleNamespace

import pytest
from amqp import serialization
from amqp.channel import Channel
from amqp.exceptions import RecoverableConnectionError, UnexpectedFrame
from amqp.transport import TCPTransport
from celery.app.defaults import DEFAULT_PROCESS_LOG_FMT
from celery.app.trace import LOG_RECEIVED
from celery.utils.log import ColorFormatter
from hypothesis import example, given
from hypothesis import strategies as st

from cyme.inside.worker.read_ahead import take_frame
from cyme.inside.worker.shortcuts import log_lines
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
