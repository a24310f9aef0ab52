"""A worker keeps the message of a task that has failed for good, or that it cannot run."""

import base64
import builtins
import json
from unittest.mock import create_autospec

import kombu.transport.redis
import pytest
from celery.backends.base import Backend
from kombu import Exchange, Queue

from cyme.inside.worker import cancelled_tasks, events, failed_tasks, refused_messages
from cyme.inside.worker.outbox.sender import Trouble
from cyme.worker_protocol import local_channel
from cyme.worker_protocol.failed_tasks import ROUTE_HEADER
from cyme.worker_protocol.workflows import UNLOCK_TASK
from tests.doubles import stub

ADDITIONS = failed_tasks.install, refused_messages.install


@pytest.fixture
def kept(tmp_path, monkeypatch):
    """Return a function that lists the copies in the local channel, each with its body."""
    monkeypatch.setenv(local_channel.VARIABLE, str(tmp_path))
    (folder := tmp_path / local_channel.FAILED).mkdir()

    def read():
        files = (each.read_bytes().split(b"\n", 1) for each in sorted(folder.iterdir()))
        return [{**json.loads(head), "body": body} for head, body in files]

    return read


def run(worker, *args, **options):
    worker.receive(*args, **options)
    worker.work()


def test_only_a_final_failure_is_kept(worker, kept):
    worker.start(*ADDITIONS)
    for outcome in ("succeed", "retry", "reject", "fail"):
        run(worker, outcome, outcome, priority=3)
    (copy,) = kept()
    assert (copy["id"], copy["worker"], copy["queue"]) == ("fail", "w1@box", "celery")
    assert (copy["exchange"], copy["routing_key"], copy["is_in_chord"]) == ("", "celery", False)
    assert (copy["properties"]["priority"], json.loads(copy["body"])[0]) == (3, ["fail"])


@pytest.mark.parametrize(
    ("variable", "setting", "count"), [("0", None, 0), ("0", True, 1), ("1", False, 0)]
)
def test_the_application_overrides_the_branch(worker, kept, monkeypatch, variable, setting, count):
    monkeypatch.setenv(failed_tasks.VARIABLE, variable)
    worker.app.conf[failed_tasks.SETTING] = setting
    worker.start(*ADDITIONS)
    run(worker, "t1", "fail")
    assert len(kept()) == count


def test_a_failure_that_celery_reports_twice_is_kept_once(worker, kept):
    worker.start(*ADDITIONS)
    worker.receive("t1")
    for _ in range(2):
        worker.waiting[0].send_event("task-failed")
    assert len(kept()) == 1


def test_a_message_that_is_too_large_is_not_kept(worker, kept):
    worker.start(*ADDITIONS)
    run(worker, "t1", "fail", kwargs={"text": "x" * failed_tasks.SPOOLED_BYTES_MAX})
    assert (worker.ran, kept()) == (["t1"], [])


def test_a_task_that_is_sent_again_sees_its_first_route(worker, kept):
    worker.start(*ADDITIONS)
    run(worker, "t1", "fail", headers={ROUTE_HEADER: ["shop", "orders.new"]})
    (copy,) = kept()
    assert (copy["exchange"], copy["routing_key"]) == ("shop", "orders.new")
    assert (copy["queue"], ROUTE_HEADER in copy["headers"]) == ("celery", False)


def test_redis_gets_the_message_as_kombu_stores_it(worker, monkeypatch):
    monkeypatch.setattr(failed_tasks.Sender, "put", put := create_autospec(failed_tasks.Sender.put))
    worker.app.conf.broker_read_url = "redis://127.0.0.1:1"
    worker.start(*ADDITIONS)
    for uuid, more in (("fits", -200), ("too large", 0)):
        run(worker, uuid, "fail", kwargs={"text": "x" * (failed_tasks.MESSAGE_BYTES_MAX + more)})
    uuid, name, _, data, _ = put.call_args.args[1].content
    assert (uuid, name, json.loads(data)["exchange_type"]) == ("fits", "pay", "direct")
    assert base64.b64decode(json.loads(data)["message"]["body"]).startswith(b'[["fail"]')


PAY = {"task": "pay", "id": "t1"}


@pytest.mark.parametrize(
    ("body", "options", "error"),
    [
        ([["hush"], {}, {}], {"headers": {**PAY, "task": "gone"}}, "NotRegistered"),
        ([["hush"], {}], {"headers": PAY}, "not a list of args"),
        ([["hush"], {}, {}, {}], {"headers": PAY}, "not a list of args"),
        ({"hush": 1}, {"headers": PAY}, "not a list of args"),
        ([["hush"], {}, {}], {"headers": {"task": "pay"}}, "lacks the name or the id"),
        ([["hush"], {}, {}], {"headers": {**PAY, "task": []}}, "lacks the name or the id"),
        ([["hush"], {}, {}], {"headers": PAY, "serializer": "pickle"}, "ContentDisallowed"),
        ("{hush", {"headers": PAY, "content_type": "application/json"}, "DecodeError"),
        ("{hush", {"content_type": "application/json"}, "DecodeError"),
        ({"hush": 1}, {}, "UnknownMessage"),
    ],
)
def test_a_refused_message_is_kept_and_its_events_lack_its_body(worker, kept, body, options, error):
    worker.start(*ADDITIONS)
    worker.receive_raw(body, correlation_id="t1", **options)
    (copy,), (failed,) = kept(), worker.events.of("task-failed")
    (received,) = worker.events.of("task-received")
    assert copy["id"] == received["uuid"] == failed["uuid"] == "t1"
    assert error in failed["exception"]
    assert b"hush" in copy["body"]
    assert "hush" not in repr(worker.events.sent)
    assert worker.waiting == worker.unacknowledged() == []


@pytest.mark.parametrize("headers", [{}, PAY])
def test_a_message_of_the_first_protocol_runs(worker, headers):
    worker.start(refused_messages.install)
    worker.receive_raw({**PAY, "args": [], "kwargs": {}}, headers=headers)
    assert ([each.id for each in worker.waiting], worker.events.of("task-failed")) == (["t1"], [])


@pytest.mark.parametrize(
    "text",
    [
        "plain",
        "{}",
        '{"properties": {"delivery_info": {}}}',
        '{"properties": {"delivery_info": {"routing_key": "a"}}}',
    ],
)
def test_an_item_that_is_no_message_is_kept_under_a_new_id(worker, kept, text):
    worker.start(*ADDITIONS)
    worker.connection.transport._deliver(kombu.transport.redis.loads(text), "celery")
    (copy,), (failed,) = kept(), worker.events.of("task-failed")
    assert copy["id"] == copy["properties"]["correlation_id"] == failed["uuid"]
    assert text.encode() in copy["body"]
    assert "the properties that Kombu adds" in failed["exception"]


CALLBACK = {"task": "total", "kwargs": {}, "options": {"task_id": "c"}}
CHORD = {"group": "g", "callback": ["c"], "is_group": False}


def test_the_copy_of_a_chords_member_names_what_waits_for_it(worker, kept):
    worker.start(*ADDITIONS)
    run(worker, "t1", "fail", group_id="g", chord=CALLBACK)
    run(worker, "t2", "fail", group_id="g")
    found = [(it["is_in_chord"], it.get("chords"), it.get("later")) for it in kept()]
    assert found == [(True, [CHORD], ["c"]), (False, None, None)]


@pytest.mark.parametrize("has_failed", [False, True])
def test_the_task_that_polls_a_chord_is_kept_when_the_chord_fails(
    worker, kept, monkeypatch, has_failed
):
    def unlock(task, *_, **__):
        if has_failed:
            task.backend.chord_error_from_stack(CALLBACK)

    monkeypatch.setattr(
        Backend, "chord_error_from_stack", create_autospec(Backend.chord_error_from_stack)
    )
    monkeypatch.setattr(type(worker.app.tasks[UNLOCK_TASK]), "run", unlock)
    worker.start(*ADDITIONS)
    run(worker, "t1", "g", CALLBACK, name=UNLOCK_TASK, kwargs={"result": [[["a", None], None]]})
    found = [(each["is_in_chord"], each["chords"]) for each in kept()]
    assert found == [(False, [{**CHORD, "members": ["a"]}])] * has_failed


def test_a_broadcast_is_not_kept(worker, kept):
    kinds = {"a": "topic", "c": "direct", "b": "fanout"}
    worker.app.conf.task_queues = [Queue(it, Exchange(it, kind), it) for it, kind in kinds.items()]
    worker.start(*ADDITIONS)
    for name in kinds:
        run(worker, name, "fail", queue=name)
    assert (worker.ran, [each["id"] for each in kept()]) == (["a", "c", "b"], ["a", "c"])


def test_a_worker_that_can_keep_nothing_says_why_and_works_on(worker, caplog):
    worker.start(*ADDITIONS)
    for uuid in "ab":
        run(worker, uuid, "fail")
    assert (worker.ran, caplog.text.count("logged only once")) == (["a", "b"], 1)
    assert "not kept on a memory broker" in caplog.text


@pytest.mark.parametrize(("cause", "count"), [("", 8), ("blocked", 2)])
def test_fewer_copies_wait_while_the_broker_takes_none(worker, monkeypatch, cause, count):
    monkeypatch.setattr(failed_tasks.Sender, "_wake_by", lambda *_: None)
    monkeypatch.setattr(failed_tasks.Sender, "trouble", Trouble(cause))
    worker.app.conf.broker_read_url = "amqp://127.0.0.1:1"
    worker.start(*ADDITIONS)
    for number in range(8):
        run(worker, f"t{number}", "fail", kwargs={"text": "x" * 1_000_000})
    assert worker.cyme_outbox.copies.waiting() == {"pay": count}
    assert worker.cyme_outbox.report()["dropped_copies"] == 8 - count


@pytest.mark.parametrize("excess", [0, 1])
def test_the_log_names_a_message_beyond_the_bound(worker, kept, caplog, excess):
    caplog.set_level("INFO", failed_tasks.__name__)
    worker.start(*ADDITIONS)
    worker.receive_raw(bytes(failed_tasks.SPOOLED_BYTES_MAX + excess), headers=PAY)
    assert (len(kept()), caplog.text.count("t1 is too large")) == (1 - excess, excess)


def test_the_event_of_a_refused_task_has_what_its_headers_tell(worker):
    worker.start(refused_messages.install)
    worker.receive("t1", 7, name="gone", group_id="g")
    (event,) = worker.events.of("task-received")
    assert (event["name"], event["args"], event["group_id"]) == ("gone", "(7,)", "g")


def test_a_refusal_that_cannot_be_reported_does_not_end_the_worker(worker, caplog):
    worker.start(refused_messages.install)
    stub(worker.events, "send", side_effect=TypeError)
    worker.receive_raw([], headers=PAY)
    assert (worker.unacknowledged(), "could not be reported" in caplog.text) == ([], True)


def test_a_body_that_is_too_large_to_compress_again_is_not_kept(worker, kept, monkeypatch):
    monkeypatch.setattr(failed_tasks, "DECOMPRESSED_BYTES_MAX", 10)
    worker.start(*ADDITIONS)
    run(worker, "t1", "fail", compression="zlib")
    assert kept() == []


def test_a_copy_has_each_property_once(worker, kept):
    worker.start(*ADDITIONS)
    worker.receive("t1", "fail")
    message = worker.waiting[0].message
    message.properties["application_headers"] = message.headers  # as on RabbitMQ
    worker.work()
    assert "application_headers" not in kept()[0]["properties"]


def test_a_later_task_without_an_id_is_not_listed(worker, kept):
    worker.start(*ADDITIONS)
    callback = worker.app.signature("sum", task_id="callback", chain=[worker.app.signature("next")])
    run(worker, "t1", "fail", chord=callback, group_id="g1")
    assert kept()[0]["later"] == ["callback"]


def test_an_unknown_task_is_reported_as_such_whatever_its_body_is(worker, kept):
    worker.start(*ADDITIONS)
    worker.receive_raw({"odd": 1}, headers={"task": "unknown", "id": "t1"})
    (event,) = worker.events.of("task-failed")
    assert event["exception"].startswith("NotRegistered")


def test_a_worker_without_events_keeps_a_refused_message_quietly(worker, kept, caplog):
    worker.start(*ADDITIONS)
    worker.consumer.event_dispatcher = None
    worker.receive("t1", name="unknown")
    assert [each["id"] for each in kept()] == ["t1"]
    assert "could not be reported" not in caplog.text


def test_a_running_worker_imports_nothing_that_an_upgrade_could_have_replaced(
    worker, kept, monkeypatch
):
    def note(name, *args, original=builtins.__import__, **kwargs):
        imported.add(name.partition(".")[0])
        return original(name, *args, **kwargs)

    imported = set()
    worker.start(*ADDITIONS, cancelled_tasks.install, events.install)
    monkeypatch.setattr(builtins, "__import__", note)
    for outcome in ("succeed", "retry", "fail"):
        run(worker, outcome, outcome)
    assert len(kept()) == 1
    assert "cyme" not in imported
