"""Releases on real workers of two branches, while tasks flow."""

import os
import signal
import threading
from pathlib import Path

import pytest
from celery import Celery

from cyme import Client
from cyme.client import ReleaseFailed
from tests.system.clusters import together
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.redis, pytest.mark.timeout(300)]

SHOP = """
import time
from celery import Celery
app = Celery("shop", broker={url!r}, backend={url!r})
app.conf.task_default_queue = {queue!r}
app.conf.broker_transport_options = {{"global_keyprefix": {queue!r}}}

@app.task(name="charge", ignore_result=True)
def charge():
    {charge}

@app.task(name="selftest")
def selftest():
    {selftest}

{more}
"""
RECEIPT = """
@app.task(name="receipt", ignore_result=True)
def receipt():
    print(file=open("receipts", "a"))
"""
NAMES = ("w1", "w2", "w3")


class Shop:
    """Three workers of an application, and a program that sends them ten tasks a second."""

    def __init__(self, branches, directory, url):
        self.branches, self.directory, self.url = branches, directory, url
        self.queue, self.is_over = f"orders-{os.urandom(4).hex()}", threading.Event()

    def write(self, name, charge="pass", selftest="pass", more=""):
        (self.directory / name).mkdir(exist_ok=True)
        parts = {"charge": charge, "selftest": selftest, "more": more}
        code = SHOP.format(url=self.url, queue=self.queue, **parts)
        (self.directory / name / "shop.py").write_text(code)
        return str(self.directory / name)

    def link(self, name):
        (self.directory / "next").symlink_to(self.directory / name)
        return str((self.directory / "next").replace(self.directory / "current"))

    def app_at(self, branch):
        return Client(branch.url, token=branch.admin_token).apps.get("shop")

    def start(self, workdir, names=NAMES):
        first = self.branches[0]
        first.put("/shop/", celery_app="shop", workdir=workdir, pool="threads", max_concurrency=2)
        for number, name in enumerate(names):
            first.put(f"/shop/instances/{name}/", branch=self.branches[number % 2].name)
        for name in names:
            first.running("shop", name)
        threading.Thread(target=self._send, daemon=True).start()
        eventually(lambda: len(first.get("/cluster/tasks/?app=shop&state=SUCCESS")) > 20, 60)
        return self.app_at(first)

    def _send(self):
        with Celery(broker=self.url, set_as_current=False) as celery:
            celery.conf.broker_transport_options = {"global_keyprefix": self.queue}
            while not self.is_over.wait(0.1):
                celery.send_task("charge", queue=self.queue)

    def pids(self):
        owners = [self.branches[number % 2] for number in range(len(NAMES))]
        return [
            each.running("shop", name)["pids"][0] for each, name in zip(owners, NAMES, strict=True)
        ]

    def places(self):
        return [Path(f"/proc/{pid}/cwd").resolve().name for pid in self.pids()]


@pytest.fixture
def shop(tmp_path, redis_url):
    with together(branch1=(), branch2=()) as branches:
        shop = Shop(branches, tmp_path, redis_url)
        yield shop
        shop.is_over.set()


@pytest.mark.long
@pytest.mark.feature("deploys", "releases")
def test_good_code_reaches_all_workers_and_bad_code_only_the_first(shop):
    app = shop.start(shop.write("41"))
    sends_new_task = 'receipt.delay(); print(file=open("charges", "a"))'
    workdir = shop.write("42", charge=sends_new_task, more=RECEIPT)
    good = app.releases.add(workdir=workdir, gate="selftest", at_a_time="all").wait(90)
    assert "passed the gate selftest" in good.reason
    charges, receipts = (Path(workdir, each) for each in ("charges", "receipts"))
    eventually(lambda: charges.read_text() == receipts.read_text(), 30)
    assert not shop.branches[0].get("/cluster/tasks/?app=shop&state=FAILURE")
    assert (shop.places(), app.refresh().workdir) == (["42"] * 3, str(shop.directory / "42"))

    pids = shop.pids()
    bad = app.releases.add(workdir=shop.write("43", charge="{}['currency']", more=RECEIPT))
    with pytest.raises(ReleaseFailed, match=r"^charge raised .*'currency'.* of release 2"):
        bad.wait(60)
    assert (bad.state, shop.places()) == ("reverted", ["42"] * 3)
    assert len(set(pids) & set(shop.pids())) == 2

    app.update(workdir=str(shop.directory / "43"))
    assert app.workdir.endswith("43"), "a change of the app reads back at once"
    with pytest.raises(ReleaseFailed, match="'currency'"):
        app.releases.get(3).wait(60)
    assert (shop.places(), app.refresh().workdir) == (["42"] * 3, str(shop.directory / "42"))

    app.releases.rollback(1).wait(60)
    assert shop.places() == ["41"] * 3


@pytest.mark.soak
def test_code_that_is_too_slow_for_the_traffic_goes_back_although_no_task_fails(shop):
    app = shop.start(shop.write("41"), ["w1"])
    slow = app.releases.add(workdir=shop.write("42", charge="time.sleep(4)"), watch=30)
    with pytest.raises(ReleaseFailed, match="That began with release 1"):
        slow.wait(150)
    assert (slow.state, app.refresh().workdir) == ("reverted", str(shop.directory / "41"))


@pytest.mark.soak
def test_workers_keep_their_directory_when_a_link_moves_and_the_driver_dies(shop):
    shop.write("41")
    app = shop.start(shop.link("41"))
    shop.write("42", selftest="raise ValueError('no database')")
    shop.link("42")
    rejected = app.releases.add(gate="selftest")
    assert f"runs the code in {shop.directory / '41'} again" in rejected.way_back
    eventually(lambda: rejected.refresh().state != "checking", 60)
    driver, other = sorted(shop.branches, key=lambda each: each.name != rejected.info.driver)
    driver.kill()
    with pytest.raises(ReleaseFailed, match=r"failed the gate selftest on w\d: .*no database"):
        shop.app_at(other).releases.get(1).wait(90)
    driver.start()
    app = shop.app_at(other)
    assert shop.places() == ["41"] * 3

    pid = shop.pids()[0]
    os.kill(pid, signal.SIGKILL)
    eventually(lambda: shop.pids()[0] != pid, 60)
    assert shop.places() == ["41"] * 3, "the link still leads to the rejected code"

    shop.write("43")
    shop.link("43")
    app.releases.add(watch=1).wait(90)
    assert shop.places() == ["43"] * 3
    app.releases.rollback().wait(90)
    assert shop.places() == ["41"] * 3
