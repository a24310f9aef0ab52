"""The prefetch count and the pool follow the upper limit."""

import weakref
from collections import deque
from types import SimpleNamespace
from unittest.mock import call

import pytest
from billiard.pool import ApplyResult
from billiard.process import BaseProcess
from celery.concurrency.gevent import TaskPool
from celery.worker import state
from celery.worker.autoscale import Autoscaler
from kombu import Connection, Queue
from kombu import Consumer as TaskConsumer
from kombu.asynchronous import Hub
from kombu.asynchronous.timer import Timer
from kombu.common import QoS
from kombu.transport import pyamqp

from cyme.inside.worker import slots
from cyme.inside.worker.gate import Gate
from cyme.worker_protocol.commands import REQUESTED_LIMITS_KEY
from tests.additions.worker import Pool
from tests.doubles import double, stub


class Processes(Pool):
    def grow(self, count):
        self.limit += count

    def shrink(self, _count):
        """All its processes are busy."""


@pytest.fixture
def worker(worker):
    """It has two slots, and prefetches four tasks for each."""
    worker.autoscaler_cls, worker.pool_cls = worker.app.conf.worker_autoscaler, Processes
    worker.use_eventloop, worker.max_concurrency, worker.soon = True, 2, deque()
    worker.hub = double(Hub, call_soon=worker.soon.append)
    worker.hub.call_later.return_value = double(Timer.Entry)
    worker._process_task = lambda request: request.execute_using_pool(worker.pool)
    worker.process_task = lambda it: worker._process_task(it)  # noqa: PLW0108 - it is replaced
    return worker


def start(worker):
    worker.start(slots.install)
    worker.consumer.qos = QoS(double(TaskConsumer).qos, 8)
    return worker.autoscaler_cls(worker.pool, 2, 1, worker=worker)


def submit(worker, ids=""):
    """Pass tasks to the pool as the event loop does, and return the number that run."""
    for uuid in ids:
        worker.receive(uuid)
        worker.process_task(worker.waiting[-1])
    while worker.soon:
        worker.soon.popleft()()
    return len(worker.pool.jobs)


def test_the_prefetch_count_follows_the_limit_and_keeps_the_room_of_countdowns(worker):
    scaler = start(worker)
    worker.receive("later", countdown=60)
    for limit in (5, 1, 3):
        scaler.update(max=limit)
        assert (worker.consumer.qos.value, worker.max_concurrency) == (4 * limit + 1, limit)


def test_the_pool_grows_for_each_ready_task(worker):
    scaler = start(worker)
    scaler.update(max=4)
    assert (submit(worker, "abc"), worker.pool.limit) == (3, 3)
    for uuid in "de":
        worker.receive(uuid)
    scaler.update(max=9)
    assert worker.pool.limit == 5
    worker.pool.on_strategy_job(double(ApplyResult, ready=lambda: False))
    assert worker.pool.limit == 6


def test_a_lowered_limit_keeps_tasks_out_of_a_busy_pool(worker):
    start(worker).update(max=1)
    assert submit(worker, "abcd") == 1
    worker.waiting[1].acknowledged = True  # a handover has returned it
    for running in (1, 1, 0):
        worker.pool.finish()
        worker.soon.append(worker.hub.call_later.call_args.args[1])
        assert submit(worker) == running
    assert (worker.ran, worker.semaphore.release.call_count) == (list("acd"), 1)


@pytest.mark.parametrize(("needs_process", "in_pool"), [(True, 2), (False, 3)])
def test_a_gate_can_ask_for_a_free_process(worker, needs_process, in_pool):
    start(worker)
    worker.points.gates.append(double(Gate, needs_free_process=lambda _: needs_process))
    assert submit(worker, "abc") == in_pool


@pytest.mark.filterwarnings("ignore::celery.exceptions.CPendingDeprecationWarning")
def test_the_count_rises_again_when_a_task_from_before_a_reconnect_ends(worker):
    start(worker)
    submit(worker, "a")
    worker.consumer.connection = double(Connection)
    worker.consumer.on_connection_error_after_connected(ConnectionError())
    slots.PrefetchCheck().start(worker.consumer)
    for count in (4, 8):
        worker.timer.call_repeatedly.call_args.args[1]()
        assert worker.consumer.initial_prefetch_count == count
        state.active_requests.clear()


@pytest.mark.parametrize(("kind", "renewed"), [("quorum", [call("orders")]), ("classic", [])])
def test_a_new_count_renews_the_consumers_of_quorum_queues(worker, kind, renewed):
    scaler, consumer = start(worker), worker.consumer
    orders = Queue("orders", queue_arguments={"x-queue-type": kind})
    consumer.task_consumer = double(
        TaskConsumer, queues=[orders, Queue("broadcasts", auto_delete=True)]
    )
    consumer.connection = double(Connection, transport=double(pyamqp.Transport, driver_type="amqp"))
    scaler.update(max=3)
    consumer.perform_pending_operations()
    assert consumer.task_consumer.cancel_by_queue.mock_calls == renewed


def test_a_pool_of_greenlets_always_has_its_full_size(worker):
    sizes = double(TaskPool)
    worker.pool_cls = type("Green", (Pool,), {"is_green": True})
    scaler = start(worker)
    assert worker.pool.limit == 2
    worker.pool.grow, worker.pool.shrink = sizes.grow, sizes.shrink
    limits = [scaler.update(max=3), scaler.update(min=2), scaler.update(max=2)]
    assert (limits, sizes.method_calls) == (
        [(3, 1), (3, 2), (2, 2)],
        [call.grow(1), call.shrink(1)],
    )


def test_an_applications_own_autoscaler_alone_decides_on_the_pool(worker):
    worker.autoscaler_cls, worker.autoscale = type("Own", (Autoscaler,), {}), [2, 1]
    worker.autoscaler = start(worker)
    (step := worker.step("worker")).start(worker)
    assert step.info(worker) == {REQUESTED_LIMITS_KEY: {"max": 2, "min": 1}}
    worker.ask("autoscale", max=1, min=None)
    assert step.info(worker) == {REQUESTED_LIMITS_KEY: {"max": 1, "min": 1}}
    assert submit(worker, "ab") == 2


def test_a_pool_within_its_limit_gets_a_task_at_once(worker):
    start(worker)
    worker.receive("t1")
    worker.process_task(worker.waiting[0])
    assert len(worker.pool.jobs) == 1


def test_held_tasks_fill_all_slots_that_become_free_and_no_more(worker):
    scaler = start(worker)
    worker.pool.limit = 4
    scaler.update(max=3)
    assert submit(worker, "abcdefg") == 3
    scaler.update(max=2)
    assert submit(worker, "h") == 3
    worker.pool.finish()
    assert submit(worker, "i") == 2


def test_a_running_task_that_a_reconnect_has_unreserved_still_needs_its_process(worker):
    scaler = start(worker)
    scaler.update(max=9)
    submit(worker, "a")
    state.reserved_requests.clear()
    for uuid in "bcd":
        worker.receive(uuid)
    assert scaler.qty == 4


def test_a_pool_of_one_size_shrinks_to_that(worker):
    scaler = start(worker)
    scaler.update(max=1)
    stub(scaler, "scale_down")
    scaler.maybe_scale()
    scaler.scale_down.assert_called_once_with(1)


def test_a_shrinking_pool_spares_the_process_of_a_task_that_it_has_forgotten(worker):
    class Billiard:
        def _worker_active(self, process):
            return process.pid == 3

    start(worker)
    submit(worker, "ab")
    forgotten, tracked = worker.waiting
    forgotten.worker_pid, tracked.worker_pid = 1, 2
    jobs = [double(ApplyResult), double(ApplyResult)]
    forgotten._apply_result = weakref.ref(jobs[0])
    tracked._apply_result = weakref.ref(jobs[1])
    worker.pool._pool = processes = Billiard()
    processes._cache = {1: tracked._apply_result()}
    worker.consumer.on_close()
    assert [processes._worker_active(double(BaseProcess, pid=pid)) for pid in (1, 2, 3)] == [
        True,
        False,
        True,
    ]


@pytest.mark.filterwarnings("ignore::celery.exceptions.CPendingDeprecationWarning")
@pytest.mark.parametrize(("is_reduced", "count"), [(True, 4), (False, 8)])
def test_a_full_worker_still_prefetches_after_a_reconnect(worker, is_reduced, count):
    worker.app.conf.worker_enable_prefetch_count_reduction = is_reduced
    start(worker)
    submit(worker, "ab")
    consumer, step = worker.consumer, worker.life_step("consumer")
    consumer.connection = double(Connection)
    consumer.on_connection_error_after_connected(ConnectionError())
    assert (consumer.initial_prefetch_count, consumer.max_prefetch_count) == (count, 8)
    assert consumer._maximum_prefetch_restored, "Celery must not raise the count too"
    step.start(consumer)
    step.stop(consumer)
    assert worker.timer.call_repeatedly.return_value.cancel.called is is_reduced


def test_a_worker_without_its_broker_takes_a_new_limit(worker):
    scaler = start(worker)
    worker.consumer.task_consumer = worker.consumer.connection = None
    scaler.update(max=3)
    worker.consumer.perform_pending_operations()
    assert (worker.consumer.qos.value, worker.consumer.qos.callback.called) == (12, False)


def test_a_worker_that_prefetches_one_task_a_slot_follows_each_step(worker):
    worker.prefetch_multiplier = 1
    scaler = start(worker)
    worker.consumer.qos.value = 2
    for limit in (3, 2):
        scaler.update(max=limit)
        assert worker.consumer.qos.value == limit


def test_a_task_that_no_process_has_got_is_not_in_the_pool(worker):
    start(worker)
    worker.receive("waits")
    assert slots.in_pool(SimpleNamespace(_pool=SimpleNamespace(_cache={}))) == set()


@pytest.mark.parametrize(("driver_type", "limit"), [("amqp", 2), ("redis", 3)])
def test_consumers_are_renewed_only_for_a_new_count_on_rabbitmq(worker, driver_type, limit):
    start(worker)
    consumer = worker.consumer
    consumer.connection = worker.pretend_transport(driver_type)
    consumer.qos_global = False
    renew = stub(consumer, "call_soon")
    consumer._update_prefetch_count(limit - 2)
    renew.assert_not_called()


def test_a_pool_without_an_event_loop_gets_its_tasks_directly(worker):
    worker.use_eventloop = False
    process_task = worker._process_task
    start(worker)
    assert worker._process_task is process_task
