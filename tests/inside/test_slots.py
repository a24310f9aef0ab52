"""A real worker runs as many tasks at a time as its upper limit allows, and no more."""

import os
import signal
import subprocess
import sys
from contextlib import contextmanager

import pytest
from celery import Celery
from kombu import Queue

from tests.brokers.tasks.ground import unique
from tests.house.checkout import ROOT
from tests.proxy import FreezingProxy
from tests.system.marks import soak
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.rabbitmq, pytest.mark.redis]

#: The interpreter of the workers, to try another version of Celery.
PYTHON = os.environ.get("CYME_TEST_WORKER_PYTHON", sys.executable)
WAIT_S = 25

APPLICATION = """
import os, time
from pathlib import Path
from celery import Celery
from kombu import Queue

app = Celery("gate")
app.conf.update(
    task_queues=[Queue({queue!r}, queue_arguments={arguments!r})],
    task_default_queue={queue!r},
    worker_prefetch_multiplier=1,
    **{settings!r},
)

@app.task(name="hold")
def hold(batch, number):
    Path(f"running-{{batch}}-{{number}}").touch()
    while not Path(f"open-{{batch}}").exists():
        time.sleep(0.05)
    Path(f"running-{{batch}}-{{number}}").unlink(missing_ok=True)
"""


class Worker:
    """A worker behind a proxy. Its tasks run until their batch is released."""

    def __init__(self, url, place, arguments):
        self.place, self.proxy = place, FreezingProxy(url)
        self.queue = Queue(unique("slots"), queue_arguments=arguments)
        self.node, self.log = f"{self.queue.name}@test", place / "worker.log"
        self.celery = Celery(broker=url, set_as_current=False)
        self.celery.conf.task_queues = [self.queue]
        self.celery.conf.task_default_queue = self.queue.name

    def send(self, batch, count, **options):
        for number in range(count):
            self.celery.send_task("hold", (batch, number), **options)

    def running(self, batch="*"):
        return len(list(self.place.glob(f"running-{batch}-*")))

    def runs(self, count, batch="*", timeout_s=WAIT_S):
        try:
            eventually(lambda: self.running(batch) == count, timeout_s)
        except AssertionError:
            pytest.fail(f"{self.running(batch)} run, not {count}\n{self.log.read_text()[-3000:]}")

    def release(self, batch):
        (self.place / f"open-{batch}").touch()

    def reconnect(self):
        def connects():
            return self.log.read_text().count("] Connected to")  # and not "pidbox: Connected to"

        # On Redis, a ready worker replaces its connections without a reconnect until it polls.
        eventually(lambda: self.proxy.has_polled or self.proxy.url.startswith("amqp"), WAIT_S)
        before = connects()
        self.proxy.cut()
        eventually(lambda: connects() > before, 60)

    def set_limit(self, most):
        # Redis drops a command that comes before the worker has subscribed again.
        told = {"destination": [self.node], "reply": True, "timeout": 5.0}
        eventually(lambda: self.celery.control.autoscale(most, 1, **told), WAIT_S)


@contextmanager
def started(url, place, *options, arguments=None, **settings):
    worker = Worker(url, place, arguments)
    settings = {"task_acks_late": True, **settings}
    code = APPLICATION.format(queue=worker.queue.name, arguments=arguments, settings=settings)
    (place / "gate.py").write_text(code)
    worker.proxy.start()
    command = [PYTHON, str(ROOT / "cyme/tasks/bin/celery"), "-A", "gate", "worker", "-l", "INFO"]
    command += ["-n", worker.node, "--include=cyme.tasks", "--without-mingle", "--without-gossip"]
    with worker.log.open("wb") as log:
        process = subprocess.Popen(
            [*command, *options],
            cwd=place,
            env={**os.environ, "CELERY_BROKER_URL": worker.proxy.url, "CYME_WORKER": "1"},
            stdout=log,
            stderr=log,
            start_new_session=True,
        )
    try:
        eventually(lambda: " ready." in worker.log.read_text(), 60)
        yield worker
    finally:
        os.killpg(process.pid, signal.SIGKILL)
        process.wait()
        worker.proxy.stop()
        worker.celery.close()


@pytest.mark.parametrize(
    ("broker", "pool"),
    [("redis_url", "prefork"), soak("rabbitmq_url", "gevent"), soak("redis_url", "eventlet")],
)
def test_an_idle_worker_has_all_slots_after_a_reconnect_and_a_new_limit(
    request, tmp_path, broker, pool
):
    with started(
        request.getfixturevalue(broker), tmp_path, "-P", pool, "--autoscale=3,1"
    ) as worker:
        worker.reconnect()
        worker.send("a", 3)
        worker.runs(3)
        worker.release("a")
        worker.runs(0)
        worker.set_limit(5)
        worker.reconnect()
        worker.send("b", 8)
        worker.runs(5, "b")


@pytest.mark.soak
@pytest.mark.parametrize("options", [("--autoscale=4,1",), ("-P", "threads", "-c", "4")])
def test_the_slots_of_tasks_from_before_a_reconnect_are_used_as_those_end(
    rabbitmq_url, tmp_path, options
):
    with started(rabbitmq_url, tmp_path, *options) as worker:
        worker.send("a", 2)
        worker.runs(2)
        worker.reconnect()
        # The broker delivers the first two again, and they take the two free slots.
        worker.send("b", 6)
        worker.release("a")
        worker.runs(4, "b")


@pytest.mark.soak
def test_tasks_whose_countdown_ends_get_their_processes_at_once(redis_url, tmp_path):
    with started(redis_url, tmp_path, "--autoscale=3,1") as worker:
        worker.send("a", 3, countdown=1)
        worker.runs(3, timeout_s=15)  # Celery alone looks every 30 s


@pytest.mark.soak
def test_a_pool_of_greenlets_takes_many_tasks_at_once(rabbitmq_url, tmp_path):
    with started(rabbitmq_url, tmp_path, "-P", "gevent", "--autoscale=60,1") as worker:
        worker.send("a", 70)
        worker.runs(60)  # Celery alone adds one greenlet a second


@pytest.mark.soak
def test_a_higher_limit_reaches_the_consumer_of_a_quorum_queue(rabbitmq_url, tmp_path):
    quorum = {"x-queue-type": "quorum"}
    with started(rabbitmq_url, tmp_path, "--autoscale=2,1", arguments=quorum) as worker:
        worker.send("a", 6)
        worker.runs(2)
        worker.set_limit(4)
        worker.runs(4)


@pytest.mark.soak
def test_a_higher_limit_counts_where_prefetching_is_disabled(redis_url, tmp_path):
    with started(redis_url, tmp_path, "--autoscale=2,1", worker_disable_prefetch=True) as worker:
        worker.send("a", 6)
        worker.runs(2)
        worker.set_limit(4)
        worker.runs(4)


@pytest.mark.soak
@pytest.mark.parametrize("pool", ["prefork", "gevent"])
def test_a_lower_limit_holds_for_a_worker_that_is_never_idle(rabbitmq_url, tmp_path, pool):
    options = ("-P", pool, "--autoscale=4,1", "--prefetch-multiplier=4")
    with started(rabbitmq_url, tmp_path, *options) as worker:
        worker.send("a", 4)
        worker.runs(4)
        worker.set_limit(2)
        worker.send("b", 8)
        worker.release("a")
        worker.runs(0, "a")
        eventually(lambda: worker.running("b") >= 2, WAIT_S)
        assert worker.celery.control.ping([worker.node], timeout=WAIT_S)
        assert worker.running("b") == 2


@pytest.mark.soak
def test_a_pool_that_shrinks_after_a_reconnect_spares_its_busy_processes(
    redis_url, tmp_path, monkeypatch
):
    monkeypatch.setenv("AUTOSCALE_KEEPALIVE", "2")
    with started(redis_url, tmp_path, "--autoscale=4,1", task_acks_late=False) as worker:
        worker.send("long", 1)
        worker.runs(1)
        worker.reconnect()
        worker.send("short", 2)
        eventually(lambda: worker.running("short"), WAIT_S)
        worker.release("short")
        eventually(lambda: "Scaling down" in worker.log.read_text(), WAIT_S)
        assert worker.celery.control.ping([worker.node], timeout=WAIT_S)
        worker.release("long")
        worker.runs(0)  # a task that was killed leaves its file


@pytest.mark.soak
@pytest.mark.parametrize("pool", ["gevent", "eventlet"])
def test_a_pool_of_greenlets_with_events_takes_more_than_ten_tasks_a_second(
    rabbitmq_url, tmp_path, pool
):
    with started(rabbitmq_url, tmp_path, "-P", pool, "-c", "250", "-E") as worker:
        worker.send("a", 250)
        worker.runs(250, timeout_s=15)
