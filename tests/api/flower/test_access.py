"""Flower's routes are no more open than in Flower, and start no code."""

import base64
import json

import pytest

from cyme.models.tasks import TaskOutcome, TaskState
from cyme.values import replace
from tests.api.branch import ADMIN, SUPPORT, VIEWER
from tests.api.test_watched_workers import NODE
from tests.controller.house import service_of

LOGINS = (("ann", "secret"),)
ANN = {"Authorization": "Basic " + base64.b64encode(b"ann:secret").decode()}
WRONG = {"Authorization": "Basic " + base64.b64encode(b"ann:wrong").decode()}
GROW = f"/api/worker/pool/grow/{NODE}"


@pytest.mark.parametrize(
    ("options", "headers", "statuses"),
    [
        ({}, {}, (401, 401)),
        ({}, WRONG, (401, 401)),
        ({}, VIEWER, (403, 403)),
        ({}, SUPPORT, (200, 403)),
        ({"is_api_open": True}, {"Host": "flower:5555"}, (200, 200)),
        ({"is_api_open": True}, {"Origin": "https://elsewhere.example"}, (403, 403)),
        ({"is_api_open": True, "is_read_only": True}, {}, (200, 403)),
        ({"is_api_open": True, "logins": LOGINS}, {}, (401, 401)),
        ({"logins": LOGINS}, WRONG, (401, 401)),
        ({"logins": LOGINS}, ANN, (200, 200)),
        ({"logins": LOGINS, "is_read_only": True}, ANN, (200, 403)),
    ],
)
def test_who_may_read_and_write(flower, options, headers, statuses):
    client = flower(**options)
    read, written = client.get("/api/tasks", headers=headers), client.post(GROW, headers=headers)
    assert (read.status_code, written.status_code) == statuses


def test_an_open_api_leaves_the_rest_read_only(flower):
    client = flower(is_api_open=True)
    for path in ("/other", "/api", "/api/instances", "/watched/tasks?name=pay"):
        assert client.post(path).status_code in {403, 404, 405}
    assert client.get("/").json == ["watched"]


def test_only_flowers_own_metrics_need_no_password(flower):
    client = flower(LOGINS)
    assert client.get("/healthcheck").text == "OK"
    for headers in ({}, WRONG):
        text = client.get("/metrics", headers=headers).text
        assert f'flower_worker_online{{worker="{NODE}"}} 1.0' in text
        assert "cyme_" not in text
    assert "cyme_" in client.get("/metrics", headers=ANN).text
    assert client.get("/workers?json=1").status_code == 401


@pytest.mark.parametrize("task", ["cyme.tasks.webhook", "celery.group", "celery.starmap"])
def test_no_task_that_could_queue_a_url_is_sent(flower, branch, task):
    client = flower(LOGINS)
    for headers in (ANN, ADMIN):
        for route in ("apply", "async-apply", "send-task"):
            assert client.post(f"/api/task/{route}/{task}", headers=headers).status_code == 403
    assert client.post(f"/watched/tasks?name={task}", headers=ANN).status_code == 403
    linked = client.post("/api/task/send-task/pay", headers=ANN, json={"link": {"task": task}})
    assert (linked.status_code, branch.tasks.requests) == (400, [])


def test_a_task_and_a_queue_that_no_worker_has_are_sent_and_audited(flower, branch, monkeypatch):
    entries = []
    monkeypatch.setattr(branch.service.audit, "note", entries.append)
    client = flower(LOGINS)
    call = {"args": ["private"], "queue": "later", "task_id": "own", "expires": "60"}
    assert client.post("/api/task/send-task/new", headers=ANN, json=call).json == {"task-id": "own"}
    [request] = branch.tasks.requests
    assert (request.queue, json.loads(request.arguments)) == ("later", [["private"], {}])
    assert request.expires == pytest.approx(branch.clock.wall() + 60)
    client.post(GROW, headers=ANN)
    assert [(each.caller, each.action, each.parameters) for each in entries] == [
        ("ann", "Send a task", "queue=later"),
        ("ann", "Grow a worker's pool", "n"),
    ]


def test_a_workers_secrets_are_masked(flower):
    reply = flower(is_api_open=True).get("/api/workers")
    assert reply.json[NODE]["conf"]["bank"] == "unnamed"
    assert not any(word in reply.text for word in ('"named', "s3cret"))


def test_the_traceback_of_a_result_is_masked(flower, branch):
    branch.service = service_of(replace(branch.service.parts, default_result_backend="redis://db"))
    traceback = "OSError: redis://me:hush@db/0 is away"
    task = branch.tasks.new_id()
    branch.tasks.outcomes[task] = TaskOutcome(state=TaskState.FAILURE, traceback=traceback)
    reply = flower(is_api_open=True).get(f"/api/task/result/{task}").json
    assert reply["traceback"] == "OSError: redis://me:********@db/0 is away"


def test_results_need_a_backend(flower):
    client = flower(is_api_open=True)
    assert client.get("/api/task/result/t1").status_code == 503
    assert client.post("/api/task/abort/t1").status_code == 503


@pytest.mark.parametrize(
    ("link", "target"),
    [
        ("/tasks", "admin/tasks/"),
        ("/broker/", "../admin/queues/"),
        ("/task/t1", "../admin/tasks/watched/t1/"),
        ("/worker/celery@box", "../admin/workers/celery%40box/"),
    ],
)
def test_a_link_from_another_site_leads_to_the_page(flower, link, target):
    reply = flower(LOGINS).get(link, headers={"Sec-Fetch-Site": "cross-site"})
    assert (reply.status_code, reply.headers["Location"]) == (302, target)


def test_another_branch_leaves_these_paths_to_its_apps(client):
    client.put("/api")
    assert client.get("/api/tasks").json == []
    assert client.get("/healthcheck").status_code == 404


def test_a_link_to_the_tasks_keeps_its_filter(flower):
    reply = flower().get("/tasks?state=FAILURE&worker=celery%40a&other=1")
    assert reply.headers["location"] == "admin/tasks/?state=FAILURE&worker=celery%40a"


def test_a_scraper_reads_flowers_metrics_under_any_name_and_nothing_else(flower):
    client = flower(hosts=["ops.example.com"], logins=LOGINS)
    assert client.get("/metrics", headers={"Host": "flower:5555"}).status_code == 200
    assert client.get("/api/tasks", headers=ANN | {"Host": "flower:5555"}).status_code == 421
