"""Copies and events reach the broker within their bounds."""

import json
from pathlib import Path
from unittest.mock import create_autospec

import pytest
from redis import Redis, ResponseError

from cyme.inside.worker.outbox.backlog import new_item
from cyme.inside.worker.outbox.connection import Confirms, TooLarge
from cyme.inside.worker.spool import Spool
from cyme.inside.worker.storage import amqp_copies, redis_copies, unread_events
from cyme.worker_protocol import local_channel
from cyme.worker_protocol.failed_tasks import AGE_S_MAX, EARLIER_QUEUES, PRESENT_QUEUES
from cyme.worker_protocol.storage.budget import Memory
from cyme.worker_protocol.storage.store import Copy, Storage, digest
from tests.doubles import double

MIB = 1024 * 1024


def test_a_flood_of_one_task_pushes_no_other_out_of_rabbitmq(clock, monkeypatch):
    monkeypatch.setattr(amqp_copies, "time", clock)
    route = amqp_copies.AmqpCopies(None)
    route._queues = first, overflow = EARLIER_QUEUES
    half = bytes(amqp_copies.ALLOWANCE_BYTES // 2 + 1)

    def queue_for(name):
        return route._queue_for(new_item(name, "t1", half, len(half)))

    assert [queue_for(name) for name in ("flood", "flood", "flood")] == [first, first, overflow]
    assert queue_for("rare") == first
    clock.sleep(AGE_S_MAX)
    assert queue_for("flood") == first


@pytest.mark.parametrize(("earlier_tag", "others"), [("same", ["audit"]), ("other", [])])
def test_a_copy_keeps_the_queues_of_an_earlier_one(earlier_tag, others):
    def entry(queue, tag):
        return json.dumps(
            {"queue": queue, "message": {"properties": {"delivery_tag": tag}}}
        ).encode()

    copy, earlier = Copy("t1", "pay", 0, entry("orders", "same")), entry("audit", earlier_tag)
    route = redis_copies.RedisCopies(None)
    storage = route._storage = double(Storage, **{"keep.side_effect": [[(copy, earlier)], []]})
    assert route.send([new_item("pay", "t1", copy, 1)]) == []
    ((merged,),) = storage.keep.call_args.args
    assert (json.loads(merged.entry)["other_queues"], merged.replaces) == (others, digest(earlier))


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
    memory = double(Memory, used_bytes=9 * MIB, client_bytes=0, budget_bytes=lambda _: 0)
    client = double(
        Redis, client_list=lambda _: [{"id": 7, "name": name, "omem": unread, "idle": idle_s}]
    )
    storage = double(Storage, client=client, memory=lambda: memory)
    monkeypatch.setattr(unread_events, "storage_on", lambda _: storage)
    monkeypatch.setattr(unread_events, "time", clock)
    events = unread_events.UnreadEvents()
    for _ in range(3):  # only the first and the last are a period apart
        events.on_sent(unread_events.CHECK_EVENTS, None)
        memory.used_bytes, memory.client_bytes = 9 * MIB + growth, unread
        clock.sleep(unread_events.CHECK_PERIOD_S / 2)
    assert client.client_kill_filter.call_count == is_closed


@pytest.fixture
def redis(clock, monkeypatch):
    """A server on which a branch has not read its events for long."""
    server = double(Storage, client=double(Redis))
    server.memory.return_value = double(
        Memory, used_bytes=MIB, client_bytes=None, budget_bytes=lambda _: 0
    )
    server.client.client_list.return_value = [
        {"id": 7, "name": "cyme-b-events", "omem": 1, "idle": 9}
    ]
    monkeypatch.setattr(unread_events, "storage_on", lambda _: server)
    monkeypatch.setattr(unread_events, "time", clock)
    return server


def test_redis_is_checked_only_after_many_events(redis, clock):
    events = unread_events.UnreadEvents()
    redis.memory.side_effect = ConnectionError
    for checks in range(2):
        events.on_sent(unread_events.CHECK_EVENTS - 1, None)
        assert redis.memory.call_count == checks
        events.on_sent(1, None)
        clock.sleep(9)
    assert redis.memory.call_count == 2


def test_growth_while_all_branches_read_is_not_held_against_them(redis, clock):
    events, behind = unread_events.UnreadEvents(), redis.client.client_list()
    for used_mib, clients, closed in ((1, [], 0), (5, [], 0), (6, behind, 0), (7, behind, 1)):
        redis.memory.return_value.used_bytes = used_mib * MIB
        redis.client.client_list.return_value = clients
        events.on_sent(unread_events.CHECK_EVENTS, None)
        clock.sleep(9)
        assert redis.client.client_kill_filter.call_count == closed


@pytest.mark.parametrize(("client_bytes", "lists"), [(0, 0), (MIB, 0), (2 * MIB, 1)])
def test_clients_are_listed_only_with_a_reason_and_until_that_is_refused(
    redis, clock, client_bytes, lists
):
    events = unread_events.UnreadEvents()
    redis.memory.return_value.client_bytes = client_bytes
    redis.client.client_list.side_effect = ResponseError
    for _ in range(2):
        events.on_sent(unread_events.CHECK_EVENTS, None)
        clock.sleep(9)
    assert redis.client.client_list.call_count == lists


@pytest.mark.parametrize("failing", ["write_bytes", "rename"])
def test_a_failed_write_leaves_nothing_in_a_spool(tmp_path, monkeypatch, failing):
    monkeypatch.setenv(local_channel.VARIABLE, str(tmp_path))
    monkeypatch.setattr(
        Path, failing, create_autospec(getattr(Path, failing), side_effect=OSError("disk full"))
    )
    with pytest.raises(OSError, match="disk full"):
        Spool("", files_max=9, bytes_max=9).add(b"t1")
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize(("files_max", "bytes_max"), [(128, 9999), (9999, 256)])
def test_a_large_spool_is_measured_at_the_start_and_then_seldom(
    monkeypatch, tmp_path, files_max, bytes_max
):
    monkeypatch.setenv(local_channel.VARIABLE, str(tmp_path))
    monkeypatch.setattr(Path, "iterdir", measure := create_autospec(Path.iterdir, return_value=[]))
    spool = Spool("", files_max=files_max, bytes_max=bytes_max)
    for count in (1, 1, 1, 2):
        spool.add(b"t1")
        assert (spool.trim(), measure.call_count) == (0, count)


def test_a_file_that_is_being_written_and_a_count_of_drops_are_never_dropped(tmp_path, monkeypatch):
    monkeypatch.setenv(local_channel.VARIABLE, str(tmp_path))
    for name in (".unfinished", f"{local_channel.DROPPED}1"):
        (tmp_path / name).touch()
    spool = Spool("", files_max=1, bytes_max=100)
    spool.add(b"event")
    assert spool.trim() == 0


def route_with(*answers):
    route = amqp_copies.AmqpCopies(None)
    route._queues = PRESENT_QUEUES
    route._confirms = double(Confirms)
    route._confirms.publish.side_effect = answers
    return route


def test_only_the_copy_that_is_too_large_is_given_up():
    batch = [new_item("pay", each, b"", 0) for each in ("large", "small")]
    assert route_with(TooLarge, TooLarge, [True]).send(batch) == batch[:1]


def test_a_copy_that_a_failed_node_rejects_is_sent_again_later():
    with pytest.raises(ConnectionError, match="has failed"):
        route_with([False]).send([new_item("pay", "t1", b"", 0)])
