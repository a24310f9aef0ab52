"""``cyme watch`` judges the releases that the test, as the platform, rolls out."""

import os
import random
import signal
import threading
import time
from contextlib import ExitStack, contextmanager
from functools import partial
from urllib.parse import urlsplit

import pytest

from cyme.client import Client
from tests.brokers.tasks.ground import celery_app, unique
from tests.inside.attached.workers import attached_worker
from tests.system.interfaces.test_attached_rules import Watch
from tests.system.marks import RABBITMQ, REDIS, only_on
from tests.system.proxy import proxy_to
from tests.waiting import eventually

pytestmark = [pytest.mark.soak, pytest.mark.timeout(600)]

SHOP = """
import random
import cyme.attach

FAULT = os.environ["CYME_RELEASE"]

@app.task(name="flaky")
def flaky():
    if random.random() < 0.15:
        raise ValueError("the card was declined")

@app.task(name="renamed" if FAULT == "renames" else "pay")
def pay():
    if FAULT == "raises":
        raise KeyError("currency")
    if FAULT == "hangs":
        time.sleep(600)
    if FAULT == "crashes":
        os.killpg(0, 9)
"""


class Platform:
    def __init__(self, watch, url, room, stack):
        self.watch, self.url, self.queue = watch, url, unique("q")
        self._room, self._stack = room, stack

    def start(self, release, *options):
        options = "-Q", self.queue, "-c", "2", "--without-gossip", *options
        worker = attached_worker(self.url, self._room, *options, code=SHOP, CYME_RELEASE=release)
        return self._stack.enter_context(worker)

    def wait(self, release, *options, code=0):
        ran = self.watch.cyme("wait", "release", release, "-a", "watched", *options, code=code)
        return " ".join(ran.err.split())

    def verdict(self, release, timeout_s=200):
        with Client(self.watch.branch.url) as client:
            answer = client.apps.of("watched").releases.verdict(release, timeout_s=timeout_s)
        return f"{answer['verdict']}: {answer['reason']}"

    def releases(self):
        rows = sorted(self.watch.rows("releases"), key=lambda each: each["number"])
        return [(each["label"], each["verdict"]) for each in rows]


def stop(worker):
    worker.process.terminate()
    worker.process.wait(60)


@contextmanager
def traffic(url, queue):
    is_over = threading.Event()

    def send():
        with celery_app(url) as app:
            while not is_over.wait(0.06):
                # RabbitMQ deals tasks out in turn, so a fixed order may keep one from a worker.
                name = random.choice(["flaky", "flaky", "pay"])
                app.send_task(name, queue=queue, ignore_result=True)

    thread = threading.Thread(target=send)
    thread.start()
    try:
        yield
    finally:
        is_over.set()
        thread.join()


@pytest.fixture
def platform(start_branch, room, empty_broker_url):
    """A platform whose worker ``first`` has run v1 for some time."""
    watch = Watch(start_branch, empty_broker_url, "one")
    with ExitStack() as stack:
        platform = Platform(watch, empty_broker_url, room, stack)
        platform.first = platform.start("v1")
        with traffic(platform.url, platform.queue):
            eventually(lambda: platform.first.log.count("raised unexpected") >= 10, 90)
            yield platform


@only_on(REDIS, "empty_broker_url")
def test_a_good_release_passes_and_a_broken_one_fails(platform):
    assert "first release" in platform.wait("v1", code=8)
    assert "the workers run v1" in platform.wait("shop/v2", "--wait-timeout", "1", code=3)
    platform.start("shop/v2", "--without-heartbeat")
    stop(platform.first)
    assert platform.verdict("shop/v2").startswith("good")
    assert "is good" in platform.wait("shop/v2")

    platform.start("shop/v2")
    broken = platform.start("raises")
    assert platform.verdict("raises").startswith("failed: pay raised KeyError('currency')")
    assert "stay with the platform" in platform.wait("raises", code=1)
    cyme = platform.watch.cyme
    why = " ".join(cyme("why", "-a", "watched", code=1).out.split())
    assert "release 3 (raises)" in why
    assert "stay with the platform" in why
    origins = {each["exception"]: each["new_in_label"] for each in platform.watch.rows("failures")}
    assert origins == {"KeyError": "raises", "ValueError": None}
    assert "shop/v2" in cyme("get", "releases").out
    for command in ("deploy", "rollback"):
        assert "stay with the platform" in cyme(command, "watched", code=5).err
    platform.start("shop/v2")
    stop(broken)
    history = [("v1", "unknown"), ("shop/v2", "good"), ("raises", "failed"), ("shop/v2", "good")]
    eventually(lambda: platform.releases() == history, 60)


@only_on(RABBITMQ, "empty_broker_url")
def test_each_kind_of_fault_fails_its_release(platform):
    worker = platform.start("renames")
    assert "failed: pay raised NotRegistered" in platform.verdict("renames")
    stop(worker)
    worker = platform.start("hangs")
    assert "(hangs) hangs in pay" in platform.verdict("hangs")
    os.killpg(worker.process.pid, signal.SIGKILL)
    for _ in range(3):
        platform.start("crashes", "-n", "pod@test").process.wait(60)
    assert "pod@test ended without a shutdown" in platform.verdict("crashes")
    assert platform.releases()[-1] == ("crashes", "failed")


@only_on(REDIS, "empty_broker_url")
def test_a_trial_outlasts_its_watch(platform, start_branch):
    platform.start("v2")
    eventually(lambda: not platform.verdict("v2", 0).startswith("absent"), 60)
    platform.watch.branch.stop()
    stop(platform.first)
    platform.watch.branch.start()
    assert platform.verdict("v2").startswith("good")
    assert platform.releases() == [("v1", "unknown"), ("v2", "good")]

    platform.watch.branch.stop()
    platform.start("raises")
    platform.watch = Watch(start_branch, platform.url, "empty")
    assert platform.verdict("raises").startswith("failed")
    assert platform.releases() == [("v2", "unknown"), ("raises", "failed")]


@only_on(RABBITMQ, "empty_broker_url")
def test_good_releases_pass_beside_a_task_that_fails_now_and_then(platform):
    old = platform.first
    for number in (2, 3):
        new = platform.start(f"v{number}")
        if number % 2:  # otherwise it is a canary
            stop(old)
        assert platform.verdict(f"v{number}").startswith("good")
        stop(old)
        old = new
    assert len(platform.releases()) == 3


@pytest.mark.parametrize(
    ("empty_broker_url", "fault", "length_s", "release", "verdict"),
    [
        pytest.param("redis", "hang", 50, "v2", "good", marks=pytest.mark.redis),
        pytest.param("rabbitmq", "cut", 3, "raises", "failed: pay", marks=pytest.mark.rabbitmq),
    ],
    indirect=["empty_broker_url"],
)
def test_an_outage_of_the_broker_decides_no_trial(
    start_branch, room, empty_broker_url, *, fault, length_s, release, verdict
):
    address = urlsplit(empty_broker_url)
    with ExitStack() as stack:
        proxies = [stack.enter_context(proxy_to(address.hostname, address.port)) for _ in range(2)]
        urls = [empty_broker_url.replace(f":{address.port}", f":{it.port}") for it in proxies]
        in_real_time = partial(start_branch, timer_factor=1)  # or the trial may end too soon
        platform = Platform(Watch(in_real_time, urls[0], "one"), urls[1], room, stack)
        first = platform.start("v1")
        with traffic(empty_broker_url, platform.queue):
            eventually(lambda: first.log.count("raised unexpected") >= 10, 90)
        platform.start(release)
        platform.start(release)
        eventually(lambda: sum(bool(it["queues"]) for it in platform.watch.rows("unmanaged")) == 3)
        eventually(lambda: platform.verdict(release, 0).startswith("pending"))
        for each in proxies:
            getattr(each, fault)()
        time.sleep(length_s)
        proxies[0].mend()
        time.sleep(25)  # Celery's pauses grow, so the workers may reconnect this much later
        proxies[1].mend()
        with traffic(empty_broker_url, platform.queue):
            assert platform.verdict(release).startswith(verdict)
        assert "without a shutdown" not in str(platform.watch.rows("releases"))
