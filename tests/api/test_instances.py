import uuid

from cyme.controller.application.launch import launch_of
from cyme.controller.application.specs import WorkerDefaults
from cyme.models.workers import RunningTasks
from tests.api.branch import OPERATOR, VIEWER
from tests.waiting import eventually

ONE = "/foo/instances/i1/"


def test_an_anonymous_instance_is_created_as_the_reference_prints_it(client):
    reply = client.put("/foo/instances/")
    made = reply.json
    assert (reply.status_code, reply.headers["etag"]) == (201, '"1.1"')
    assert uuid.UUID(made["name"])
    assert reply.headers["location"] == f"/foo/instances/{made['name']}/"
    assert made["broker"]["userid"] == "guest"
    assert {
        "app": "foo",
        "branch": "branch1",
        "is_enabled": True,
        "queues": [],
        "max_concurrency": 1,
        "min_concurrency": 1,
        "state": "pending",
        "pids": [],
        "restarts": 0,
    }.items() <= made.items()
    assert client.get("/foo/instances/").json == [made["name"]]
    assert client.put("/foo/instances/").json["name"] != made["name"]


def test_an_idempotency_key_finds_the_first_one(client):
    for key, first, status in (("a", "/foo/instances/", 201), ("b", "/foo/instances/!/", 202)):
        headers = {"Idempotency-Key": key}
        made = client.post(first, headers=headers)
        again = client.post("/foo/instances/", headers=headers)
        assert (made.status_code, again.status_code) == (status, 200)
        assert made.json["name"] == again.json["name"]
    assert client.post("/foo/instances/", headers={"Idempotency-Key": ""}).status_code == 400


def test_every_spelling_reaches_the_same_instance(branch, client):
    for created_at, path in (
        ("/foo/instances/i1/", "/foo/instances/i1"),
        ("/foo/instance/i1/", "/foo/instance/i1/"),
        ("/foo/instances/?name=i1", "/instances/i1/"),
        ("/foo/instances/i1", "/instances/i1"),
    ):
        made = client.put(created_at)
        assert (made.status_code, made.json["name"]) == (201, "i1")
        branch.supervisor.runs("i1", 71, 72)
        shown = client.get(path).json
        assert (shown["name"], shown["state"], shown["pids"]) == ("i1", "running", [71, 72])
        assert client.head(path).status_code == 200
        assert client.put(path + "?max_concurrency=4").json["max_concurrency"] == 4
        assert client.delete(path).json == {"ok": "ok"}
        assert client.get("/instances/").json == []


def test_shows_how_it_is_run_and_which_parameters_are_its_own(client):
    client.put("/foo/?max_concurrency=7&pool=threads&broker=redis://:pw@h/1")
    client.put("/foo/queues/a/")
    own = {"queues": ["a"], "min_concurrency": 7, "is_enabled": False}
    made = client.put(ONE, json=own).json
    assert own.items() <= made.items()
    assert (made["pool"], made["max_concurrency"]) == ("threads", 7)
    assert (made["broker"]["hostname"], made["broker"]["virtual_host"]) == ("h", "1")
    assert made["own"] == ["min_concurrency", "is_enabled"]


def test_waits_for_the_worker_when_asked_to(branch):
    branch.supervisor.runs("i1")
    reply = branch.client.put(ONE, headers={"Prefer": "wait=5"})
    assert branch.supervisor.waited == ["i1"]
    assert reply.headers["preference-applied"] == "wait=5"
    assert branch.client.put("/foo/instances/i2/", headers={"Prefer": "wait=x"}).status_code == 400
    assert branch.client.get("/instances/").json == ["i1"], "what is refused is not done"


def test_creates_and_deletes_later_and_returns_the_name_at_once(client):
    for path in ("/foo/instances/!/i1/", "/foo/instance/!/i1", "/foo/instances/!/"):
        reply = client.put(path)
        name = reply.json["name"]
        assert (reply.status_code, reply.headers["location"]) == (202, f"/foo/instances/{name}/")
        eventually(lambda name=name: client.get("/instances/").json == [name])
        reply = client.delete(f"/foo/instances/!/{name}/")
        assert (reply.status_code, reply.json) == (202, {"name": name, "app": "foo"})
        eventually(lambda: client.get("/instances/").json == [])


def test_if_match_compares_epoch_and_version(client):
    tag = client.put(ONE).headers["etag"]
    assert tag == '"1.1"'
    path = f"{ONE}?max_concurrency=2"
    assert client.put(path, headers={"If-Match": '"2.1"'}).status_code == 412
    assert client.put(path, headers={"If-Match": tag}).headers["etag"] == '"1.2"'
    assert client.delete("/instances/i1/", headers={"If-Match": tag}).status_code == 412


def test_an_instance_is_compared_only_under_its_own_app(client):
    client.put(ONE)
    client.put("/bar/")
    for app, differing in (("foo", [["pool"]]), ("bar", []), ("none", [])):
        record = {"kind": "instance", "app": app, "name": "i1", "parameters": {"pool": "solo"}}
        reply = client.post("/cluster/comparison/", json={"records": [record]})
        assert [each["parameters"] for each in reply.json] == differing


def test_a_pin_is_set_and_removed(branch):
    put = branch.client.put
    assert put(ONE).json["pinned"] is False
    assert put(ONE, json={"pinned": True}).json["pinned"] is True
    assert put(f"{ONE}?pool=solo").json["pinned"] is True, "nobody spoke of the pin"
    events = branch.client.get(f"{ONE}events/").json
    assert [each["kind"] for each in events] == ["instance.created", *["instance.changed"] * 2]
    assert events[1]["at"].endswith("Z")
    assert put("/foo/instances/!/i1/?pinned=false").status_code == 202
    eventually(lambda: not branch.service.find.instance("i1").pinned)


def test_adds_and_cancels_a_consumer(client):
    client.put(ONE)
    client.put("/foo/queues/t/")
    for verb, path in (("PUT", f"{ONE}queues/t/"), ("POST", "/foo/instance/i1/queues/t")):
        reply = client.request(verb, path)
        assert (reply.status_code, reply.json) == (201, {"ok": "ok"})
        assert reply.headers["location"] == f"{ONE}queues/t/"
        assert client.request(verb, path).status_code == 200
        assert client.get(f"{ONE}queues/").json == client.get(ONE).json["queues"] == ["t"]
        assert client.get(path).json["name"] == "t"
        assert client.delete(path).json == {"ok": "ok"}
        assert client.delete(path).status_code == client.get(path).status_code == 404
    refused = client.put(f"{ONE}queues/none/")
    assert (refused.status_code, "PUT /foo/queues/none/" in refused.json["detail"]) == (404, True)


def test_sets_and_shows_the_limits(client):
    client.put(ONE)
    limits = f"{ONE}autoscale/"
    assert client.post(f"{limits}?max=10&min=2").json == {"max": 10, "min": 2}
    assert client.put(f"{limits}?max=5").json == client.get(limits).json == {"max": 5, "min": 2}
    assert client.post(limits).status_code == 400
    assert client.post(f"{limits}?max=1&min=2").status_code == 400
    later = {"Prefer": "respond-async"}
    for bad in ("max=1&min=2", "max=1", "min=9", "max=5000"):
        assert client.post(f"{limits}?{bad}", headers=later).status_code == 400
    assert client.post(f"{limits}?max=6", headers=later).status_code == 202
    eventually(lambda: client.get(limits).json["max"] == 6)
    client.put(f"{ONE}?pool=threads&min_concurrency=")
    assert client.post(f"{limits}?max=7", headers=later).status_code == 202
    eventually(lambda: client.get(limits).json == {"max": 7, "min": 7})
    assert client.post(f"{limits}?max=8", headers=later).status_code == 202


def test_shows_nobody_the_secrets_of_a_workers_broker(branch, monkeypatch):
    harmless = {"hostname": "h", "port": 1, "transport": "sqs", "virtual_host": "/"}
    secrets = {"userid": "s3cret", "transport_options": {"secret_access_key": "s3cret"}}
    secret = {"alternates": ["amqp://u:s3cret@h"], "uri_prefix": None, "login_method": "PLAIN"}
    stats = {"pid": 1, "broker": harmless | secrets | secret}
    monkeypatch.setattr(type(branch.service.workers), "stats", lambda *_, **__: stats)
    for caller, shown in ((VIEWER, harmless), (OPERATOR, harmless | secrets)):
        reply = branch.closed.get(f"{ONE}stats/", headers=caller)
        assert reply.json == {"pid": 1, "broker": shown}


def test_reports_what_a_worker_finishes_and_takes_a_limit_for_it(branch):
    client, find = branch.client, branch.service.find
    client.put(ONE)
    assert client.post(f"{ONE}restart/").json == {"ok": "ok"}
    assert branch.supervisor.restarted == ["i1"]
    branch.supervisor.runs("i1")
    instance = find.instance("i1")
    defaults = WorkerDefaults(branch="branch1", python="/p")
    branch.workers.start(launch_of(instance, find.effective(instance), (), defaults))
    branch.workers.of("i1").tasks = RunningTasks(3, 45.04)
    branch.clock.advance(5)
    expected = {"ok": "ok", "tasks": {"running": 3, "longest_s": 45.0}}
    assert client.post(f"{ONE}restart/").json == expected
    assert branch.supervisor.limited == []
    assert client.post(f"{ONE}stop/?stop_timeout=9").json == expected
    assert not find.effective(find.instance("i1")).is_enabled
    assert client.delete(ONE).json == expected
    # Its worker may still finish its tasks, and can be told to drop them.
    assert client.post("/instances/i1/stop/", json={"stop_timeout": None}).status_code == 404
    assert client.post("/instances/i1/stop/?stop_timeout=0").json == {"ok": "ok"}
    assert branch.supervisor.limited == [("i1", 9), ("i1", 0)]
    for path in ("/instances/i1/stop/", "/instances/i2/stop/?stop_timeout=0"):
        assert client.post(path).status_code == 404
