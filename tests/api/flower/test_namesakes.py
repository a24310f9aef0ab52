"""The metrics of a node name that the workers of two apps share."""

import json

import pytest

from cyme.brokers.keys import broker_key
from cyme.models.access import Caller, Role
from cyme.models.running_workers import Announcement, WorkerProfile
from tests.api.branch import ADMIN, TOKENS
from tests.support.events import events_in

NODE = "c@shared"


@pytest.fixture
def client(flower, branch):
    """One worker of ``billing`` and two of ``store`` run a task each."""
    client = flower()
    collecting = branch.service.telemetry.collecting
    collecting.judge()
    sink = collecting.sink_of(broker_key(branch.service.running_workers.watched_broker))
    now = branch.clock.wall()
    profiles = []
    for identity, app in (("a", "billing"), ("b", "store"), ("c", "store")):
        queue = f"{app}-jobs"
        statement = [identity, app, "", "", [queue]]
        sender = {"hostname": NODE, "timestamp": now, "cyme_statement": statement}
        task = {"uuid": identity, "name": f"{app}.work", "queue": queue}
        for kind in ("task-received", "task-started"):
            body = json.dumps({"type": kind} | sender | task)
            sink.take(events_in(body, None, now, note_app=sink.note_app))
        profiles.append(WorkerProfile(announcement=Announcement(app, identity=identity)))
    branch.surveys.workers[NODE], *branch.surveys.others[NODE] = profiles
    branch.service.watching.step()
    return client


def test_flower_s_gauge_has_the_tasks_of_all_namesakes(client):
    assert f'currently_executing_tasks{{worker="{NODE}"}} 3.0' in client.get("/metrics").text


def test_the_token_of_an_app_gets_its_own_part(client, monkeypatch):
    monkeypatch.setitem(TOKENS, "of-store", Caller(Role.VIEWER, "ci", app="store"))
    text = client.get("/metrics", headers={"Authorization": "Bearer of-store"}).text
    assert f'celery_worker_up{{hostname="{NODE}"}} 1.0' in text
    assert f'celery_worker_tasks_active{{hostname="{NODE}"}} 2.0' in text
    assert 'name="store.work",queue_name="store-jobs"} 2.0' in text
    assert "billing" not in text


def test_the_token_of_an_app_gets_no_tasks_of_a_queue_that_it_shares(client, branch, monkeypatch):
    monkeypatch.setitem(TOKENS, "of-store", Caller(Role.VIEWER, "ci", app="store"))
    branch.closed.put("/billing/queues/store-jobs/", headers=ADMIN)
    text = client.get("/metrics", headers={"Authorization": "Bearer of-store"}).text
    assert f'celery_worker_up{{hostname="{NODE}"}} 1.0' in text
    assert "store.work" not in text
