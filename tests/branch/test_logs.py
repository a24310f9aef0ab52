import logging
import os
import re
import sys
from pathlib import Path

import gevent
import pytest
from hypothesis import given
from hypothesis import strategies as st

from cyme.branch import logs
from cyme.errors import SettingsError
from tests.waiting import eventually

TOKEN = "cyme_a_" + "x" * 43
URL = "amqp://user:hushhush@host//"


@pytest.fixture
def root():
    """Yield the root logger, and give it its handlers and level back."""
    root = logging.getLogger()
    handlers, level = list(root.handlers), root.level
    root.handlers = []
    yield root
    for handler in root.handlers:
        handler.close()
    root.handlers, root.level = handlers, level
    logging.captureWarnings(False)


def formatted(message, *values, failing=False):
    exc_info = None
    if failing:
        try:
            int(URL)
        except ValueError:
            exc_info = sys.exc_info()
    record = logging.LogRecord("cyme.x", logging.INFO, "x.py", 1, message, values, exc_info)
    return logs.LineFormatter().format(record)


@pytest.mark.parametrize(
    ("value", "expected"),
    [
        ("two", "two"),
        # Nothing makes a second record, or gives orders to a terminal.
        ("a\r\nb", r"a\r\nb"),
        ("\x1b[31mä\x9b\x85\u2028\tb", "\\x1b[31mä\\x9b\\x85\\u2028\tb"),
    ],
)
def test_a_record_is_a_line_with_time_level_and_name(value, expected):
    moment, text = formatted("got %s", value).split(" ", 1)
    assert re.fullmatch(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z", moment)
    assert text == f"INFO cyme.x: got {expected}"


def test_a_traceback_stands_indented_and_no_password_or_token_is_shown():
    text = formatted("to %s with %s", URL, TOKEN, failing=True)
    first, *others = text.splitlines()
    assert first.endswith("cyme.x: to amqp://user:********@host// with cyme_a_********")
    assert all(line.startswith("    ") for line in others)
    assert "amqp://user:********@host//" in others[-1]
    assert "hushhush" not in text


@given(st.text(st.characters(exclude_categories=["Z", "C"], exclude_characters="'\""), min_size=8))
def test_no_password_of_a_url_passes(password):
    secret = f"<{password}>"
    assert secret not in logs.without_secrets(f"lost redis://:{secret}@host:1/0 again")


def test_what_is_no_secret_is_left_alone():
    for text in ("http://host:80/a/b", "see user@host", "amqp://user@host//", "12:30 @ noon"):
        assert logs.without_secrets(text) == text


def test_chatty_libraries_are_heard_from_warnings_on(root):
    logs.log_to_stderr("DEBUG")
    assert root.level == logging.DEBUG
    assert logging.getLogger("kombu.connection").getEffectiveLevel() == logging.WARNING
    logs.log_to_stderr("ERROR")
    assert logging.getLogger("amqp").getEffectiveLevel() == logging.ERROR


def test_a_log_file_is_private_and_opened_anew_when_it_was_moved(root, tmp_path):
    path = tmp_path / "log"
    root.setLevel(logging.INFO)
    assert logs.reopen() is False
    logs.log_to_file(path)
    root.info("one")
    path.rename(tmp_path / "log.1")
    assert logs.reopen() is True
    root.info("two")
    assert "one" in (tmp_path / "log.1").read_text()
    assert "two" in path.read_text()
    assert (tmp_path / "log.1").stat().st_mode & 0o777 == 0o600


def test_a_log_file_that_cannot_be_written_is_reported(tmp_path):
    with pytest.raises(SettingsError, match="--logfile"):
        logs.log_to_file(tmp_path / "missing" / "log")


def test_a_terminal_that_takes_no_more_holds_up_nobody(root, monkeypatch):
    """As after Ctrl-S, or where a connection is stuck."""
    reading, writing = os.pipe()
    with os.fdopen(reading, "rb") as reader, os.fdopen(writing, "w") as terminal:
        monkeypatch.setattr(sys, "stderr", terminal)
        logs.log_to_stderr("INFO")
        for _ in range(400):
            root.info("x" * 200)  # more than the pipe holds
        taken = reader.read1(1 << 20).count(b"\n")
        root.info("again")
        _, dropped, again = reader.read1(1 << 20).decode().splitlines()
        assert dropped == f"{400 - taken} records were dropped, as nobody read them"
        assert again.endswith(": again")
        root.handlers[0].close()
        terminal.close()
        os.set_blocking(reading, False)
        eventually(lambda: reader.read() == b"")  # nothing keeps it open


def no_reader(_text):
    raise BrokenPipeError


def test_a_log_that_cannot_be_opened_again_goes_on_elsewhere_and_stops_nobody(
    root, tmp_path, capsys, monkeypatch
):
    """As where logrotate made a file of another user, or its directory was removed."""
    root.setLevel(logging.INFO)
    path = tmp_path / "logs" / "log"
    path.parent.mkdir()
    logs.log_to_file(path)
    path.parent.rename(tmp_path / "moved")
    logging.getLogger("cyme.x").info("lost %s", URL)
    assert capsys.readouterr().err.endswith("INFO cyme.x: lost amqp://user:********@host//\n")
    logs.rotate(1, 1)
    assert logs.reopen()
    assert capsys.readouterr().err == ""
    path.parent.mkdir()
    logging.getLogger("cyme.x").info("found")
    assert path.read_text().endswith("found\n")
    path.parent.rename(tmp_path / "moved again")
    monkeypatch.setattr(sys.stderr, "write", no_reader)
    logging.getLogger("cyme.x").info("lost for good")


def test_what_a_full_disk_does_not_take_goes_to_standard_error(root, capsys):
    root.setLevel(logging.INFO)
    logs.log_to_file(Path("/dev/full"))
    logging.getLogger("cyme.x").info("to %s", URL)
    assert capsys.readouterr().err.endswith("INFO cyme.x: to amqp://user:********@host//\n")
    root.handlers[0].stream = None  # it cannot be closed


def test_the_failure_of_a_greenlet_is_logged_and_that_of_a_thread_left_to_who_waits(
    root, tmp_path, capsys, monkeypatch
):
    hub = gevent.get_hub()
    monkeypatch.setattr(hub, "print_exception", None)
    root.setLevel(logging.INFO)
    logs.log_to_file(tmp_path / "log")
    logs.log_failures_of_greenlets(hub)
    with pytest.raises(ZeroDivisionError):
        hub.threadpool.apply(lambda: 1 / 0)
    assert (tmp_path / "log").read_text() == ""
    gevent.spawn(lambda: 1 / 0).join()
    assert "ZeroDivisionError" in (tmp_path / "log").read_text()
    assert capsys.readouterr().err == ""


def test_a_large_log_is_rotated_and_goes_on_in_a_file_of_its_own(root, tmp_path, caplog):
    root.setLevel(logging.INFO)
    path = tmp_path / "log"
    logs.log_to_file(path)
    logs.rotate(1, 2)
    for number in range(4):
        logging.getLogger("cyme.x").info("line %d", number)
        logs.rotate(1, 2)
    logging.getLogger("cyme.x").info("the last")
    logs.rotate(10_000, 2)
    assert {each.name: each.read_text()[-7:-1] for each in tmp_path.iterdir()} == {
        "log": "e last",
        "log.1": "line 3",
        "log.2": "line 2",
    }
    assert path.stat().st_mode & 0o777 == 0o600


def test_a_log_that_cannot_be_rotated_goes_on(root, tmp_path):
    root.setLevel(logging.INFO)
    path = tmp_path / "log"
    logs.log_to_file(path)
    logging.getLogger("cyme.x").info("line")
    (tmp_path / "log.1").mkdir()
    logs.rotate(1, 1)
    assert "cannot be rotated" in path.read_text()


def test_a_file_as_standard_error_keeps_its_earlier_lines(tmp_path, monkeypatch):
    with (tmp_path / "output").open("w") as file:
        print("the first line", file=file, flush=True)
        monkeypatch.setattr(sys, "stderr", file)
        handler = logs.StandardError()
        handler.emit(logging.makeLogRecord({"msg": "next"}))
        handler.close()
    assert (tmp_path / "output").read_text() == "the first line\nnext\n"


def test_a_record_that_cannot_be_formatted_does_not_end_its_caller(tmp_path, capsys):
    handler = logs.BranchLogFile(tmp_path / "log")
    handler.emit(logging.makeLogRecord({"msg": "%d", "args": ("text",)}))
    handler.close()
    assert "--- Logging error ---" in capsys.readouterr().err
