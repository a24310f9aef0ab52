"""The real Flower and ``cyme flower`` on one broker give the same answers."""

import base64
import json
import os
import signal
import subprocess
import sys
import urllib.error
import urllib.request
from contextlib import ExitStack, contextmanager, suppress
from datetime import datetime
from typing import NamedTuple

import pytest
from prometheus_client.parser import text_string_to_metric_families

from tests.system.branches import clean_environment, free_port
from tests.system.environments import environment
from tests.waiting import eventually

SHOP = """
import os, time
from celery import Celery
from celery.contrib.abortable import AbortableTask

app = Celery("shop", broker=os.environ["SHOP_BROKER"], backend=os.environ["SHOP_BROKER"])
app.conf.update(worker_pool_restarts=True, worker_prefetch_multiplier=8)

@app.task
def add(one, other=0):
    return one + other

@app.task
def fail(order):
    raise ValueError(f"no order {order}", 7)

@app.task(bind=True)
def parent(self):
    return add.delay(1, other=4711).id

@app.task(bind=True, base=AbortableTask)
def nap(self):
    self.update_state(state="PROGRESS")
    while not self.is_aborted():
        time.sleep(0.05)
    return "aborted"
"""

NODE = "mail@pod"
LOGIN = {"Authorization": "Basic " + base64.b64encode(b"ann:secret").decode()}

#: Cyme's history does not keep these, and a traceback ends with the ``repr`` of its exception.
UNEQUAL_IN_TASKS = {"clock", "traceback"}

#: Requests whose codes and JSON are equal, in an order that leaves the worker as it was.
ALIKE = f"""
    GET /api/workers?status=1
    GET /api/workers?workername=ghost
    GET /api/workers?refresh=perhaps
    GET /api/task/types
    GET /api/task/info/ghost
    GET /api/task/result/ghost
    GET /api/task/result/ghost?timeout=0.1
    GET /api/task/result/ghost?timeout=soon
    GET /api/queues/length
    GET /api/tasks?sort_by=colour
    GET /api/tasks?limit=many
    GET /api/tasks?received_start=today
    POST /api/task/apply/ghost
    POST /api/task/async-apply/ghost
    POST /api/task/async-apply/shop.add {{"args":1}}
    POST /api/task/async-apply/shop.add {{"eta":"soon"}}
    POST /api/task/send-task/shop.add [1]
    POST /api/task/send-task/shop.add {{
    POST /api/task/revoke/ghost
    POST /api/task/timeout/shop.add workername={NODE}&soft=30&hard=100
    POST /api/task/timeout/ghost workername={NODE}
    POST /api/task/timeout/shop.add soft=1
    POST /api/task/rate-limit/shop.add workername={NODE}&ratelimit=200
    POST /api/task/rate-limit/shop.add workername={NODE}&ratelimit=fast
    POST /api/task/rate-limit/shop.add workername=ghost&ratelimit=1
    POST /api/worker/pool/grow/{NODE}?n=1
    POST /api/worker/pool/grow/{NODE}?n=some
    POST /api/worker/pool/shrink/{NODE}
    POST /api/worker/pool/autoscale/{NODE}?min=2&max=2
    POST /api/worker/pool/autoscale/{NODE}?min=2
    POST /api/worker/pool/restart/{NODE}
    POST /api/worker/queue/add-consumer/{NODE}
    POST /api/worker/shutdown/ghost
    GET /api/worker/shutdown/{NODE}
"""

#: Queries of ``/api/tasks`` that find the same tasks in the same order.
LISTS = """
    limit=2  limit=2&offset=1  limit=0  state=FAILURE  state=success  state=All  state=NONE
    taskname=shop.add  workername=mail@pod&sort_by=name  workername=ghost  sort_by=-received&limit=3
    sort_by=started  sort_by=-state  received_start=2020-01-01+00:00  received_end=2020-01-01+00:00
    search=4711  search=kwargs:other=4711  search=kwargs:other=471
    search=state:failure+OR+name:parent
    search=shop.add+AND+(args:"[1,+2"+OR+result:4712)  search=ab  search=(abc  search=NOT+abc
"""


class Answer(NamedTuple):
    status: int
    body: object  # JSON, or else the text


class Monitor(NamedTuple):
    port: int

    def ask(self, method, path, body=None, headers=LOGIN):
        url = f"http://127.0.0.1:{self.port}/flower{path}"
        data = body and body.encode()
        request = urllib.request.Request(url, data, headers, method=method)
        try:
            reply = urllib.request.urlopen(request, timeout=60)
        except urllib.error.HTTPError as refusal:
            reply = refusal
        with reply:
            text = reply.read().decode()
        is_json = reply.headers["Content-Type"].startswith("application/json")
        return Answer(reply.status, json.loads(text) if is_json else text)

    def get(self, path):
        return self.ask("GET", path).body

    def post(self, path, **options):
        return self.ask("POST", path, json.dumps(options)).body

    def has_worker(self):
        with suppress(OSError):
            return NODE in self.get("/api/workers?refresh=1")

    def state_of(self, uuid):
        answer = self.ask("GET", f"/api/task/info/{uuid}")
        return answer.status == 200 and answer.body["state"]

    def metrics(self):
        families = text_string_to_metric_families(self.ask("GET", "/metrics", headers={}).body)
        return {
            (sample.name, *sorted(sample.labels.items())): pytest.approx(sample.value)
            for family in families
            for sample in family.samples
            if sample.name.startswith("flower_") and not sample.name.endswith("_created")
        }


@contextmanager
def running(room, url, *command):
    variables = clean_environment(room) | {"SHOP_BROKER": url}
    process = subprocess.Popen(command, cwd=room, env=variables, start_new_session=True)
    try:
        yield process
    finally:
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()


@pytest.fixture
def monitors(room, redis_url):
    """Yield Flower and Cyme, which both know one worker."""
    (room / "shop.py").write_text(SHOP)
    python = environment("flower", sys.executable, ["flower==2.2.0", "celery[redis]"])
    both = Monitor(free_port()), Monitor(free_port())
    options = ("--address=127.0.0.1", "--basic_auth=ann:secret", "--url_prefix=flower")
    worker = ("worker", "-n", NODE, "-c", "2", "-E", "--without-mingle", "--without-gossip")
    with ExitStack() as stack:
        for command in (
            (python, "-m", "celery", "-A", "shop", "flower", f"--port={both[0].port}", *options),
            (
                sys.executable,
                "-m",
                "cyme.cli",
                "-A",
                "shop",
                "flower",
                f"--port={both[1].port}",
                *options,
            ),
            (python, "-m", "celery", "-A", "shop", *worker),
        ):
            stack.enter_context(running(room, redis_url, *command))
        for monitor in both:
            eventually(monitor.has_worker, 90)
        yield both


def await_state(monitors, uuid, state):
    eventually(lambda: all(each.state_of(uuid) == state for each in monitors), 30)


def assert_alike(monitors, method, path, body=None):
    of_flower, of_cyme = (each.ask(method, path, body) for each in monitors)
    assert of_cyme.status == of_flower.status, (path, body, of_cyme)
    if of_flower.status == 200:
        assert of_cyme.body == of_flower.body, path


def comparable(task):
    fields = {name: value for name, value in task.items() if name not in UNEQUAL_IN_TASKS}
    fields["eta"] = task["eta"] and datetime.fromisoformat(task["eta"]).timestamp()
    return fields


def roughly(fields):
    """The history keeps times to a millisecond."""
    return {
        name: pytest.approx(value, abs=2e-3) if isinstance(value, float) else value
        for name, value in fields.items()
    }


def assert_equal_metrics(flower, cyme):
    def differences():
        ours = cyme.metrics()
        theirs = flower.metrics()
        keys = ours.keys() | theirs.keys()
        return {it: (theirs.get(it), ours.get(it)) for it in keys if ours.get(it) != theirs.get(it)}

    with suppress(AssertionError):  # a heartbeat brings Flower's count of running tasks
        eventually(lambda: not differences(), 20)
    assert differences() == {}


def compare_sending(monitors):
    for route in ("async-apply", "send-task"):
        for monitor in monitors:
            sent = monitor.post(f"/api/task/{route}/shop.add", args=[1, 2], countdown=0.2)
            assert sent == {"task-id": sent["task-id"], "state": "PENDING"}
            await_state(monitors, sent["task-id"], "SUCCESS")
    for task, args in (("add", [1, 2]), ("fail", [8]), ("parent", [])):
        replies = [each.post(f"/api/task/apply/shop.{task}", args=args) for each in monitors]
        assert replies[0].keys() == replies[1].keys()
        for reply in replies:
            await_state(monitors, reply["task-id"], replies[0]["state"])
            assert_alike(monitors, "GET", f"/api/task/result/{reply['task-id']}")
            assert reply == monitors[0].get(f"/api/task/result/{reply['task-id']}")
            if task == "parent":
                await_state(monitors, reply["result"], "SUCCESS")


def compare_tasks(flower, cyme):
    theirs, ours = flower.get("/api/tasks"), cyme.get("/api/tasks")
    assert list(ours) == list(theirs)
    for uuid, task in theirs.items():
        for shown in (ours[uuid], cyme.get(f"/api/task/info/{uuid}")):
            assert shown.keys() == task.keys()
            assert comparable(shown) == roughly(comparable(task))
            frames = (task["traceback"] or "").splitlines()[:-1]
            assert (shown["traceback"] or "").splitlines()[:-1] == frames
    for query in LISTS.split():
        theirs, ours = (each.ask("GET", f"/api/tasks?{query}") for each in (flower, cyme))
        assert (ours.status, list(ours.body)) == (theirs.status, list(theirs.body)), query


def compare_workers(flower, cyme):
    for query in ("refresh=1", f"refresh=1&workername={NODE}", f"workername={NODE}"):
        theirs, ours = (each.get(f"/api/workers?{query}")[NODE] for each in (flower, cyme))
        for part in ("stats", "conf"):
            assert ours[part].keys() == theirs[part].keys()
        assert ours["stats"]["pool"] == theirs["stats"]["pool"]
        assert ours["conf"]["worker_prefetch_multiplier"] == 8
        changing = dict.fromkeys(("stats", "conf", "timestamp"))
        assert ours | changing == theirs | changing
    [theirs], [ours] = (each.get("/workers?json=1")["data"] for each in (flower, cyme))
    assert ours.items() <= theirs.items()


def compare_busy_worker(monitors):
    """Two tasks run, and a third is prefetched. Each monitor ends one in its own way."""
    flower, cyme = monitors
    uuids = [cyme.post("/api/task/send-task/shop.nap", task_id=f"nap{n}")["task-id"] for n in "012"]
    for uuid, state in zip(uuids, ("STARTED", "STARTED", "RECEIVED"), strict=True):
        await_state(monitors, uuid, state)
    eventually(lambda: flower.get("/api/task/result/nap1")["state"] == "PROGRESS", 30)
    for uuid in uuids[1:]:
        assert_alike(monitors, "GET", f"/api/task/result/{uuid}")
    assert_equal_metrics(flower, cyme)
    compare_workers(flower, cyme)
    revoked = cyme.post("/api/task/revoke/nap2")
    assert revoked == flower.post("/api/task/revoke/nap2")
    cyme.post("/api/task/revoke/nap1?terminate=true&signal=SIGKILL")
    assert cyme.post("/api/task/abort/nap0") == {"message": "Aborted 'nap0'"}
    for uuid, state in zip(uuids, ("SUCCESS", "REVOKED", "REVOKED"), strict=True):
        await_state(monitors, uuid, state)
    assert_alike(monitors, "POST", "/api/task/abort/other")
    assert_alike(monitors, "GET", "/api/task/result/other")


def compare_consumers(monitors):
    replies = []
    for monitor in monitors:
        paths = (f"/api/worker/queue/{it}-consumer/{NODE}?queue=more" for it in ("add", "cancel"))
        replies.append([monitor.ask("POST", path) for path in paths])
    assert replies[0] == replies[1]


@pytest.mark.long
@pytest.mark.timeout(300)
def test_each_route_and_metric_answers_as_in_flower(monitors):
    flower, cyme = monitors
    for path, status in (("/healthcheck", 200), ("/metrics", 200), ("/api/tasks", 401), ("/", 401)):
        assert [each.ask("GET", path, headers={}).status for each in monitors] == [status] * 2
    assert_alike(monitors, "GET", "/healthcheck")
    compare_sending(monitors)
    compare_tasks(flower, cyme)
    assert_equal_metrics(flower, cyme)
    compare_busy_worker(monitors)
    for line in ALIKE.strip().splitlines():
        assert_alike(monitors, *line.split())
    compare_consumers(monitors)
    assert cyme.post(f"/api/worker/shutdown/{NODE}") == {"message": "Shutting down!"}
    for monitor in monitors:
        eventually(lambda it=monitor: it.get("/api/workers?status=1") == {NODE: False}, 30)
    assert cyme.metrics()["flower_worker_online", ("worker", NODE)] == 0
    assert flower.post(f"/api/worker/shutdown/{NODE}") == {"message": "Shutting down!"}
