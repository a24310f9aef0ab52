"""Flower's lists of tasks and its metrics. A story compares them with those of the real Flower."""

import json

import pytest

from cyme.api.flower.search import BadQuery, compiled
from cyme.models.task_events import RECEIVED, STARTED, SUCCEEDED, TaskEvent, WorkerEvent
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.ledger.heard_workers import WORKER_KEPT_S
from tests.api.branch import ADMIN
from tests.api.test_watched_workers import NODE
from tests.doubles import spy, stub
from tests.support.events import events_in

TASK = TaskSnapshot(
    uuid="id-1", name="shop.Pay", state="SUCCESS", args="('a \"b\" (c)',)", kwargs="{'user': 71}"
)


@pytest.mark.parametrize(
    ("query", "matches"),
    [
        ("PAY id-1", True),
        ("pay AND mail", False),
        ("mail OR pay state:success", True),
        ("(mail OR pay) state:succ", False),
        (r'args:"a \"b\" (c)"', True),
        ("name:id-1", False),
        ("kwargs:user=71", True),
        ("kwargs:user=7", False),
        ("colour:red", False),
    ],
)
def test_a_query_matches(query, matches):
    assert compiled(query).test(TASK) is matches


@pytest.mark.parametrize(
    "query", ["ab", '"open', "(pay", "pay)", "()", "pay OR", "NOT pay", "-pay", "state:", "(" * 200]
)
def test_a_wrong_query_is_refused(query):
    with pytest.raises(BadQuery):
        compiled(query)


def run(branch, uuid, received_s, ended_s):
    now = branch.clock.wall()
    branch.send_task_events(
        "watched",
        TaskEvent(RECEIVED, uuid, "w@pod", now + received_s, name="pay"),
        TaskEvent(STARTED, uuid, "w@pod", now + received_s),
        TaskEvent(SUCCEEDED, uuid, "w@pod", now + ended_s, runtime_s=ended_s - received_s),
    )


def test_the_latest_receipts_are_found_behind_a_long_task(flower, branch):
    client = flower(is_api_open=True)
    for uuid, received_s, ended_s in (("a", -8, -7), ("b", -6, -5), ("c", -4, -3), ("long", -9, 0)):
        run(branch, uuid, received_s, ended_s)
    assert list(client.get("/api/tasks?limit=2").json) == ["long", "c"]
    assert list(client.get("/api/tasks?limit=2&sort_by=-received").json) == ["c", "b"]
    assert list(client.get("/api/tasks?limit=1&offset=1&sort_by=received").json) == ["a"]


@pytest.mark.parametrize(
    ("given", "shown"),
    [
        ({"queue": "mail"}, {"sent": None, "routing_key": None, "eta": None, "root_id": "a"}),
        ({"queue": "mail", "sent_at": 5.0}, {"sent": 5.0, "routing_key": "mail"}),
        ({"due_at": 60.0}, {"eta": "1970-01-01T00:01:00+00:00"}),
        ({"traceback": "File x", "exception": "Boom"}, {"traceback": "File x\nBoom\n"}),
        ({"root": "r", "parent": "p"}, {"root": "r", "parent": "p", "parent_id": "p"}),
    ],
)
def test_a_task_has_the_fields_of_flower(flower, branch, given, shown):
    client = flower(is_api_open=True)
    stub(branch.service.task_reports, "find", return_value=TaskSnapshot(uuid="a", **given))
    assert shown.items() <= client.get("/api/task/info/a").json.items()


def test_a_silent_worker_stays_offline_until_it_is_purged(flower, branch):
    keeping, purging = flower(buckets_s=(5.0, 1.0)), flower(purge_s=60)
    branch.send_task_events("watched", WorkerEvent("w@pod", branch.clock.wall(), True, period_s=2))
    run(branch, "a", -2, 0)
    lines = keeping.get("/metrics").text.splitlines()
    assert 'flower_worker_online{worker="w@pod"} 1.0' in lines
    assert 'flower_events_total{task="pay",type="task-started",worker="w@pod"} 1.0' in lines
    assert 'flower_task_runtime_seconds_bucket{le="5.0",task="pay",worker="w@pod"} 1.0' in lines
    offline = 'flower_worker_online{worker="w@pod"} 0.0'
    branch.clock.advance(30)
    assert offline in purging.get("/metrics").text
    branch.clock.advance(WORKER_KEPT_S)
    for ledger in branch.service.telemetry.collecting.ledgers().values():
        ledger.forget(branch.clock.wall())
    assert offline in keeping.get("/metrics").text
    assert "w@pod" not in purging.get("/metrics").text


def report(branch, uuid, **fields):
    """Have a task send the event ``task-progress`` from a process of the pool."""
    now = branch.clock.wall()
    event = {"type": "task-progress", "uuid": uuid, "hostname": "w@pod", "pid": 9, "timestamp": now}
    branch.send_task_events("watched", *events_in(json.dumps(event | fields), None, now))


def test_a_task_has_its_own_state_until_it_ends(flower, branch):
    client = flower(is_api_open=True)
    now = branch.clock.wall()
    for uuid in "ab":
        receipt = TaskEvent(RECEIVED, uuid, "w@pod", now - 2, name="pay")
        branch.send_task_events("watched", receipt, TaskEvent(STARTED, uuid, "w@pod", now - 1))
    report(branch, "a", done=3)
    assert client.get("/api/task/info/a").json["state"] == "PROGRESS"
    for query, uuids in (("state=PROGRESS", ["a"]), ("state=STARTED", ["b"]), ("state=ODD", [])):
        assert list(client.get(f"/api/tasks?{query}").json) == uuids
    counted = 'flower_events_total{task="pay",type="task-progress",worker="w@pod"} 1.0'
    assert counted in client.get("/metrics").text
    branch.send_task_events("watched", TaskEvent(SUCCEEDED, "a", "w@pod", now + 1))
    assert client.get("/api/task/info/a").json["state"] == "SUCCESS"


def test_the_children_of_a_task_do_not_depend_on_the_filter(flower, branch):
    client = flower(is_api_open=True)
    now = branch.clock.wall()
    branch.send_task_events(
        "watched",
        TaskEvent(RECEIVED, "a", "w@pod", now, name="order"),
        TaskEvent(RECEIVED, "b", "w@pod", now, name="pay", root="a", parent="a"),
        TaskEvent(RECEIVED, "c", "w@pod", now, name="mail", root="a", parent="b"),
    )
    for name, uuid, children in (("order", "a", ["b"]), ("pay", "b", ["c"]), ("mail", "c", [])):
        assert client.get(f"/api/tasks?taskname={name}").json[uuid]["children"] == children


def test_the_tasks_that_a_worker_holds_show_no_secrets(flower, branch):
    def held():
        reply = client.get(f"/api/workers?refresh=1&workername={NODE}").json[NODE]
        tasks = (*reply["active"], *reply["reserved"], reply["scheduled"][0]["request"])
        return [(each["args"], each["kwargs"]) for each in tasks]

    client = flower(is_api_open=True)
    branch.controls.answers |= {
        "active": {NODE: [{"id": "a", "args": "(1,)", "kwargs": "{'cvv': 123}"}]},
        "reserved": {NODE: [{"id": "b", "args": [1], "kwargs": {"cvv": 123}}]},
        "scheduled": {NODE: [{"request": {"id": "c", "args": ["hush"], "kwargs": {}}}]},
    }
    assert held() == [(None, None)] * 3
    branch.closed.put("/watched/?show_arguments=true", headers=ADMIN)
    receipt = TaskEvent(RECEIVED, "c", NODE, branch.clock.wall(), "pay", args="<card>", kwargs="{}")
    branch.send_task_events("watched", receipt)
    assert held() == [("(1,)", "{'cvv': '********'}"), ([1], {"cvv": "********"}), ("<card>", {})]


def test_an_unknown_worker_is_not_found(flower):
    assert flower(is_api_open=True).get("/api/workers?workername=ghost@h").status_code == 404


@pytest.mark.parametrize(
    ("query", "reason"),
    [("x" * 2049, "too long"), ("pay " * 129, "too long"), ('pay "', "A quote is not closed")],
)
def test_a_refused_query_has_its_reason(query, reason):
    with pytest.raises(BadQuery, match=reason):
        compiled(query)


def test_a_task_without_the_keyword_does_not_match():
    assert compiled("kwargs:colour=red").test(TASK) is False


def test_an_unknown_order_is_refused(flower):
    reply = flower(is_api_open=True).get("/api/tasks?sort_by=colour")
    assert reply.status_code == 400
    assert reply.text == "Invalid sort_by 'colour', expected one of name, state, received, started"


def test_a_list_without_failures_looks_up_no_tracebacks(flower, branch):
    client = flower(is_api_open=True)
    run(branch, "a", -2, 0)
    lookups = spy(branch.service.task_reports, "snapshots")
    assert list(client.get("/api/tasks").json) == ["a"]
    lookups.assert_not_called()


def test_a_poll_for_the_latest_receipt_leaves_older_tasks_unread(flower, branch):
    history = (TaskSnapshot(uuid=f"t{at}", at=at, received_at=at) for at in range(100, 0, -1))
    stub(branch.service.task_reports, "matching", return_value=history)
    stub(branch.service.task_reports, "snapshots", return_value={"t100": TaskSnapshot(uuid="t100")})
    reply = flower(is_api_open=True).get("/api/tasks?limit=1&sort_by=-received")
    assert list(reply.json) == ["t100"]
    assert len(list(history)) == 98
