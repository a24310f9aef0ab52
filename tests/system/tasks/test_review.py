"""A real application with a mistake gets its item, and loses it with the printed cure.

Each application also has a careful twin of the task, which gets none. Most stories wait for a
minute or two, so they run only on request: ``pytest -m soak tests/system/tasks/test_review.py``.
"""

import os
import shlex
import signal
import subprocess
import sys
import time
from contextlib import ExitStack, suppress
from uuid import uuid4

import celery
import kombu
import pytest
import redis

from cyme.client import Client
from cyme.worker_protocol.linux import control_group
from cyme.worker_protocol.rabbitmq import version_of
from tests.own_servers import answers, free_port, redis_server
from tests.system.branches import clean_environment
from tests.system.command import Cyme
from tests.system.environments import environment, oldest_celery
from tests.system.marks import RABBITMQ, REDIS, only_on
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.processes, pytest.mark.timeout(600)]
soak = pytest.mark.soak

HEAD = """
import os, time
from pathlib import Path
from celery import Celery
app = Celery("shop", broker=os.environ.get("SHOP_BROKER"))
"""

#: A cure that is a decorator takes the place of this one.
MISTAKEN = "@app.task()"


class Site:
    """An application, its workers, and a watch."""

    def __init__(self, room, stack, start_branch):
        self.room, self.stack, self.start_branch = room, stack, start_branch
        self.url = self.branch = self.client = self.sender = None

    def open(self, url, code, *options):
        self.url = url
        (self.room / "shop.py").write_text(HEAD + code)
        self.branch = self.start_branch("--watch", "--broker", url, *options, timer_factor=1)
        self.client = Client(self.branch.url)
        self.sender = self.stack.enter_context(celery.Celery(broker=url, set_as_current=False))
        return self

    def celery(self, *words, python=sys.executable, before=()):
        variables = clean_environment(self.room) | {"SHOP_BROKER": self.url}
        variables["PYTHONDONTWRITEBYTECODE"] = "1"
        command = [*before, python, "-m", "celery", "-A", "shop", *words]
        process = subprocess.Popen(command, cwd=self.room, env=variables, start_new_session=True)
        self.stack.callback(kill, process)
        return process

    def worker(self, *options, **how):
        node = f"w-{uuid4().hex[:6]}@shop"
        process = self.celery("worker", "-E", "-n", node, "-c", "2", *options, **how)
        eventually(lambda: any(it.node == node and it.queues for it in self.client.workers()), 90)
        return process

    def replace(self, worker, *options, **how):
        worker.terminate()
        worker.wait(60)
        return self.worker(*options, **how)

    def send(self, name, *args, times=1, **options):
        for _ in range(times):
            self.sender.send_task(f"shop.{name}", args, **options)

    def wait_for(self, state, count):
        path = f"/cluster/tasks/?state={state}&limit=500"
        eventually(lambda: len(self.branch.get(path)) >= count, 120)

    def items(self):
        time.sleep(1)  # each review asks the workers
        return self.client.review().open

    def the_item(self, check, subject, timeout_s=120):
        """Wait for an item, and make sure that it is the only one."""
        items = eventually(self.items, timeout_s)
        print(Cyme()("--url", self.branch.url, "review").out)  # noqa: T201
        assert [(each.check, each.subject) for each in items] == [(check, subject)]
        return items[0]

    def paste(self, cure):
        code = (self.room / "shop.py").read_text()
        cured = code.replace(MISTAKEN, cure) if "@app" in cure else f"{code}\n{cure}\n"
        assert cured != code
        (self.room / "shop.py").write_text(cured)

    def run(self, line):
        for command in line.split(" && "):
            Cyme()("--url", self.branch.url, *shlex.split(command)[1:])

    def has_passed(self, check, timeout_s=90):
        def is_cured():
            time.sleep(1)
            review = self.client.review()
            return not review.open and check in [each.check for each in review.passed]

        return eventually(is_cured, timeout_s)


def kill(process):
    with suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGKILL)
    process.wait()


@pytest.fixture
def site(room, start_branch):
    with ExitStack() as stack:
        yield Site(room, stack, start_branch)


ROWS = """
class DoesNotExist(Exception): pass
def read(order):
    if not Path(f"order-{order}").exists():
        raise DoesNotExist("Order matching query does not exist.")
RETRIES = dict(autoretry_for=(DoesNotExist,), default_retry_delay=1, max_retries=100)
@app.task(**RETRIES)
def confirm(order): read(order)
@app.task(**RETRIES)
def careful(order): read(order)
"""


@pytest.mark.feature("review")
@pytest.mark.cure("sent-before-commit")
def test_a_task_that_is_sent_before_the_commit(site, empty_broker_url):
    site.open(empty_broker_url, ROWS).worker()
    for order in range(6):
        site.send("confirm", order)
    eventually(lambda: sum(it["retries"] > 0 for it in site.branch.get("/cluster/tasks/")) == 6)
    for order in range(6):
        (site.room / f"order-{order}").touch()
        site.send("careful", order)
    item = site.the_item("sent-before-commit", "shop.confirm")

    cyme, url = Cyme(), site.branch.url
    assert "'cyme review' names 1 mistake" in eventually(
        lambda: (ran := cyme("--url", url, "why", code=None)).code == 0 and ran.err
    )
    printed = cyme("--url", url, "review", "--fail", code=1).out
    assert (item.advice in printed, "->" in printed) == (True, False)
    site.run(printed.partition("To accept it: ")[2].partition("\n")[0])
    assert "Muted for" in cyme("--url", url, "review", "--fail").out
    cyme("--url", url, "unmute", item.check)

    site.wait_for("SUCCESS", 12)
    site.send("confirm", 0, times=30)
    assert site.has_passed(item.check)


EXPORTS = """
@app.task()
def export(seconds): time.sleep(seconds)
@app.task(acks_late=True)
def careful(seconds): time.sleep(seconds)
"""


@soak
@pytest.mark.parametrize(
    ("empty_broker_url", "is_warned", "options"),
    [
        pytest.param("redis", False, (), marks=pytest.mark.redis),
        pytest.param("rabbitmq", True, ("--include", "cyme.attach"), marks=pytest.mark.rabbitmq),
    ],
    ids=["plain, killed", "attached, killed after TERM"],
    indirect=["empty_broker_url"],
)
@pytest.mark.cure("early-ack")
def test_a_task_that_is_lost_with_its_workers(site, empty_broker_url, is_warned, options):
    worker = site.open(empty_broker_url, EXPORTS).worker("-c", "3", *options)
    site.send("export", 1)
    site.send("careful", 1)
    site.wait_for("SUCCESS", 2)
    site.send("export", 15, times=2)
    site.send("careful", 15)
    site.wait_for("STARTED", 3)
    time.sleep(3)
    if is_warned:
        worker.terminate()
        time.sleep(3)
    kill(worker)
    worker = site.worker(*options)
    site.paste(site.the_item("early-ack", "shop.export").cure)
    site.replace(worker, *options)
    assert site.has_passed("early-ack")


RESULTS = """
app.conf.update(result_backend=os.environ["SHOP_BROKER"][:-1] + "1", result_expires=None)
@app.task
def render(): return os.urandom(20_000).hex()
"""


@soak
@pytest.mark.cure("redis-filling")
def test_results_that_fill_a_redis(site, room):
    port = free_port()
    options = ("--maxmemory", "24mb", "--maxmemory-policy", "allkeys-lru")
    with redis_server(room, *options, port=port), redis.Redis(port=port) as server:
        eventually(lambda: answers(server))
        url = f"redis://127.0.0.1:{port}/0"
        worker = site.open(url, RESULTS).worker()
        assert site.has_passed("redis-filling")

        def fill():
            site.send("render", times=5)
            return site.items()

        eventually(fill, 120)
        item = site.the_item("redis-filling", url)
        assert item.distance.startswith("At this rate, it is full in")
        assert server.info("memory")["used_memory"] < 0.6 * 24 * 2**20
        site.paste(item.cure)
        subprocess.run(item.advice.partition("expire too: ")[2], shell=True, check=True)
        site.replace(worker)
        assert site.has_passed("redis-filling", 200)


REMINDERS = """
app.conf.broker_transport_options = {"visibility_timeout": 60}
@app.task
def remind(): pass
@app.task
def careful(): pass
"""


@soak
@pytest.mark.cure("visibility-timeout-near")
def test_a_countdown_near_the_visibility_timeout(site, redis_url):
    worker = site.open(redis_url, REMINDERS).worker()
    site.send("remind", countdown=50)
    site.send("careful", countdown=20)
    site.paste(site.the_item("visibility-timeout-near", "shop.remind").cure)
    site.replace(worker)
    assert site.has_passed("visibility-timeout-near")


@soak
def test_a_countdown_near_the_consumer_timeout(site, rabbitmq_url):
    site.open(rabbitmq_url, REMINDERS).worker()
    site.send("remind", countdown=1500)
    site.send("careful", countdown=600)
    item = site.the_item("consumer-timeout-near", "shop.remind")
    assert "consumer_timeout, max(3000000," in item.cure


FETCHES = """
@app.task()
def fetch(seconds): time.sleep(seconds)
@app.task(time_limit=300)
def careful(seconds): time.sleep(seconds)
"""


@soak
@only_on(REDIS, "empty_broker_url")
@pytest.mark.cure("no-time-limit")
def test_a_task_without_a_time_limit_that_hangs(site, empty_broker_url):
    worker = site.open(empty_broker_url, FETCHES).worker()
    for name in ("fetch", "careful"):
        site.send(name, 0.05, times=30)
    site.wait_for("SUCCESS", 60)
    for name in ("fetch", "careful"):
        site.send(name, 45)
    site.paste(site.the_item("no-time-limit", "shop.fetch").cure)
    site.replace(worker)
    assert site.has_passed("no-time-limit")


MIXED = """
@app.task()
def export(): time.sleep(7)
@app.task
def mail(): pass
@app.task
def order(): export.delay()
"""


@soak
@only_on(RABBITMQ, "empty_broker_url")
@pytest.mark.cure("short-behind-long")
def test_short_tasks_behind_a_long_one(site, empty_broker_url):
    worker = site.open(empty_broker_url, MIXED).worker()
    for rounds in (1, 2):
        site.send("export", times=2)
        time.sleep(1)
        site.send("mail", times=5)
        site.wait_for("SUCCESS", 7 * rounds)
    item = site.the_item("short-behind-long", "shop.export")
    assert "only slow in its option -Q" in item.advice
    site.paste(item.cure)
    site.worker("-Q", "slow")
    site.replace(worker)
    site.send("order")
    assert site.has_passed("short-behind-long")


SYNCS = """
app.conf.beat_schedule = {"careful": {"task": "shop.careful", "schedule": 3}, "sync": {
    "task": "shop.sync",
"schedule": 3,
}}
@app.task
def sync(): time.sleep(4)
@app.task
def careful(): time.sleep(1)
"""


@soak
@only_on(REDIS, "empty_broker_url")
@pytest.mark.cure("periodic-overlap")
def test_periodic_runs_that_overlap(site, empty_broker_url):
    site.open(empty_broker_url, SYNCS, "--watch-app", "shop", "--workdir", str(site.room))
    site.worker("-c", "4")
    beat = site.celery("beat")
    item = site.the_item("periodic-overlap", "shop.sync")
    file = site.room / "shop.py"
    file.write_text(file.read_text().replace('\n"schedule": 3,', f"\n{item.cure}"))
    kill(beat)
    site.celery("beat")
    assert site.has_passed("periodic-overlap", 240)  # the watch still has the old interval


SWEEPS = """
app.conf.beat_schedule = {
    "sweep": {"task": "shop.sweep", "schedule": 25},
    "careful": {"task": "shop.careful", "schedule": 3},
}
@app.task
def sweep(): pass
@app.task
def careful(): pass
"""


@soak
@pytest.mark.cure("interval-never-due")
def test_an_interval_that_is_longer_than_the_life_of_its_beat(site, redis_url):
    site.open(redis_url, SWEEPS, "--watch-app", "shop", "--workdir", str(site.room))
    site.worker()

    def deploy(file):
        beat = site.celery("beat", "--schedule", file)
        time.sleep(15)
        beat.terminate()
        beat.wait(30)
        return site.items()

    eventually(lambda: deploy(uuid4().hex), 150)
    assert "--schedule" in site.the_item("interval-never-due", "shop.sweep").advice
    eventually(lambda: not deploy("on-a-volume"), 90)


CHARGES = """
import {library}
def call_provider(order):
    with open(f"order-{{order}}", "a") as attempts:
        print(file=attempts)
    if Path("outage").exists():
        raise {error}("the provider is away")
@app.task({options})
def charge(order):
    {body}
@app.task(bind=True, max_retries=5)
def careful(self):
    try:
        call_provider("careful")
    except Exception as error:
        raise self.retry(exc=error, countdown=2**self.request.retries)
"""
OWN_RETRY = """try: call_provider(order)
    except Exception as error: raise charge.retry(exc=error, countdown=1)"""
NO_RETRY = "call_provider(order)"


@pytest.mark.cure("retry-without-backoff")
@pytest.mark.parametrize(
    ("error", "options", "how"),
    [
        pytest.param("requests.ConnectionError", "retry_backoff=True", {}, marks=pytest.mark.long),
        pytest.param("redis.ConnectionError", "", {"pool": "threads"}, marks=soak),
        pytest.param("ConnectionError", "", {"attached": True}, marks=soak),
        pytest.param("redis.ConnectionError", "", {"is_old": True}, marks=soak),
        pytest.param(
            "requests.ConnectionError",
            "autoretry_for=[OSError], default_retry_delay=1",
            {},
            marks=soak,
        ),
    ],
    ids=["idle option", "threads", "attached", "oldest Celery", "autoretry"],
)
def test_retries_without_backoff(site, redis_url, error, options, how):
    has_autoretry = "autoretry_for" in options
    library = error.rpartition(".")[0] or "os"
    body = NO_RETRY if has_autoretry else OWN_RETRY
    code = CHARGES.format(library=library, error=error, options=options, body=body)
    words = ["-P", how.get("pool", "prefork"), "--without-mingle"]
    words += ["--include", "cyme.attach"] if how.get("attached") else []
    python = oldest_celery() if how.get("is_old") else sys.executable
    worker = site.open(redis_url, code).worker(*words, python=python)
    (site.room / "outage").touch()
    site.send("careful", times=12)
    site.send("charge", 1, times=12)
    site.wait_for("FAILURE", 12)
    (site.room / "outage").unlink()
    site.wait_for("SUCCESS", 12)
    cure = site.the_item("retry-without-backoff", "shop.charge").cure

    if has_autoretry:
        cure = cure.replace("@app.task(", f"@app.task({options}, ")
    cured = code.replace(f"@app.task({options})", cure).replace(OWN_RETRY, NO_RETRY)
    (site.room / "shop.py").write_text(HEAD + cured)
    site.replace(worker, *words, python=python)
    (site.room / "outage").touch()
    site.send("charge", 2)
    attempts = site.room / "order-2"
    eventually(lambda: attempts.exists() and len(attempts.read_text()) > 2)
    assert site.has_passed("retry-without-backoff")


LOADS = """
@app.task
def resize():
    while time.process_time() % 0.5 < 0.45: pass
    while time.process_time() % 0.5 > 0.4: pass
@app.task
def parse():
    data = b"x" * 150 * 2**20
"""

LIMITS = {
    "cpu": ("cpu.cfs_quota_us", "40000", "resize", 40),
    "memory": ("memory.limit_in_bytes", "500M", "parse", 1),
}


@soak
@pytest.mark.parametrize(("controller", "size"), [("cpu", "-c4"), ("memory", "--autoscale=4,1")])
@pytest.mark.cure("too-many-processes")
def test_more_processes_than_a_container_can_carry(site, redis_url, controller, size):
    """It needs root, and version 1 of control groups."""
    file, limit, task, times = LIMITS[controller]
    group = control_group(controller) / f"cyme-test-{uuid4().hex[:8]}"
    if not os.access(group.parent / file, os.W_OK):
        pytest.skip("no control group can be made here")
    group.mkdir()
    site.stack.callback(group.rmdir)
    site.stack.callback(eventually, lambda: not (group / "tasks").read_text())
    (group / file).write_text(limit)
    if controller == "cpu":
        # A group weighs as much as one process, so on a busy machine it never reaches its quota.
        (group / "cpu.shares").write_text(str(100 * 1024))
    inside = {"before": ("sh", "-c", f'echo $$ > {group}/cgroup.procs; exec "$@"', "sh")}
    attached = ("--include", "cyme.attach")
    worker = site.open(redis_url, LOADS).worker(*attached, size, **inside)
    for rounds in (1, 2, 3):
        site.send(task, times=times)
        site.wait_for("SUCCESS", rounds)
    item = site.the_item("too-many-processes", "celery")
    site.replace(worker, *attached, size, *item.cure.split(), **inside)
    assert site.has_passed("too-many-processes")


@soak
@pytest.mark.cure("celery-too-old")
def test_a_celery_that_the_next_rabbitmq_refuses(site, rabbitmq_url):
    """It needs a RabbitMQ from 4.0 to 4.2, which ``CYME_TEST_RABBITMQ`` may name."""
    with kombu.Connection(rabbitmq_url) as connection:
        if not (4, 0) <= version_of(connection.connection) < (4, 3):
            pytest.skip("this RabbitMQ is not the one before 4.3")
    python = environment("celery-5.5", sys.executable, ["celery==5.5.3"])
    worker = site.open(rabbitmq_url, "").worker(python=python)
    item = site.the_item("celery-too-old", site.client.workers()[0].broker)
    assert "Require Celery 5.7 or later" in item.advice
    site.replace(worker)
    assert site.has_passed("celery-too-old")
