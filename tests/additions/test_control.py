"""A worker's answers to a branch have no arguments of tasks, and others stay as Celery's."""

from types import SimpleNamespace

import pytest
from celery.worker.pidbox import Pidbox
from kombu.asynchronous.timer import Timer
from kombu.exceptions import EncodeError

from cyme.inside.worker import control
from cyme.worker_protocol.commands import ANSWER_IN, BRIEF, UNLISTED_KEY
from tests.doubles import stub


@pytest.fixture
def node(worker):
    worker.timer = Timer()
    worker.start(control.install)
    for uuid, countdown in {"t1": None, "t2": 60, "t3": 70, "t4": 80}.items():
        worker.receive(uuid, "hush", countdown=countdown)
    return Pidbox(worker.consumer).node


@pytest.mark.parametrize("command", ["reserved", "scheduled"])
def test_a_safe_list_has_no_arguments(node, command):
    plain, safe = node.dispatch(command), node.dispatch(command, {"safe": True})
    assert ("hush" in repr(plain), "hush" in repr(safe), len(safe)) == (True, False, len(plain))


def test_a_brief_list_counts_the_tasks_that_are_due_last(node, monkeypatch):
    monkeypatch.setattr(control, "SCHEDULED_LISTED_MAX", 1)
    first, rest = node.dispatch("scheduled", **{BRIEF: True})
    assert (first["request"]["id"], type(first["eta"]), rest) == ("t2", str, {UNLISTED_KEY: 2})
    assert "hush" not in repr(first)


def test_a_brief_queue_has_no_declaration(node):
    assert node.dispatch("active_queues", **{BRIEF: True}) == [{"name": "celery"}]
    assert "exchange" in node.dispatch("active_queues")[0]


@pytest.mark.parametrize(("chosen", "used"), [("pickle", "json"), ("msgpack", "msgpack")])
def test_events_are_sent_in_a_format_that_a_branch_reads(worker, chosen, used):
    worker.app.conf.event_serializer = chosen
    worker.install(control.install)
    assert worker.app.conf.event_serializer == used


def test_only_the_user_switches_on_the_events_that_a_worker_has_started_without(worker, node):
    worker.task_events = False
    dispatcher = worker.consumer.event_dispatcher = SimpleNamespace(groups={"worker"})
    assert "error" in node.dispatch("enable_events", **{ANSWER_IN: "json"})
    assert dispatcher.groups == {"worker"}
    assert node.dispatch("enable_events") == {"ok": "task events enabled"}


def options_of_reply(node, command, arguments=None, **message):
    publish = stub(node.mailbox, "_publish_reply")
    node.dispatch(command, arguments, reply_to={"exchange": "e", "routing_key": "k"}, **message)
    return publish.call_args.kwargs


@pytest.mark.parametrize(
    ("command", "arguments", "message", "serializer"),
    [
        ("ping", None, {}, "pickle"),
        ("active", {"safe": True}, {ANSWER_IN: "json"}, "json"),
        ("reserved", {"safe": True}, {ANSWER_IN: "json"}, "json"),
        ("hello", {"from_node": "w2@box", ANSWER_IN: "json"}, {}, "json"),
    ],
)
def test_only_cyme_chooses_the_format_of_a_reply(node, command, arguments, message, serializer):
    node.mailbox.serializer = "pickle"
    assert (
        options_of_reply(node, command, dict(arguments or {}), **message)["serializer"]
        == serializer
    )


@pytest.mark.parametrize("host", ["a", "b", "c"])
def test_events_and_replies_to_cyme_go_to_the_broker_of_the_tasks(worker, host):
    worker.app.conf.update(broker_read_url="memory://b", broker_write_url=f"memory://{host}")
    worker.start(control.install)
    with worker.consumer.connection_for_write() as of_events:
        assert of_events.hostname == "b"
    node = Pidbox(worker.consumer).node
    node.channel = worker.channel
    assert options_of_reply(node, "ping")["producer"] is None
    producer = options_of_reply(node, "ping", **{ANSWER_IN: "json"})["producer"]
    assert (producer and producer.channel) is (None if host == "b" else worker.channel)


@pytest.mark.parametrize(
    ("command", "more", "answer_in", "is_created"),
    [
        ("add_consumer", {}, "json", True),
        ("add_consumer", {}, None, False),
        ("add_consumer", {"exchange": "shop"}, "json", False),
        ("cancel_consumer", {}, "json", False),
    ],
)
def test_the_application_declares_a_queue_that_cyme_only_names(
    worker, node, command, more, answer_in, is_created
):
    node.dispatch(command, {"queue": "mail", **more}, **{ANSWER_IN: answer_in})
    assert ("mail" in worker.app.amqp.queues) is is_created


def test_a_brief_list_leaves_out_the_workers_own_timers(worker, node):
    worker.timer.call_after(1, print)
    worker.timer.call_after(1, print, ["text"])
    *listed, rest = node.dispatch("scheduled", **{BRIEF: True})
    assert ([it["request"]["id"] for it in listed], rest) == (["t2", "t3", "t4"], {UNLISTED_KEY: 0})


def test_a_value_that_is_no_json_costs_no_reply_to_cyme(node):
    node.handlers = {"stats": lambda _state: {"pid": 7, "options": {"retry": object()}}}
    publish = stub(node.mailbox, "_publish_reply")
    reply_to = {"exchange": "e", "routing_key": "k"}
    publish.side_effect = [EncodeError(), None, EncodeError()]
    node.dispatch("stats", reply_to=reply_to, **{ANSWER_IN: "json"})
    [reply] = publish.call_args.args[0].values()
    assert reply == {"pid": 7, "options": {"retry": "<object>"}}
    with pytest.raises(EncodeError):
        node.dispatch("stats", reply_to=reply_to)
