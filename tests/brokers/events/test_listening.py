"""Listening to real brokers, and to ones that stop to answer."""

import json
from collections.abc import Callable
from uuid import uuid4

import kombu
import pytest
import redis
from gevent.event import Event

from cyme.brokers.events import amqp, intake, listeners
from cyme.brokers.events import redis as subscription
from cyme.brokers.events.exceptions import READ_CHARS_MAX
from cyme.brokers.events.intake import Intake
from cyme.brokers.events.listeners import CeleryEventListener
from cyme.brokers.events.time_slices import TimeSlices
from cyme.models.records import Broker
from cyme.models.task_events import TaskEvent, TaskEventKind, WorkerEvent
from tests.brokers.events.hearing import NODE, Hearing, Publisher
from tests.waiting import eventually

Listen = Callable[..., Hearing]


class GatedTurns(TimeSlices):
    """Turns that a test holds up."""

    def __init__(self, share_max):
        super().__init__(share_max)
        self.gate = Event()
        self.gate.set()

    def wait(self):
        super().wait()
        self.gate.wait()


@pytest.fixture
def listen(url, request):
    """Return a function that listens to a broker, and returns who hears."""

    def begin(at=url, slices=None, *, wait=True):
        hearing = Hearing()
        listener = CeleryEventListener("test", slices or TimeSlices(), Broker(at), hearing)
        listener.start()
        request.addfinalizer(lambda: listener.stop(2.0))
        if wait:
            eventually(lambda: hearing.connections, 30)
            # A subscription holds once the broker has heard of it.
            publisher = Publisher(at)
            publisher.publish_until(lambda: hearing.events)
            publisher.close()
        return hearing

    return begin


@pytest.fixture
def new_publisher(url, request):
    def make(batch=1):
        publisher = Publisher(url, batch)
        request.addfinalizer(publisher.close)
        return publisher

    return make


def test_events_of_tasks_and_workers_are_heard(listen, new_publisher):
    hearing, publisher = listen(), new_publisher()
    publisher.publish("task-sent", uuid="u1", name="add", queue="q", kwargs="{}", retries=0)
    publisher.publish("task-failed", uuid="u1", exception="ValueError('x')", traceback="...")
    publisher.publish("worker-heartbeat", active=2, freq=60.0)
    eventually(hearing.beats)
    sent, failed = (event for event in hearing.events if isinstance(event, TaskEvent))
    (life,) = hearing.beats()
    assert (sent.kind, sent.uuid, sent.name, sent.queue) == (TaskEventKind.SENT, "u1", "add", "q")
    assert (failed.unmasked.exception, failed.node) == ("ValueError('x')", NODE)
    assert (life.node, life.online, life.active, life.period_s) == (NODE, True, 2, 60.0)


def test_events_that_travel_together_are_heard_each(listen, new_publisher):
    hearing, publisher = listen(), new_publisher(batch=10)
    publisher.publish_many(95)
    eventually(lambda: len(hearing.uuids()) >= 95)
    assert hearing.uuids() == [f"u{number}" for number in range(95)]
    assert (hearing.shed, hearing.unreadable) == (0, 0)


def test_what_is_no_event_is_counted_and_passed_over(listen, new_publisher):
    hearing, publisher = listen(), new_publisher()
    deep = '{"type": "task-sent", "x": ' + "[" * 9_999
    for body in ("{", '"event"', '{"type": 5}', "[1, 2]", deep, " " * 9 * 1024 * 1024):
        publisher.raw(body)
    publisher.publish_many(1)
    eventually(hearing.uuids)
    assert hearing.unreadable + hearing.shed == 6
    assert hearing.losses == []


@pytest.mark.long
def test_what_is_too_much_is_left_out_and_counted(listen, new_publisher, monkeypatch):
    monkeypatch.setattr(intake, "BACKLOG_BYTES_MAX", 20_000)
    monkeypatch.setattr(subscription, "RECEIVED_BYTES_MAX", 4_000)
    monkeypatch.setattr(amqp, "WAITING_MAX", 50)
    monkeypatch.setattr(amqp, "WINDOW", 5)
    monkeypatch.setattr(amqp, "BACKLOG_POLL_S", 0.0)
    slices = GatedTurns(share_max=0.5)
    hearing = listen(slices=slices)
    slices.gate.clear()
    new_publisher().publish_many(1000)
    slices.gate.set()
    eventually(lambda: len(hearing.uuids()) + hearing.shed >= 1000, 30)
    assert hearing.shed >= 100
    assert len(hearing.uuids()) >= 1
    assert len(hearing.uuids()) + hearing.shed <= 1050  # an estimate
    publisher = new_publisher()
    publisher.publish_until(lambda: isinstance(hearing.events[-1], WorkerEvent))  # it goes on


@pytest.mark.rabbitmq
def test_a_backlog_of_few_large_batches_is_dropped_and_counted(rabbitmq_url, monkeypatch):
    monkeypatch.setattr(amqp, "WAITING_BYTES_MAX", 20_000)
    monkeypatch.setattr(amqp, "WINDOW", 5)
    monkeypatch.setattr(amqp, "BACKLOG_POLL_S", 0.0)
    hearing, publisher = Hearing(), Publisher(rabbitmq_url, batch=100)
    source = amqp.EventQueue(Broker(rabbitmq_url), "test", Intake(hearing), TimeSlices(slice_s=0.0))
    source.open()
    publisher.publish_many(10_000)
    publisher.close()
    eventually(lambda: source.receive() and hearing.shed)
    assert hearing.uuids()[:100] == [f"u{number}" for number in range(100)]
    source.close()


def test_a_backlog_reports_its_size_and_drops_its_oldest_messages(monkeypatch):
    monkeypatch.setattr(intake, "BACKLOG_BYTES_MAX", 10_000)
    monkeypatch.setattr(intake, "TAKEN_BYTES", 1)
    hearing, slices = Hearing(), TimeSlices(slice_s=0.0)
    backlog = Intake(hearing)
    for number in range(100):
        backlog.put([f'{{"type": "task-started", "uuid": "{number}"}}'], None)
    backlog.work(slices)
    assert len(hearing.events) == 1  # the slice is over
    backlog.finish(slices, 60.0)
    assert hearing.uuids() == [str(number) for number in range(hearing.shed, 100)]
    assert max(hearing.fills) > 0.7
    assert (hearing.shed > 50, hearing.fills[-1]) == (True, 0.0)


def test_messages_that_wait_at_the_broker_count_as_a_lag():
    hearing = Hearing()
    backlog = Intake(hearing)
    for has_unread in (True, False):
        backlog.work(TimeSlices(), has_unread=has_unread)
        assert (hearing.lag_s > 0, backlog.has_backlog) == (has_unread, has_unread)


@pytest.mark.parametrize("fault", ["cut", "freeze"])
def test_who_lost_the_broker_listens_again_when_it_is_back(fault, proxy, listen, monkeypatch):
    monkeypatch.setattr(listeners, "RETRY_S_FIRST", 0.05)
    monkeypatch.setattr(listeners, "OPEN_TIMEOUT_S", 0.5)
    monkeypatch.setattr(listeners, "RECEIVE_TIMEOUT_S", 1.0)
    monkeypatch.setattr(subscription, "PING_AFTER_S", 0.2)
    monkeypatch.setattr(amqp, "FIRST_WAIT_S", 5.0 if fault == "freeze" else 0.2)
    hearing = listen(proxy.url)
    getattr(proxy, fault)()
    eventually(lambda: len(hearing.losses) >= (2 if fault == "freeze" else 1), 20)
    before = hearing.connections
    proxy.thaw()
    eventually(lambda: hearing.connections > before or fault == "cut", 20)
    publisher, heard = Publisher(proxy.url), len(hearing.events)
    publisher.publish_until(lambda: len(hearing.events) > heard)
    publisher.close()


def test_a_silence_that_is_answered_is_no_loss(listen, new_publisher, monkeypatch):
    monkeypatch.setattr(subscription, "PING_AFTER_S", 0.05)
    monkeypatch.setattr(amqp, "FIRST_WAIT_S", 0.05)
    monkeypatch.setattr(amqp, "HEARTBEAT_CHECK_PERIOD_S", 0.0)
    hearing, publisher = listen(), new_publisher()
    for more in (2, 3, 4):
        publisher.publish_until(lambda more=more: len(hearing.events) >= more)
    assert hearing.losses == []


def test_a_password_is_in_no_reason(listen):
    hearing = listen("amqp://guest:hush-hush@127.0.0.1:1//hush-hush", wait=False)
    eventually(lambda: hearing.losses)
    assert "hush" not in hearing.losses[0]


@pytest.mark.redis
def test_who_stops_to_listen_leaves_no_subscription(redis_url):
    client = redis.Redis.from_url(redis_url)

    def subscribed():
        mine = [each for each in client.client_list() if each["name"] == "cyme-gone-events"]
        return any(int(each["psub"]) for each in mine)

    listener = CeleryEventListener("gone", TimeSlices(), Broker(redis_url), Hearing())
    listener.start()
    eventually(subscribed)
    listener.stop(2.0)
    eventually(lambda: not subscribed())
    listener.stop(2.0)  # once more is nothing


@pytest.mark.rabbitmq
def test_the_queue_at_the_broker_is_bounded_and_goes_with_the_listener(rabbitmq_url):
    source = amqp.EventQueue(
        Broker(rabbitmq_url), "cyme-test-events", Intake(Hearing()), TimeSlices()
    )
    source.open()
    name = source._queue.name
    source._queue.queue_declare(passive=True)
    assert source._queue.exclusive
    assert source._queue.max_length == amqp.LENGTH_MAX
    assert source._queue.message_ttl is None  # nobody would count the expired events
    source.close()
    with kombu.Connection(rabbitmq_url) as connection:
        channel = connection.channel()
        with pytest.raises(connection.channel_errors, match="NOT_FOUND"):
            channel.queue_declare(name, passive=True)


def test_huge_texts_are_kept_and_do_not_fill_the_backlog(monkeypatch):
    monkeypatch.setattr(intake, "BACKLOG_BYTES_MAX", 1024 * 1024)
    hearing = Hearing()
    backlog = Intake(hearing)
    for size in (1, 5_000_000, 1):
        backlog.put(
            [json.dumps({"type": "task-failed", "uuid": "u", "exception": "x" * size})], None
        )
    backlog.finish(TimeSlices(), 60.0)
    assert [len(each.unmasked.exception) for each in hearing.events] == [
        1,
        READ_CHARS_MAX,
        1,
    ]


@pytest.mark.rabbitmq
def test_events_that_rabbitmq_drops_from_the_queue_are_a_gap(rabbitmq_url, monkeypatch):
    monkeypatch.setattr(amqp, "LENGTH_MAX", 5)  # as a policy would
    monkeypatch.setattr(amqp, "WINDOW", 5)
    hearing, publisher = Hearing(), Publisher(rabbitmq_url)
    source = amqp.EventQueue(Broker(rabbitmq_url), "test", Intake(hearing), TimeSlices())
    source.open()
    publisher.publish_many(200)
    publisher.close()
    eventually(
        lambda: (source.receive(), hearing.dropped_by_broker and "u199" in hearing.uuids())[1]
    )
    source.close()


@pytest.mark.redis
def test_a_refused_subscription_is_reported_as_such(redis_url):
    client, user = redis.Redis.from_url(redis_url), f"deaf-{uuid4().hex}"
    client.execute_command("ACL", "SETUSER", user, "on", ">made-up", "~*", "+@all", "resetchannels")
    address = redis_url.rpartition("@")[2].removeprefix("redis://")
    hearing = Hearing()
    broker = Broker(f"redis://{user}:made-up@{address}")
    listener = CeleryEventListener("test", TimeSlices(), broker, hearing)
    listener.start()
    try:
        eventually(lambda: hearing.losses)
    finally:
        listener.stop(2.0)
        client.acl_deluser(user)
    assert (hearing.connections, hearing.is_refused) == (0, True)
    assert "may not use a channel" in hearing.losses[0]
