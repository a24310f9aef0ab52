"""Flower's lists of workers and queues, and the gauges of workers."""

import pytest

from cyme.api.flower.workers import ANSWERS_KEPT_S
from cyme.models.figures.vitals import QueueVitals
from cyme.models.records import Broker
from cyme.models.running_workers import WorkerProfile
from cyme.models.task_events import RECEIVED, TaskEvent, TaskEventKind, WorkerEvent
from tests.api.test_watched_workers import NODE
from tests.controller.house import ADMIN
from tests.doubles import stub


@pytest.fixture
def client(flower):
    return flower(is_api_open=True)


def announce(branch, node, *, is_online=True):
    branch.send_task_events("watched", WorkerEvent(node, branch.clock.wall(), is_online))


def receive(branch, uuid, node, **more):
    receipt = TaskEvent(RECEIVED, uuid, node, branch.clock.wall(), name="pay", **more)
    branch.send_task_events("watched", receipt)


def test_the_status_says_only_who_is_online(client):
    assert client.get("/api/workers?status=1").json == {NODE: True}


def test_a_worker_is_asked_again_only_after_a_while_or_for_a_refresh(client, branch):
    def questions(query=""):
        assert list(client.get(f"/api/workers?{query}").json) == [NODE]
        return len(branch.controls.calls_of("stats"))

    assert (questions(), questions(), questions("refresh=1")) == (1, 1, 2)
    branch.clock.advance(ANSWERS_KEPT_S + 1)
    assert questions() == 3


def test_a_worker_that_has_never_answered_is_not_listed(client, branch):
    branch.surveys.workers["mute@box"] = WorkerProfile()
    assert list(client.get("/api/workers?refresh=1").json) == [NODE]


def test_a_worker_that_has_ended_takes_no_command(client, branch):
    announce(branch, "gone@box")
    announce(branch, "gone@box", is_online=False)
    reply = client.post("/api/worker/shutdown/gone@box")
    assert (reply.status_code, reply.text) == (404, "Unknown worker 'gone@box'")


def test_odd_answers_about_tasks_leave_the_other_answers_alone(client, branch):
    branch.controls.answers |= {
        "active": {NODE: ["odd", {"id": "a"}]},
        "reserved": {NODE: {"error": "busy"}},
    }
    shown = client.get(f"/api/workers?refresh=1&workername={NODE}").json[NODE]
    assert [each["id"] for each in shown["active"]] == ["a"]
    assert shown.get("reserved") != []
    assert (shown["revoked"], shown["active_queues"]) == (["t2"], [{"name": "celery"}])


def test_a_length_that_is_not_known_is_no_zero(client, branch):
    unknown = QueueVitals(app="watched", name="celery", broker="", error="it is away")
    stub(branch.queue_monitor, "ask", return_value=unknown)
    reply = client.get("/api/queues/length")
    assert reply.status_code == 503
    assert reply.json["detail"] == "The length of the queue 'celery' is not known: it is away."


def test_a_queue_on_redis_has_only_its_length(flower, branch):
    branch.service.apps.put(
        "watched", {"broker": Broker("redis://127.0.0.1:1/0")}, caller=ADMIN, timeout_s=5.0
    )
    branch.queue_monitor.depths["celery"] = 3
    lengths = flower(is_api_open=True).get("/api/queues/length").json
    assert lengths == {"active_queues": [{"name": "celery", "messages": 3}]}


def test_a_purge_takes_only_the_series_of_offline_workers(flower, branch):
    client = flower(purge_s=0)
    for node in (NODE, "gone@box"):
        announce(branch, node)
        receive(branch, f"on-{node}", node)
    announce(branch, "gone@box", is_online=False)
    branch.clock.advance(1)
    text = client.get("/metrics").text
    assert "gone@box" not in text
    assert f'flower_worker_online{{worker="{NODE}"}} 1.0' in text
    assert f'flower_events_total{{task="pay",type="task-received",worker="{NODE}"}} 1.0' in text


def test_tasks_with_an_eta_or_on_a_silent_worker_are_not_prefetched(client, branch):
    branch.send_task_events("watched", WorkerEvent("w@pod", branch.clock.wall(), True, period_s=2))
    receive(branch, "lost", "w@pod")
    branch.clock.advance(30)
    receive(branch, "now", NODE)
    receive(branch, "later", NODE, has_eta=True)
    text = client.get("/metrics").text
    assert f'flower_worker_prefetched_tasks{{task="pay",worker="{NODE}"}} 1.0' in text
    assert 'flower_worker_prefetched_tasks{task="pay",worker="w@pod"} 0.0' in text


def test_an_event_that_only_cyme_has_is_not_counted(client, branch):
    receive(branch, "a", NODE)
    parked = TaskEvent(TaskEventKind.PARKED, "a", NODE, branch.clock.wall() + 1)
    branch.send_task_events("watched", parked)
    text = client.get("/metrics").text
    assert "task-received" in text
    assert "task-parked" not in text


def test_a_task_that_has_waited_for_a_limit_counts_as_received_once(client, branch):
    receive(branch, "a", NODE)
    now = branch.clock.wall()
    parked = TaskEvent(TaskEventKind.PARKED, "a", NODE, now + 1)
    again = TaskEvent(TaskEventKind.RECEIVED, "a", NODE, now + 2, name="pay", is_repeated=True)
    branch.send_task_events("watched", parked, again)
    counted = f'flower_events_total{{task="pay",type="task-received",worker="{NODE}"}} 1.0'
    assert counted in client.get("/metrics").text


def test_a_filled_queue_without_a_worker_has_its_length_and_its_doubt(flower, branch):
    broker = Broker("redis://127.0.0.1:1/0")
    branch.service.apps.put("watched", {"broker": broker}, caller=ADMIN, timeout_s=5.0)
    row = QueueVitals(app="watched", name="mail", broker="", depth=3, depth_doubt="so")
    branch.queue_monitor.queue_vitals = (row,)
    stub(branch.queue_monitor, "look", return_value=row)
    lengths = flower(is_api_open=True).get("/api/queues/length").json
    assert {"name": "mail", "messages": 3, "depth_doubt": "so"} in lengths["active_queues"]
