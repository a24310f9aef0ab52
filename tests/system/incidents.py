"""A branch with real workers, in which a test causes an incident and follows the advice."""

import shlex
import time
from contextlib import contextmanager, nullcontext

import pytest
from celery import Celery, chain

from cyme.watching.diagnosis.rules.findings import MANY_FAILURES
from tests.system.by_hand import started_by_hand
from tests.system.command import Cyme
from tests.waiting import eventually

APPLICATION = """
import os, resource, socket, time
from celery import Celery
from celery.exceptions import Reject

app = Celery("clinic")
kept = []

@app.task(name="nap")
def nap(seconds=0, tenant=""):
    time.sleep(seconds)

@app.task(name="mail")
def mail():
    if os.environ.get("BAD_RELEASE"):
        import missing_module
    if os.path.exists("outage"):
        raise ValueError("the provider refuses")

@app.task(name="fetch")
def fetch(hangs=False):
    ours, theirs = socket.socketpair()
    if hangs:
        ours.makefile().readline()

@app.task(name="requeue", acks_late=True)
def requeue():
    time.sleep(0.2)
    raise Reject(requeue=True)

@app.task(name="export")
def export(leaks=False):
    if leaks:
        resource.setrlimit(resource.RLIMIT_NOFILE, (100, 100))
    while leaks:
        kept.append(open(os.devnull))
    open(os.devnull).close()
"""

#: The slowest findings need a minute and a half.
FINDING_S = 180


class Incident:
    """The app ``shop``. ``traffic`` is called before each diagnosis, also after the cure."""

    def __init__(self, branch, url, room):
        self.branch = branch
        self.room = room
        self.sender = Celery(broker=url, set_as_current=False)
        self.traffic = lambda: None
        self.write()

    def write(self, more=""):
        (self.room / "clinic.py").write_text(APPLICATION + more)

    def run(self, line):
        for command in line.split(" && "):
            program, *words = shlex.split(command)
            assert program == "cyme"
            Cyme()(*words)

    def start(self, **settings):
        settings = {"pool": "threads", "max_concurrency": 1} | settings
        self.branch.put("/shop/", celery_app="clinic", workdir=str(self.room), **settings)
        self.branch.put("/shop/instances/w1/")
        self.branch.running("shop", "w1")

    def send(self, name, *arguments, times=1, **options):
        for _ in range(times):
            self.sender.send_task(name, arguments, ignore_result=True, **options)

    def keep_sending(self, name, *arguments, per_s):
        began = time.monotonic()
        sent = 0

        def send_due():
            nonlocal sent
            due = int(per_s * (time.monotonic() - began))
            self.send(name, *arguments, times=due - sent)
            sent = due

        self.traffic = send_due

    def wait_for(self, count, state="SUCCESS"):
        path = f"/cluster/tasks/?state={state}&limit={count}"
        eventually(lambda: len(self.branch.get(path)) >= count, FINDING_S)

    def diagnosis_with(self, holds):
        latest = {}

        def look():
            self.traffic()
            latest.update(self.branch.get("/cluster/why/"))
            return holds(latest)

        try:
            eventually(look, FINDING_S)
        except AssertionError as exc:
            exc.add_note(f"The last diagnosis: {latest}")
            raise
        return latest

    def first_finding(self, action):
        """Wait until the first finding has a remedy with this action."""

        def advises(diagnosis):
            remedies = (each["remedy"] for each in diagnosis["findings"][:1])
            return any(each and each["action"] == action for each in remedies)

        return self.diagnosis_with(advises)["findings"][0]

    def wait_until_well(self):
        self.diagnosis_with(lambda it: it["is_whole"] and not it["findings"])


def stopped_worker(shop):
    shop.start()
    shop.run("cyme stop w1 --wait")
    shop.send("nap")


def used_up_descriptors(shop):
    shop.start(pool="prefork")
    shop.send("export", times=30)
    shop.send("export", True)
    shop.keep_sending("export", per_s=2)


def hung_task(shop, pool="prefork"):
    shop.start(pool=pool)
    shop.send("fetch", times=10)
    shop.send("fetch", True)
    shop.send("nap", times=10)


def hung_thread(shop):
    hung_task(shop, pool="threads")


def old_code(shop):
    shop.start()
    shop.run("cyme scale shop 2 --wait")
    shop.write("@app.task(name='new')\ndef new(): pass")
    shop.send("new")


def busy_slots(shop):
    shop.start(stop_timeout=1, extra_config="worker_prefetch_multiplier=1 task_acks_late=True")
    shop.send("nap", 3600)
    shop.keep_sending("mail", per_s=2)


def busy_slots_at_the_maximum(shop):
    busy_slots(shop)
    shop.run("cyme scale shop --max 1 --wait-under 5s")


def low_limit(shop, options="--at-once 1"):
    shop.start(max_concurrency=4)
    shop.run(f"cyme limit nap -a shop {options}")
    shop.keep_sending("nap", 1, "acme", per_s=1.8)


def low_total(shop):
    low_limit(shop, "--at-once 4 --per tenant --total 1")


def low_rate(shop):
    low_limit(shop, "--rate 10/m")


def stopped_beat(shop):
    shop.write("app.conf.beat_schedule = {'mail': {'task': 'mail', 'schedule': 2}}")
    shop.start()
    shop.send("mail", times=3)


def paused_queue(shop):
    shop.start()
    shop.run("cyme create queue late -a shop && cyme pause late -a shop")
    shop.run("cyme create consumer w1 late")
    shop.send("nap", queue="late")


def unread_queue(shop):
    shop.start()
    shop.run("cyme create queue late -a shop")
    shop.send("nap", queue="late")


def undeclared_queue(shop):
    shop.start()
    shop.send("nap", queue="late")


def unread_queue_of_a_watch(shop):
    shop.diagnosis_with(lambda it: it["basis"]["workers"])
    shop.send("work", "done", queue="late")


def requeued_task(shop):
    shop.start()
    shop.send("requeue")


def past_outage(shop):
    shop.start()
    (shop.room / "outage").touch()
    shop.send("mail", times=MANY_FAILURES)
    shop.wait_for(MANY_FAILURES, "FAILURE")
    (shop.room / "outage").unlink()
    shop.send("mail", times=20)


def bad_release(shop):
    shop.start()
    shop.send("mail", times=30)
    shop.wait_for(30)
    shop.run("cyme deploy shop env.BAD_RELEASE=1 --watch 1")
    shop.keep_sending("mail", per_s=2)


def broken_chain(shop):
    shop.start()
    (shop.room / "outage").touch()
    steps = (shop.sender.signature(name, immutable=True) for name in ("mail", "nap"))
    chain(*steps, app=shop.sender).apply_async()
    shop.wait_for(1, "FAILURE")
    (shop.room / "outage").unlink()


#: For each action that cures, an incident in which Cyme advises it.
INCIDENTS = {
    "start": stopped_worker,
    "restart": used_up_descriptors,
    "restart-now": hung_thread,
    "restart-app": old_code,
    "scale": busy_slots,
    "scale-max": busy_slots_at_the_maximum,
    "limit-at-once": low_limit,
    "limit-total": low_total,
    "limit-rate": low_rate,
    "take-over": stopped_beat,
    "resume": paused_queue,
    "consume": unread_queue,
    "declare-and-consume": undeclared_queue,
    "add-consumer": unread_queue_of_a_watch,
    "cancel": requeued_task,
    "terminate": hung_task,
    "retry": past_outage,
    "rollback": bad_release,
    "continue": broken_chain,
}


@contextmanager
def incident_of(action, start_branch, url, room):
    """Cause the incident that an action cures."""
    is_watched = action == "add-consumer"
    branch = start_branch("--broker", url, *(["--watch"] if is_watched else []))
    shop = Incident(branch, url, room)
    worker = started_by_hand(room, url) if is_watched else nullcontext()
    with pytest.MonkeyPatch.context() as patch, shop.sender, worker:
        patch.setenv("CYME_URL", branch.url)
        patch.setenv("CYME_TOKEN", branch.admin_token)
        INCIDENTS[action](shop)
        yield shop
