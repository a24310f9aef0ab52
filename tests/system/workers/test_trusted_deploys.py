"""Good and broken deploys of a shop, with every feature on that a deploy could get wrong.

Three branches run three groups of workers with different pools from behind a link. The app has
``preload``, ``max_memory``, a limit, a schedule and the scaler. Some deploys lose their driver, and
some their broker.
"""

import itertools
import json
import re
import threading
import time
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest
import redis
from celery import Celery
from kombu.exceptions import OperationalError

from cyme import Client
from cyme.client import ReleaseFailed
from tests import own_servers
from tests.system.clusters import know_each_other, show, together
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.redis]

SHOP = """
import json, os, time
from celery import Celery, signals
app = Celery("shop", broker={url!r})
app.conf.task_default_queue = "mails"
app.conf.task_routes = {{"report": {{"queue": "reports"}}, "hook": {{"queue": "hooks"}}}}
kept = []

def note(key):
    with open({ledger!r}, "a") as ledger:
        ledger.write(json.dumps([key, {version!r}]) + "\\n")

@app.task(name="mail")
def mail(key, user):
    note(key)

@app.task(name="report")
def report(key):
    note(key)
    {report}

@app.task(name="hook")
def hook(key):
    note(key)
    {hook}

@app.task(name="selftest")
def selftest():
    time.sleep(1)

app.task(name="note")(note)
{more}
"""
GOOD = {"report": "pass", "hook": "pass", "more": ""}

#: How each kind of broken release differs from a good one, and what its reason must contain.
BROKEN = {
    "failing reports": ({"report": "{}['total']"}, "KeyError"),
    "a leak": ({"hook": "kept.append(os.urandom(40 << 20))"}, "max_memory"),
    "another serializer": ({"more": "app.conf.accept_content = ['msgpack']"}, ""),
    "a crash at the start": (
        {"more": "signals.worker_ready.connect(lambda **_: os._exit(3), weak=False)"},
        "failed on",
    ),
    "hanging reports": (
        {"report": "while not os.path.exists(__file__ + '.end'): time.sleep(1)"},
        "hangs|slots are busy with report",
    ),
}
#: The queue, the pool and the branch of each instance.
INSTANCES = {
    "mails1": ("mails", "prefork", 0),
    "mails2": ("mails", "prefork", 1),
    "reports1": ("reports", "threads", 2),
    "hooks1": ("hooks", "gevent", 0),
}


class Shop:
    def __init__(self, directory, stack):
        self.directory, self.port = directory, own_servers.free_port()
        self.url, self.ledger = f"redis://127.0.0.1:{self.port}/0", directory / "ledger"
        self.sent, self.is_over, self.versions = {}, threading.Event(), itertools.count(1)
        self.broker = stack.enter_context(ExitStack())
        self.start_broker()
        self.branches = stack.enter_context(together(b1=(), b2=(), b3=()))
        self.celery = stack.enter_context(Celery(broker=self.url, set_as_current=False))
        self.ledger.touch()
        self.good = self.link()
        self._create()
        self.sender = threading.Thread(target=self._send, daemon=True)
        self.sender.start()
        stack.callback(self.is_over.set)
        eventually(lambda: len(self.notes()) > 30, 60)

    def start_broker(self):
        durable = ("--appendonly", "yes", "--appendfsync", "always")
        self.broker.enter_context(
            own_servers.redis_server(self.directory, *durable, port=self.port)
        )
        eventually(lambda: own_servers.answers(redis.Redis(port=self.port)), 30)

    def app(self, branch=None):
        branch = branch or self.branches[0]
        return Client(branch.url, token=branch.admin_token).apps.get("shop")

    def _create(self):
        first, workdir = self.branches[0], str(self.directory / "current")
        first.put("/shop/", celery_app="shop", workdir=workdir, preload=True, max_memory="300MiB")
        for name, (queue, pool, branch) in INSTANCES.items():
            first.put(f"/shop/queues/{queue}/")
            where = {"branch": self.branches[branch].name, "max_concurrency": 2}
            first.put(f"/shop/instances/{name}/", queues=queue, pool=pool, **where)
        for name in INSTANCES:
            first.running("shop", name, 120)
        app = self.app()
        app.limits.add("mail", at_once=1, per="user")
        app.schedules.add("tick", "note", ["tick"], every=2)
        app.scaling.set(min=1, max=6, wait_under=20)

    def link(self, **changes):
        version = f"v{next(self.versions)}"
        (self.directory / version).mkdir()
        parts = {"url": self.url, "ledger": str(self.ledger), "version": version}
        (self.directory / version / "shop.py").write_text(SHOP.format(**GOOD | parts | changes))
        (self.directory / "next").symlink_to(version)
        (self.directory / "next").replace(self.directory / "current")
        return version

    def _send(self):
        tasks = itertools.cycle(
            [("mail", "mails"), ("hook", "hooks")] * 2 + [("report", "reports")]
        )
        for number, (name, queue) in enumerate(tasks):
            if self.is_over.wait(0.15):
                return
            arguments = [number, number % 3] if name == "mail" else [number]
            with suppress(OperationalError, redis.RedisError):
                self.sent[number] = self.celery.send_task(
                    name, arguments, queue=queue, retry=False
                ).id

    def notes(self):
        return [tuple(json.loads(line)) for line in self.ledger.read_text().split("\n")[:-1]]

    def deploy(self, kind, fault):
        """Deploy a kind of code, and check the verdict."""
        changes, cause = BROKEN.get(kind, ({}, ""))
        version, began = self.link(**changes), time.monotonic()
        release = self.app().releases.add(gate="selftest", watch=8, at_a_time="50%")
        if fault:
            eventually(lambda: release.refresh().state != "checking", 120)
        if fault == "driver":
            driver = next(each for each in self.branches if each.name == release.info.driver)
            driver.kill()
            driver.start()
            know_each_other(self.branches, 60)
        if fault == "broker":
            self.broker.close()
            self.start_broker()
        with suppress(ReleaseFailed):
            release.wait(300)
        show(
            f"{version}, {kind or 'good'}, {fault or 'no fault'}: {release.reason}",
            time.monotonic() - began,
        )
        (self.directory / version / "shop.py.end").touch()
        assert (release.state == "done") == (kind is None), release.reason
        assert re.search(cause, release.reason)
        self.good = self.good if kind else version
        self.check_versions(version)

    def check_versions(self, after):
        """Check that each worker, and the schedule, run the code that Cyme names."""
        (code,) = {each["workdir"] for each in self.app().application()["deployed"]}
        assert Path(code).name == self.good
        for name in self.app().instances:
            self.celery.send_task("note", [f"{after} {name}"], queue=f"dq.{name}")
        known = len(self.notes())

        def versions():
            notes = self.notes()
            keys = {f"{after} {name}" for name in self.app().instances}
            found = {key: version for key, version in notes if key in keys}
            ticks = {version for key, version in notes[known:] if key == "tick"}
            return ticks and keys == found.keys() and {*found.values(), *ticks}

        assert eventually(versions, 90) == {self.good}

    def lost(self):
        """Return the tasks that have not run, and whose failure Cyme does not show either."""
        ran = {key for key, _ in self.notes()}
        answers = {
            key: self.branches[0].ask("GET", f"/cluster/tasks/{uuid}/")
            for key, uuid in self.sent.items()
            if key not in ran
        }
        return {
            key: each.json
            for key, each in answers.items()
            if each.status != 200 or each.json["state"] != "FAILURE"
        }

    def end(self):
        self.is_over.set()
        self.sender.join()
        with suppress(AssertionError):  # the next line names the tasks
            eventually(lambda: not self.lost(), 60)
        assert self.lost() == {}
        show("tasks", len(self.sent), "sent")


@pytest.fixture
def shop(tmp_path):
    with ExitStack() as stack:
        yield Shop(tmp_path, stack)


@pytest.mark.soak
@pytest.mark.timeout(3600)
def test_a_good_deploy_and_each_kind_of_broken_one_get_the_right_verdict(shop):
    shop.deploy(None, "broker")
    shop.deploy("failing reports", None)
    shop.deploy(None, None)
    shop.deploy("a leak", None)
    shop.deploy(None, None)
    shop.deploy("another serializer", None)
    shop.deploy(None, "driver")
    shop.deploy("a crash at the start", None)
    shop.deploy(None, None)
    shop.deploy("hanging reports", "broker")
    shop.end()
