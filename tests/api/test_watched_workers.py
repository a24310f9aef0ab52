"""The details and the remote control of a watched worker, and the tasks sent to it."""

import pytest

from cyme.errors import still_loading
from cyme.models.access import Caller, Role
from cyme.models.running_workers import Announcement, WorkerProfile
from cyme.values import replace
from tests.api.branch import OPERATOR, VIEWER, client_of
from tests.api.routing import quick_app
from tests.controller.house import service_of
from tests.doubles import recorder

NODE = "celery@box"
ONE = f"/cluster/unmanaged-workers/{NODE}/"

TASK = {"id": "t1", "name": "pay", "args": ["argument"], "kwargs": {}}
ANSWERS = {
    "ping": {"ok": "pong"},
    "pool_grow": {"ok": "pool will grow"},
    "stats": {"broker": {"hostname": "h", "transport_options": {"key": "s3cret"}}},
    "active_queues": [{"name": "celery"}],
    "registered": ["pay [rate_limit=1/s]"],
    "active": [TASK],
    "reserved": [TASK],
    "scheduled": [{"request": TASK}],
    "revoked": ["t2"],
    "conf": {"task_acks_late": True, "bank": "unnamed", "bank_token": "named"},
}


@pytest.fixture
def watching(branch):
    branch.service = service_of(replace(branch.service.parts, watched_app="watched"))
    branch.surveys.workers[NODE] = WorkerProfile(
        queues=("celery",), lasting_queues=("celery",), registered=("pay",)
    )
    branch.controls.answers |= {command: {NODE: answer} for command, answer in ANSWERS.items()}
    branch.service.watching.step()
    branch.controls.calls.clear()
    return branch


def test_only_a_token_shows_texts_of_settings_and_none_shows_arguments(watching):
    for reply in (watching.closed.get(ONE, headers=VIEWER), watching.client.get(ONE)):
        assert reply.json["conf"]["task_acks_late"] is True
        assert not any(word in reply.text for word in ("named", "s3cret", "argument"))
    reply = watching.closed.get(ONE, headers=OPERATOR)
    assert reply.json["conf"]["bank"] == "unnamed"
    assert not any(word in reply.text for word in ('"named', "argument"))


def test_the_token_of_an_app_reaches_only_the_workers_that_belong_to_it(watching):
    announced = Announcement("billing")
    watching.surveys.workers["bills@box"] = WorkerProfile(
        queues=("celery",), lasting_queues=("celery",), announcement=announced
    )
    watching.clock.advance(600.0)
    watching.service.watching.step()
    callers = {f"cyme_a_{app}": Caller(Role.ADMIN, app, app=app) for app in ("watched", "billing")}
    client = client_of(quick_app(watching.service, authenticate=callers.get, open_access=False))
    for app, own, other in (("watched", NODE, "bills@box"), ("billing", "bills@box", NODE)):
        headers = {"Authorization": f"Bearer cyme_a_{app}"}
        for path in ("workers", "unmanaged-workers"):
            rows = client.get(f"/cluster/{path}/", headers=headers).json
            assert [each["node"] for each in rows] == [own]
        groups = client.get("/cluster/groups/", headers=headers).json
        assert [each["workers"] for each in groups] == [[own]]
        command = f"/cluster/unmanaged-workers/{other}/control/?command=shutdown"
        assert client.post(command, headers=headers).status_code == 403


def test_a_command_needs_an_operator_and_is_recorded(watching):
    path = f"{ONE}control/?command=pool_grow&n=2"
    assert watching.closed.post(path, headers=VIEWER).status_code == 403
    assert watching.controls.calls == []
    assert watching.closed.post(path, headers=OPERATOR).json["answer"] == "pool will grow"
    assert "pool_grow n=2 sent to celery@box" in watching.journal.recent(1)[0].reason


def test_the_shutdown_of_a_mistyped_worker_fails(watching):
    reply = watching.client.post("/cluster/unmanaged-workers/celery@bx/control/?command=shutdown")
    assert reply.status_code == 504


def test_the_worker_of_an_instance_is_refused(watching):
    watching.client.put("/foo/instances/i1/")
    reply = watching.client.post("/cluster/unmanaged-workers/i1@branch1/control/?command=shutdown")
    assert (reply.status_code, watching.controls.calls) == (409, [])


def test_a_branch_without_watch_controls_no_foreign_worker(branch):
    assert branch.client.post(f"{ONE}control/?command=shutdown").status_code == 409


def test_a_task_goes_to_celerys_queue_and_viewers_cannot_read_its_result(watching):
    uuid = watching.client.post("/watched/tasks/?name=pay").json["uuid"]
    assert [each.queue for each in watching.service.parts.gateway.requests] == ["celery"]
    assert watching.closed.get(f"/watched/query/{uuid}/result/", headers=VIEWER).status_code == 403


def test_a_worker_is_not_blamed_while_its_application_loads(watching, monkeypatch):
    def listed():
        watching.clock.advance(10)
        return watching.service.running_workers.unsupervised()[0].problems

    with monkeypatch.context() as patch:
        patch.setattr(
            watching.surveys,
            "roll_call",
            recorder(watching.surveys.roll_call, side_effect=still_loading("It")),
        )
        assert listed() == ("Cyme has not asked it, because its application is still loading.",)
        assert "still loading" in watching.client.get("/cluster/why/").json["unknown"][0]
    assert listed() == ()
    assert "still loading" not in watching.client.get("/cluster/why/").text


def test_the_session_names_the_watched_broker_only_to_a_caller_with_workers_there(watching):
    watching.client.put("/elsewhere/?broker=redis://127.0.0.1:1/0")
    apps = ("watched", "elsewhere")
    callers = {f"cyme_a_{app}": Caller(Role.VIEWER, app, app=app) for app in apps}
    client = client_of(quick_app(watching.service, authenticate=callers.get, open_access=False))
    watched = watching.service.running_workers.watched_broker.masked_url
    for app, broker in (("watched", watched), ("elsewhere", "")):
        reply = client.get("/admin/session/", headers={"Authorization": f"Bearer cyme_a_{app}"})
        assert reply.json["broker"] == broker
