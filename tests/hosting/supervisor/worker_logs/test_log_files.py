"""The files of a log when its worker has left, runs as another user, or has written too much."""

import json
import os
import threading

import pytest

from cyme.hosting.supervisor.celery_multi.log_rotation import leave_log, tail
from cyme.hosting.supervisor.celery_multi.log_since import record_size
from cyme.models.worker_log import LINE_BYTES_MAX
from cyme.worker_protocol import task_logs
from tests.accounts import SHOP, Accounts


def test_a_worker_without_a_log_leaves_no_directory(log):
    (log.directory / "worker.json").write_text("{}")
    leave_log(log.directory)
    assert not log.directory.exists()


def test_the_fresh_log_of_another_user_belongs_to_that_user(log, monkeypatch):
    log.write("first\n")
    Accounts(monkeypatch).chown(log.path, SHOP)
    log.rotate()
    assert (log.path.stat().st_uid, log.path.read_text()) == (SHOP, "")
    assert log.all() == "first\n"


@pytest.mark.parametrize("lines_max", [0, -1])
def test_a_tail_of_no_lines_is_empty(log, lines_max):
    log.write("1\n2\n")
    assert tail(log.directory, lines_max) == ()


def test_the_rotated_lines_are_read_while_the_present_file_is_missing(log):
    log.write("1\n")
    log.rotate()
    log.path.unlink()
    assert log.all() == "1\n"


def test_a_task_that_logs_too_much_shows_its_last_records(log):
    records = [f"{number} {'x' * 1000}" for number in range(400)]
    lines = (f'"u1" {json.dumps(each + chr(10))}\n' for each in records)
    (log.directory / task_logs.FILE).write_text("".join(lines))
    shown = log.files.of_task("w1", "u1")
    assert shown == records[-len(shown) :]
    assert 250 * 1024 < len("\n".join(shown)) <= 256 * 1024


def test_a_long_line_is_shown_before_its_end_and_only_once(log):
    log.write("x" * (LINE_BYTES_MAX + 1))
    first = log.begin()
    assert first.text.endswith(b"x ... (cut here)\n")
    log.write("more of it")
    second = log.on(first.position)
    log.write(" and its end\nnext\n")
    assert (second.text, log.on(second.position).text) == (b"", b"next\n")


def test_lines_without_a_time_are_found_by_the_checkpoints_around_them(log):
    for at in (100, 200, 300, 400):
        log.write(f"line {at}\n", at=at)
        record_size(log.directory)
    assert log.all(since=250) == "line 300\nline 400\n"


def test_a_line_with_a_time_does_not_hide_the_earlier_lines_without_one(log):
    log.write("old\n", at=100)
    record_size(log.directory)
    log.write("printed\n", at=200)
    record_size(log.directory)
    log.write("[1970-01-01 00:05:00,000: INFO] logged\n", at=300)
    assert log.all(since=150).splitlines()[0] == "printed"


def test_a_log_is_read_outside_the_event_loop(log, monkeypatch):
    threads = set()

    def pread(*arguments, real=os.pread):
        threads.add(threading.get_native_id())
        return real(*arguments)

    monkeypatch.setattr(os, "pread", pread)
    log.write("1\n")
    log.on(log.begin().position)
    assert threads
    assert threading.get_native_id() not in threads


def test_the_times_of_the_lines_decide_between_two_checkpoints(log):
    log.write("[1970-01-01 00:01:40,000: INFO] first\n", at=100)
    record_size(log.directory)
    log.write("[1970-01-01 00:03:20,000: INFO] second\n")
    log.write("[1970-01-01 00:05:00,000: INFO] third\n", at=300)
    record_size(log.directory)
    assert log.all(since=250) == "[1970-01-01 00:05:00,000: INFO] third\n"
