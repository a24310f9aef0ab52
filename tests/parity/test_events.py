"""Other monitors read the events of a worker under Cyme as they read those of a plain one.

Each pool has a plain worker and one under Cyme, and all share a broker.
"""

import shutil
import sys
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from threading import Event
from typing import NamedTuple

import pytest
from celery import Celery

from benchmarks.day.readers import PACKAGES, Readers
from benchmarks.run import Run
from tests.parity import eventful
from tests.parity.brokers import own_broker
from tests.system.environments import environment
from tests.waiting import WORKER_START_S, eventually

pytestmark = [pytest.mark.slow, pytest.mark.long, pytest.mark.timeout(400)]

POOLS = ("prefork", "threads", "solo", "gevent", "eventlet")
WORKERS = [f"{side}-{pool}" for side in ("plain", "cyme") for pool in POOLS]
VARIABLES = {"EVENTFUL_WORKERS": " ".join(WORKERS)}

#: What the tasks of ``send_tasks`` cause. An expired task has only an event without its name.
COUNTS = {"sent": 2, "received": 7, "started": 7, "succeeded": 5, "retried": 1, "failed": 1}
TASK_EVENTS = {**COUNTS, "revoked": 1, "progress": 1}
EVERY_KEY = "#"
KEYS = (
    *(f"task.{step}" for step in (*TASK_EVENTS, "multi", "*")),
    *("worker.online", "worker.heartbeat", EVERY_KEY),
)
#: All events have arrived after so long, unless a worker is at fault.
EVENTS_S = 60.0


class Heard(NamedTuple):
    readings: dict
    #: The events that a consumer of each key got, by worker and type.
    by_key: dict


class Consumer:
    """Celery's own ``Receiver`` and ``State``, for one routing key."""

    def __init__(self, url, key):
        self._app = Celery(broker=url, set_as_current=False)
        self._key = key
        self._state = self._app.events.State()
        self._is_over = False
        self.is_bound = Event()
        self.heard = Counter()
        self.error = None

    def listen(self):
        with self._app, self._app.connection() as connection:
            receiver = self._app.events.Receiver(connection, {"*": self._take}, self._key)
            receiver.on_consume_ready = lambda *_, **__: self.is_bound.set()
            receiver.on_iteration = lambda: setattr(receiver, "should_stop", self._is_over)
            try:
                receiver.capture()
            except Exception as error:  # noqa: BLE001 - the test of this key reports it
                self.error = error

    def stop(self):
        self._is_over = True

    def _take(self, event):
        self._state.event(event)
        # The event of a sent task has the name of a process in place of its worker's.
        worker = event.get("uuid", event["hostname"]).partition("@")[0]
        self.heard[worker, event["type"]] += 1


@contextmanager
def consumers_at(url):
    consumers = {key: Consumer(url, key) for key in KEYS}
    with ThreadPoolExecutor(len(KEYS)) as threads, ExitStack() as stack:
        for each in consumers.values():
            threads.submit(each.listen)
            stack.callback(each.stop)
        eventually(lambda: all(each.is_bound.is_set() for each in consumers.values()))
        yield consumers


def start_workers(run, way):
    shutil.copy(eventful.__file__, run.directory)
    if way == "supervised":
        code = {"celery_app": "eventful", "workdir": str(run.directory), "env": VARIABLES}
        app = run.branches("one")[0].client.add("eventful", run.broker, **code)
    for name in WORKERS:
        side, _, pool = name.partition("-")
        if (side, way) == ("cyme", "supervised"):
            app.queues.add(name)
            app.instances.add(name, queues=[name], pool=pool)
            continue
        command = ["-m", "celery", "-A", "eventful", "worker", "-P", pool, "-Q", name]
        command += ["-n", f"{name}@test", "--without-mingle"]
        command += ["--include=cyme.attach"] if side == "cyme" else []
        run.spawn(name, sys.executable, *command, variables=VARIABLES)


def send_tasks(app, worker):
    def task(label, outcome="succeed", **options):
        options |= {"task_id": f"{worker}@{label}", "queue": worker}
        return app.signature(worker, [outcome], immutable=True, **options)

    for outcome in ("fail", "retry", "report"):
        task(outcome, outcome).delay()
    task("expired", expires=0.001).delay()
    task("first").apply_async(chain=[task("second")])
    task("last").delay()


def counts_of(reading, worker):
    return {step: reading.counts[worker, step] for step in COUNTS}


def events_of(consumer, worker):
    """Return how often each type came. The number of heartbeats depends on the time."""
    return Counter(
        {
            kind: count if kind.startswith("task-") else 1
            for (its, kind), count in list(consumer.heard.items())
            if its == worker
        }
    )


def lacking(consumer, pool):
    return events_of(consumer, f"plain-{pool}") - events_of(consumer, f"cyme-{pool}")


def settle(holds):
    """Wait for something, whose absence the tests then report in detail."""
    with suppress(AssertionError):
        eventually(holds, EVENTS_S)


@pytest.fixture(
    scope="module",
    params=[
        pytest.param(("redis", "supervised"), marks=pytest.mark.redis),
        pytest.param(("rabbitmq", "attached"), marks=pytest.mark.rabbitmq),
    ],
    ids="-".join,
)
def heard(request, tmp_path_factory):
    broker, way = request.param
    place = tmp_path_factory.mktemp("events")
    python = environment("readers", sys.executable, PACKAGES)
    with ExitStack() as stack:
        url, _ = stack.enter_context(own_broker(broker, place))
        run = Run(directory=place, broker=url)
        stack.callback(run.end)
        readers = Readers(run)
        readers.start(python, url)
        consumers = stack.enter_context(consumers_at(url))
        start_workers(run, way)
        beats = consumers["worker.heartbeat"]
        eventually(lambda: all(events_of(beats, each) for each in WORKERS), 2 * WORKER_START_S)
        app = stack.enter_context(Celery(broker=url, set_as_current=False))
        for worker in WORKERS:
            send_tasks(app, worker)

        def has_all():
            counts = [counts_of(it, each) for it in readers.read().values() for each in WORKERS]
            is_lacking = any(lacking(it, pool) for it in consumers.values() for pool in POOLS)
            return all(each == COUNTS for each in counts) and not is_lacking

        settle(has_all)
        return Heard(readers.read(), consumers)


def test_other_monitors_count_each_task_and_bear_each_event(heard):
    troubles = {name: [it.text for it in each.troubles] for name, each in heard.readings.items()}
    assert troubles == {"Flower": [], "celery events": [], "celery-exporter": []}
    for name, reading in heard.readings.items():
        counts = {worker: counts_of(reading, worker) for worker in WORKERS}
        assert counts == dict.fromkeys(WORKERS, COUNTS), name


def test_a_consumer_of_a_key_gets_what_a_plain_worker_of_that_pool_gives_it(heard):
    consumers = heard.by_key
    missing = {(key, pool): lacking(it, pool) for key, it in consumers.items() for pool in POOLS}
    assert {place: events for place, events in missing.items() if events} == {}
    assert [each.error for each in consumers.values() if each.error] == []
    # Plain workers use both forms, so the comparison above is not empty.
    assert events_of(consumers["task.failed"], "plain-gevent") == {"task-failed": 1}
    assert events_of(consumers["task.multi"], "plain-prefork")["task-failed"] == 1
    for worker in WORKERS:
        events = events_of(consumers[EVERY_KEY], worker)
        assert {step: events[f"task-{step}"] for step in TASK_EVENTS} == TASK_EVENTS, worker
