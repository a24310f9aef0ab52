"""The liveness of a worker fails only if a restart would help."""

from unittest.mock import Mock

import pytest

from cyme.inside.worker.probes import addition, health_file
from cyme.inside.worker.probes.server import reply_to
from cyme.worker_protocol import health
from tests.additions.worker import Pool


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


def idle_for_long(worker, clock, threads):
    """Let the loop turn while tasks wait in the queue; return the health that is reported then."""
    worker.step("worker").start(worker)
    report, check = threads.started[-2:]
    turn = worker.consumer.perform_pending_operations
    turn()
    clock.pauses_of(check, 8, turn)
    clock.pauses_of(report, 2, turn)
    return worker.consumer.monitor._file.current


@pytest.fixture
def has_waiting(monitor, monkeypatch, threads):
    monkeypatch.setattr(addition, "threading", threads)
    monkeypatch.setattr(addition, "has_waiting", Mock(return_value=True))
    return addition.has_waiting


def test_a_failing_liveness_is_logged_once(worker, has_waiting, clock, threads, caplog):
    assert idle_for_long(worker, clock, threads) is health.STALLED
    assert caplog.messages == [f"Cyme: the liveness probe fails. {health.STALLED.detail}"]
    has_waiting.assert_called_with(worker.app, ["celery"])


def test_a_worker_with_empty_queues_seldom_asks_its_broker(
    worker, has_waiting, clock, threads, caplog
):
    has_waiting.return_value = False
    assert idle_for_long(worker, clock, threads) is health.CONSUMING
    assert (has_waiting.call_count, caplog.messages) == (3, [])


@pytest.mark.parametrize(
    ("kind", "eta_limit", "countdowns", "expected"),
    [
        ("quorum", None, 1, health.CONSUMING),
        ("classic", 5, 1, health.CONSUMING),
        ("quorum", None, 0, health.STALLED),
        ("classic", None, 1, health.STALLED),
        ("stream", None, 1, health.STALLED),
    ],
)
def test_countdowns_excuse_an_idle_worker_only_if_they_can_fill_it(
    worker, has_waiting, clock, threads, kind, eta_limit, countdowns, expected
):
    worker.app.conf.worker_eta_task_limit = eta_limit
    worker.consumer.task_consumer.queues[0].queue_arguments = {"x-queue-type": kind}
    worker.consumer.qos.value = worker.consumer.initial_prefetch_count + countdowns
    assert idle_for_long(worker, clock, threads) is expected


@pytest.mark.parametrize("excuse", ["first process", "slow processes", "own strategy"])
def test_a_worker_with_an_excuse_is_not_stalled(worker, has_waiting, clock, threads, excuse):
    if excuse == "first process":
        worker.receive("t1")
    elif excuse == "slow processes":
        worker.app.conf.worker_proc_alive_timeout = 600
    else:
        worker.app.tasks["pay"].Strategy = "batches:Strategy"
    assert idle_for_long(worker, clock, threads) is health.CONSUMING


def test_a_worker_is_not_ready_during_its_soft_shutdown(worker, monitor):
    worker.wait_for_soft_shutdown = wait = Mock()
    worker.consumer_cls, worker.points = object, type(worker.points)()
    worker.pool_cls = Pool
    worker.install(addition.install)
    worker.consumer_cls.monitor.start()
    worker.wait_for_soft_shutdown()
    assert (wait.call_count, worker.consumer_cls.monitor._report()) == (1, health.STOPPING)
