"""The token of the app ``shop`` neither sees nor changes anything of the app ``payroll``."""

import re

import pytest

from cyme.api.app import create_app
from cyme.models.alerts import Alert
from cyme.models.application import Application, Declaration
from cyme.models.catalogue import NamedAlert
from cyme.models.figures.vitals import InstanceVitals, QueueVitals
from cyme.models.inspection import WorkerAnswer
from cyme.models.records import ReleaseState
from cyme.models.running_workers import Announcement, WorkerProfile
from cyme.models.task_events import TaskEvent, TaskEventKind
from cyme.models.workers import EarlierWorker
from tests.api.branch import ADMIN, BRANCH_ID, client_of
from tests.api.routing import quick_app
from tests.api.test_app_tokens import CALLERS, CI, ok, with_two_apps  # noqa: F401 - "client"
from tests.api.test_roles import served

BROKER = "redis://localhost:1/0"
CELERY = Declaration(name="celery", exchange="celery", exchange_type="direct", routing_key="celery")
APPLICATION = Application(queues=(CELERY,))


def receive(branch, app, uuid, **more):
    about = (uuid, f"{app}-1@{BRANCH_ID}", branch.clock.wall())
    branch.send_task_events(app, TaskEvent(TaskEventKind.RECEIVED, *about, f"{app}.work", **more))


@pytest.fixture
def busy(branch, client):
    """Both apps also have all that only a running cluster has."""
    now = branch.clock.wall()
    for app in ("shop", "payroll"):
        own = f"{app}-1"
        branch.supervisor.runs(own)
        branch.supervisor.instance_vitals.append(InstanceVitals(name=own))
        branch.supervisor.earlier.append(
            EarlierWorker(instance=own, app=app, branch=BRANCH_ID, pid=7, since=now)
        )
        branch.inspections.answers[f"{own}@{BRANCH_ID}"] = WorkerAnswer(queues=(own,), slots=1)
        branch.surveys.workers[f"{app}@box"] = WorkerProfile(queues=(own,))
        branch.queue_monitor.queue_vitals += (QueueVitals(app=app, name=own, broker=BROKER),)
        kind = NamedAlert.INSTANCE_DISABLED
        branch.alerts += (Alert(id=own, kind=kind, subject=own, app=app, reason=own, since=now),)
        receive(branch, app, f"{app}-child", root=f"{app}-task", parent=f"{app}-task")
    branch.service.vitals.expire()
    return client


def test_no_list_of_a_running_cluster_shows_another_app(branch, busy):
    routes = served(create_app(branch.service, authenticate=CALLERS.get, open_access=False))
    narrowed = set()
    for verb, path in routes:
        if verb == "GET" and not re.search("{|events|openapi", path):
            text = busy.get(path, headers=CI).text
            assert "payroll" not in text, path
            if "shop" in text and "payroll" in busy.get(path, headers=ADMIN).text:
                narrowed.add(path.removeprefix("/cluster/"))
    assert narrowed >= {
        "vitals",
        "why",
        "earlier-workers",
        "tasks/running",
        "workers",
        "workflows",
        "unmanaged-workers",
    }


def test_the_vitals_have_the_alerts_queues_and_instances_of_the_app(busy):
    vitals = ok(busy.get("/cluster/vitals/", headers=CI)).json
    assert [each["app"] for each in (*vitals["alerts"], *vitals["queues"])] == ["shop", "shop"]
    assert (list(vitals["instances"]), vitals["tasks"]) == (["shop-1"], None)


@pytest.mark.parametrize(
    ("broker", "status", "left"), [(BROKER, 403, {"celery": 3}), ("redis://localhost:2/0", 200, {})]
)
def test_a_queue_that_another_application_declares_at_the_broker_is_not_purged(
    branch, client, broker, status, left
):
    ok(client.put("/blog/", json={"broker": broker}, headers=ADMIN))
    branch.find_application.answer_with(lambda _, app: APPLICATION if app.name == "blog" else None)
    ok(client.put("/shop/queues/celery/", headers=CI))
    branch.queue_monitor.depths = {"celery": 3}
    reply = client.put("/shop/queues/celery/purge/?expect=3", headers=CI)
    assert (reply.status_code, branch.queue_monitor.depths) == (status, left)


def test_a_workflow_with_a_task_of_another_app_is_not_shown(branch, client):
    receive(branch, "payroll", "payroll-child", root="shop-task", parent="shop-task")
    assert client.get("/cluster/workflows/shop-task/", headers=CI).status_code == 403


def test_an_unknown_id_is_not_taken_for_a_group(client):
    assert client.post("/cluster/tasks/unknown/retry/", headers=CI).status_code == 404


def test_the_token_asks_about_its_own_instance(client):
    ok(client.put("/shop/instances/w2/", headers=CI))
    mute = {"cause": "no-consumer", "subject": "w2"}
    assert ok(client.post("/cluster/mutes/", json=mute, headers=CI)).json["app"] == "shop"


def test_a_comparison_cannot_claim_the_instance_of_another_app(client):
    claimed = {"kind": "instance", "app": "shop", "name": "payroll-1", "parameters": {}}
    reply = client.post("/cluster/comparison/", json={"records": [claimed]}, headers=CI)
    assert reply.status_code == 403


def test_the_lists_of_names_have_only_those_of_the_app(client):
    assert client.get("/", headers=CI).json == ["shop"]
    for path in ("/instances/", "/queues/"):
        text = client.get(path, headers=CI).text
        assert ("shop-1" in text, "payroll" in text) == (True, False)


@pytest.mark.parametrize(
    ("verb", "path"),
    [
        ("GET", "/shop/query/payroll-task/result/"),
        ("DELETE", "/cluster/earlier-workers/payroll-1/"),
    ],
)
def test_the_results_and_the_last_tasks_of_another_app_are_out_of_reach(busy, verb, path):
    assert busy.request(verb, path, headers=CI).status_code == 403


def test_only_the_unmanaged_workers_of_the_app_are_open(busy):
    for app, is_refused in (("shop", False), ("payroll", True)):
        reply = busy.get(f"/cluster/unmanaged-workers/{app}@box/", headers=CI)
        assert (reply.status_code == 403) is is_refused


def test_a_worker_does_not_name_the_other_apps_of_its_queues(branch, client):
    branch.surveys.workers["both@box"] = WorkerProfile(
        queues=("shop-1", "payroll-1"), announcement=Announcement("shop")
    )
    workers = ok(client.get("/cluster/unmanaged-workers/", headers=CI)).json
    assert [each["apps"] for each in workers] == [["shop"]]


def test_a_task_of_no_app_does_not_close_a_workflow_or_a_name(branch, client):
    about = ("unowned", "hand@box", branch.clock.wall(), "shop.work")
    family = {"root": "shop-task", "parent": "shop-task"}
    branch.send_task_events("shop", TaskEvent(TaskEventKind.RECEIVED, *about, **family))
    assert client.post("/cluster/workflows/shop-task/continue/", headers=CI).status_code == 409
    ok(client.get("/cluster/why/?subject=shop.work", headers=CI))


def test_the_token_cannot_undo_a_finished_release_that_has_set_the_user(branch):
    client = client_of(quick_app(branch.service, authenticate=CALLERS.get, open_access=False))
    ok(client.put("/shop/instances/w1/", headers=ADMIN))
    ok(client.post("/shop/releases/", json={"arguments": "--uid shop"}, headers=ADMIN))
    release = branch.records.release("shop")
    next_version = branch.service.context.writes.next_version
    app = next_version(branch.records.app("shop"), spec=release.after.spec)
    branch.records.apply([app, next_version(release, state=ReleaseState.DONE)])
    reply = client.post("/shop/rollback/", headers=CI)
    assert (reply.status_code, "--uid" in reply.text) == (403, True)
