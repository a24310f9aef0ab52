"""The events that leave through the outbox are Celery's own, and only their timing differs."""

import json
from contextlib import nullcontext
from threading import Lock

import pytest
from celery.events import EventDispatcher
from celery.worker.consumer import Events
from kombu import Queue
from kombu.asynchronous import Hub

from cyme.inside.worker import refused_messages
from cyme.inside.worker.life.lifecycle import LifecycleEvent
from cyme.inside.worker.outbox import addition, batches, connection, event_routes
from cyme.inside.worker.outbox.addition import BATCH_WAIT_S, BUSY_EVENTS, START_EVENT_WAIT_S
from cyme.inside.worker.storage.unread_events import UnreadEvents
from cyme.worker_protocol import local_channel
from cyme.worker_protocol.commands import TYPES_AT_BROKER
from tests.additions.outbox.routes import run
from tests.doubles import double


class Scene:
    """A worker whose outbox writes to the broker in memory, where a monitor listens."""

    def __init__(self, worker, clock):
        self.worker, self._clock = worker, clock
        exchange = worker.app.events.Dispatcher(worker.connection).exchange
        self._queue = Queue("monitor", exchange, "#")(worker.channel)
        self._queue.declare()

    def start(self, *installs, has_event_loop=True):
        self.worker.install(*(installs or (addition.install, batches.install)))
        self.worker.start()
        self.worker.consumer.hub = double(Hub) if has_event_loop else None
        self.worker.consumer.event_dispatcher = None
        self.connect()

    def connect(self):
        consumer = self.worker.consumer
        Events.start(None, consumer)
        self.send = consumer.event_dispatcher.send
        self.outbox = self.worker.cyme_outbox

    def received(self, after_s=0.0):
        """Return the routing key and the body of each message that arrives."""
        for sender in self.outbox.events:
            run(sender, self._clock, after_s)
        messages = iter(lambda: self._queue.get(no_ack=True, accept=["json", "msgpack"]), None)
        self.messages = list(messages)
        return [(each.delivery_info["routing_key"], each.payload) for each in self.messages]


@pytest.fixture
def scene(worker, clock, monkeypatch):
    monkeypatch.setattr(worker.connection.get_transport_cls(), "driver_type", "redis")
    monkeypatch.setattr(UnreadEvents, "on_sent", lambda *_: None)
    monkeypatch.setattr(connection, "drop", lambda _: None)
    monkeypatch.setattr(event_routes, "pipelined", nullcontext)
    return Scene(worker, clock)


def uuids(messages):
    return [[event["uuid"] for event in body] for _, body in messages]


@pytest.mark.parametrize("kind", ["task-failed", "worker-heartbeat"])
def test_a_monitor_gets_the_message_that_celery_sends(scene, worker, kind):
    def message():
        ((key, body),) = scene.received()
        (event,) = body if key == "task.multi" else [body]
        (sent,) = scene.messages
        event.pop("cyme_statement", None)  # monitors ignore a field that they do not know
        fields = {**event, "clock": type(event["clock"]), "timestamp": type(event["timestamp"])}
        return key, fields, sent.headers, sent.content_type, sent.properties["delivery_mode"]

    scene.start()
    scene.send(kind, uuid="t1", retry=True)
    ours = message()
    plain = worker.app.events.Dispatcher(worker.connection, "w1@box", buffer_group=["task"])
    plain.send(kind, uuid="t1", retry=True)
    plain.flush()
    assert ours == message()


@pytest.mark.parametrize(("marker", "named"), [(None, "shop"), ("/w1", "")])
def test_each_message_of_an_attached_worker_names_its_app_once(scene, monkeypatch, marker, named):
    monkeypatch.setenv("CYME_APP", "shop")
    monkeypatch.setenv("CYME_GROUP", "jobs")
    monkeypatch.delenv("CYME_WORKER", raising=False)
    scene.worker.install(addition.install, batches.install)
    scene.worker.start()
    scene.worker.consumer.hub = double(Hub)
    if marker:
        monkeypatch.setenv("CYME_WORKER", marker)
    scene.worker.consumer.event_dispatcher = None
    scene.connect()
    scene.send("task-received", uuid="t1")
    scene.send("task-started", uuid="t1")
    [(_, events)] = scene.received()
    identity = scene.worker.points.identity
    statement = [identity, named, "jobs", "", ["celery"]]
    assert identity
    assert [each.get("cyme_statement") for each in events] == [statement, None]


@pytest.mark.parametrize("beats", [False, True])
def test_a_worker_without_heartbeats_announces_its_shutdown_only_to_branches(scene, beats):
    scene.start(has_event_loop=False)
    if beats:
        scene.send("worker-online")
        scene.received()
    scene.worker.points.life.announce(LifecycleEvent.STOPPING, scene.worker)
    sent = [(key, body["cyme_type"]) for key, body in scene.received()]
    assert sent == ([] if beats else [("cyme.private", "worker-offline")])


def test_a_busy_worker_sends_all_its_events_in_order_and_in_batches(scene):
    scene.start()
    for number in range(BUSY_EVENTS - 1):
        scene.send("task-received", uuid=number)
        assert uuids(scene.received()) == [[number]]
    for number in range(200):
        scene.send("task-received", uuid=number)
    assert scene.received(BATCH_WAIT_S / 2) == []
    assert uuids(scene.received(BATCH_WAIT_S)) == [list(range(200))]


def test_no_heartbeat_overtakes_an_event_and_only_the_latest_waits(scene):
    scene.start()
    for number in range(2):
        scene.send("task-succeeded", uuid=number)
        scene.send("worker-heartbeat", processed=number + 1)
    (tasks, (key, heartbeat)) = scene.received()
    assert (uuids([tasks]), key, heartbeat["processed"]) == ([[0, 1]], "worker.heartbeat", 2)
    assert scene.outbox.report()["dropped_events"] == 0


def test_no_heartbeat_follows_a_shutdown_until_the_worker_is_online_again(scene):
    scene.start()
    for kinds, sent in ((["offline", "heartbeat"], 1), (["online", "heartbeat"], 2)):
        for kind in kinds:
            scene.send(f"worker-{kind}")
        assert [key for key, _ in scene.received()] == [f"worker.{it}" for it in kinds[:sent]]


@pytest.mark.parametrize("count", [1, 2 * BUSY_EVENTS], ids=["quiet", "busy"])
def test_a_pool_of_greenlets_has_the_keys_of_a_plain_one(scene, count):
    scene.start(has_event_loop=False)
    for _ in range(count):
        scene.send("task-started", uuid="t1")
        scene.send("task-failed", uuid="t1")
    keys = [key for key, _ in scene.received(BATCH_WAIT_S)]
    assert keys == ["task.started", "task.failed"] * count


@pytest.mark.parametrize("kind", TYPES_AT_BROKER)
def test_an_event_of_cyme_changes_no_task_in_celerys_state(scene, worker, kind):
    scene.start()
    scene.send("task-received", uuid="t1", name="pay")
    scene.send(kind, uuid="t1", worker="dead@box", timestamp=1.0)
    scene.send("task-revoked", uuid="t1")
    state = worker.app.events.State()
    receiver = worker.app.events.Receiver(worker.connection)
    [(_, events)] = scene.received()
    for event in events:
        state.event(receiver.event_from_message(event)[1])
    task = state.tasks["t1"]
    assert (len(events), task.state, task.worker.hostname) == (3, "REVOKED", "w1@box")


@pytest.mark.parametrize("is_green", [False, True])
def test_only_a_quiet_worker_that_a_task_can_block_waits_for_a_start(
    scene, worker, clock, monkeypatch, is_green
):
    monkeypatch.setattr(worker.pool_cls, "is_green", is_green)
    scene.start()
    began_at = clock.now
    scene.send("task-started", uuid="t1")
    for kind in ["task-received"] * BUSY_EVENTS + ["task-started"]:
        scene.send(kind, uuid="t2")
    assert clock.now - began_at == pytest.approx(START_EVENT_WAIT_S * is_green, abs=0.003)


def test_remote_control_switches_task_events_on_and_a_reconnect_keeps_that(scene, worker):
    worker.task_events = False
    scene.start()
    scene.send("task-received", uuid="off")
    worker.ask("enable_events")
    worker.consumer.event_dispatcher.on_enabled.add(print)
    scene.connect()
    scene.send("task-received", uuid="on")
    assert uuids(scene.received()) == [["on"]]
    assert not worker.consumer.event_dispatcher.on_enabled


def test_the_applications_dispatcher_still_changes_events(scene, worker):
    class Discreet(EventDispatcher):
        def send(self, kind, **fields):
            super().send(kind, **{**fields, "args": "hidden"})

    worker.app.events.Dispatcher = worker.app.subclass_with_self(Discreet)
    scene.start()
    scene.send("task-received", uuid="t1", args="secret")
    ((_, (event,)),) = scene.received()
    assert event["args"] == "hidden"


@pytest.mark.parametrize("value", [Lock(), range(3)], ids=["no pickle", "no JSON"])
def test_an_event_that_cannot_be_written_costs_no_other(scene, value):
    scene.start()
    for uuid, more in (("a", 1), ("odd", value), ("b", 1)):
        scene.send("task-failed", uuid=uuid, more=more)
    assert uuids(scene.received()) == [["a", "b"]]
    report = scene.outbox.report()
    assert (report["dropped_events"], report["dropped_failures"]) == (1, 1)


def test_half_an_emoji_is_replaced_only_for_a_serializer_that_cannot_write_it(scene, worker):
    scene.start()
    for serializer, text in (("json", "Hi \ud83d"), ("msgpack", "Hi \ufffd")):
        worker.consumer.event_dispatcher.serializer = serializer
        scene.send("task-failed", uuid="t1", exception="Hi \ud83d")
        ((_, (event,)),) = scene.received()
        assert event["exception"] == text


def test_stats_report_what_waits_and_why(scene, worker, monkeypatch):
    def refuse(*_):
        raise worker.connection.channel_errors[0]("NOPERM")

    monkeypatch.setattr(event_routes.EventsToBroker, "_publish", refuse)
    scene.start()
    for kind in ("task-started", "task-failed", "worker-heartbeat"):
        scene.send(kind, uuid="t1")
    assert scene.received(1) == []
    report = worker.step("worker").info(worker)["cyme_outbox"]
    assert (report["waiting_events"], report["events_trouble"]) == (2, "refused")
    assert "NOPERM" in report["events_error"]


def test_the_worker_ends_only_after_its_last_events(scene, worker, clock, monkeypatch):
    scene.start()
    monkeypatch.setattr(clock, "sleep", lambda _: scene.outbox.events[0].step())
    scene.send("task-succeeded", uuid="last")
    worker.consumer.shutdown()
    assert scene.outbox.report()["waiting_events"] == 0


@pytest.mark.parametrize("driver_type", ["redis", "sqs"])
def test_a_relayed_worker_writes_files_and_only_redis_gets_its_events_too(
    scene, worker, tmp_path, monkeypatch, driver_type
):
    monkeypatch.setattr(worker.connection.get_transport_cls(), "driver_type", driver_type)
    monkeypatch.setenv(local_channel.VARIABLE, str(tmp_path))
    (folder := tmp_path / local_channel.EVENTS).mkdir()
    scene.start()
    scene.send("task-started", uuid="t1")
    assert uuids(scene.received()) == [["t1"]] * (driver_type == "redis")
    assert len(scene.outbox.events) == 1 + (driver_type == "redis")
    (file,) = folder.iterdir()
    assert json.loads(file.read_text())[0]["uuid"] == "t1"


def test_an_attached_worker_on_another_broker_keeps_celerys_dispatcher(worker):
    start = Events.start
    worker.install(addition.install)
    assert Events.start is start


@pytest.mark.parametrize("earlier", [0, 2 * BUSY_EVENTS], ids=["quiet", "busy"])
def test_among_greenlets_a_start_is_sent_before_its_task_can_block_them(
    scene, clock, monkeypatch, earlier
):
    monkeypatch.setattr(addition, "has_greenlets", lambda: True)
    scene.start(has_event_loop=False)
    for _ in range(earlier + 1):
        scene.send("task-received", uuid="t1")
    monkeypatch.setattr(clock, "sleep", lambda _: scene.outbox.events[0].step())
    scene.send("task-started", uuid="t1")
    assert scene.outbox.report()["waiting_events"] == 0


def test_a_message_that_cannot_run_has_only_the_events_of_a_plain_worker(scene, worker):
    scene.start(refused_messages.install, addition.install)
    worker.receive("t1", name="unknown")
    [(_, events)] = scene.received()
    types = [(each["type"], each.get("cyme_type")) for each in events]
    assert types == [("cyme-private", "task-received"), ("task-failed", None)]


def test_a_hidden_event_is_revealed_only_while_it_waits(scene, worker):
    scene.start()
    reveal = worker.consumer.event_dispatcher.cyme_timing.reveal
    for uuid in "ab":
        scene.send("task-received", uuid=uuid, cyme_type="task-received")
    scene.send("task-started", uuid="a")
    assert [reveal("task-received", uuid) for uuid in "aac"] == [True, False, False]
    sent = [(event["uuid"], event["type"]) for _, body in scene.received() for event in body]
    assert sent == [("a", "task-received"), ("b", "cyme-private"), ("a", "task-started")]
    assert not reveal("task-received", "b")
