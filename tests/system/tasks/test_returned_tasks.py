"""A branch returns the tasks of its dead workers on Redis, and only those."""

import json
import os
import signal
import subprocess
import sys
from contextlib import suppress

import pytest
import redis
from celery import Celery

from cyme.hosting.supervisor import recovery
from cyme.worker_protocol.sessions.identity import Session
from tests import own_servers
from tests.system.branches import lives
from tests.system.command import Cyme
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.redis, pytest.mark.timeout(200)]

SHOP = """
import os, signal, time
from pathlib import Path
from celery import Celery

app = Celery("shop")
app.conf.task_acks_late = True

def note(name):
    with open("log", "a") as file:
        file.write(f"{name}\\n")

@app.task(name="late", bind=True)
def late(self, name, is_held=False):
    note(name + "*" * bool(self.request.delivery_info["redelivered"]))
    while is_held and not Path("open").exists():
        time.sleep(0.05)

app.task(name="early", bind=True, acks_late=False)(late.run.__func__)

@app.task(name="poison")
def poison():
    note("poison")
    time.sleep(0.5)  # the worker reserves the next task meanwhile
    os.killpg(0, signal.SIGKILL)
"""


class Shop:
    def __init__(self, branch, url, place):
        self.branch, self.place, self.redis = branch, place, redis.from_url(url)
        self.celery = Celery(broker=url, set_as_current=False)

    def send(self, task, *arguments, **options):
        return self.celery.send_task(task, arguments, **options).id

    def runs(self):
        return (self.place / "log").read_text().split()

    def has_taken(self, count):
        eventually(lambda: self.redis.hlen("unacked") == count)

    def kill(self, pid):
        os.killpg(pid, signal.SIGKILL)
        eventually(lambda: not lives(pid))

    def waiting(self, key="celery"):
        """Return the arguments of the tasks in a list, from its front."""
        messages = map(json.loads, reversed(self.redis.lrange(key, 0, -1)))
        return [each["headers"]["argsrepr"].split("'")[1] for each in messages]

    def history(self, uuid):
        return self.branch.get(f"/cluster/tasks/{uuid}/")

    def cyme(self, *arguments):
        return Cyme()(*arguments, "--url", self.branch.url, code=None).out


@pytest.fixture
def shop(start_branch, redis_url, tmp_path):
    (tmp_path / "shop.py").write_text(SHOP)
    (tmp_path / "log").touch()
    branch = start_branch("--broker", redis_url)
    branch.put("/shop/", celery_app="shop", workdir=str(tmp_path))
    branch.put("/shop/instances/w1/", max_concurrency=2, restart_order="start-first")
    branch.running("shop", "w1")
    shop = Shop(branch, redis_url, tmp_path)
    with shop.redis, shop.celery:
        yield shop


@pytest.mark.long
@pytest.mark.feature("settling")
def test_the_tasks_of_a_killed_worker_run_again_and_the_history_shows_why(shop):
    late, early = shop.send("late", "late", True), shop.send("early", "early", True)
    eventually(lambda: len(shop.runs()) == 2)
    shop.send("early", "reserved")
    shop.send("early", "countdown", countdown=5)
    shop.has_taken(3)
    eventually(lambda: shop.branch.ask("GET", f"/cluster/tasks/{early}/").status == 200)
    eventually(lambda: shop.history(early)["state"] == "STARTED")
    shop.kill(shop.branch.main_pid("shop", "w1"))
    (shop.place / "open").touch()
    eventually(lambda: len(shop.runs()) == 5, 60)
    assert sorted(shop.runs()) == ["countdown*", "early", "late", "late*", "reserved*"]
    eventually(lambda: shop.history(late)["state"] == "SUCCESS")
    assert shop.history(late)["returned"] == "the worker w1@branch1 ended"
    eventually(lambda: shop.history(early)["state"] == "LOST")
    assert shop.history(early)["returned"] is None
    assert "3 tasks returned: the worker w1@branch1 ended" in shop.cyme("get", "events")


@pytest.mark.soak
def test_after_a_reboot_they_return_to_the_front_and_those_of_a_plain_worker_stay(shop):
    for name in ("a", "b"):
        shop.send("late", name, True)
    eventually(lambda: len(shop.runs()) == 2)
    shop.send("late", "c")
    shop.has_taken(3)
    shop.send("late", "low", priority=6)
    shop.has_taken(4)
    pid = shop.branch.main_pid("shop", "w1")
    shop.branch.kill()
    shop.kill(pid)
    shop.send("late", "plain", queue="other", countdown=600)
    command = [sys.executable, "-m", "celery", "-A", "shop", "-b", shop.celery.conf.broker_url]
    with subprocess.Popen([*command, "worker", "-Psolo", "-Qother"], cwd=shop.place) as plain:
        try:
            shop.has_taken(5)
        finally:
            plain.kill()
    shop.send("late", "new")
    (shop.place / "shop.py").write_text("1 / 0")  # no successor takes them
    (mark,) = shop.redis.zrange("unacked.cyme", 0, -1)
    session = Session.parse(mark)
    earlier = session._replace(worker=session.worker._replace(boot="earlier", pid=os.getpid()))
    shop.redis.zadd("unacked.cyme", {earlier.mark: shop.redis.zscore("unacked.cyme", mark)})
    shop.redis.zrem("unacked.cyme", mark)
    shop.redis.rename(f"unacked.cyme.{session.id}", f"unacked.cyme.{earlier.id}")
    shop.branch.start()
    shop.has_taken(1)
    assert (shop.waiting(), shop.waiting("celery\x06\x166")) == (["a", "b", "c", "new"], ["low"])
    assert "plain" in str(shop.redis.hvals("unacked"))
    eventually(lambda: "the worker w1@branch1 restarted" in shop.cyme("get", "events"))
    assert not shop.redis.exists("unacked.cyme")


@pytest.mark.soak
def test_an_earlier_worker_keeps_its_task_even_while_paused_and_loses_it_when_killed(shop):
    shop.send("late", "long", True)
    eventually(shop.runs)
    earlier = shop.branch.main_pid("shop", "w1")
    shop.branch.post("/shop/instances/w1/restart/")
    eventually(lambda: shop.redis.zcard("unacked.cyme") == 2, 60)
    os.killpg(earlier, signal.SIGSTOP)
    try:
        marks = shop.redis.zrange("unacked.cyme", 0, -1)
        mark = next(each for each in marks if Session.parse(each).worker.pid == earlier)
        shop.redis.zadd("unacked.cyme", {mark: 1})
        eventually(
            lambda: shop.redis.zscore("unacked.cyme", mark) > 1, 10 * recovery.RECOVERY_PERIOD_S
        )
        assert shop.runs() == ["long"]
    finally:
        with suppress(ProcessLookupError):
            shop.kill(earlier)
    eventually(lambda: shop.runs() == ["long", "long*"])


@pytest.mark.soak
def test_a_task_that_kills_three_workers_waits_and_its_neighbour_runs(shop):
    shop.branch.put("/shop/instances/w1/", max_concurrency=1, is_enabled=False)
    eventually(lambda: shop.branch.instance("shop", "w1")["state"] == "stopped", 60)
    poison, neighbour = shop.send("poison"), shop.send("late", "neighbour")
    shop.branch.put("/shop/instances/w1/", max_concurrency=1, is_enabled=True)
    eventually(lambda: len(shop.runs()) >= 4, 90)
    assert shop.runs() == ["poison"] * 3 + ["neighbour*"]
    shop.has_taken(1)
    eventually(lambda: "3 workers died while they ran the task poison" in shop.cyme("why"), 60)
    assert f"cancel {poison}" in shop.cyme("why")
    assert neighbour not in shop.cyme("why")
    with shop.celery.connection_for_read(transport_options={"visibility_timeout": 0}) as plain:
        plain.default_channel.qos.restore_visible()
    eventually(lambda: "4 workers died" in shop.cyme("why"), 60)
    assert shop.runs().count("poison") == 4
    shop.branch.post(f"/cluster/tasks/{poison}/cancel/")
    eventually(lambda: poison not in shop.cyme("why"))


@pytest.mark.soak
def test_describe_app_names_what_a_redis_forbids(start_branch, tmp_path):
    port = own_servers.free_port()
    with own_servers.redis_server(tmp_path, port=port), redis.Redis(port=port) as client:
        eventually(lambda: own_servers.answers(client))
        branch = start_branch("--broker", f"redis://127.0.0.1:{port}/0")
        branch.put("/shop/")

        def doubts():
            return " ".join(branch.member("/shop/application/", "doubts"))

        assert doubts() == ""
        client.execute_command("ACL", "SETUSER", "default", "-client")
        assert "Redis refuses CLIENT TRACKING" in doubts()
        client.execute_command("ACL", "SETUSER", "default", "-@scripting")
        assert "wait for the visibility timeout" in doubts()
