import pytest

from cyme.models.application import Application, Declaration
from tests.api.branch import ADMIN

FORM = {"Content-Type": "application/x-www-form-urlencoded"}


@pytest.fixture(autouse=True)
def app(client):
    client.put("/foo/")


def test_declares_a_queue_as_the_reference_prints_it(client):
    reply = client.post("/foo/queues/q/", body="exchange=tasks&routing_key=tasks", headers=FORM)
    assert (reply.status_code, reply.headers["location"]) == (201, "/foo/queues/q/")
    assert reply.json == {
        "name": "q",
        "exchange": "tasks",
        "exchange_type": None,
        "routing_key": "tasks",
        "options": None,
    }
    assert client.get("/foo/queues/").json == ["q"]
    shown = client.get("/foo/queues/q")
    assert shown.json == reply.json
    known = {"If-None-Match": shown.headers["etag"]}
    assert client.get("/foo/queues/q", headers=known).status_code == 304


def test_options_come_as_text_and_are_shown_as_an_object(client):
    declared = {"options": '{"durable": false}', "exchange_type": "topic"}
    reply = client.put("/foo/queues/q/", params=declared)
    assert (reply.json["options"], reply.json["exchange_type"]) == ({"durable": False}, "topic")
    reply = client.put("/foo/queues/q/", json={"options": None})
    assert (reply.json["options"], reply.json["exchange_type"]) == (None, "topic")


def test_declares_and_deletes_by_the_name_in_the_parameters(client):
    assert client.post("/foo/queues/").status_code == 400
    assert client.post("/foo/queues/?name=q").json["name"] == "q"
    reply = client.delete("/foo/queues/")
    assert (reply.status_code, "DELETE /foo/queues/?name=" in reply.json["detail"]) == (400, True)
    assert client.get("/foo/queues/").json == ["q"]
    assert client.delete("/foo/queues/?name=q").json == {"ok": "ok"}
    assert client.get("/foo/queues/").json == []


def test_a_queue_that_the_application_declares_can_be_declared_here(branch):
    branch.closed.put("/foo/", json={"celery_app": "foo"}, headers=ADMIN)
    mails = Declaration(name="mails", exchange="post", exchange_type="direct", routing_key="m")
    branch.find_application.answer_with(lambda *_: Application(queues=(mails,)))
    assert branch.client.get("/foo/queues/mails/").json["exchange"] == "post"
    once = {"If-None-Match": "*"}
    statuses = [branch.client.put("/foo/queues/mails/", headers=once).status_code for _ in "ab"]
    assert statuses == [201, 412]


def test_a_queue_is_asked_at_once_and_purged_with_its_count(branch):
    client, purge = branch.client, "/foo/queues/mails/purge/"
    client.put("/foo/queues/mails/")
    branch.queue_monitor.depths["mails"] = 12
    stats = client.get("/foo/queues/mails/stats/").json
    assert (stats["name"], stats["depth"]) == ("mails", 12)
    assert client.post(purge).status_code == 400
    assert client.post(purge, params={"expect": "-1"}).status_code == 400
    assert client.post(purge, params={"expect": "12"}).json == {"purged": 12}
    branch.queue_monitor.depths["mails"] = 1000
    assert client.post(purge, params={"expect": "12"}).status_code == 409


def test_queues_of_all_apps_are_listed_with_their_app(client):
    client.put("/bar/")
    for path in ("/foo/queues/q/?exchange=x", "/bar/queues/q/"):
        client.put(path)
    rows = client.get("/queues/").json
    assert [(row["app"], row["exchange"]) for row in rows] == [("bar", None), ("foo", "x")]
    assert client.get("/foo/queues/?details=1").json == [rows[1]]
