"""``cyme watch`` judges the releases that the test, as the platform, rolls out."""

import random
import threading
from contextlib import ExitStack, contextmanager

import pytest

from cyme.client import Client
from tests.brokers.tasks.ground import celery_app, unique
from tests.inside.attached.workers import attached_worker
from tests.system.interfaces.test_attached_rules import Watch
from tests.waiting import eventually

pytestmark = [pytest.mark.rare, pytest.mark.timeout(600)]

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
    stop(broken)
    history = [("v1", "unknown"), ("shop/v2", "good"), ("raises", "failed"), ("shop/v2", "good")]
    eventually(lambda: platform.releases() == history, 60)
