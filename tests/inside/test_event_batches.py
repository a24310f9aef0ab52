"""A busy worker sends its task events in batches, which Celery's own receiver reads."""

import signal
from contextlib import ExitStack, contextmanager

import celery
import gevent
import pytest
from gevent.event import Event

from cyme.inside.worker import event_batches
from cyme.inside.worker.event_batches import batches_of
from tests.brokers.tasks.ground import Worker, queue, running, unique
from tests.proxy import FreezingProxy
from tests.system.marks import rare
from tests.waiting import eventually

real = [pytest.mark.slow, pytest.mark.rabbitmq, pytest.mark.redis]

#: The worker's limits of time come from the test, so that the machine's speed decides nothing.
APP = """
import os, time
from celery import Celery
from celery.worker.control import control_command
from cyme.inside.worker import event_batches

event_batches.BUSY_WINDOW_S = 3600.0
event_batches.BATCH_WAIT_S = float(os.environ["BATCH_WAIT_S"])
app = Celery("theirs")
app.conf.update(result_backend="disabled://", worker_prefetch_multiplier=16)

@app.task(name="work")
def work():
    with open("ran", "a") as file:
        file.write(".")

@app.task(name="spin")
def spin():
    while True:
        pass

@control_command()
def beat(state):
    from celery.worker.heartbeat import Heart
    Heart(state.consumer.timer, state.consumer.event_dispatcher).start()
"""

NEVER_S = 3600.0
KINDS = ["task-received", "task-started", "task-succeeded"]
POOLS = [
    rare("rabbitmq", "prefork"),
    rare("rabbitmq", "solo"),
    ("redis", "threads"),
    rare("redis", "gevent"),
]


class Scene:
    """A worker, and the events that ``celery.events.Receiver`` gets from it."""

    def __init__(self, url, directory):
        self.app = celery.Celery(broker=url, set_as_current=False)
        self.events, self.messages = [], 0
        self.worker = None
        self._url, self._directory, self._queue = url, directory, queue(unique("q"))

    @contextmanager
    def running(self, pool, wait_s, worker_url=None):
        (self._directory / "theirs.py").write_text(APP)
        (self._directory / "ran").touch()
        self.worker = Worker(
            worker_url or self._url,
            self._directory,
            [self._queue],
            app="theirs",
            include="cyme.tasks",
            env={"BATCH_WAIT_S": f"{wait_s}", "CYME_WORKER": str(self._directory)},
            events=True,
            pool=pool,
        )
        with running(self.worker), self._receiving():
            yield

    @contextmanager
    def _receiving(self):
        is_ready = Event()

        def count(*_):
            self.messages += 1

        def on_ready(_connection, _channel, consumers, **_):
            consumers[0].register_callback(count)

        with self.app.connection() as connection:
            handlers = {"*": self.events.append, "test-ready": lambda _: is_ready.set()}
            receiver = self.app.events.Receiver(connection, handlers=handlers)
            receiver.on_consume_ready = on_ready
            capturing = gevent.spawn(receiver.capture, wakeup=False)
            try:
                with self.app.events.default_dispatcher() as events:
                    eventually(lambda: events.send("test-ready") or is_ready.wait(0.2))
                self.messages = 0
                yield
            finally:
                capturing.kill()

    def run(self, tasks):
        """Send tasks, wait until they have run, and return their ids."""
        ran = self._directory / "ran"
        goal = ran.stat().st_size + tasks
        ids = [self.send("work") for _ in range(tasks)]
        eventually(lambda: ran.stat().st_size >= goal, 60)
        return ids

    def send(self, name):
        return self.app.send_task(name, queue=self._queue.name).id

    def kinds(self, uuid):
        return [each["type"] for each in self.events if each.get("uuid") == uuid]

    def has_all(self, ids):
        return all(self.kinds(uuid) == KINDS for uuid in ids)


@pytest.fixture
def scene(request, broker, tmp_path):
    made = Scene(request.getfixturevalue(f"{broker}_url"), tmp_path)
    yield made
    made.app.close()


def on(*pools):
    def mark(test):
        for each in (*real, pytest.mark.parametrize(("broker", "pool"), pools)):
            test = each(test)
        return test

    return mark


@pytest.mark.rare
@on(*POOLS)
def test_every_event_of_a_busy_worker_arrives_once_and_in_order(scene, pool):
    with scene.running(pool, wait_s=1.0):
        ids = scene.run(300)
        eventually(lambda: scene.has_all(ids))
    assert len(scene.events) == 3 * len(ids)
    if pool in {"solo", "gevent"}:  # each start is sent at once, with the events before it
        assert scene.messages < 1.5 * len(ids)
    else:
        assert scene.messages < 0.3 * len(ids)
    if pool != "threads":  # whose events take their clocks concurrently
        clocks = [each["clock"] for each in scene.events]
        assert clocks == sorted(clocks)


@on(rare("rabbitmq", "prefork"), ("redis", "gevent"))
def test_only_a_busy_worker_waits_and_it_sends_the_rest_as_it_stops(scene, pool):
    with scene.running(pool, NEVER_S):
        lone = scene.run(1)
        eventually(lambda: scene.has_all(lone))
        ids = scene.run(40)
        assert not scene.has_all(ids)
        scene.worker.process.send_signal(signal.SIGTERM)
        eventually(lambda: scene.has_all(ids))


@pytest.mark.rare
@on(("rabbitmq", "solo"), ("redis", "gevent"))
def test_a_task_that_blocks_its_worker_is_seen_to_start(scene, pool):
    with scene.running(pool, NEVER_S):
        ids = scene.run(20)
        blocking = scene.send("spin")
        eventually(lambda: scene.kinds(blocking) == KINDS[:2])
        # A greenlet may end while that start is sent, and its last event then waits.
        assert all(scene.kinds(uuid)[:2] == KINDS[:2] for uuid in ids)


@pytest.mark.rare
@on(("redis", "prefork"))
def test_no_heartbeat_overtakes_the_events_of_tasks(scene, pool):
    with scene.running(pool, NEVER_S):
        ids = scene.run(20)
        scene.app.control.broadcast("beat")
        eventually(lambda: any(each["type"] == "worker-online" for each in scene.events))
        before = [each["type"] for each in scene.events].index("worker-online")
        assert {each["uuid"] for each in scene.events[:before]} == set(ids)


@pytest.mark.rare
@on(("redis", "prefork"))
def test_events_that_wait_outlast_a_lost_connection(scene, pool, redis_url):
    proxy = FreezingProxy(redis_url)
    with ExitStack() as stack:
        proxy.start()
        stack.callback(proxy.stop)
        stack.enter_context(scene.running(pool, NEVER_S, proxy.url))
        ids = scene.run(20)
        eventually(lambda: scene.worker.log.read_text().count(" succeeded in ") == len(ids))
        assert "task-succeeded" not in scene.kinds(ids[-1])
        proxy.cut()
        eventually(lambda: "task-succeeded" in scene.kinds(ids[-1]), 60)
        later = scene.run(20)  # the new connection has batches too
        assert "task-succeeded" not in scene.kinds(later[-1])


def test_a_batch_is_bounded_by_its_events_and_by_their_texts():
    small, large = {"result": None}, {"traceback": "x" * (event_batches.CHARS_MAX // 2)}
    huge = {"exception": "x" * 2 * event_batches.CHARS_MAX}
    assert [len(batch) for batch in batches_of([small] * 250)] == [100, 100, 50]
    assert list(batches_of([large, small, large, large])) == [[large, small, large], [large]]
    assert list(batches_of([small, huge, small])) == [[small], [huge], [small]]
    assert list(batches_of([])) == []
