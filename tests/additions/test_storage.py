"""Copies and events reach the broker within their bounds."""

import json
from pathlib import Path
from unittest.mock import MagicMock, Mock

import pytest
from amqp.exceptions import ChannelError
from celery import signals
from celery.concurrency import solo
from redis import ResponseError

from cyme.inside.worker import event_batches
from cyme.inside.worker.spool import Spool
from cyme.inside.worker.storage import amqp_copies, redis_copies, unread_events
from cyme.worker_protocol import local_channel
from cyme.worker_protocol.failed_tasks import AGE_S_MAX, OVERFLOW_QUEUE, QUEUE
from cyme.worker_protocol.storage.store import Copy, digest

MIB = 1024 * 1024


def test_a_flood_of_one_task_pushes_no_other_out_of_rabbitmq(clock, monkeypatch):
    monkeypatch.setattr(amqp_copies, "time", clock)
    connection, copies, queues = Mock(), amqp_copies.AmqpCopies(), []
    channel = connection.channel()
    channel.queue_declare.side_effect = [None, ChannelError, None]  # it knows no lazy queues
    type(channel).basic_publish = lambda *arguments: queues.append(arguments[-1])
    copies.connect(connection)
    for name in ("flood", "flood", "flood", "rare"):
        copies.add(name, bytes(amqp_copies.ALLOWANCE_BYTES // 2 + 1))
    connection.connection.on_blocked("low on memory")
    copies.add("rare", b"")
    connection.connection.on_unblocked()
    clock.sleep(AGE_S_MAX)
    copies.add("flood", b"")
    assert queues == [QUEUE, QUEUE, OVERFLOW_QUEUE, QUEUE, QUEUE]
    declared = channel.queue_declare.call_args.kwargs
    assert (declared["durable"], declared["auto_delete"]) == (True, False)
    assert channel.prepare_message.call_args.kwargs["properties"] == {"delivery_mode": 2}


def test_a_flood_of_one_task_pushes_no_other_out_of_the_worker(monkeypatch):
    monkeypatch.setattr(redis_copies, "WAITING_BYTES_MAX", 30)
    monkeypatch.setattr(redis_copies, "BATCH_BYTES", 20)
    backlog, ids = redis_copies.Backlog(), ("rare1", "many1", "many2", "many3")
    assert [backlog.add(Copy(it, it[:4], 0, bytes(10))) for it in ids] == [True, True, True, False]
    batches = [[uuid for uuid, *_ in backlog.take_batch()] for _ in range(3)]
    assert batches == [["rare1", "many2"], ["many3"], []]


@pytest.mark.parametrize(("earlier_tag", "others"), [("same", ["audit"]), ("other", [])])
def test_a_copy_outlasts_an_error_and_keeps_earlier_queues(clock, monkeypatch, earlier_tag, others):
    def entry(queue, tag):
        return json.dumps(
            {"queue": queue, "message": {"properties": {"delivery_tag": tag}}}
        ).encode()

    copy, earlier = Copy("t1", "pay", 0, entry("orders", "same")), entry("audit", earlier_tag)
    storage, warn = Mock(**{"keep.side_effect": [OSError, [(copy, earlier)], []]}), Mock()
    monkeypatch.setattr(redis_copies, "time", clock)
    monkeypatch.setattr(redis_copies.RedisCopies, "_connect", lambda _: storage)
    copies = redis_copies.RedisCopies(warn)
    copies.add(copy, Mock())
    copies.flush(30)
    ((merged,),) = storage.keep.call_args.args
    assert (json.loads(merged.entry)["other_queues"], merged.replaces) == (others, digest(earlier))
    assert (warn.called, storage.client.connection_pool.disconnect.call_count) == (False, 2)


@pytest.mark.parametrize(("files_max", "bytes_max"), [(2, 99), (99, 4)])
def test_a_spool_drops_its_oldest_files(tmp_path, monkeypatch, files_max, bytes_max):
    monkeypatch.setenv(local_channel.VARIABLE, str(tmp_path))
    spool, dropped = Spool("", files_max=files_max, bytes_max=bytes_max), []
    for data in (b"t1", b"t2", b"t3"):
        spool.add(data)
        dropped.append(spool.trim())
    assert (dropped, {it.read_bytes() for it in tmp_path.iterdir()}) == ([0, 0, 1], {b"t2", b"t3"})


@pytest.mark.parametrize(
    ("name", "unread", "growth", "idle_s", "is_closed"),
    [
        ("cyme-b1-events", 2 * MIB, 0, 0, True),
        ("cyme-b1-events", 1, 2 * MIB, 2, True),
        ("cyme-b1-events", 1, 2 * MIB, 1, False),
        ("cyme-b1-events", 0, 2 * MIB, 9, False),
        ("cyme-b1-events", MIB, MIB, 9, False),
        ("flower", 2 * MIB, 2 * MIB, 9, False),
    ],
)
def test_only_a_branch_that_fills_redis_loses_its_subscription(
    clock, monkeypatch, name, unread, growth, idle_s, is_closed
):
    memory = Mock(used_bytes=9 * MIB, client_bytes=0, budget_bytes=lambda _: 0)
    client = Mock(client_list=lambda _: [{"id": 7, "name": name, "omem": unread, "idle": idle_s}])
    monkeypatch.setattr("redis.Redis", lambda **_: client)
    monkeypatch.setattr(unread_events, "Storage", lambda *_: Mock(memory=lambda: memory))
    monkeypatch.setattr(unread_events, "time", clock)
    events = unread_events.UnreadEvents(MagicMock(**{"transport.driver_type": "redis"}))
    for _ in range(3):  # only the first and the last are a period apart
        events.on_sent(unread_events.CHECK_EVENTS)
        memory.used_bytes, memory.client_bytes = 9 * MIB + growth, unread
        clock.sleep(unread_events.CHECK_PERIOD_S / 2)
    assert client.client_kill_filter.call_count == is_closed


@pytest.mark.parametrize("cause", ["timer", "start", "stop", "pause"])
def test_a_busy_worker_sends_all_its_events_in_order(worker, clock, monkeypatch, cause):
    monkeypatch.setattr(event_batches, "time", clock)
    events, batches = worker.app.events.Dispatcher(worker.connection), []
    events._publish = lambda batch, *_: batches.append([each["uuid"] for each in batch])
    consumer = Mock(event_dispatcher=events, hub=None)
    step = event_batches.EventBatches(consumer)
    step.start(consumer)
    for number in range(139):
        events.send("task-received", uuid=number)
    clock.sleep(cause == "pause")
    events.send("task-started" if cause == "start" else "task-failed", uuid=139)
    (timer,) = consumer.timer.call_after.mock_calls
    if cause == "timer":
        timer.args[1]()
    elif cause == "stop":
        step.stop(consumer)
    assert [uuid for each in batches for uuid in each] == list(range(140))
    assert list(map(len, batches)) == [1] * 29 + [100, 11]


@pytest.mark.parametrize(
    ("sizes", "counts"),
    [([3, 2, 1], [2, 1]), ([9, 5, 0, 1, 1], [1, 2, 2]), ([], [])],
)
def test_the_texts_of_events_bound_their_batch(monkeypatch, sizes, counts):
    monkeypatch.setattr(event_batches, "CHARS_MAX", 10)
    events = [{"args": "x" * size, "result": "x" * size, "kwargs": None} for size in sizes]
    assert list(map(len, event_batches.batches_of(events))) == counts


@pytest.fixture
def batching(worker, clock, monkeypatch):
    """A consumer with a pool of processes, whose event loop has yet to make a pass."""
    monkeypatch.setattr(event_batches, "time", clock)
    consumer = Mock(event_dispatcher=worker.app.events.Dispatcher(worker.connection))
    consumer.pool.is_green = False
    consumer.event_dispatcher._publish = consumer.publish
    consumer.step = event_batches.EventBatches(consumer)
    return consumer


@pytest.mark.parametrize("is_solo", [False, True])
@pytest.mark.parametrize("kind", ["task-started", "task-succeeded"])
def test_an_event_waits_for_the_loop_unless_its_task_will_block_that(batching, is_solo, kind):
    if is_solo:
        batching.pool = solo.TaskPool()
    batching.step.start(batching)
    batching.event_dispatcher.send(kind)
    assert batching.publish.called is (is_solo and kind == "task-started")
    signals.heartbeat_sent.send(None)
    assert batching.publish.call_count == 1, "no heartbeat overtakes it"


def test_a_worker_that_stays_busy_sets_the_next_timer(batching):
    batching.hub.call_soon = lambda call, *arguments: call(*arguments)
    batching.step.start(batching)
    for timers in (1, 2):
        for _ in range(event_batches.BUSY_EVENTS):
            batching.event_dispatcher.send("task-received")
        assert batching.timer.call_after.call_count == timers
        batching.timer.call_after.call_args.args[1]()


def test_a_worker_without_events_has_no_batches(batching):
    batching.event_dispatcher = None
    batching.step.start(batching)
    batching.step.stop(batching)
    batching.publish.assert_not_called()


@pytest.fixture
def redis(clock, monkeypatch):
    """A server on which a branch has not read its events for long."""
    server = Mock(used_bytes=MIB, client_bytes=None, budget_bytes=lambda _: 0)
    server.memory.return_value = server
    server.client_list.return_value = [{"id": 7, "name": "cyme-b-events", "omem": 1, "idle": 9}]
    monkeypatch.setattr("redis.Redis", lambda **_: server)
    for module in (unread_events, redis_copies):
        monkeypatch.setattr(module, "Storage", lambda *_: server)
        monkeypatch.setattr(module, "time", clock)
    return server


def unread_on(driver_type):
    return unread_events.UnreadEvents(MagicMock(**{"transport.driver_type": driver_type}))


@pytest.mark.parametrize("driver_type", ["amqp", "redis", "sqs"])
def test_only_redis_is_checked_and_only_after_many_events(redis, clock, driver_type):
    events = unread_on(driver_type)
    redis.memory.side_effect = ConnectionError
    for checks in range(2):
        events.on_sent(unread_events.CHECK_EVENTS - 1)
        assert redis.memory.call_count == checks * (driver_type == "redis")
        events.on_sent(1)
        clock.sleep(9)
    assert redis.memory.call_count == 2 * (driver_type == "redis")


def test_growth_while_all_branches_read_is_not_held_against_them(redis, clock):
    events, behind = unread_on("redis"), redis.client_list()
    for used_mib, clients, closed in ((1, [], 0), (5, [], 0), (6, behind, 0), (7, behind, 1)):
        redis.used_bytes, redis.client_list.return_value = used_mib * MIB, clients
        events.on_sent(unread_events.CHECK_EVENTS)
        clock.sleep(9)
        assert redis.client_kill_filter.call_count == closed


@pytest.mark.parametrize(("client_bytes", "lists"), [(0, 0), (MIB, 0), (2 * MIB, 1)])
def test_clients_are_listed_only_with_a_reason_and_until_that_is_refused(
    redis, clock, client_bytes, lists
):
    events = unread_on("redis")
    redis.client_bytes, redis.client_list.side_effect = client_bytes, ResponseError
    for _ in range(2):
        events.on_sent(unread_events.CHECK_EVENTS)
        clock.sleep(9)
    assert redis.client_list.call_count == lists


def test_one_thread_writes_the_copies_and_each_loss_is_reported(redis, threads, clock, monkeypatch):
    monkeypatch.setattr(redis_copies, "threading", threads)
    monkeypatch.setattr(redis_copies, "WAITING_BYTES_MAX", 1)
    redis.keep.side_effect, warnings = ConnectionError, []
    copies = redis_copies.RedisCopies(
        lambda _, **more: warnings.append((redis.keep.call_count, more))
    )
    for uuid in "ab":
        copies.add(Copy(uuid, "pay", 0, b"x"), MagicMock())
    copies.flush(0)
    (thread,) = threads.started
    assert clock.pauses_of(thread, 9) == list(redis_copies.PAUSES_S)
    assert warnings == [(0, {}), (len(redis_copies.PAUSES_S), {"exc_info": True})]


@pytest.mark.parametrize("failing", ["write_bytes", "rename"])
def test_a_failed_write_leaves_nothing_in_a_spool(tmp_path, monkeypatch, failing):
    monkeypatch.setenv(local_channel.VARIABLE, str(tmp_path))
    monkeypatch.setattr(Path, failing, Mock(side_effect=OSError("disk full")))
    with pytest.raises(OSError, match="disk full"):
        Spool("", files_max=9, bytes_max=9).add(b"t1")
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize(("files_max", "bytes_max"), [(128, 9999), (9999, 256)])
def test_a_large_spool_is_measured_at_the_start_and_then_seldom(
    monkeypatch, tmp_path, files_max, bytes_max
):
    monkeypatch.setenv(local_channel.VARIABLE, str(tmp_path))
    monkeypatch.setattr(Path, "iterdir", measure := Mock(return_value=[]))
    spool = Spool("", files_max=files_max, bytes_max=bytes_max)
    for count in (1, 1, 1, 2):
        spool.add(b"t1")
        assert (spool.trim(), measure.call_count) == (0, count)


def test_the_thread_lingers_for_more_copies_unless_the_worker_ends(redis, threads, monkeypatch):
    def wait_for(is_over, _timeout_s):
        waits.append(not is_over())

    threads.Condition = lambda: MagicMock(wait_for=wait_for)
    monkeypatch.setattr(redis_copies, "threading", threads)
    redis.keep.return_value, copies = [], redis_copies.RedisCopies(Mock())
    for ends in (True, False):
        waits = []
        copies.add(Copy("t1", "pay", 0, b"x"), MagicMock())
        if ends:
            copies.flush(0)
        threads.started.pop()()
        assert waits == [False, not ends]


def test_a_large_copy_ends_its_batch():
    backlog = redis_copies.Backlog()
    for size in (1, 1, redis_copies.BATCH_BYTES, 1):
        backlog.add(Copy("t1", "pay", 0, bytes(size)))
    assert [len(backlog.take_batch()) for _ in range(2)] == [3, 1]
