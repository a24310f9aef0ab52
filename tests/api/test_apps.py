"""Apps over HTTP, and what holds for every resource: conditions, asynchronous writes, errors."""

import pytest

from cyme.api import conditions, operations
from cyme.errors import InvalidRequest
from cyme.models.application import Application, Declaration
from cyme.models.records import Broker
from tests.api.branch import ADMIN, OPERATOR, VIEWER
from tests.doubles import stub
from tests.waiting import eventually


def test_an_app_is_created_as_the_reference_prints_it(client):
    for path, verb in (("/foo/", "PUT"), ("/bar", "POST")):
        reply = client.request(verb, path)
        assert (reply.status_code, reply.headers["etag"]) == (201, '"1"')
        assert reply.headers["location"] == path.rstrip("/") + "/"
        assert reply.headers["content-type"] == "application/json"
    assert reply.json["broker"] == {
        "hostname": "127.0.0.1",
        "port": 5672,
        "userid": "guest",
        "password": "guest",
        "virtual_host": "/",
        "url": "amqp://guest:********@127.0.0.1:5672//",
    }
    assert client.get("/").json == ["bar", "foo"]


def test_a_put_changes_what_differs_and_leaves_the_rest(client):
    first = client.put("/foo/?max_concurrency=3")
    again = client.put("/foo/?max_concurrency=3")
    assert (again.status_code, again.json, "location" in again.headers) == (200, first.json, False)
    reply = client.put("/foo/?pool=threads")
    assert (reply.status_code, reply.headers["etag"]) == (200, '"2"')
    assert (reply.json["pool"], reply.json["max_concurrency"]) == ("threads", 3)
    assert client.put("/foo/", json={"max_concurrency": None}).json["max_concurrency"] is None


def test_what_an_instance_depends_on_is_deleted_by_force_alone(client):
    for each in ("/foo/", "/foo/queues/q/", "/foo/instances/i1/?queues=q"):
        client.put(each)
    shown = client.get("/foo/").json
    assert (shown["instances"], shown["created_at"]) == (["i1"], "2011-08-15T22:06:43Z")
    for path in ("/foo/queues/q/", "/foo/"):
        reply = client.delete(path)
        assert (reply.status_code, "i1" in reply.json["detail"]) == (409, True)
        reply = client.delete(f"{path}?force=true")
        assert (reply.status_code, reply.json) == (200, {"ok": "ok"})
        assert client.get(path).status_code == 404


def test_answers_304_to_who_has_it_already(client):
    tag = client.put("/foo/").headers["etag"]
    for known in (tag, f'"9", W/{tag}', "*"):
        reply = client.get("/foo/", headers={"If-None-Match": known})
        assert (reply.status_code, reply.text, reply.headers["etag"]) == (304, "", tag)
    assert client.get("/foo/", headers={"If-None-Match": '"9"'}).status_code == 200
    client.put("/foo/instances/i1/")
    changed = client.get("/foo/", headers={"If-None-Match": tag})
    assert changed.status_code == 200, "a new instance changes the tag and not the version"
    same = {"If-Match": changed.headers["etag"]}
    assert client.put("/foo/?pool=solo", headers=same).status_code == 200


def test_writes_only_what_the_caller_has_seen(client):
    for number, (name, value, status) in enumerate((
        ("If-Match", '"1"', 200),
        ("If-Match", '"7", "1"', 200),
        ("If-Match", "*", 200),
        ("If-Match", '"2"', 412),
        ("If-Match", 'W/"1"', 412),
        ("If-Match", "1", 412),
        ("If-None-Match", "*", 412),
    )):  # fmt: skip
        path = f"/foo{number}/"
        assert client.put(path, headers={"If-Match": "*"}).status_code == 412
        client.put(path)
        assert client.put(f"{path}?pool=solo", headers={name: value}).status_code == status, value
        assert client.get(path).json["pool"] == ("solo" if status == 200 else None)
        assert client.delete(path, headers={"If-Match": '"9"'}).status_code == 412


@pytest.mark.parametrize("path", ["/foo/", "/foo/instances/i/", "/foo/queues/q/"])
def test_of_two_who_create_at_a_time_one_succeeds(client, monkeypatch, path):
    if path != "/foo/":
        client.put("/foo/")

    def overtaken(req, find):
        version = conditions.expected_version(req, find)
        if req.env.get("HTTP_IF_NONE_MATCH"):
            assert client.put(path).status_code == 201
        return version

    monkeypatch.setattr(operations, "expected_version", overtaken)
    assert client.put(path, headers={"If-None-Match": "*"}).status_code == 412


@pytest.mark.parametrize(
    ("path", "headers"), [("/!/foo/", {}), ("/foo/", {"Prefer": "respond-async, wait=5"})]
)
def test_answers_before_it_is_done_when_asked_to(client, path, headers):
    reply = client.put(path, headers=headers)
    assert (reply.status_code, reply.json) == (202, {"name": "foo", "app": "foo"})
    assert reply.headers["location"] == "/foo/"
    eventually(lambda: client.get("/").json == ["foo"])
    assert client.delete(path, headers=headers).status_code == 202
    eventually(lambda: client.get("/").json == [])


def test_an_asynchronous_write_is_refused_at_once_as_it_would_be_later(client):
    for path in ("/foo/", "/foo/queues/known/", "/foo/instances/w1/"):
        client.put(path)
    client.put("/foo/schedules/s/", json={"task": "t", "every": 9, "queue": "known"})
    for verb, path in (
        ("PUT", "/{}-foo/"),
        ("PUT", "/{}foo/?arguments=--nonsense"),
        ("PUT", "/foo/instances/{}w2/?queues=none"),
        ("PUT", "/foo/instances/w1/queues/{}none/"),
        ("PUT", "/foo/instances/none/queues/{}known/"),
        ("PUT", "/foo/queues/{}dq.q/"),
        ("PUT", "/foo/queues/{}q/?exchange_type=odd"),
        ("PUT", "/none/queues/{}q/"),
        ("PUT", "/foo/schedules/{}s/?cron=nonsense"),
        ("PUT", "/foo/schedules/{}new/?cron=0+3+*+*+*&queue=known"),
        ("PUT", "/foo/schedules/{}new/?task=t&every=9&queue=none"),
        ("PUT", "/none/schedules/{}s/?task=t&every=9&queue=known"),
    ):
        later, now = (client.request(verb, path.format(each)) for each in ("!/", ""))
        assert later.status_code in {400, 404}, path
        assert later.status_code in {now.status_code, 400}, path
    assert client.put("/foo/schedules/!/s/?every=5").status_code == 202


def test_what_is_gone_already_can_be_deleted_later(client):
    client.put("/foo/instances/w1/")
    for path in (
        "/{}none/", "/foo/instances/{}none/", "/foo/queues/{}none/", "/foo/schedules/{}none/",
        "/foo/instances/w1/queues/{}none/", "/foo/instances/none/queues/{}none/",
    ):  # fmt: skip
        statuses = [client.delete(path.format(each)).status_code for each in ("!/", "")]
        assert statuses == [202, 404], path


@pytest.mark.parametrize(
    ("path", "later"), [("/foo/", "/!/foo/"), ("/foo/instances/w1/", "/foo/instances/!/w1/")]
)
def test_promises_nothing_in_the_background_that_the_caller_may_not_do(branch, path, later):
    put = branch.closed.put
    refused = put(later, json={"celery_app": "shop"}, headers=OPERATOR)
    assert (refused.status_code, "role admin" in refused.json["detail"]) == (403, True)
    put(path, json={"celery_app": "shop"}, headers=ADMIN)
    kept = put(later, json={"celery_app": "shop", "pool": "solo"}, headers=OPERATOR)
    assert kept.status_code == 202, "what is so already is no change"
    eventually(lambda: branch.client.get(path).json["pool"] == "solo")
    assert put(later, json={"celery_app": None}, headers=OPERATOR).status_code == 403


def test_shows_secrets_to_those_only_who_may_write(branch):
    secrets = {"broker": "redis://me:hush@h/1", "result_backend": "redis://:hush@r/0"}
    secrets |= {"env": {"SECRET": "hush"}, "extra_config": "task_default_queue=redis://u:hush@h"}
    assert branch.closed.put("/foo/", json=secrets, headers=ADMIN).status_code == 201
    shown = branch.closed.get("/foo/", headers=OPERATOR).json
    assert (shown["broker"]["password"], shown["env"]) == ("hush", {"SECRET": "hush"})
    assert shown["extra_config"] == secrets["extra_config"]
    assert "hush" not in shown["broker"]["url"] + shown["result_backend"]
    shown = branch.closed.get("/foo/", headers=VIEWER)
    assert "hush" not in shown.text
    assert shown.json["env"] == {"SECRET": shown.json["broker"]["password"]}


def test_what_was_read_can_be_sent_back_and_overwrites_no_secret(branch):
    secrets = {
        "broker": "amqp://u:s3cret@a/;amqp://u:0ther@b",
        "result_backend": "redis://:s3cret@r/0",
        "env": {"KEY": "s3cret", "URL": "redis://:s3cret@r/0", "N": "1"},
    }
    for path in ("/foo/", "/foo/instances/i/"):
        assert branch.closed.put(path, json=secrets, headers=ADMIN).status_code == 201
        for reader in (VIEWER, OPERATOR):
            shown = branch.closed.get(path, headers=reader).json
            members = {name: shown[name] for name in secrets}
            kept = branch.closed.put(path, json=members, headers=ADMIN)
            assert (kept.status_code, kept.json["version"]) == (200, 1), kept.text
    moved = {"result_backend": "redis://:********@elsewhere/0", "env": {"NEW": "********"}}
    refused = branch.closed.put("/foo/", json=moved, headers=ADMIN)
    assert (refused.status_code, "masked" in refused.json["detail"]) == (400, True)
    spec = branch.service.find.app("foo").spec
    assert (spec.broker.url, spec.result_backend) == (secrets["broker"], secrets["result_backend"])


def test_shows_the_broker_that_the_application_names_and_does_not_pin_it(branch):
    branch.closed.put("/foo/", json={"celery_app": "shop"}, headers=ADMIN)
    before = branch.closed.get("/foo/", headers=OPERATOR)
    branch.find_application.answer_with(lambda *_: Application(broker_url="redis://:s3cret@shop/3"))
    shown = branch.closed.get("/foo/", headers=OPERATOR)
    assert shown.json["broker"]["url"] == "redis://:********@shop/3"
    assert shown.json["told"] == ["celery_app"]
    assert shown.headers["etag"] != before.headers["etag"]
    kept = branch.closed.put("/foo/", json={"broker": shown.json["broker"]}, headers=ADMIN)
    assert (kept.status_code, kept.json) == (200, shown.json)
    assert branch.service.find.app("foo").spec.broker is None
    changed = branch.closed.put("/foo/", json={"password": "n3w"}, headers=ADMIN).json
    assert changed["told"] == ["broker", "celery_app"]
    assert branch.service.find.app("foo").spec.broker == Broker("redis://:n3w@shop/3")


def test_shows_what_the_workers_of_an_app_run_with(branch):
    mails = Declaration(name="mails", exchange="post", exchange_type="direct", routing_key="m")
    application = Application(celery="5.7.0", queues=(mails,), tasks=("shop.add",))
    branch.find_application.answer_with(lambda *_: application)
    branch.closed.put("/foo/", json={"celery_app": "shop"}, headers=ADMIN)
    shown = branch.closed.get("/foo/application/", headers=VIEWER).json
    assert (shown["celery"], shown["tasks"], shown["error"]) == ("5.7.0", ["shop.add"], "")
    assert [(each["name"], each["exchange"]) for each in shown["queues"]] == [("mails", "post")]
    pool = {"name": "worker_pool", "value": "prefork", "origin": "default", "doubt": ""}
    assert pool in shown["settings"]


def test_labels_are_taken_as_text_or_json_and_shown_as_an_object(client):
    assert client.put("/foo/").json["labels"] is None
    for labels in ("zone=a,disk=ssd", '{"zone": "a", "disk": "ssd"}'):
        shown = client.put("/foo/", params={"labels": labels}).json["labels"]
        assert shown == {"disk": "ssd", "zone": "a"}
    assert client.put("/foo/", json={"labels": {}}).json["labels"] == {}
    wrong = client.put("/foo/?labels=zone")
    assert (wrong.status_code, "zone=a,disk=ssd" in wrong.json["detail"]) == (400, True)


def test_reveals_nothing_of_an_error_nobody_foresaw_but_its_id(branch, caplog):
    def broken(_records):
        raise IndexError("within")

    branch.store.before_write = broken
    reply = branch.client.put("/foo/")
    assert (reply.status_code, "IndexError" in reply.text) == (500, False)
    assert reply.json["id"] in caplog.text
    assert "IndexError" in caplog.text


def test_only_a_strict_request_has_the_broker_of_a_new_app_checked(branch, client):
    stub(branch.service.apps, "check_broker", side_effect=InvalidRequest("It cannot work."))
    refused = client.put("/shop/", headers={"Prefer": "handling=strict"})
    assert (refused.status_code, refused.json["detail"]) == (400, "It cannot work.")
    assert client.put("/shop/").status_code == 201


def test_a_request_for_a_new_app_says_that_it_exists(client):
    client.put("/shop/")
    reply = client.put("/shop/", headers={"If-None-Match": "*"})
    assert reply.status_code == 412
    assert reply.json["detail"].startswith("The object exists already")


def test_a_tag_matches_only_in_double_quotes(client):
    tag = client.put("/shop/").headers["etag"]
    assert client.put("/shop/", headers={"If-Match": tag.replace('"', "'")}).status_code == 412
    assert client.put("/shop/", headers={"If-Match": tag}).status_code == 200


def test_limits_are_listed_by_their_tasks(client):
    client.put("/shop/")
    client.put("/shop/limits/pay/?at_once=2")
    assert client.get("/shop/limits/").json == ["pay"]


def test_a_viewer_sees_no_password_in_the_arguments(branch):
    body = {"arguments": "--include=redis://:hush@db/0"}
    assert branch.closed.put("/shop/", json=body, headers=ADMIN).status_code == 201
    shown = branch.client.get("/shop/").json["arguments"]
    assert shown == "--include=redis://:********@db/0"
