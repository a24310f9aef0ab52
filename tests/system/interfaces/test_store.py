"""Watches that are killed and lose their disks, while their store restarts and tasks run."""

import random
import shutil
import sys
import time
from datetime import datetime
from functools import partial
from urllib.parse import urlencode

import gevent
import psycopg
import pytest
from celery import Celery

from cyme.base.text.urls import secrets_in
from tests.own_servers import postgres_server
from tests.system.command import Cyme
from tests.system.interfaces.test_watch import plain_worker
from tests.system.marks import soak
from tests.waiting import eventually

pytestmark = [pytest.mark.postgres, pytest.mark.redis, pytest.mark.long]

#: A kill may lose the tasks of this many seconds.
LOST_S = 4.0

SHOP = """
import time
from celery import Celery

app = Celery("shop")

@app.task(name="pay", bind=True)
def pay(self):
    with open("ledger", "a") as ledger:
        print(self.request.id, time.time(), file=ledger)
"""


def send_for_ever(url):
    with Celery(broker=url) as app:
        while True:
            app.send_task("pay", queue="orders")
            gevent.sleep(0.05)


def listed(watch):
    tasks = []
    path = "/cluster/tasks/?" + urlencode({"limit": 500})
    while path:
        reply = watch.ask("GET", path)
        tasks += reply.json
        path = reply.headers.get("link", "<>").partition(">")[0][1:]
    return tasks


def missing(watch):
    def seconds(moment):
        return datetime.fromisoformat(moment).timestamp()

    periods = watch.member("/cluster/tasks/missing/", "missing_periods")
    return [(seconds(it["since"]), seconds(it["until"]), it["reason"]) for it in periods]


def outage(database, watch):
    """Restart the database, and revoke a token while it is away."""
    cyme = partial(Cyme(), "--url", watch.url)
    token = cyme("token", "create", "ann", "--role", "viewer").out.strip()
    cures = watch.log.read_text().count("the store works again")
    database.stop("immediate")
    refusal = cyme("token", "revoke", "ann", "--yes", code=8)
    assert "its store lacks the revocation" in refusal.err
    assert status_with(watch, token) == 401
    database.start()
    eventually(lambda: watch.log.read_text().count("the store works again") > cures)
    return token


def outside(periods, moments):
    return [at for at in moments if not any(it[0] <= at <= it[1] for it in periods)]


def status_with(watch, token):
    return watch.ask("GET", "/watched/", headers={"Authorization": f"Bearer {token}"}).status


@pytest.mark.timeout(900)
@pytest.mark.parametrize(("kills", "restarts"), [(2, 1), soak(20, 5)])
def test_only_the_last_seconds_before_a_kill_are_lost(
    start_branch, room, redis_url, monkeypatch, kills, restarts
):
    with postgres_server() as database, plain_worker(room, redis_url, SHOP, ("-c", "1", "-E")):

        def start():
            shutil.rmtree(room / "branch1", ignore_errors=True)
            (room / "branch1.log").write_text("")
            options = ("--watch", "--broker", redis_url, "--store", database.url)
            watch = start_branch(*options, python=sys.executable)
            eventually(lambda: "listening to the events" in watch.log.read_text())
            return watch

        watch = start()
        admin = watch.admin_token
        monkeypatch.setenv("CYME_TOKEN", admin)
        eventually(lambda: watch.get("/cluster/unmanaged-workers/"), 90)
        sender = gevent.spawn(send_for_ever, redis_url)
        gaps, revoked = [], []
        try:
            for number in range(1, kills + 1):
                if number % (kills // restarts) == 0:
                    revoked.append(outage(database, watch))
                time.sleep(random.uniform(LOST_S, 2 * LOST_S))
                killed_at = time.time()
                watch.kill()
                watch = start()
                gaps.append((killed_at - LOST_S, time.time()))
                eventually(lambda: "history is loaded" in watch.log.read_text())  # noqa: B023
                # A second watch starts its parts again, and does not listen meanwhile.
                if "cannot write its store yet" in watch.log.read_text():
                    gaps.append((gaps[-1][1], time.time() + 1))
        finally:
            sender.kill()
        time.sleep(LOST_S + 1)
        tasks, periods = listed(watch), missing(watch)
        with psycopg.connect(database.url) as db:
            in_view = {uuid for (uuid,) in db.execute("SELECT id FROM cyme.tasks")}
            files = b"".join(it for (it,) in db.execute("SELECT content FROM cyme.stored_files"))
        assert not [it for it in (admin, *revoked, *secrets_in(redis_url)) if it.encode() in files]
        assert [status_with(watch, it) for it in (admin, *revoked)] == [200] + [401] * restarts

    ledger = dict(line.split() for line in (room / "ledger").read_text().splitlines())
    uuids = [each["uuid"] for each in tasks]
    assert sorted(uuids) == sorted(in_view)
    assert in_view <= ledger.keys()
    ended = {each["uuid"] for each in tasks if each["state"] == "SUCCESS"}
    lost = [float(at) for uuid, at in ledger.items() if uuid not in ended]
    assert len(ended) > 10 * kills
    assert not outside(gaps, lost)
    assert not outside(periods, lost)
    assert watch.member("/cluster/tasks/count/?state=SUCCESS", "count") == len(ended)
