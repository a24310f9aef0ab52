"""Celery's own receiver gets the events of a real worker, and no trouble with them harms it."""

import signal
from contextlib import ExitStack, contextmanager

import celery
import gevent
import psutil
import pytest
import redis
from gevent.event import Event

from cyme.worker_protocol.outbox import OUTBOX_KEY
from tests.brokers.tasks.ground import Worker, queue, running, unique
from tests.inside.attached.workers import attached_worker
from tests.own_servers import rabbitmq_server, redis_behind_sentinel
from tests.proxy import FreezingProxy
from tests.system.marks import soak
from tests.waiting import eventually

real = [pytest.mark.slow, pytest.mark.rabbitmq, pytest.mark.redis]

#: The worker's limits of time come from the test, so that the machine's speed decides nothing.
APP = """
import os, time
from celery import Celery
from celery.worker.control import control_command
from cyme.inside.worker.outbox import addition

addition.BUSY_WINDOW_S = 3600.0
addition.BATCH_WAIT_S = float(os.environ["BATCH_WAIT_S"])
app = Celery("theirs")
app.conf.update(result_backend="disabled://", worker_prefetch_multiplier=16)

def connection_for_read(url=None, original=app.connection_for_read, **options):
    is_outbox = "cyme_outbox" in (options.get("transport_options") or {})
    return original(os.environ.get("OUTBOX_URL") if is_outbox else url, **options)

app.connection_for_read = connection_for_read

@app.task(name="work")
def work():
    with open("ran", "a") as file:
        file.write(".")

@app.task(name="spin")
def spin():
    while True:
        pass

@app.task(name="hold")
def hold():
    while not os.path.exists("open"):
        time.sleep(0.05)

if os.environ.get("FORGETS_JOBS"):  # as up to Celery 5.5
    from celery.concurrency.asynpool import AsynPool
    AsynPool.flush = lambda pool: (pool._cache.clear(), pool._busy_workers.clear())

@app.task(name="fail")
def fail(size=1):
    work()
    raise ValueError("x" * size if isinstance(size, int) else "")

@control_command()
def beat(state):
    from celery.worker.heartbeat import Heart
    Heart(state.consumer.timer, state.consumer.event_dispatcher).start()
"""

NEVER_S = 3600.0
KINDS = ["task-received", "task-started", "task-succeeded"]
POOLS = [
    soak("rabbitmq", "prefork"),
    soak("rabbitmq", "solo"),
    ("redis", "threads"),
    soak("redis", "gevent"),
]


class Scene:
    """A worker, and the events that ``celery.events.Receiver`` gets from it."""

    def __init__(self, url, directory):
        self.app = celery.Celery(broker=url, set_as_current=False)
        self.events, self.messages = [], 0
        self.worker = None
        self._url, self._directory, self._queue = url, directory, queue(unique("q"))

    @contextmanager
    def running(self, pool, wait_s, worker_url=None, **env):
        (self._directory / "theirs.py").write_text(APP)
        (self._directory / "ran").touch()
        self.worker = Worker(
            worker_url or self._url,
            self._directory,
            [self._queue],
            app="theirs",
            include="cyme.tasks",
            env={
                "BATCH_WAIT_S": f"{wait_s}",
                "CYME_WORKER": str(self._directory),
                "CELERY_RESULT_BACKEND": "disabled://",
                **env,
            },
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

    def send(self, name, *args):
        return self.app.send_task(name, args, queue=self._queue.name).id

    def count_runs(self):
        return (self._directory / "ran").stat().st_size

    def kinds(self, uuid):
        return [each["type"] for each in self.events if each.get("uuid") == uuid]

    def kinds_for_branch(self, uuid):
        events = [each for each in self.events if each.get("uuid") == uuid]
        return [each.get("cyme_type", each["type"]) for each in events]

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


@pytest.mark.soak
@on(*POOLS)
def test_every_event_of_a_busy_worker_arrives_once_and_in_order(scene, pool):
    with scene.running(pool, wait_s=1.0):
        ids = scene.run(300)
        eventually(lambda: scene.has_all(ids))
    assert len(scene.events) == 3 * len(ids)
    if pool == "gevent":  # as in a plain worker, each event has its own routing key
        assert scene.messages == 3 * len(ids)
    else:
        assert scene.messages < 0.3 * len(ids)
    if pool != "threads":  # whose events take their clocks concurrently
        clocks = [each["clock"] for each in scene.events]
        assert clocks == sorted(clocks)


@on(soak("rabbitmq", "prefork"), ("redis", "gevent"))
def test_only_a_busy_worker_waits_and_it_sends_the_rest_as_it_stops(scene, pool):
    with scene.running(pool, NEVER_S):
        lone = scene.run(1)
        eventually(lambda: scene.has_all(lone))
        ids = scene.run(40)
        assert not scene.has_all(ids)
        scene.worker.process.send_signal(signal.SIGTERM)
        eventually(lambda: scene.has_all(ids))


@pytest.mark.soak
@on(("rabbitmq", "solo"), ("redis", "gevent"))
def test_a_task_that_blocks_its_worker_is_seen_to_start(scene, pool):
    with scene.running(pool, wait_s=1.0):
        ids = scene.run(20)
        blocking = scene.send("spin")
        eventually(lambda: scene.kinds(blocking) == KINDS[:2])
        assert all(scene.kinds(uuid)[:2] == KINDS[:2] for uuid in ids)


@pytest.mark.soak
@on(("redis", "prefork"))
def test_no_heartbeat_overtakes_the_events_of_tasks(scene, pool):
    with scene.running(pool, NEVER_S):
        ids = scene.run(20)
        scene.app.control.broadcast("beat")
        eventually(lambda: any(each["type"] == "worker-online" for each in scene.events))
        before = [each["type"] for each in scene.events].index("worker-online")
        assert {each["uuid"] for each in scene.events[:before]} == set(ids)


@pytest.mark.soak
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


@pytest.mark.soak
@on(("rabbitmq", "prefork"))
def test_an_older_pool_reports_a_task_that_outlasts_a_reconnect(
    scene, pool, rabbitmq_url, request, tmp_path
):
    proxy = FreezingProxy(rabbitmq_url)
    proxy.start()
    request.addfinalizer(proxy.stop)
    with scene.running(pool, 0.1, proxy.url, FORGETS_JOBS="1"):
        held = scene.send("hold")
        eventually(lambda: scene.kinds(held) == KINDS[:2])
        proxy.cut()
        eventually(lambda: scene.worker.log.read_text().count("Connected to") == 2, 60)
        (tmp_path / "open").touch()
        eventually(lambda: "task-succeeded" in scene.kinds(held))


@on(("rabbitmq", "prefork"), soak("rabbitmq", "gevent"), soak("redis", "solo"))
def test_tasks_go_on_while_the_way_out_is_frozen_or_cut(scene, pool, request, broker):
    proxy = FreezingProxy(request.getfixturevalue(f"{broker}_url"))
    proxy.start()
    request.addfinalizer(proxy.stop)
    with scene.running(pool, wait_s=0.1, OUTBOX_URL=proxy.url):
        first = scene.run(1)
        eventually(lambda: scene.has_all(first))
        proxy.freeze()
        failed = scene.send("fail", 20_000_000)
        ids = scene.run(100)
        proxy.cut()
        proxy.thaw()
        # The batch that was under way is repeated, with a type that only a branch reads.
        eventually(lambda: all(scene.kinds_for_branch(uuid) == KINDS for uuid in ids), 60)
        eventually(lambda: "task-failed" in scene.kinds_for_branch(failed))


@pytest.mark.soak
@pytest.mark.timeout(1200)
@on(("redis", "prefork"))
def test_a_worker_whose_events_are_refused_grows_little(scene, pool, redis_url, request):
    user = unique("mute")
    with redis.Redis.from_url(redis_url) as server:
        server.execute_command("ACL SETUSER", user, "on", ">secret", "+@all", "-publish")
        request.addfinalizer(lambda: server.acl_deluser(user))
    refusing_url = redis_url.replace("://", f"://{user}:secret@")
    with scene.running(pool, wait_s=0.1, OUTBOX_URL=refusing_url):
        worker = psutil.Process(scene.worker.process.pid)
        scene.run(10)
        before = worker.memory_info().rss
        for _ in range(25):
            scene.run(1_000)
        growth_mib = (worker.memory_info().rss - before) / 2**20
    print(f"The worker has grown by {growth_mib:.1f} MiB.")  # noqa: T201
    assert not scene.events
    assert growth_mib < 10


@pytest.mark.soak
@pytest.mark.slow
@pytest.mark.processes
@pytest.mark.timeout(300)
def test_an_alarm_of_rabbitmq_stops_no_task_and_loses_no_failure(tmp_path):
    with rabbitmq_server(tmp_path) as (url, control):
        scene = Scene(url, tmp_path)
        with scene.running("prefork", wait_s=0.1), scene.app:
            scene.worker.process.send_signal(signal.SIGSTOP)
            # More than fits into the buffers of a socket, and less than the outbox has.
            failed = [scene.send("fail", 100_000) for _ in range(10)]
            for _ in range(3_000):
                scene.send("work")
            control("set_vm_memory_high_watermark", "0.0001")
            eventually(lambda: "memory" in control("eval", "rabbit_alarm:get_alarms()."), 60)
            scene.worker.process.send_signal(signal.SIGCONT)
            eventually(lambda: scene.count_runs() == 3_010, 120)
            assert control("list_connections", "state").count("blocked") <= 4
            control("set_vm_memory_high_watermark", "0.9")
            eventually(lambda: all("task-failed" in scene.kinds(each) for each in failed), 60)
            (stats,) = eventually(scene.app.control.inspect(limit=1, timeout=5).stats).values()
    report = stats[OUTBOX_KEY]
    assert (report["dropped_failures"], report["dropped_copies"]) == (0, 0)
    assert report["dropped_events"] > 0
    assert "has an alarm" in scene.worker.log.read_text()


@pytest.mark.soak
@pytest.mark.slow
@pytest.mark.processes
@pytest.mark.timeout(300)
def test_a_message_that_is_too_large_for_rabbitmq_holds_up_no_other(tmp_path):
    with rabbitmq_server(tmp_path, "{max_message_size,8192}") as (url, _):
        scene = Scene(url, tmp_path)
        with scene.running("prefork", wait_s=1.0), scene.app:
            # The second message fits, and its copy does not, because that has the headers too.
            failed = [scene.send("fail", 20_000), scene.send("fail", "x" * 7_500)]
            failed.append(scene.send("fail"))
            ids = scene.run(200)
            eventually(lambda: scene.has_all(ids), 60)
            assert [scene.kinds(each)[-1] for each in failed] == ["task-failed"] * 3
            (stats,) = eventually(scene.app.control.inspect(limit=1, timeout=5).stats).values()
    assert (stats[OUTBOX_KEY]["dropped_events"], stats[OUTBOX_KEY]["dropped_copies"]) == (0, 1)


def copies_at(url):
    with redis.Redis.from_url(url) as client:
        return client.keys("cyme.failed*")


FAILING = """
import cyme.attach

@app.task(name="fail")
def fail():
    raise ValueError("no answer")
"""


@pytest.mark.soak
def test_a_silent_sentinel_holds_up_no_copy(tmp_path):
    with redis_behind_sentinel(tmp_path) as port:
        first = FreezingProxy(f"sentinel://127.0.0.1:{port}")
        first.start()
        _, master = redis.Sentinel([("127.0.0.1", port)]).discover_master("mymaster")
        options = {"master_name": "mymaster", "sentinel_kwargs": {"socket_timeout": None}}
        code = f"{FAILING}app.conf.broker_transport_options = {options}"
        url = f"{first.url};sentinel://127.0.0.1:{port}"
        with attached_worker(url, tmp_path, code=code) as worker:
            first.freeze()
            worker.url = f"redis://127.0.0.1:{master}"
            worker.send("fail")
            eventually(lambda: copies_at(worker.url), 20)
        first.stop()
