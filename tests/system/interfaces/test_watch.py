"""A branch beside plain workers, and a branch as a container starts it."""

import os
import signal
import subprocess
import sys
from contextlib import contextmanager, suppress
from functools import partial

import pytest
from celery import Celery
from redis import Redis

from cyme.client import Client
from tests.branch.running import start_refused
from tests.system.branches import clean_environment
from tests.system.command import Cyme
from tests.system.marks import RABBITMQ, REDIS, only_on
from tests.waiting import eventually

SHOP = """
import os
from celery import Celery
import cyme.inside.keep_failed_tasks

app = Celery("shop")
app.conf.worker_direct = True

@app.task(name="pay")
def pay():
    print("paying")
    os.stat("mended")
"""

WITHOUT_CYME = """
import os, time
from celery import Celery
from kombu import Queue

app = Celery("shop")
url = os.environ["CELERY_BROKER_URL"]
app.conf.update(
    result_backend="rpc://" if url.startswith("amqp") else url,
    task_queues=[Queue("orders", max_priority=5)],
    worker_pool_restarts=True,
    payment={"host": "bank", "pwd": "hunter2", "hook": "https://ada:hunter2@bank/"},
)

@app.task(name="add")
def add(one, other):
    return one + other

@app.task(name="nap")
def nap():
    time.sleep(600)
"""

PARTICULAR = """
import json, zlib
from kombu.serialization import register
pack, unpack = lambda it: zlib.compress(json.dumps(it).encode()), zlib.decompress
register("own", pack, lambda it: json.loads(unpack(it)), "application/x-own", "binary")
app.conf.update(control_exchange="shop", event_exchange="shopev")
app.conf.broker_transport_options = {"global_keyprefix": "auth:"}
"""

FLEET = """
[apps.shop]
celery_app = "shop"
workdir = "${ROOM}"
instances.w1 = { pool = "solo" }
"""


@contextmanager
def plain_worker(room, url, code=SHOP, options=("-c", "1")):
    (room / "shop.py").write_text(code)
    words = ["-A", "shop", "worker", "-n", "plain@box", "-Q", "orders", *options]
    process = subprocess.Popen(
        [sys.executable, "-m", "celery", *words, "--without-mingle"],
        cwd=room,
        env=clean_environment(room) | {"CELERY_BROKER_URL": url},
        start_new_session=True,
    )
    try:
        yield process
    finally:
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()


@pytest.mark.soak
@pytest.mark.timeout(300)
@only_on(RABBITMQ, "empty_broker_url")
def test_a_plain_worker_is_watched_until_its_queue_has_none(start_branch, room, empty_broker_url):
    url = empty_broker_url
    branch = start_branch("--watch", "--broker", url)
    cyme = partial(Cyme(), "--url", branch.url)

    def rows(*words):
        return Cyme().data("--url", branch.url, "get", *words)["items"]

    with Celery(broker=url) as app:
        with plain_worker(room, url) as worker:
            eventually(lambda: rows("queues"), 90)
            (row,) = eventually(lambda: [each for each in rows("workers") if each["slots"]], 60)
            assert (row["name"], row["queues"][0]) == ("plain@box", "orders")
            assert "cannot watch" not in branch.log.read_text()

            def failed():
                app.send_task("pay", queue="orders")
                return rows("tasks", "--state", "FAILURE")

            uuid = eventually(failed, 60)[0]["uuid"]
            (room / "mended").touch()
            cyme("retry", uuid)
            eventually(lambda: branch.member(f"/cluster/tasks/{uuid}/", "state") == "SUCCESS", 60)
            worker.terminate()
            worker.wait(60)
        app.send_task("pay", queue="orders")
    eventually(lambda: "No worker consumes from orders." in cyme("status", code=None).out, 60)


@pytest.mark.soak
@pytest.mark.timeout(300)
@only_on(REDIS, "empty_broker_url")
def test_a_worker_without_cyme_is_inspected_and_controlled(start_branch, room, empty_broker_url):
    url, branch = empty_broker_url, start_branch("--watch", "--broker", empty_broker_url)
    cyme, data = partial(Cyme(), "--url", branch.url), partial(Cyme().data, "--url", branch.url)
    control, inspect = partial(cyme, "control", "plain@box"), partial(data, "inspect", "plain@box")

    def send(*words):
        return cyme("send", "watched", *words, "--queue", "orders").out.strip()

    def ids(part):
        return [each["uuid"] for each in inspect(part)]

    def state(uuid):
        return branch.member(f"/cluster/tasks/{uuid}/", "state")

    def processes():
        return set(inspect("stats")["pool"]["processes"])

    options = ("--autoscale", "1,1", "-E", "--logfile", "plain.log")
    with plain_worker(room, url, WITHOUT_CYME, options) as worker:
        eventually(lambda: "orders" in str(data("get", "queues")["items"]), 90)
        assert send("add", "2", "3", "--wait") == "5"
        assert "did you mean add?" in cyme("send", "watched", "ad", "--queue=orders", code=2).err
        if url.startswith("amqp"):  # Cyme would create the queue with the wrong options
            cyme("create", "queue", "lost", "-a", "watched")
            assert "does not exist" in cyme("send", "watched", "add", "--queue=lost", code=None).err
        assert len(eventually(lambda: data("get", "unmanaged")["items"][0]["load"], 30)) == 3

        running = send("nap")
        eventually(lambda: ids("active") == [running], 30)
        reserved, scheduled = send("add", "1", "1"), send("nap", "--countdown", "500")
        eventually(lambda: (ids("reserved"), ids("scheduled")) == ([reserved], [scheduled]), 30)
        cyme("cancel", scheduled)
        assert inspect("revoked") == [scheduled]
        cyme("cancel", running, "--terminate", code=8)  # a plain worker does not confirm it
        eventually(lambda: (state(running), state(reserved)) == ("REVOKED", "SUCCESS"), 60)
        assert "cyme_" not in (room / "plain.log").read_text()

        details = inspect()
        assert details["stats"]["total"] == {"add": 2, "nap": 1}
        assert details["queues"][0]["max_priority"] == 5
        assert details["conf"]["worker_pool_restarts"] is True
        assert "hunter2" not in str(details)

        control("add_consumer", "queue=mails")
        eventually(lambda: "mails" in branch.get("/watched/queues/"), 30)
        control("cancel_consumer", "queue=mails")
        eventually(lambda: [each["name"] for each in inspect("queues")] == ["orders"], 30)

        control("rate_limit", "task=add", "rate=100/s")
        assert "Invalid rate" in control("rate_limit", "task=add", "rate=soon", code=5).err
        assert "pool_restart" in control("time_limit", "task=nap", "hard=2", "soft=1").out
        assert inspect("registered")["add"] == {"rate_limit": "100/s"}
        assert [each["soft_time_limit"] for each in branch.get("/watched/tasks/")] == [None, 1]

        control("autoscale", "max=3", "min=2")
        eventually(lambda: len(processes()) == 2, 30)
        before = processes()
        control("pool_restart")
        eventually(lambda: send("add", "1", "1") and processes() - before, 60)
        limited = send("nap")
        eventually(lambda: state(limited) == "FAILURE", 30)
        assert "autoscale" in control("pool_grow", code=5).err

        assert b'celery_worker_up{hostname="plain@box"} 1.0' in branch.ask("GET", "/metrics").body
        control("shutdown", "--yes")
        assert worker.wait(60) == 0


@pytest.mark.soak
@pytest.mark.timeout(300)
@pytest.mark.parametrize(
    ("empty_broker_url", "serializer"),
    [
        pytest.param("redis", "own", marks=pytest.mark.redis),
        pytest.param("rabbitmq", "pickle", marks=pytest.mark.rabbitmq),
    ],
    indirect=["empty_broker_url"],
)
def test_the_application_decides_how_its_workers_are_reached(
    start_branch, room, empty_broker_url, serializer
):
    settings = (
        f"app.conf.update(broker_url={empty_broker_url!r}, task_serializer={serializer!r}, "
        f"accept_content=[{serializer!r}], result_accept_content=['json'])"
    )
    code = f"import os; os.environ.update(C_FORCE_ROOT='1', CELERY_BROKER_URL={empty_broker_url!r})"
    code += WITHOUT_CYME + PARTICULAR + settings
    with plain_worker(room, empty_broker_url, code, ("-c", "1", "--logfile", "plain.log")):
        branch = start_branch("--watch", "--watch-app", "shop", "--workdir", str(room))
        cyme = partial(Cyme(), "--url", branch.url)
        with Client(branch.url) as client:
            eventually(
                lambda: [it for it in client.unmanaged_workers() if "orders" in it.queues], 90
            )
            assert client.inspect("plain@box").stats["pool"]["max-concurrency"] == 1
        uuid = cyme("send", "watched", "add", "2", "3", "--queue", "orders").out.strip()
        eventually(lambda: "SUCCESS" in cyme("describe", "task", uuid, code=None).out, 60)
        cyme("why")
    assert "ContentDisallowed" not in (room / "plain.log").read_text()


@pytest.mark.soak
@pytest.mark.redis
@pytest.mark.timeout(300)
def test_a_key_prefix_is_named_and_then_followed(start_branch, room, redis_url):
    with plain_worker(room, redis_url, WITHOUT_CYME + PARTICULAR), Celery(broker=redis_url) as app:
        client = app.connection().default_channel.client
        eventually(lambda: client.exists("auth:_kombu.binding.shop.pidbox"), 90)
        branch = start_branch("--watch", "--broker", redis_url)
        remedy = "--key-prefix 'auth:' --control-exchange 'shop'"
        eventually(lambda: remedy in branch.log.read_text(), 60)
        assert branch.stop() == 0
        options = ("--watch-key-prefix", "auth:", "--watch-control-exchange", "shop")
        branch = start_branch(
            "--watch", "--broker", redis_url, *options, "--watch-event-exchange", "shopev"
        )
        cyme = partial(Cyme(), "--url", branch.url)
        eventually(lambda: "orders" in cyme("get", "queues").out, 90)
        uuid = cyme("send", "watched", "add", "2", "3", "--queue", "orders").out.strip()
        eventually(lambda: "SUCCESS" in cyme("describe", "task", uuid, code=None).out, 60)


@pytest.mark.soak
def test_an_application_that_does_not_load_ends_the_branch(room):
    arguments = ("--watch", "--watch-app", "missing")
    start_refused(room, 2, "does not load", "missing", arguments=arguments)


@pytest.mark.soak
@pytest.mark.redis
@pytest.mark.timeout(300)
def test_the_pool_of_a_plain_worker_grows_and_shrinks(start_branch, room, redis_url):
    branch = start_branch("--watch", "--broker", redis_url)
    with Client(branch.url) as client, plain_worker(room, redis_url, WITHOUT_CYME):
        eventually(client.unmanaged_workers, 90)
        client.control("plain@box", "pool_grow", n=2)
        eventually(lambda: len(client.inspect("plain@box").stats["pool"]["processes"]) == 3, 30)
        client.control("plain@box", "pool_shrink")
        eventually(lambda: len(client.inspect("plain@box").stats["pool"]["processes"]) == 2, 30)


@pytest.mark.soak
@pytest.mark.redis
@pytest.mark.timeout(300)
def test_a_fleet_file_runs_a_worker_whose_lines_reach_the_output(start_branch, room, redis_url):
    (room / "shop.py").write_text(SHOP)
    (room / "fleet.toml").write_text(FLEET.replace("${ROOM}", str(room)))
    options = ("--apply", str(room / "fleet.toml"), "--log-workers", "--stop-workers-at-exit")
    branch = start_branch(*options, "--broker", redis_url)
    assert branch.get("/shop/instances/") == ["w1"]
    branch.running("shop", "w1")
    with Celery(broker=redis_url) as app:
        app.send_task("pay")
    eventually(lambda: "paying" in branch.log.read_text(), 60)
    assert branch.stop() == 0
    branch.start()
    assert "fleet.toml: 0 changes" in branch.log.read_text()
    (line,) = (each for each in branch.log.read_text().splitlines() if each.endswith("paying"))
    assert line.startswith("w1 | ")


@pytest.mark.parametrize(
    ("text", "fault"),
    [
        pytest.param(FLEET, "ROOM", marks=pytest.mark.soak, id="unreadable"),
        pytest.param(
            "[apps.a.instances.w1]\nmax_concurrency = -1", "max_concurrency", id="refused"
        ),
    ],
)
def test_a_fleet_file_with_a_fault_ends_the_branch(room, text, fault):
    (room / "fleet.toml").write_text(text)
    start_refused(room, 2, "--apply", fault, arguments=("--apply", str(room / "fleet.toml")))


@pytest.mark.soak
@pytest.mark.redis
@pytest.mark.timeout(300)
def test_a_pruned_schedule_sends_no_last_run(start_branch, room, redis_url):
    queue = "[apps.watched.queues.reports]\n"
    schedule = '[apps.watched.schedules.report]\ntask = "report"\nqueue = "reports"\nevery = "1s"'
    file = room / "fleet.toml"
    file.write_text(queue + schedule)
    branch = start_branch("--watch", "--broker", redis_url, "--apply", str(file), "--prune")
    with Redis.from_url(redis_url) as broker:
        eventually(lambda: broker.llen("reports"), 60)
        assert branch.stop() == 0
        sent = broker.llen("reports")
        # The start takes longer than the period, and these queues prolong the change.
        file.write_text(queue + "".join(f"[apps.watched.queues.q{it}]\n" for it in range(300)))
        branch.start()
        assert branch.get("/watched/schedules/") == []
        assert broker.llen("reports") == sent


def test_pruning_needs_a_fleet_file(room):
    start_refused(room, 2, "--prune", "needs --apply", arguments=("--prune",))
