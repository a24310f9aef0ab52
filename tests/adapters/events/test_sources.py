"""Events come from a queue, a subscription or files, and each gap among them is reported."""

import json

import pytest

from cyme.brokers.events import amqp, files, intake
from cyme.brokers.events.amqp import HEARTBEAT_CHECK_PERIOD_S, EventQueue
from cyme.brokers.events.files import OWNER_S, EventFiles
from cyme.brokers.events.intake import Intake
from cyme.brokers.events.redis import RedisSubscription
from cyme.brokers.events.time_slices import TimeSlices
from cyme.brokers.task_interfaces import EventSink
from cyme.errors import DeadlineExceeded
from cyme.worker_protocol.local_channel import EVENTS
from tests.adapters.rabbitmq import RABBITMQ, Stored
from tests.adapters.redis import REDIS
from tests.adapters.relay import SQS
from tests.doubles import double

JSON = "application/json"
#: For these slices no time passes, so none of them ends.
ENDLESS = TimeSlices(now=lambda: 0.0)


def brief_slices():
    """Return slices that are over after their first step."""
    return TimeSlices(slice_s=0.0, now=lambda: 0.0)


def event(uuid):
    return json.dumps({"type": "task-started", "uuid": uuid}).encode()


@pytest.fixture
def heard():
    return []


@pytest.fixture
def backlog(heard, clock):
    sink = double(EventSink)
    sink.take.side_effect = lambda events: heard.extend(each.uuid for each in events)
    sink.on_shed.side_effect = lambda events, **_: heard.append(f"lost {events}")
    return Intake(sink)


def test_a_gap_is_reported_at_its_place(backlog, heard):
    backlog.put([event("a")], JSON)
    backlog.put_gap()
    backlog.put([event("b")], JSON)
    backlog.work(ENDLESS)
    assert heard == ["a", "lost 1", "b"]


def test_the_rest_of_a_backlog_waits_for_the_next_slice(backlog, heard, monkeypatch):
    monkeypatch.setattr(intake, "TAKEN_BYTES", 1)
    for uuid in "ab":
        backlog.put([event(uuid)], JSON)
    backlog.work(brief_slices())
    assert (heard, backlog.has_backlog) == (["a"], True)


# --- RabbitMQ -----------------------------------------------------------------------------------


@pytest.fixture
def queue(rabbitmq, backlog):
    source = EventQueue(RABBITMQ, "test", backlog, ENDLESS)
    source.open()
    yield source
    source.close()


def test_a_quiet_queue_is_not_asked_for_its_length(rabbitmq, queue, heard):
    rabbitmq.route(Stored(event("a"), {"content_type": JSON}, "celeryev", "task.started"))
    rabbitmq.asked.clear()
    queue.receive()
    assert (heard, rabbitmq.names_in("queue_declare")) == (["a"], [])


def test_a_broker_without_heartbeats_is_noticed(rabbitmq, queue, clock):
    rabbitmq.has_heartbeats = False
    clock.advance(HEARTBEAT_CHECK_PERIOD_S)
    with pytest.raises(ConnectionError, match="heartbeats"):
        queue.receive()


def test_a_queue_that_grows_too_long_is_purged_and_counted(rabbitmq, backlog, heard, monkeypatch):
    monkeypatch.setattr(amqp, "WINDOW", 2)
    monkeypatch.setattr(amqp, "WAITING_MAX", 2)
    source = EventQueue(RABBITMQ, "test", backlog, ENDLESS)
    source.open()
    for uuid in "abcde":
        rabbitmq.route(Stored(event(uuid), {"content_type": JSON}, "celeryev", "task.started"))
    source.receive()
    source.close()
    assert heard == ["a", "b", "lost 3"]


# --- Redis --------------------------------------------------------------------------------------


@pytest.fixture
def subscription(redis, backlog):
    redis.replies["PSUBSCRIBE"] = ["psubscribe", "/0.celeryev/*", 1]
    source = RedisSubscription(REDIS, "test", backlog, brief_slices())
    source.open()
    yield source
    source.close()


def publish(redis, uuid, **headers):
    message = json.dumps({"body": event(uuid).decode(), "headers": headers})
    [subscriber] = redis.sockets
    subscriber.output += subscriber.encoded(["pmessage", "/0.celeryev/*", "/0.celeryev/t", message])


def test_a_flood_is_read_one_slice_at_a_time(redis, subscription, heard):
    publish(redis, "a")
    publish(redis, "b", padding="x" * 100_000)
    assert (subscription.receive(), heard) == (True, ["a"])
    subscription.receive()
    assert heard == ["a", "b"]


def test_a_closed_subscription_is_noticed(redis, subscription):
    redis.sockets[0].is_ended = True
    with pytest.raises(ConnectionError, match="closed the connection"):
        subscription.receive()


def test_a_server_that_answers_no_ping_is_given_up(redis, subscription):
    redis.replies["PING"] = b""
    subscription.receive()
    with pytest.raises(TimeoutError, match="silent for 20 s"):
        subscription.receive()


# --- files --------------------------------------------------------------------------------------


@pytest.fixture
def event_files(relay, backlog, monkeypatch):
    monkeypatch.setattr(files, "BUSY_PERIOD_S", 0)
    return EventFiles(SQS, relay, backlog, ENDLESS)


def test_a_branch_without_events_is_read_seldom_and_removes_nothing(relay, event_files, clock):
    relay.present = {"owner": True, "other": False}
    assert not event_files.receive()
    event_files.receive()
    clock.advance(OWNER_S)
    event_files.receive()
    assert relay.asked == [("read", "owner"), ("read", "other"), ("read", "owner")]


def test_a_file_whose_removal_has_failed_is_not_taken_twice(relay, event_files, heard):
    relay.files["here", EVENTS]["1"] = event("a")
    relay.failures["remove", "here"] = DeadlineExceeded("It is late.")
    event_files.receive()
    relay.files["here", EVENTS]["2"] = event("b")
    event_files.receive()
    assert heard == ["a", "b"]
