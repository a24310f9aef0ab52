"""What the sender answers when it sends a task through the application."""

import json
from types import SimpleNamespace

import pytest
from celery import Task, beat
from kombu import Exchange, Queue
from kombu.common import Broadcast
from kombu.transport import memory

from cyme.inside.programs.sender import sending
from tests.programs.processes import nothing

REQUEST = {
    **dict.fromkeys(("queue", "priority", "eta", "expires")),
    "name": "shop.pay",
    "id": "t1",
    "arguments": "[[7], {}]",
}
NO_ENTRY = {"refused": "name", "why": "the application has no such task or entry"}


@pytest.fixture(autouse=True)
def _watching(app):
    sending.watch_publishing()


def send(app, **fields):
    return sending.sent(app, {**REQUEST, **fields})


def run(app, entry="", options="", **fields):
    request = {"task": {**REQUEST, **fields}, "entry": entry, "options": options, "headers": "{}"}
    return sending.run_sent(app, request)


def queued(queue="celery"):
    return [each["headers"]["argsrepr"] for each in memory.Channel.queues[queue].queue]


def send_through(app, apply_async):
    base = type("Hooked", (Task,), {"apply_async": apply_async})
    app.task(name="shop.hooked", base=base, shared=False)(nothing)
    return send(app, name="shop.hooked")


def test_a_task_is_sent_with_its_id(app):
    assert send(app) == {"sent": "t1"}
    assert queued() == ["[7]"]


@pytest.mark.parametrize(
    ("name", "hint"), [("billing.jobs.pay", "; did you mean shop.pay?"), ("zzz", "")]
)
def test_an_unknown_task_is_refused(app, name, hint):
    why = f"the application has no such task{hint}"
    assert send(app, name=name) == {"refused": "name", "why": why}


def test_wrong_arguments_are_refused(app):
    assert send(app, arguments="[[], {}]")["refused"] == "args"


def test_a_hook_that_sends_only_another_task_has_declined(app):
    def apply_async(*_, **__):
        app.send_task("shop.audit")
        return SimpleNamespace(id="t0")

    answer = send_through(app, apply_async)
    assert answer == {"declined": "apply_async returned the task t0 instead"}


def test_the_error_of_a_hook_is_the_answer(app):
    answer = send_through(app, lambda *_, **__: {}["tenant"])
    assert answer == {"failed": "apply_async raised KeyError: 'tenant'"}


def test_a_server_that_is_down_is_left_to_the_caller(app):
    def apply_async(*_, **__):
        raise ConnectionRefusedError

    with pytest.raises(ConnectionRefusedError):
        send_through(app, apply_async)


def test_only_the_exchanges_of_broadcasts_are_declared_before_sending(app):
    app.conf.task_queues = [Queue("celery"), Queue("mail", Exchange("mail")), Broadcast("news")]
    app.amqp.queues["bare"] = Queue("bare")
    app.amqp.queues["bare"].exchange = None
    assert send(app) == {"sent": "t1"}
    assert {"mail", "news"} & memory.Transport.global_state.exchanges.keys() == {"news"}


@pytest.mark.parametrize("fields", [{"entry": "removed"}, {"name": "shop.removed"}])
def test_a_run_of_what_the_application_no_longer_has_is_refused(app, fields):
    assert run(app, **fields) == NO_ENTRY


def test_a_run_keeps_the_arguments_and_the_queue_of_its_entry(app):
    entry = {"task": "shop.pay", "args": [8], "options": {"queue": "money"}}
    app.conf.beat_schedule = {"pay": entry}
    assert run(app, entry="pay") == {"sent": "t1"}
    assert queued("money") == ["[8]"]


def test_a_run_of_a_row_has_its_options(app):
    assert run(app, options='{"queue": "money"}') == {"sent": "t1"}
    assert queued("money") == ["[7]"]


@pytest.fixture
def monitored(monkeypatch):
    """The names of the entries that pass through a library's wrapper of beat."""
    names = []

    def apply_entry(scheduler, entry, original=beat.Scheduler.apply_entry):
        names.append(entry.name)
        original(scheduler, entry)

    monkeypatch.setattr(beat.Scheduler, "apply_entry", apply_entry)
    return names


def test_a_schedule_of_cyme_does_not_pass_for_an_entry_of_beat(app, monitored):
    app.conf.beat_schedule = {"shop.pay": {"task": "shop.pay", "schedule": 5}}
    assert run(app, options="", entry="") == {"sent": "t1"}
    assert monitored == []


def test_a_row_passes_through_beat_with_its_name(app, monitored, monkeypatch):
    monkeypatch.setattr(sending, "has_tables", lambda: True)
    monkeypatch.setattr(sending, "schedule_of_row", {"nightly": 5}.get)
    options = json.dumps({"headers": {"periodic_task_name": "nightly"}})
    assert run(app, options=options) == {"sent": "t1"}
    assert monitored == ["nightly"]
