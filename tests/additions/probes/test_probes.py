"""The liveness of a worker fails only if a restart would help."""

from unittest.mock import Mock

import pytest

from cyme.inside.worker.probes import addition, health_file
from cyme.inside.worker.probes.server import reply_to
from cyme.worker_protocol import health


@pytest.fixture
def monitor(worker, clock, tmp_path, monkeypatch):
    monkeypatch.setattr(health, "health_directory", lambda: str(tmp_path))
    monkeypatch.setattr(health_file, "atexit", Mock())
    monkeypatch.setattr(addition, "threading", Mock())
    monkeypatch.setattr(addition, "time", clock)
    monkeypatch.setattr(worker.pool_cls, "uses_semaphore", False)
    worker.start(addition.install)
    worker.consumer.monitor.start()
    return worker.consumer.monitor


@pytest.mark.parametrize(
    ("doing", "waiting", "expected"),
    [
        ("turns", True, health.STALLED),
        ("turns", False, health.CONSUMING),
        ("turns", OSError, health.CONSUMING),
        ("receives", True, health.CONSUMING),
        ("awaits a rate", True, health.CONSUMING),
        ("runs a long task", True, health.CONSUMING),
        ("hangs", False, health.STUCK),
        ("hangs", None, health.WAITING),
        ("hangs", OSError, health.WAITING),
    ],
)
def test_the_health_after_a_long_time(
    worker, monitor, clock, monkeypatch, doing, waiting, expected
):
    assert monitor._report() is health.STARTING
    worker.receive("t1")
    worker.begin()
    if doing != "runs a long task":
        worker.pool.finish()
    if doing == "awaits a rate":
        worker.consumer.task_buckets["pay"] = Mock(contents=["t2"])
    began, reports = clock.now, {}

    def sleep(seconds):
        reports[clock.now - began] = monitor._report()
        clock.now += seconds
        if doing == "receives":
            worker.receive("t2")
        elif doing in {"turns", "awaits a rate"}:
            worker.consumer.perform_pending_operations()
        if clock.now - began > health.FAULT_S + 3 * seconds:
            monitor.note_stop()

    clock.sleep = sleep
    monkeypatch.setattr(addition, "has_waiting", Mock(side_effect=[waiting] * 99))
    monitor._keep_checking()
    assert reports[max(reports)] is expected
    assert all(health.ALIVE in it.passes for at, it in reports.items() if at <= health.FAULT_S)
    monitor._keep_reporting()
    assert monitor._file.path.read_bytes().startswith(health.STOPPING.code)


def test_a_file_that_a_task_has_deleted_comes_back(worker, monitor):
    worker.receive("t1")
    worker.begin()
    monitor._file.path.unlink()
    monitor.note_disconnect()
    monitor._report()
    assert monitor._file.path.read_bytes() == health.WAITING.code + health.TASK_RUNS
    worker.pool.finish()
    assert monitor._file.path.read_bytes() == health.WAITING.code + health.NO_TASK_RUNS


@pytest.mark.parametrize(
    ("line", "status"), [(b"GET /alive?a", b"200"), (b"HEAD /ready/", b"503"), (b"GET /", b"404")]
)
def test_a_worker_without_its_broker_is_alive_and_not_ready(line, status):
    head, body = reply_to(line + b" HTTP/1.1\r\n\r\n", health.WAITING).split(b"\r\n\r\n")
    assert (head.split()[1], bool(body)) == (status, line.startswith(b"GET"))
