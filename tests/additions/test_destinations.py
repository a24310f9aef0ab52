"""A worker names the queues that its tasks send to: seldom, and without a trace in any task."""

import json
from types import SimpleNamespace
from uuid import uuid4

import pytest
from celery import Celery
from celery.events.dispatcher import EventDispatcher
from celery.events.state import State
from kombu import Queue
from kombu.asynchronous.timer import Timer
from kombu.common import Broadcast

from cyme.inside.worker import destinations
from cyme.inside.worker.hooks import Hooks, Points
from cyme.watching.ledger.task_stats import TaskLedger
from cyme.worker_protocol import local_channel
from tests.support.events import events_in


@pytest.fixture
def app():
    with Celery(broker=f"memory://localhost/{uuid4()}", set_as_current=False) as app:
        yield app


@pytest.fixture
def named(app, monkeypatch):
    """Return a function that lets the main process read the pipe, and lists the named queues."""
    events = []
    monkeypatch.setattr(EventDispatcher, "_publish", lambda _, event, *a, **k: events.append(event))
    dispatcher = app.events.Dispatcher(app.connection_for_write(), "w1@b1")
    consumer = SimpleNamespace(event_dispatcher=dispatcher, timer=Timer())

    def named():
        for step_class in app.steps["consumer"]:
            step = step_class(consumer)
            step.start(consumer)
            step.stop(consumer)
        return [each["queue"] for each in events]

    named.events = events
    return named


def install(app, *, task_events=True):
    hooks = Hooks(SimpleNamespace(app=app, task_events=task_events, consumer_cls=object), Points())
    destinations.install(hooks)
    hooks.apply()


@pytest.mark.parametrize("has_sent_before", [False, True])
def test_each_queue_is_named_once_in_a_period(app, named, monkeypatch, has_sent_before):
    if has_sent_before:
        app.send_task("mail")
    install(app)
    for queue in ("a", "b", "a", None, "b"):
        app.send_task("mail", queue=queue)
    assert named() == ["a", "b", "celery"]
    monkeypatch.setattr(destinations, "DESTINATION_REPORT_PERIOD_S", 0.0)
    app.send_task("mail", queue="a")
    assert named()[3:] == ["a"]


def test_celerys_receiver_takes_the_event(app, named):
    install(app)
    app.send_task("mail", queue="a")
    named()
    receiver = app.events.Receiver(app.connection_for_read())
    assert [receiver.event_from_message(it)[0] for it in named.events] == ["cyme-destination"]


def test_a_queue_for_each_customer_causes_no_flood(app, named):
    install(app)
    for number in range(100):
        app.send_task("mail", queue=f"customer-{number}")
    assert len(named()) == destinations.QUEUES_MAX


def test_a_queue_that_needs_no_worker_of_this_broker_is_not_named(app, named):
    install(app)
    leads_on = {"x-dead-letter-exchange": "mails"}
    app.send_task("mail", queue=Broadcast("all"))
    app.send_task("mail", queue=Queue("a", queue_arguments=leads_on, message_ttl=5))
    app.send_task("mail", queue=Queue("b", queue_arguments={**leads_on, "x-message-ttl": 5}))
    app.send_task("mail", queue=Queue("c", queue_arguments=leads_on), expires=5)
    with app.connection_for_write("memory://localhost/other") as other:
        app.send_task("mail", queue="d", connection=other)
    app.send_task("mail", queue=Queue("e", queue_arguments=leads_on))
    assert named() == ["e"]


@pytest.mark.parametrize("is_relayed", [False, True])
def test_a_worker_without_events_on_its_broker_names_none(app, named, monkeypatch, is_relayed):
    if is_relayed:
        monkeypatch.setenv(local_channel.VARIABLE, "/run/relay")
    install(app, task_events=is_relayed)
    app.send_task("mail", queue="a")
    assert named() == []


def test_an_event_that_fails_does_not_fail_the_sender(app, monkeypatch, caplog):
    monkeypatch.setattr(destinations.LinePipe, "write", lambda *_: 1 / 0)
    install(app)
    assert app.send_task("mail", queue="a", task_id="1").id == "1"
    assert "ZeroDivisionError" in caplog.text


def test_the_event_adds_no_task_and_no_worker_to_any_monitor(app, named):
    install(app)
    app.send_task("mail", queue="a")
    assert named() == ["a"]
    events = named.events
    ledger, state, now = TaskLedger(), State(), events[0]["timestamp"]
    (event,) = events_in(json.dumps(events[0]), "application/json", now)
    ledger.take(event, now)
    state.event({**events[0], "local_received": now})
    assert ledger.destinations == {"a": ("w1@b1", now)}
    assert not any([len(ledger.recents), ledger.metrics.counts(), ledger.workers(now)])
    assert not any([state.tasks, state.workers])


def test_a_full_pipe_keeps_no_task_waiting():
    pipe = destinations.LinePipe()
    for number in range(2_000):
        pipe.write(f"{number:099}")
    names = pipe.read()
    assert 0 < len(names) < 2_000
    assert {len(each) for each in names} == {99}
    assert pipe.read() == []
