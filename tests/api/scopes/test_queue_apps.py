"""A request may name the queue of one app of a watch together with another app."""

import pytest

from cyme.models.access import Caller, Role
from cyme.models.running_workers import Announcement, WorkerProfile
from cyme.models.task_events import TaskEvent, TaskEventKind
from cyme.store.pauses import stored_pauses
from cyme.values import replace
from tests.api.branch import client_of
from tests.api.routing import quick_app
from tests.controller.house import service_of

QUEUES = {"shop": ("celery", "mail"), "billing": ("celery", "invoices")}


@pytest.fixture
def watch(branch):
    """Each app has a worker, and a failed task in each of its queues."""
    branch.service = service_of(replace(branch.service.parts, watched_app="shop"))
    for app, queues in QUEUES.items():
        branch.surveys.workers[f"{app}@pod"] = WorkerProfile(
            queues=queues, lasting_queues=queues, announcement=Announcement(app)
        )
    branch.service.watching.step()
    branch.service.telemetry.collecting.judge()
    for sink in branch.listeners.listening.values():
        for app, queue in ((name, each) for name, own in QUEUES.items() for each in own):
            about = f"{app}-{queue}", f"{app}@pod", branch.clock.wall()
            sink.take([TaskEvent(TaskEventKind.FAILED, *about, name="pay", queue=queue)])
    return branch


def asking(watch, app=None):
    caller = Caller(Role.ADMIN, "ci", app=app)
    client = client_of(quick_app(watch.service, authenticate=lambda _: caller, open_access=False))
    headers = {"Authorization": "Bearer cyme_a_ci"}
    return lambda path, verb="GET": client.simulate_request(verb, path, headers=headers)


@pytest.mark.parametrize(
    ("query", "ids"),
    [
        ("queue=invoices", {"billing-invoices"}),
        ("queue=invoices,mail", {"billing-invoices", "shop-mail"}),
        ("queue=celery", {"shop-celery"}),
        ("queue=celery,invoices", {"shop-celery"}),
        ("", {"shop-celery", "shop-mail"}),
    ],
)
def test_a_filter_finds_the_tasks_of_a_queue_that_only_another_app_reads(watch, query, ids):
    assert {each["uuid"] for each in asking(watch)(f"/cluster/tasks/?app=shop&{query}").json} == ids


@pytest.mark.parametrize("is_declared", [False, True])
def test_the_wanted_workers_are_those_of_the_app_that_reads_the_queue(watch, is_declared):
    ask = asking(watch)
    if is_declared:
        ask("/shop/queues/invoices/", "PUT")
    reply = ask("/shop/wanted/?wait_under=10s&queue=invoices").json
    assert (reply["app"], reply["workers"]) == ("billing", 1)
    assert ask("/shop/wanted/?wait_under=10s&queue=celery").json["app"] == "shop"


@pytest.mark.parametrize("part", ["", "stats/", "contents/"])
def test_the_routes_of_a_queue_find_it_unless_the_token_is_of_one_app(watch, part):
    assert asking(watch)(f"/shop/queues/invoices/{part}").status_code == 200
    assert asking(watch, "shop")(f"/shop/queues/invoices/{part}").status_code in {403, 404}


def test_the_token_of_an_app_gets_nothing_of_the_other(watch):
    ask = asking(watch, "shop")
    assert ask("/cluster/tasks/?queue=invoices").json == []
    assert ask("/shop/wanted/?wait_under=10s&queue=invoices").status_code == 404


def test_a_pause_and_its_end_reach_the_workers_that_read_the_queue(watch):
    for action, is_paused in (("pause", True), ("resume", False)):
        asking(watch)(f"/shop/queues/invoices/{action}/", "POST")
        pauses = stored_pauses(watch.service.parts.records, "billing")
        assert pauses["invoices"].is_paused is is_paused


def test_an_app_without_the_queue_is_not_taken_for_its_reader(watch):
    watch.surveys.workers["ads@pod"] = WorkerProfile(
        queues=("ads",), lasting_queues=("ads",), announcement=Announcement("ads")
    )
    watch.clock.advance(600.0)
    watch.service.watching.step()
    stray = TaskEvent(
        TaskEventKind.FAILED, "stray", "ads@pod", watch.clock.wall(), queue="invoices"
    )
    watch.send_task_events("shop", stray)
    ask = asking(watch)
    assert ask("/shop/wanted/?wait_under=10s&queue=invoices").json["app"] == "billing"
    found = ask("/cluster/tasks/?app=shop&queue=invoices").json
    assert [each["uuid"] for each in found] == ["billing-invoices"]


def test_an_instance_without_the_code_cannot_take_the_queue_of_watched_workers(watch):
    asking(watch)("/billing/queues/invoices/", "PUT")
    reply = asking(watch)("/billing/instances/w1/?queues=invoices", "PUT")
    assert reply.status_code == 409
    assert "Give the app or the instance its celery_app" in reply.json["detail"]


@pytest.mark.parametrize("action", ["releases", "rollback"])
def test_a_watched_app_is_not_deployed(watch, action):
    reply = asking(watch)(f"/billing/{action}/", "POST")
    assert reply.status_code == 409
    assert reply.json["detail"].startswith("Cyme only watches the workers of 'billing'.")


def test_an_app_with_its_own_instances_can_scale_beside_a_watch(watch):
    ask = asking(watch)
    ask("/own/instances/w1/", "PUT")
    assert ask("/own/scaling/?wait_under=10s&max=2", "PUT").status_code == 201


@pytest.mark.parametrize(("path", "status"), [("/shop/", 200), ("/!/shop/", 202)])
def test_the_watched_app_can_be_changed_with_and_without_waiting(watch, path, status):
    assert asking(watch)(f"{path}?show_arguments=true", "PUT").status_code == status
