"""Any process on the machine can call an open branch, so secrets need a token."""

import pytest

from cyme.api.streaming import rows
from cyme.api.workers import stats_shown, worker_changes
from cyme.base.text.urls import masked
from cyme.models.access import Clearance
from cyme.models.task_events import TaskEvent, TaskEventKind
from cyme.models.tasks import TaskOutcome, TaskState
from cyme.models.worker_spec import WorkerSpec
from tests.api.branch import ADMIN, OPERATOR, VIEWER

MASK = "********"
SECRETS = {
    "broker": "amqp://shop:hush-broker@mq/shop?heartbeat=9",
    "result_backend": "redis://:hush-results@r/0",
    "env": {"API_KEY": "hush-api-key", "DATABASE_URL": "postgres://u:hush-database@db/shop"},
    "extra_config": "task_default_queue=redis://u:hush@h",
}
W1 = "/shop/instances/w1/"


@pytest.fixture(autouse=True)
def _shop(branch):
    assert branch.client.put("/shop/", json=SECRETS, headers=ADMIN).status_code == 201
    assert branch.client.put(W1).status_code == 201


def test_no_route_shows_a_secret_to_a_caller_without_a_token(branch, monkeypatch):
    branch.logs.write("w1", "key hush-api-key refused", "login failed: hush-database")
    stats = {"broker": {"transport_options": {"sentinel_kwargs": {"password": "hush"}}}}
    monkeypatch.setattr(type(branch.service.workers), "stats", lambda *_, **__: stats)
    paths = branch.client.get("/openapi.json").json["paths"]
    named = (
        path.replace("{app}", "shop").replace("{name}", "w1")
        for path, methods in paths.items()
        if "get" in methods
    )
    asked = [path for path in named if "{" not in path and path != "/events/"]
    answers = {
        f"{path}{query}": branch.client.get(f"{path}{query}")
        for path in asked
        for query in ("", "?details=true")
    }
    answers["events"] = branch.client.get("/events/?follow=false")
    answers["write"] = branch.client.put(W1, json={"max_concurrency": 2})
    assert {f"{W1}log/", f"{W1}stats/", "/?details=true", "events", "write"} <= {
        path for path, answer in answers.items() if answer.status_code == 200
    }
    assert [path for path, answer in answers.items() if "hush" in answer.text] == []


def test_the_error_of_a_task_does_not_show_the_secrets_of_its_app(branch, client):
    error = "RuntimeError('hush-api-key is refused')"
    failed = TaskEvent(
        TaskEventKind.FAILED, "t", "w1@branch1", branch.clock.wall(), exception=error
    )
    branch.send_task_events("shop", failed)
    assert client.get("/cluster/tasks/t/").json["exception"] == f"RuntimeError('{MASK} is refused')"
    task = branch.tasks.new_id()
    branch.tasks.outcomes[task] = TaskOutcome(
        state=TaskState.FAILURE, result={"exc_message": error}, traceback=error
    )
    for end in ("result", "wait"):
        path = f"/shop/query/{task}/{end}/"
        assert client.get(path).text.count(f"{MASK} is refused") == 2
        assert client.get(path, headers=OPERATOR).json["traceback"] == error


def test_a_token_shows_the_secrets_on_an_open_branch(branch):
    branch.logs.write("w1", "key hush-api-key refused")
    shown = branch.client.get(W1, headers=OPERATOR).json
    assert (shown["broker"]["password"], shown["env"]) == ("hush-broker", SECRETS["env"])
    assert branch.client.get(f"{W1}log/", headers=OPERATOR).text == "key hush-api-key refused\n"
    assert branch.client.get(f"{W1}log/", headers=VIEWER).text == f"key {MASK} refused\n"
    chunk = branch.client.get("/instances/w1/log/chunk/", headers=VIEWER).json
    assert chunk["text"].endswith(f"key {MASK} refused\n")


@pytest.mark.parametrize("path", ["/instances/w1/log/", "/instances/w1/log/chunk/"])
def test_a_viewer_cannot_search_a_log_for_a_secret(branch, path):
    branch.logs.write("w1", "key hush-api-key refused")
    assert "refused" in branch.client.get(f"{path}?q=hush-a", headers=OPERATOR).text
    assert "refused" not in branch.client.get(f"{path}?q=hush-a", headers=VIEWER).text
    assert f"key {MASK} refused" in branch.client.get(f"{path}?q=refused", headers=VIEWER).text


def test_a_viewer_reads_a_log_with_the_masks_of_tasks(branch):
    error = "KeyError: no account has {0}\nOSError: refused for {{'id': 7, 'password': '{0}'}}\n"
    branch.logs.write("w1", *error.format("hush-of-ann").splitlines())
    assert branch.client.get(f"{W1}log/", headers=OPERATOR).text == error.format("hush-of-ann")
    assert branch.client.get(f"{W1}log/", headers=VIEWER).text == error.format(MASK)


def test_rows_of_a_stream_are_masked_without_a_token(branch, served, monkeypatch):
    monkeypatch.setattr(rows, "ROWS_S", 0.05)
    as_operator = f"Authorization: {OPERATOR['Authorization']}"
    with (
        served.follow("/events/?rows=1") as anybody,
        served.follow("/events/?rows=1", as_operator) as operator,
    ):
        branch.client.put("/shop/instances/w2/")
        assert "hush" not in repr(anybody.rows("instance", "app"))
        assert operator.rows("instance")["instance"]["env"] == SECRETS["env"]


@pytest.mark.parametrize(
    ("url", "shown"),
    [
        ("amqp://guest:guest@mq//", "guest"),
        ("amqp://shop:guest@mq//", MASK),
        ("amqp://guest:other@mq//", MASK),
        ("redis://guest:guest@r/0", MASK),
        ("amqp://guest:guest@a//;amqp://guest:other@b//", MASK),
    ],
)
def test_only_the_default_login_of_rabbitmq_is_no_secret(client, url, shown):
    assert client.put("/blog/", json={"broker": url}).json["broker"]["password"] == shown


def test_masks_can_be_sent_back_without_a_token(branch, client):
    shown = client.get("/shop/").json
    five_fields = {name: value for name, value in shown["broker"].items() if name != "url"}
    for members in ({name: shown[name] for name in SECRETS}, five_fields, {"broker": five_fields}):
        kept = client.put("/shop/", json=members)
        assert (kept.status_code, kept.json["version"]) == (200, 1), kept.text
    assert client.put("/shop/instances/w2/", json={"broker": shown["broker"]}).status_code == 201
    assert branch.service.find.instance("w2").spec.broker.url == SECRETS["broker"]


def test_a_mask_outside_a_url_is_never_stored(branch, client):
    setting = "task_default_queue=jobs?key=hush"
    assert client.put("/shop/", json={"extra_config": setting}, headers=ADMIN).status_code == 200
    shown = client.get("/shop/").json["extra_config"]
    assert client.put("/shop/", json={"extra_config": shown}).status_code == 200
    assert (
        client.put("/shop/", json={"extra_config": f"{shown} task_acks_late=true"}).status_code
        == 400
    )
    assert branch.service.find.app("shop").spec.extra_config == setting


@pytest.mark.parametrize("other", [{"hostname": "elsewhere"}, {"port": 1}, {"userid": "me"}])
def test_a_password_does_not_follow_its_mask_to_another_address(client, other):
    fields = client.get("/shop/").json["broker"] | {"url": None} | other
    for path in ("/shop/", W1, "/shop/instances/new/", "/blog/"):
        refused = client.put(path, json={"broker": fields})
        assert (refused.status_code, "masked" in refused.json["detail"]) == (400, True)


def test_a_replaced_secret_stays_masked(branch):
    branch.client.put(W1, json={"env": {"OWN_KEY": "hush-own-key"}}, headers=ADMIN)
    branch.logs.write("w1", "hush-api-key hush-own-key hush-long-ago")
    branch.logs.given["w1"] = ["hush-long-ago"]
    branch.client.put(W1, json={"env": {"OWN_KEY": "new-own-key"}}, headers=ADMIN)
    branch.client.put("/shop/", json={"env": {"API_KEY": "new-api-key"}}, headers=ADMIN)
    assert branch.client.get(f"{W1}log/", headers=VIEWER).text == f"{MASK} {MASK} {MASK}\n"
    failed = TaskEvent(
        TaskEventKind.FAILED, "t", "w1@branch1", branch.clock.wall(), exception="hush-api-key"
    )
    branch.send_task_events("shop", failed)
    assert branch.client.get("/cluster/tasks/t/").json["exception"] == MASK


def test_statistics_without_a_broker_are_shown_as_they_are():
    assert stats_shown({"pid": 7}, Clearance.NONE) == {"pid": 7}


def test_the_url_of_an_alert_target_is_refused_in_the_query(client):
    reply = client.put("/cluster/alert-targets/chat/?url=http://127.0.0.1:1/hush", headers=ADMIN)
    assert reply.status_code == 400
    assert "must be in the body" in reply.json["detail"]


def test_a_masked_result_backend_that_is_sent_back_keeps_its_password():
    backend = "redis://me:hu sh@db/0"
    changes = worker_changes(
        {"result_backend": masked(backend)}, WorkerSpec(result_backend=backend)
    )
    assert changes == {"result_backend": backend}
