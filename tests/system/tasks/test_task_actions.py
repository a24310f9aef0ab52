"""Tasks of an application that is not ours are sent, run again and cancelled from a branch."""

import json

import pytest
from celery import Celery, group

from tests.system.marks import RABBITMQ_FIRST
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.timeout(240)]

STORE = """
import os
import time
from celery import Celery
from kombu import Exchange, Queue

app = Celery("store", broker=os.environ["STORE_BROKER"], backend=os.environ["STORE_RESULTS"])
app.conf.update(
    task_serializer="pickle",
    result_serializer="json",
    accept_content=["pickle", "json"],
    broker_transport_options={"global_keyprefix": "store-"} if "KEYS" in os.environ else {},
    task_queues=[Queue("celery"), Queue("money", Exchange("shop", "topic"), routing_key="money.#")],
    task_routes={"store.charge": {"queue": "money", "routing_key": "money.in"}},
)

@app.task(bind=True, name="store.charge", max_retries=1)
def charge(self, *args, **kwargs):
    with open("runs", "a") as runs:
        print(self.request.id, self.request.retries, repr((args, kwargs)), file=runs)
    if not os.path.exists("mended"):
        self.retry(countdown=0, exc=RuntimeError("the bank is closed"))
    return len(args)

@app.task(name="store.sleep")
def sleep(duration_s):
    time.sleep(duration_s)

@app.task(name="store.add")
def add(x, y):
    return x + y
"""


class Store:
    """An application, the app that runs it, and what there is to ask of its branch."""

    def __init__(self, branch, place, broker, results):
        (place / "store.py").write_text(STORE)
        self.branch = branch
        self.place = place
        self.broker, self.results = broker, results
        env = {"STORE_BROKER": broker, "STORE_RESULTS": results, "C_FORCE_ROOT": "1"}
        env["SENTRY_RELEASE"] = "store@1.4"
        if broker.startswith("redis"):
            env["KEYS"] = "have a prefix"
        branch.put("/store/", celery_app="store", workdir=str(place), env=env)
        branch.put("/store/instances/w1/")
        branch.running("store", "w1")

    def post(self, path, status=202, **body):
        reply = self.branch.ask(
            "POST",
            path,
            body=json.dumps(body).encode(),
            headers={
                "Content-Type": "application/json",
                "Authorization": f"Bearer {self.branch.admin_token}",
            },
        )
        assert reply.status == status, (path, reply, self.branch.log.read_text()[-3000:])
        return reply.json

    def send(self, name, *args, **more):
        return self.post("/store/tasks/", name=name, args=args, **more)["uuid"]

    def send_group(self, name, arguments):
        """Send a group as a web server does; return the ids of its members."""
        options = {"global_keyprefix": "store-"} if self.broker.startswith("redis") else {}
        with Celery(broker=self.broker, backend=self.results, set_as_current=False) as app:
            app.conf.broker_transport_options = options
            members = [app.signature(name, each, queue="celery") for each in arguments]
            return [each.id for each in group(members, app=app).apply_async().results]

    def siblings(self, uuid):
        return self.branch.ask("GET", f"/cluster/tasks/{uuid}/").json.get("siblings")

    def state(self, uuid):
        reply = self.branch.ask("GET", f"/cluster/tasks/{uuid}/")
        return reply.json.get("state")

    def becomes(self, uuid, state):
        try:
            eventually(lambda: self.state(uuid) == state, 30)
        except AssertionError:
            log = self.branch.workers_directory / "w1" / "worker.log"
            raise AssertionError((uuid, self.state(uuid), log.read_text()[-5000:])) from None

    def runs(self, uuid):
        lines = (self.place / "runs").read_text().splitlines()
        return [line.split(" ", 1)[1] for line in lines if line.startswith(uuid)]


@pytest.fixture(params=RABBITMQ_FIRST)
def store(request, start_branch, room):
    broker = request.getfixturevalue(f"{request.param}_url")
    results = request.getfixturevalue("redis_url")
    return Store(start_branch(), room, broker, results)


@pytest.mark.long
@pytest.mark.feature("sending")
def test_tasks_are_sent_run_again_and_cancelled(store):
    total = store.send("store.add", 1, 2)
    done = store.branch.ask("GET", f"/store/query/{total}/wait/?timeout=20")
    assert done.member("result") == 3

    members = store.send_group("store.add", [(number, 1) for number in range(3)])
    eventually(lambda: store.siblings(members[0]) == {"total": 3, "succeeded": 3, "failed": 0})

    refused = store.post("/store/tasks/", 400, name="store.chrage")
    assert "did you mean store.charge" in refused["detail"]
    assert (
        "missing 1 required"
        in store.post("/store/tasks/", 400, name="store.add", args=[1])["detail"]
    )

    eventually(lambda: store.branch.get("/cluster/tasks/?release=store@1.4&state=SUCCESS"))

    failed = [store.send("store.charge", number, "ä", kwargs={"to": "x"}) for number in range(3)]
    for uuid in failed:
        store.becomes(uuid, "FAILURE")
    (dry,) = store.post("/cluster/tasks/retry/", q="store.charge", dry_run=True)
    assert (dry["state"], dry["matched"], dry["kept"], dry["sent"]) == ("done", 3, 3, 0)

    (store.place / "mended").touch()
    store.post(f"/cluster/tasks/{failed[0]}/retry/")
    store.becomes(failed[0], "SUCCESS")
    (again,) = store.post(f"/cluster/tasks/{failed[0]}/retry/")["retries"]
    assert (again["sent"], again["rerun"]["successor"]) == (0, failed[0])
    store.post("/cluster/tasks/retry/", app="store", rate=100)
    for number, uuid in enumerate(failed):
        store.becomes(uuid, "SUCCESS")
        arguments = repr(((number, "ä"), {"to": "x"}))
        assert store.runs(uuid) == [f"0 {arguments}", f"1 {arguments}", f"0 {arguments}"]
    (retried, *_) = eventually(
        lambda: (all_ := store.branch.get("/cluster/tasks/retry/"))[0]["ended_at"] and all_
    )
    assert (retried["matched"], retried["sent"], retried["not_kept"]) == (2, 2, 0)

    running = store.send("store.sleep", 600)
    store.becomes(running, "STARTED")
    store.post(f"/cluster/tasks/{running}/cancel/?terminate=1")
    store.becomes(running, "REVOKED")

    held = store.send("store.charge", countdown=3600)
    store.becomes(held, "RECEIVED")
    store.post(f"/cluster/tasks/{held}/cancel/")
    store.branch.put("/store/instances/w1/", is_enabled=False)
    eventually(lambda: store.branch.instance("store", "w1")["state"] == "stopped", 60)
    waiting = store.send("store.charge", "never")
    outcome = store.post(f"/cluster/tasks/{waiting}/cancel/")["outcome"]
    assert outcome in {"waiting", "not-searched"}  # the latter on RabbitMQ
    store.branch.put("/store/instances/w1/", is_enabled=True)
    store.becomes(waiting, "REVOKED")
    assert store.runs(waiting) == []

    store.branch.running("store", "w1")
    changed = store.branch.put("/store/tasks/store.charge/", rate_limit="10/m", time_limit=60)
    assert changed.member("rate_limit") == "10/m"
    tasks = {task["name"]: task for task in store.branch.get("/store/tasks/")}
    assert tasks["store.charge"]["time_limit"] == 60.0
    assert tasks["store.add"]["rate_limit"] is None
    kinds = {event["kind"] for event in store.branch.get("/events/?follow=0&kind=tasks.*")}
    assert kinds == {
        *("tasks.sent", "tasks.retry-asked", "tasks.retried", "tasks.cancelled", "tasks.limited")
    }
