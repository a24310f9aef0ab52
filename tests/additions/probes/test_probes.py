"""The liveness of a worker fails only if a restart would help, and every excuse has an end."""

import atexit
from datetime import UTC, datetime

import pytest
from amqp.exceptions import AMQPNotImplementedError
from billiard.pool import ApplyResult
from celery.concurrency import prefork
from celery.signals import worker_shutting_down
from celery.worker import WorkController
from celery.worker.autoscale import Autoscaler
from celery.worker.request import Request
from kombu import Connection
from kombu import Consumer as TaskConsumer
from kombu.common import QoS
from kombu.transport import pyamqp
from kombu.utils.limits import TokenBucket

from cyme.inside.worker.life.lifecycle import LifecycleEvent
from cyme.inside.worker.probes import addition, health_file, task_counts
from cyme.inside.worker.probes.evidence import TRANSITION_S
from cyme.inside.worker.probes.server import reply_to
from cyme.worker_protocol import health
from tests.additions.worker import Pool
from tests.doubles import double, recorder

#: A fault fails the liveness after this many seconds.
FOUND_S = health.FAULT_S + 3 * addition.BROKER_CHECK_PERIOD_S
HOUR_S = 3600


class Probed:
    """A worker with a prefetch count of eight, for which tasks wait at the broker."""

    def __init__(self, worker, clock, threads):
        self.worker = worker
        self.clock = clock
        self._threads = threads

    def start(self, *, is_pool_here=False):
        self.worker.pool_cls = type("Pool", (Pool,), {"uses_semaphore": not is_pool_here})
        self.worker.start(addition.install)
        self.consumer = self.worker.consumer
        self.consumer.qos = QoS(double(TaskConsumer).qos, self.consumer.initial_prefetch_count)
        self.monitor = self.consumer.monitor
        self.worker.life_step("worker").start(self.worker)
        self.keep_reporting, self._keep_checking = self._threads.started
        return self

    def ask_to_stop(self):
        worker_shutting_down.send(None)

    def turn(self):
        self.consumer.perform_pending_operations()

    def health_after(self, seconds, meanwhile=None):
        """Let the checks run for that long. The loop turns, unless it does something else."""
        meanwhile = meanwhile or self.turn
        meanwhile()
        rounds = int(seconds / addition.BROKER_CHECK_PERIOD_S)
        self.clock.pauses_of(self._keep_checking, rounds, meanwhile)
        return self.monitor._report()

    def run_task(self):
        self.worker.receive("t0")
        self.worker.work()

    def receive_later(self, count, in_s, **options):
        eta = datetime.fromtimestamp(self.clock.now + in_s, UTC)
        for number in range(count):
            self.worker.receive(f"later{number}", eta=eta, **options)

    def pretend_rabbitmq(self, *, has_global_qos):
        transport = double(
            pyamqp.Transport,
            driver_type="amqp",
            qos_semantics_matches_spec=lambda _: not has_global_qos,
        )
        self.consumer.connection = double(Connection, transport=transport)


def hang():
    """The loop makes no pass."""


@pytest.fixture
def has_waiting(monkeypatch):
    monkeypatch.setattr(addition, "has_waiting", recorder(addition.has_waiting, return_value=True))
    return addition.has_waiting


@pytest.fixture
def unstarted(worker, clock, threads, has_waiting, tmp_path, monkeypatch):
    monkeypatch.setattr(health, "health_directory", lambda: str(tmp_path))
    monkeypatch.setattr(health_file, "atexit", double(atexit))
    monkeypatch.setattr(addition, "threading", threads)
    for module in (addition, health_file, task_counts):
        monkeypatch.setattr(module, "time", clock)
    clock.now = datetime.now(UTC).timestamp()  # Celery compares an ETA with the real time
    return Probed(worker, clock, threads)


@pytest.fixture
def probed(unstarted):
    return unstarted.start()


# --- a worker that takes nothing -----------------------------------------------------------------


@pytest.mark.parametrize(
    ("turns", "waiting", "expected"),
    [
        (True, True, health.STALLED),
        (True, False, health.CONSUMING),
        (True, OSError, health.CONSUMING),
        (False, False, health.STUCK),
        (False, None, health.WAITING),
        (False, OSError, health.WAITING),
    ],
)
def test_a_fault_needs_a_minute_of_the_brokers_answers(
    probed, has_waiting, turns, waiting, expected
):
    assert probed.monitor._report() is health.STARTING
    probed.run_task()
    has_waiting.side_effect = [waiting] * 99
    doing = probed.turn if turns else hang
    assert health.ALIVE in probed.health_after(health.FAULT_S, doing).passes
    assert probed.health_after(FOUND_S, doing) is expected


@pytest.mark.parametrize(
    ("error", "expected"), [(AMQPNotImplementedError, health.STARTING), (KeyError, health.STUCK)]
)
def test_a_consumer_that_the_broker_refuses_is_no_fault(probed, monkeypatch, error, expected):
    celerys = type(probed.consumer).__mro__[-2]
    monkeypatch.setattr(celerys, "on_connection_error_after_connected", lambda _self, _error: None)
    probed.consumer.channel_errors = ()

    def fail():
        probed.consumer.on_connection_error_after_connected(error())

    assert probed.health_after(HOUR_S, fail) is expected


def test_a_worker_that_takes_tasks_never_asks_its_broker(probed, has_waiting):
    assert probed.health_after(HOUR_S, probed.run_task) is health.CONSUMING
    assert not has_waiting.called


@pytest.mark.parametrize("is_pool_here", [False, True])
def test_a_long_task_is_no_fault(unstarted, is_pool_here):
    probed = unstarted.start(is_pool_here=is_pool_here)
    probed.worker.receive("t1")
    probed.worker.begin()
    probed.worker.receive("t2")
    assert probed.health_after(HOUR_S, hang if is_pool_here else None) is health.CONSUMING


def test_a_failing_liveness_is_logged_once_and_a_task_ends_it(probed, has_waiting, caplog):
    assert probed.health_after(3 * FOUND_S) is health.STALLED
    assert caplog.messages == [f"Cyme: the liveness probe fails. {health.STALLED.detail}"]
    assert [each.name for each in has_waiting.call_args.args[1]] == ["celery"]
    probed.run_task()
    assert probed.monitor._report() is health.CONSUMING


def test_a_worker_with_empty_queues_seldom_asks_its_broker(probed, has_waiting):
    has_waiting.return_value = False
    assert probed.health_after(160) is health.CONSUMING
    assert has_waiting.call_count == 3


def test_a_worker_without_slots_is_paused(probed):
    probed.worker.autoscaler = double(Autoscaler, max_concurrency=0)
    probed.worker.receive("t1")
    assert probed.health_after(HOUR_S) is health.CONSUMING


def test_a_worker_whose_tasks_cannot_be_counted_stays_alive(probed):
    del probed.consumer.task_buckets
    assert probed.health_after(HOUR_S) is health.CONSUMING


# --- tasks that wait in the worker ---------------------------------------------------------------


@pytest.mark.parametrize(
    ("broker", "countdowns", "expected"),
    [
        ("without global QoS", 8, health.CONSUMING),
        ("without global QoS", 7, health.STALLED),
        ("quorum", 8, health.CONSUMING),
        ("with global QoS", 8, health.STALLED),
        ("virtual", 8, health.STALLED),
        ("limit", 10, health.CONSUMING),
        ("limit", 9, health.STALLED),
    ],
)
def test_countdowns_excuse_a_worker_only_while_they_fill_it(probed, broker, countdowns, expected):
    if broker == "limit":
        probed.consumer.qos.max_prefetch = 10
    probed.receive_later(countdowns, HOUR_S)
    if broker not in {"limit", "virtual"}:
        probed.pretend_rabbitmq(has_global_qos=broker != "without global QoS")
    if broker == "quorum":
        probed.worker.app.amqp.queues["celery"].queue_arguments = {"x-queue-type": "quorum"}
    assert probed.health_after(HOUR_S - FOUND_S) is expected
    assert probed.health_after(2 * FOUND_S) is health.STALLED  # their timers have not fired


def test_the_countdowns_of_a_lost_connection_excuse_nothing(probed):
    probed.receive_later(8, HOUR_S)
    probed.pretend_rabbitmq(has_global_qos=False)
    probed.worker.announce(LifecycleEvent.CONNECTION_LOST, ConnectionError())
    assert probed.health_after(FOUND_S) is health.STALLED


@pytest.mark.parametrize(("count", "expected"), [(8, health.CONSUMING), (7, health.STALLED)])
def test_a_rate_limit_excuses_a_full_worker_for_one_interval(probed, count, expected):
    bucket = probed.consumer.task_buckets["pay"] = TokenBucket(1 / HOUR_S)
    probed.run_task()
    bucket.contents.extend(range(count))
    assert probed.health_after(HOUR_S - FOUND_S) is expected
    assert probed.health_after(3 * FOUND_S) is health.STALLED


@pytest.fixture
def batch(worker):
    """The messages that the own Strategy of the task ``collect`` keeps."""
    messages = []

    def strategy(*_):
        return lambda message, *_: messages.append(message)

    @worker.app.task(name="collect", shared=False, lazy=False, flush_interval=600)
    def collect():
        """It gets many messages at once."""

    collect.Strategy = strategy
    return messages


@pytest.mark.parametrize(
    ("count", "in_s", "expected"),
    [(8, 0, health.CONSUMING), (8, HOUR_S, health.CONSUMING), (7, 0, health.STALLED)],
)
def test_a_batch_excuses_a_full_worker_until_it_is_due(unstarted, batch, count, in_s, expected):
    probed = unstarted.start()
    probed.receive_later(count, in_s, name="collect")
    assert len(batch) == count
    assert probed.health_after(in_s + 600 - FOUND_S) is expected
    assert probed.health_after(2 * FOUND_S) is health.STALLED


def test_a_batch_that_runs_in_a_process_is_a_task(unstarted, batch):
    probed = unstarted.start()
    job = double(ApplyResult, accepted=lambda: True, ready=lambda: False)
    probed.worker.pool.on_apply = lambda *_, **__: job
    probed.worker.pool.apply_async(print)
    assert probed.health_after(HOUR_S) is health.CONSUMING
    job.ready = lambda: True
    assert probed.health_after(FOUND_S) is health.STALLED


def test_a_batch_may_block_the_loop(unstarted, batch):
    probed = unstarted.start(is_pool_here=True)
    probed.turn()
    results = []
    callbacks = {"accept_callback": double(Request).on_accepted, "callback": results.append}
    probed.worker.pool.apply_async(probed.health_after, (HOUR_S, hang), **callbacks)
    probed.worker.pool.finish()
    assert (results, probed.health_after(FOUND_S)) == ([health.CONSUMING], health.STALLED)


# --- the pool ------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("processes", "method", "expected"),
    [
        (2, "fork", health.POOL_STARTING),
        (0, "fork", health.CONSUMING),
        (2, "spawn", health.CONSUMING),
    ],
)
def test_a_worker_is_ready_once_a_process_is(unstarted, monkeypatch, processes, method, expected):
    monkeypatch.setattr(Pool, "__module__", prefork.__name__)
    monkeypatch.setattr(addition, "get_start_method", lambda: method)
    unstarted.worker.concurrency = processes
    probed = unstarted.start()
    assert probed.health_after(0) is expected
    probed.worker.announce_in_fork()
    assert probed.health_after(0) is health.CONSUMING


@pytest.mark.parametrize(
    ("has_run", "allowed_s", "limit_s"),
    [(True, 4, health.FAULT_S), (False, 4, TRANSITION_S), (True, 900, 900), (False, 900, 900)],
)
def test_a_pool_that_starts_no_task_fails_after_the_time_for_its_start(
    probed, has_waiting, has_run, allowed_s, limit_s
):
    probed.worker.app.conf.worker_proc_alive_timeout = allowed_s
    if has_run:
        probed.run_task()
    probed.worker.receive("t1")

    def receive_more():
        probed.worker.receive(f"s{-probed.clock.now}")

    assert probed.health_after(limit_s, receive_more) is health.CONSUMING
    assert probed.health_after(limit_s + 40, receive_more) is health.POOL_STALLED
    assert not has_waiting.called


def test_tasks_that_pass_without_a_start_are_no_fault_of_the_pool(probed):
    def replace_task():
        while probed.worker.waiting:
            probed.worker.state.task_ready(probed.worker.waiting.pop())
        probed.worker.receive(f"s{probed.clock.now}")

    assert probed.health_after(HOUR_S, replace_task) is health.CONSUMING


# --- start and stop ------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("waiting", "expected"), [(False, health.STUCK), (OSError, health.STARTING)]
)
def test_a_start_has_an_end_unless_the_broker_is_away(probed, has_waiting, waiting, expected):
    has_waiting.side_effect = [waiting] * 99
    assert probed.health_after(TRANSITION_S, hang) is health.STARTING
    assert probed.health_after(TRANSITION_S + 40, hang) is expected


def test_a_stop_waits_for_its_tasks_and_then_has_an_end(probed):
    probed.worker.receive("t1")
    probed.worker.begin()
    probed.ask_to_stop()
    assert probed.health_after(HOUR_S, hang) is health.STOPPING
    probed.worker.pool.finish()
    assert probed.health_after(TRANSITION_S, hang) is health.STOPPING
    assert probed.health_after(TRANSITION_S + 40, hang) is health.STOP_HANGS


@pytest.mark.parametrize(
    ("reported", "age_s", "expected"),
    [
        (health.CONSUMING, health.FAULT_S, health.CONSUMING),
        (health.CONSUMING, health.FAULT_S + 1, health.FROZEN),
        (health.STARTING, health.BLOCKED_S, health.STARTING),
        (health.STARTING, health.BLOCKED_S + 1, health.FROZEN),
        (health.STOPPING, health.BLOCKED_S + 1, health.FROZEN),
    ],
)
def test_a_report_expires(probed, reported, age_s, expected):
    probed.monitor._file.report(reported)
    probed.clock.sleep(age_s)
    assert probed.monitor._file.current is expected


@pytest.mark.parametrize(
    ("is_stuck", "runs_task", "is_ended"),
    [(True, False, True), (True, True, False), (False, False, False)],
)
def test_only_a_faulty_worker_without_a_task_is_ended_in_its_stop(
    probed, monkeypatch, is_stuck, runs_task, is_ended
):
    monkeypatch.setattr(addition, "os", os := double(addition.os))
    probed.worker.receive("t1")
    probed.worker.begin()
    if not runs_task:
        probed.worker.pool.finish()
    probed.health_after(FOUND_S * is_stuck, hang)
    pauses = probed.clock.pauses_of(probed.keep_reporting, 100, probed.ask_to_stop)
    assert (os._exit.called, sum(pauses) < 20) == (is_ended, is_ended)


def test_a_worker_is_not_ready_during_its_soft_shutdown(unstarted):
    unstarted.worker.wait_for_soft_shutdown = wait = double(WorkController).wait_for_soft_shutdown
    probed = unstarted.start()
    probed.worker.wait_for_soft_shutdown()
    assert (wait.call_count, probed.monitor._report()) == (1, health.STOPPING)


# --- the answers ---------------------------------------------------------------------------------


def test_a_file_that_a_task_has_deleted_comes_back(unstarted, worker):
    monitor = unstarted.start(is_pool_here=True).monitor
    worker.receive("t1")
    worker.begin()
    monitor._file.path.unlink()
    worker.announce(LifecycleEvent.CONNECTION_LOST, ConnectionError())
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


def test_a_stop_hangs_in_spite_of_a_consumer_that_has_no_count(probed):
    probed.run_task()
    probed.ask_to_stop()
    probed.consumer.qos = None
    assert probed.health_after(2 * HOUR_S, hang) is health.STOP_HANGS


def test_only_tasks_that_wait_for_a_slot_count_as_reserved(probed):
    worker = probed.worker
    worker.app.tasks["pay"].acks_late = True
    worker.receive("runs")
    worker.begin()
    worker.receive("cancelled")
    worker.waiting[0].acknowledged = True
    worker.receive("waits")
    workload = probed.monitor._tasks.workload(0)
    assert (workload.running, workload.reserved, workload.throttled) == (1, 1, 0)


def test_a_long_task_that_blocks_the_reconnect_is_no_fault(unstarted):
    probed = unstarted.start(is_pool_here=True)
    probed.worker.receive("t1")
    probed.worker.begin()
    probed.consumer.channel_errors = ()
    probed.monitor.note_disconnect(ConnectionError())
    assert probed.health_after(HOUR_S, hang) is health.WAITING
