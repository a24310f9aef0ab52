"""The events of a task name its queue, its place in a workflow, and what its failure leaves out."""

import json
from types import SimpleNamespace

import pytest
from celery.exceptions import Ignore
from kombu import Exchange, Queue, binding
from kombu.common import Broadcast

from cyme.inside.worker import events
from cyme.inside.worker.deliveries import fields_of, groups_of, note_queues, queue_of
from cyme.inside.worker.workflows import describe, outline_of
from cyme.worker_protocol.commands import IGNORED_EVENT
from cyme.worker_protocol.workflows import UNLOCK_TASK


def task(uuid, **options):
    """Return a signature whose name is its id in capitals."""
    return {"task": uuid.upper(), "kwargs": {}, "options": {"task_id": uuid, **options}}


def canvas(kind, uuid=None, **parts):
    return {"subtask_type": kind, "kwargs": parts, "options": {"task_id": uuid}}


def message_of(group=None, name="pay", **rest):
    return SimpleNamespace(
        headers={"task": name, "id": "t1", "group": group}, payload=[[], {}, rest]
    )


def test_a_received_task_names_its_queue_or_broadcast_and_its_group(worker):
    worker.app.conf.task_queues = [Queue("celery"), Broadcast("all")]
    worker.start(events.install)
    worker.receive("t1", group_id="g")
    worker.receive("t2", queue="all")
    received = [(it["queue"], it.get("group_id", "")) for it in worker.events.of("task-received")]
    assert received == [("celery", "g"), ("all", "")]
    assert [it.get("cyme_broadcast") for it in worker.events.of("task-received")] == [None, True]


@pytest.mark.parametrize(
    ("options", "followers"),
    [
        ({}, None),
        ({"group_id": "g"}, None),
        ({"chain": [task("c"), task("b")]}, [("b", "B", False), ("c", "C", False)]),
        ({"group_id": "g", "chord": canvas("group", tasks=[task("b")])}, [("b", "B", True)]),
    ],
)
def test_a_failure_names_the_tasks_that_will_not_be_sent(worker, options, followers):
    worker.start(events.install)
    worker.receive("t1", **options)
    worker.waiting[0].send_event("task-failed")
    assert [it.get("cyme_followers") for it in worker.events.of("task-failed")] == [followers]


def test_an_ignored_task_has_a_last_event_unless_its_replacement_is_here(worker):
    @worker.app.task(name="skip", shared=False)
    def skip():
        raise Ignore

    worker.start(events.install)
    worker.receive("failed", "fail")
    for uuid in ("ignored", "replaced"):
        worker.receive(uuid, name="skip")
    worker.begin()
    worker.receive("replaced")
    worker.pool.finish()
    assert worker.events.of(IGNORED_EVENT) == [{"uuid": "ignored"}]


@pytest.mark.parametrize(
    ("throws", "is_expected"), [((LookupError,), True), ((OSError,), False), ((), False)]
)
def test_a_failure_shows_whether_its_task_has_declared_the_exception(worker, throws, is_expected):
    @worker.app.task(name="check", throws=throws, shared=False)
    def check():
        raise KeyError("no picture")

    worker.start(events.install)
    worker.receive("t1", name="check")
    worker.begin()
    worker.pool.finish()
    [failure] = worker.events.of("task-failed")
    assert failure.get("cyme_expected", False) is is_expected


@pytest.mark.parametrize(
    ("delivery", "queue"),
    [
        ({"consumer_tag": "2", "routing_key": "other"}, "mail"),
        ({"exchange": "", "routing_key": "direct"}, "direct"),
        ({"exchange": "shop", "routing_key": "orders.new"}, "orders"),
        ({"exchange": "shop", "routing_key": "orders.new.eu"}, ""),
        ({"exchange": "shop", "routing_key": "users.eu.urgent"}, "urgent"),
        ({"exchange": "shop", "routing_key": "orders.urgent"}, ""),
        ({"exchange": "all", "routing_key": "orders.new"}, "news"),
        ({"exchange": "post", "routing_key": "other"}, ""),
        (None, ""),
    ],
)
def test_a_message_has_a_queue_only_if_just_one_can_have_delivered_it(worker, delivery, queue):
    shop = Exchange("shop", "topic")
    worker.app.conf.task_queues = [
        Queue("orders", shop, "orders.*"),
        Queue("urgent", [binding(shop, "#.urgent")]),
        Queue("news", Exchange("all", "fanout")),
        Queue("mail", Exchange("post"), "mail"),
    ]
    tags = SimpleNamespace(_active_tags={"orders": "1", "news": "3", "mail": "2"})
    consumer = SimpleNamespace(app=worker.app, task_consumer=tags)
    assert queue_of(consumer, SimpleNamespace(delivery_info=delivery)) == queue


@pytest.mark.parametrize(
    ("message", "groups"),
    [
        (message_of(), []),
        (message_of("g"), ["g"]),
        (message_of(chain=[task("c", group_id="h"), task("b"), 7, {}]), ["h"]),
        (message_of("g", chain=7), ["g"]),
        (SimpleNamespace(headers=None, payload={"taskset": "g"}), ["g"]),
        (SimpleNamespace(headers=None, payload=[]), []),
    ],
)
def test_a_task_belongs_to_its_own_group_and_to_those_of_its_chain(message, groups):
    assert groups_of(message) == groups


def test_the_body_has_the_fields_that_the_headers_lack():
    message = SimpleNamespace(headers={"task": "pay"}, payload={"id": "t1"})
    assert fields_of(message) == {"task": "pay", "id": "t1"}


# --- plans ---------------------------------------------------------------------------------------

OWN, OWN_IN_GROUP = ["", "pay", -1, -1, 0], ["", "pay", -1, 1, 0]
GROUP = ["g", "", -1, -1, 0]
PLANS = {
    "chain": (
        message_of(chain=[task("c"), task("b")]),
        [OWN, ["b", "B", 0, -1, 0], ["c", "C", 1, -1, 0]],
    ),
    "links": (
        message_of(callbacks=[task("b", link=task("c")), task("d")]),
        [OWN, ["b", "B", 0, -1, 0], ["c", "C", 1, -1, 0], ["d", "D", 0, -1, 0]],
    ),
    "group": (message_of("g"), [OWN_IN_GROUP, GROUP]),
    "callback with a chain": (
        message_of("g", chord=task("b", chain=[task("d", group_id="g"), task("c")])),
        [OWN_IN_GROUP, GROUP, ["b", "B", 1, -1, 0], ["c", "C", 2, -1, 0], ["d", "D", 3, -1, 0]],
    ),
    "later group of chains": (
        message_of(chain=[canvas("group", "h", tasks=[canvas("chain", tasks=[*map(task, "bc")])])]),
        [OWN, ["h", "", 0, -1, 1], ["b", "B", -1, 1, 0], ["c", "C", 2, -1, 0]],
    ),
    "nested chain in a chord": (
        message_of(
            chain=[
                canvas("chain", tasks=[*map(task, "bc"), task("d", group_id="g", chord=task("e"))])
            ]
        ),
        [
            *(OWN_IN_GROUP, GROUP),
            *(["b", "B", 0, -1, 0], ["c", "C", 2, -1, 0], ["d", "D", 3, -1, 0]),
            ["e", "E", 1, -1, 0],
        ],
    ),
}


def described(message):
    message.payload = json.loads(json.dumps(message.payload))  # as it comes from a broker
    describe(message, fields := {})
    return fields


@pytest.mark.parametrize("shape", PLANS)
def test_a_plan_has_each_step_with_its_place(shape):
    message, plan = PLANS[shape]
    assert json.loads(described(message)["cyme_plan"]) == plan


@pytest.mark.parametrize(
    ("header", "uuid"),
    [([task("b")], "chord"), (task("b"), "b"), (canvas("group", "h", tasks=[task("b")]), "h")],
)
def test_a_later_chord_may_have_any_form_of_header(header, uuid):
    chord = canvas("chord", "chord", header=header, body=task("c", group_id="g"))
    assert json.loads(described(message_of(chain=[chord]))["cyme_plan"]) == [
        OWN_IN_GROUP,
        GROUP,
        [uuid, "", 0, -1, 1],
        ["b", "B", -1, 2, 0],
        ["c", "C", 2, -1, 0],
    ]


def test_nested_chords_are_listed_from_the_innermost():
    last = canvas("group", tasks=[task("d"), task("e")])
    middle = task("c", group_id="outer", chord=last)
    message = message_of("inner", chord=task("b", group_id="between", chord=middle))
    assert described(message)["cyme_outer_group"] == "outer"
    assert outline_of(message).chords == [
        {"group": "inner", "callback": ["b"], "is_group": False},
        {"group": "between", "callback": ["c"], "is_group": False},
        {"group": "outer", "callback": ["d", "e"], "is_group": True},
    ]


@pytest.mark.parametrize("protocol", [1, 2])
def test_the_task_that_polls_a_chord_lists_its_members(protocol):
    args = ["g", task("c", group_id="outer", chord=task("d")), "interval"]
    kwargs = {"result": [[["a", None], None], [["inner", None], [[["b", None], None]]]]}
    message = message_of(name=UNLOCK_TASK)
    message.payload = {"args": args, "kwargs": kwargs} if protocol == 1 else [args, kwargs, {}]
    assert outline_of(message).chords == [
        {"group": "g", "callback": ["c"], "is_group": False, "members": ["a", "b"]},
        {"group": "outer", "callback": ["d"], "is_group": False},
    ]


def test_on_redis_a_message_that_reaches_two_queues_is_known_in_each(worker):
    shop = Exchange("shop", "topic")
    worker.app.conf.task_queues = [Queue(name, shop, "new") for name in ("audit", "orders")]
    worker.start(note_queues, note_queues, events.install)
    worker.receive("t1", queue="orders")
    assert sorted(it["queue"] for it in worker.events.of("task-received")) == ["audit", "orders"]


def test_a_receipt_has_the_real_name_beside_a_shadow_name(worker):
    worker.start(events.install)
    worker.receive("t1")
    worker.receive("t2", shadow="for ann")
    usual, shadowed = worker.events.of("task-received")
    assert "cyme_task" not in usual
    assert (shadowed["name"], shadowed["cyme_task"]) == ("for ann", usual["name"])
