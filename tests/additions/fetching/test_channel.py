"""The reliable fetch serves the consumer's channel, and leaves all else to Kombu."""

import socket
import threading
from contextlib import closing
from unittest.mock import call, create_autospec

import pytest
from celery.concurrency.asynpool import AsynPool
from celery.worker import state
from celery.worker.request import Request
from kombu import Message
from kombu.asynchronous import Hub
from kombu.transport import redis, virtual
from vine import promise

from cyme.inside.worker.fetching import addition, fetcher
from cyme.inside.worker.fetching.replies import Refused
from cyme.inside.worker.fetching.starts import Starts
from cyme.worker_protocol.additions import KEEPS_KEY
from cyme.worker_protocol.commands import RETURNED_EVENT
from cyme.worker_protocol.sessions import scripts
from cyme.worker_protocol.sessions.returns import RETURNED
from tests.additions.fetching.scene import TEXT, request_with
from tests.doubles import double, recorder, stub


@pytest.mark.parametrize(
    ("driver_type", "options", "is_used"),
    [
        ("redis", {}, True),
        ("redis", {"ack_emulation": False}, False),
        ("amqp", {}, False),
        ("sqs", {}, False),
    ],
)
def test_it_needs_a_redis_with_acknowledgements(worker, driver_type, options, is_used):
    worker.pretend_transport(driver_type).transport_options = options
    ack, flush = redis.QoS.ack, AsynPool.flush
    worker.install(addition.install)
    assert (redis.QoS.ack is not ack, AsynPool.flush is not flush) == (is_used, is_used)


def test_a_task_of_a_dead_worker_is_reported_and_runs(worker, monkeypatch):
    monkeypatch.setattr(addition.Fetching, "start", create_autospec(addition.Fetching.start))
    worker.pretend_transport("redis")
    worker.start(addition.install)
    worker.receive("new")
    worker.receive("t1", **{RETURNED: ["w0@box", "silent", 17.0, 2]})
    worker.work()
    task = {"uuid": "t1", "name": "pay", "queue": "celery"}
    assert worker.events.of(RETURNED_EVENT) == [
        {**task, "worker": "w0@box", "reason": "silent", "deaths": 2, "timestamp": 17.0}
    ]
    assert (worker.ran, worker.step("consumer").info(None)) == (["new", "t1"], {KEEPS_KEY: False})


def test_a_redis_without_notifications_keeps_the_session(scene, monkeypatch, caplog):
    for reason in ("unknown", "NOPERM"):
        monkeypatch.setattr(fetcher, "Link", recorder(fetcher.Link, side_effect=Refused(reason)))
        scene.connect()
        assert reason in caplog.text
    assert (scene.fetching.has_session, scene.fetching.fetcher) == (True, None)


def test_only_the_consumers_own_brpop_leaves_the_poller(scene):
    poller = scene.channel.connection.cycle
    own = double(socket.socket, fileno=lambda: 5)
    poller._chan_to_sock = {
        (scene.channel, "BRPOP"): own,
        ("commands", "LISTEN"): double(socket.socket),
    }
    poller._fd_to_chan = {5: "tasks", 6: "commands"}
    scene.connect()
    assert (poller._fd_to_chan, poller.poller.mock_calls) == (
        {6: "commands"},
        [call.unregister(own)],
    )


@pytest.mark.parametrize("case", ["own", "other poller", "stopped", "event loop"])
def test_kombus_poller_asks_only_for_a_consumer_without_an_event_loop(scene, case):
    scene.consumer.hub = case == "event loop"
    if case == "stopped":
        scene.fetching.stop()
    poller = (
        double(redis.MultiChannelPoller)
        if case == "other poller"
        else scene.channel.connection.cycle
    )
    assert scene.fetching.poll(lambda _: "polled", poller) == "polled"
    assert bool(scene.sent) is (case == "own")


@pytest.mark.parametrize("case", ["own", "other poller", "stopped", "other socket"])
def test_kombus_poller_passes_on_only_the_fetchers_sockets(scene, case):
    read = recorder(lambda: None)
    scene.fetching.fetcher.loop.readers = {6 if case == "other socket" else 5: read}
    if case == "stopped":
        scene.fetching.stop()
    poller = (
        double(redis.MultiChannelPoller)
        if case == "other poller"
        else scene.channel.connection.cycle
    )
    handled = scene.fetching.handle_event(lambda *_: "by Kombu", poller, 5, 1)
    assert (handled, read.called) == ((True, True) if case == "own" else ("by Kombu", False))


@pytest.mark.parametrize(
    ("can_block", "thread", "wakes"),
    [(False, 7, False), (False, 6, True), (False, 8, True), (True, 7, True)],
)
def test_a_free_slot_wakes_the_loop_unless_that_is_about_to_pass(
    scene, monkeypatch, can_block, thread, wakes
):
    get_ident = recorder(threading.get_ident, side_effect=[7, thread])
    monkeypatch.setattr(addition, "threading", double(threading, get_ident=get_ident))
    scene.start(can_block=can_block)
    wake = stub(scene.fetching.fetcher.loop, "wake")
    scene.gate.on_slot_free()
    assert wake.called is wakes


def test_a_message_that_needs_no_acknowledgement_loses_its_record_at_once(scene):
    stub(scene.channel.connection, "_deliver")
    scene.answer(scripts.TAKE, [[[1, TEXT]], []])
    scene.store.settle.assert_called_once_with(f"{scene.messages.prefix}0", requeue=False)


@pytest.mark.parametrize(("strategy", "queue"), [("round_robin", "mail"), ("shop:Order", "all")])
def test_a_message_that_came_from_no_list_is_left_to_kombu(scene, strategy, queue):
    scene.channel.queue_order_strategy, scene.channel.active_fanout_queues = strategy, {"all"}
    scene.connect()
    scene.deliver({}, queue)
    assert (scene.kombu.append.called, scene.store.record.called) == (True, False)


def test_a_message_of_an_earlier_channel_is_acknowledged_at_once(scene):
    earlier = double(virtual.QoS, channel=double(redis.Channel), _quick_ack=set().add)
    scene.fetching.acknowledge(scene.kombu.ack, earlier, tag := scene.take())
    scene.store.settle.assert_called_once_with(tag, requeue=False)


# --- starts --------------------------------------------------------------------------------------


def request_of(scene, *, acks_late=True):
    scene.take()
    return request_with(scene.delivered[-1], acks_late=acks_late)


@pytest.mark.parametrize("is_solo", [False, True])
@pytest.mark.parametrize("acks_late", [False, True])
def test_redis_learns_of_a_start_only_if_the_message_can_return(scene, clock, is_solo, acks_late):
    gate = Starts(scene.messages, scene.fetching, (), is_solo=is_solo)
    leave = stub(scene.fetching.fetcher, "leave_lines")
    clock.sleep(scripts.MARK_S / 2)
    assert gate.admit(request_of(scene, acks_late=acks_late))
    assert (scene.sent[-1][0] == scripts.START, leave.called) == (is_solo or acks_late, is_solo)
    scene.store.start.assert_not_called()


@pytest.mark.parametrize("is_delivered_again", [False, True])
def test_celery_forgets_a_returned_task_and_not_its_new_delivery(scene, is_delivered_again):
    state.task_reserved(request := request_of(scene))
    scene.connect()
    again = [double(Request, id=request.id)] * is_delivered_again
    for each in again:
        state.task_reserved(each)
    assert not scene.gate.admit(request)
    assert list(state.reserved_requests) == list(state.requests.values()) == again


@pytest.mark.parametrize(
    ("fate", "stays"),
    [("runs", True), ("ended", True), ("cancelled", False), ("dropped", False)],
)
def test_a_reconnect_returns_a_begun_task_that_celery_will_never_settle(scene, fate, stays):
    scene.gate.admit(request := request_of(scene))
    request.acknowledged, request._already_cancelled = fate == "ended", fate == "cancelled"
    scene.consumer.pool.uses_semaphore = True
    scene.consumer.pool._pool._cache = (
        {} if fate in {"ended", "dropped"} else {1: request._apply_result()}
    )
    scene.connect()
    assert list(scene.store.close_own.call_args.args[1]) == [request.message.delivery_tag] * stays


@pytest.mark.parametrize("way", ["on_ack", "on_reject"])
@pytest.mark.parametrize("fate", ["dropped", "waiting", "made"])
def test_after_a_reconnect_the_deferred_call_of_a_task_is_made_once(scene, way, fate):
    scene.gate.admit(request := request_of(scene))
    with closing(Hub()) as hub:  # it makes its calls as it closes
        scene.consumer.hub = double(Hub, call_soon=hub.call_soon)
        settle = double(Message).ack
        setattr(request, way, deferral := promise(hub.call_soon, (settle,)))
        request.acknowledged, call = True, deferral()
        if fate != "waiting":
            hub._ready.clear()
        if fate == "made":
            call()
        scene.connect()
    settle.assert_called_once_with()


def test_a_record_that_is_repaired_during_its_acknowledgement_goes_again(scene):
    tag = scene.take()
    scene.store.unrecorded.return_value = [(tag, False)]

    def acknowledge(_records):
        scene.acknowledge(tag)
        scene.answer(scripts.ACKNOWLEDGE, 1)

    scene.store.record_all_again.side_effect = acknowledge
    scene.messages.finish()
    scene.store.settle.assert_called_once_with(tag, requeue=False)


def test_another_channel_keeps_kombus_brpop(scene):
    scene.fetching.register_brpop(scene.kombu.brpop, "poller", "of a task")
    scene.kombu.brpop.assert_called_once_with("poller", "of a task")
