"""A probe reports what it can read of queues, and purges no more than its caller expects."""

import json
import time
from contextlib import closing
from datetime import UTC, datetime
from math import inf

import pytest
from celery import Celery
from kombu import Connection

from cyme.brokers.connection.redis_lists import MESSAGE_BYTES_MAX
from cyme.brokers.connection.storage import CALM_PERIOD_S
from cyme.brokers.control.control import CeleryControl
from cyme.brokers.interfaces import QueueStatus
from cyme.brokers.queues.namespaces import identify_namespaces
from cyme.brokers.queues.policies import COPIES_WITNESS, LINES_WITNESS
from cyme.brokers.queues.probe import KombuProbe
from cyme.brokers.queues.readers import LARGE_PAUSE_S, headers_and_properties, sent_at
from cyme.errors import BrokerUnavailable, Conflict, FailureKind, NotSupported
from cyme.models.records import Broker
from cyme.models.tasks import SENT_AT_HEADER
from cyme.worker_protocol.failed_tasks import PRESENT_QUEUES
from tests.adapters.rabbitmq import RABBITMQ
from tests.adapters.redis import REDIS, envelope
from tests.brokers.tasks.ground import Gateway, queue
from tests.launches import unique

T = 60.0


@pytest.fixture
def probe_of(request):
    def probe_of(broker):
        probe = KombuProbe(broker, "b1")
        request.addfinalizer(probe.close)
        return probe

    return probe_of


@pytest.fixture
def on_rabbitmq(rabbitmq, probe_of):
    return probe_of(RABBITMQ)


@pytest.fixture
def on_redis(any_redis, probe_of):
    return probe_of(any_redis.broker)


def sent(at):
    return envelope("u1", **{SENT_AT_HEADER: at})


def status_of(probe):
    return probe.poll(["orders"], timeout_s=T)["orders"]


def test_a_poll_returns_what_it_has_read_by_its_deadline(rabbitmq, on_rabbitmq, clock):
    rabbitmq.before["queue_declare"] = lambda _queue: clock.advance(0.6 * T)
    assert list(on_rabbitmq.poll(["a", "b", "c"], timeout_s=T)) == ["a", "b"]


def test_the_call_after_a_failure_connects_again(way, probe_of):
    probe = probe_of(Broker(way.url))
    before = status_of(probe)
    way.cut()
    with pytest.raises(BrokerUnavailable):
        status_of(probe)
    assert status_of(probe) == before


def test_a_poll_reports_how_many_messages_wait(any_broker, probe_of):
    probe = probe_of(any_broker.broker)
    for name in ("orders", "empty"):
        any_broker.declare(name)
    for depth in (1, 2):
        any_broker.add_tasks("orders", "a")
        seen = probe.poll(["orders", "empty"], timeout_s=T)
        assert (seen["orders"].depth, seen["empty"].depth) == (depth, 0)


def test_a_missing_queue_costs_the_others_nothing(any_rabbitmq, probe_of):
    probe = probe_of(any_rabbitmq.broker)
    any_rabbitmq.declare("orders")
    for _ in range(2):
        seen = probe.poll(["missing", "orders", "gone"], timeout_s=T)
        assert [each.depth for each in seen.values()] == [None, 0, None]
        assert seen["missing"].is_missing
        assert "not exist on the broker yet" in seen["gone"].error


def test_rabbitmq_counts_consumers_and_shows_no_waiting_task_unasked(any_rabbitmq, probe_of):
    probe = probe_of(any_rabbitmq.broker)
    any_rabbitmq.declare("orders")
    assert status_of(probe).consumers == 0
    any_rabbitmq.default_channel.basic_consume("orders")
    assert status_of(probe).consumers == 1
    with pytest.raises(NotSupported, match="marks it as redelivered"):
        probe.waiting("orders", count=1, timeout_s=T)


def test_the_queue_of_another_connection_is_neither_counted_nor_purged(any_rabbitmq, probe_of):
    probe = probe_of(any_rabbitmq.broker)
    any_rabbitmq.declare("orders", exclusive=True)
    assert "does not report it" in status_of(probe).error
    with pytest.raises(Conflict, match=r"Nothing was removed .* does not report"):
        probe.purge("orders", count_max=0, timeout_s=T)


def test_a_probe_has_another_connection_than_the_polls_of_workers(rabbitmq, on_rabbitmq):
    with closing(CeleryControl(RABBITMQ, "b1")) as control:
        control.poll([], with_limits=False, timeout_s=T)
        status_of(on_rabbitmq)
        names = [each.client_properties["connection_name"] for each in rabbitmq.connections]
    assert names == ["cyme-b1", "cyme-b1-queues"]


def test_a_purge_removes_no_more_than_expected(any_broker, probe_of):
    probe = probe_of(any_broker.broker)
    any_broker.declare("orders")
    for priority in (0, 9):
        any_broker.add("orders", priority=priority)
    with pytest.raises(Conflict, match="now has 2 messages"):
        probe.purge("orders", count_max=1, timeout_s=T)
    assert probe.purge("orders", count_max=2, timeout_s=T) == 2
    for name in ("orders", "missing"):
        assert probe.purge(name, count_max=0, timeout_s=T) == 0


def test_a_queue_that_cannot_be_counted_is_not_purged(rabbitmq, on_rabbitmq):
    rabbitmq.queue("orders", is_down=True)
    with pytest.raises(Conflict, match="Nothing was removed"):
        on_rabbitmq.purge("orders", count_max=1, timeout_s=T)


def test_another_broker_is_counted_and_keeps_nothing_that_could_give_way(probe_of):
    name = unique("memory")
    with Connection("memory://") as connection:
        connection.SimpleQueue(name).put("x")
    probe = probe_of(Broker("memory://"))
    assert probe.poll([name], timeout_s=T)[name] == QueueStatus(depth=1)
    assert probe.storage(timeout_s=T).note == "Cyme keeps no failed tasks at this kind of broker."
    assert probe.make_room(timeout_s=T) == inf


def test_on_rabbitmq_the_copies_and_the_lines_get_a_witness_each(rabbitmq, on_rabbitmq):
    rabbitmq.queue(PRESENT_QUEUES.first).add()
    rabbitmq.queue("line").add()
    on_rabbitmq.follow_lines({"line": 1})
    assert on_rabbitmq.make_room(timeout_s=T) == CALM_PERIOD_S
    assert {COPIES_WITNESS, LINES_WITNESS} <= rabbitmq.queues.keys()


# --- Redis --------------------------------------------------------------------------------------


def test_the_lists_of_all_priorities_make_one_queue(any_redis, on_redis):
    for priority, at in ((0, 20), (0, 30), (6, 10)):
        any_redis.add("orders", priority=priority, headers={SENT_AT_HEADER: at})
    assert [status_of(on_redis) for _ in range(2)] == [QueueStatus(depth=3, oldest_at=10)] * 2


@pytest.mark.parametrize(
    "odd",
    ["foreign", envelope("u1"), "[" * 200_000, sent(10**400)],
    ids=["foreign", "no-moment", "nested", "huge-moment"],
)
def test_one_list_of_unknown_age_makes_the_age_of_its_queue_unknown(any_redis, on_redis, odd):
    any_redis.store({"orders": [odd], "orders\x06\x166": [sent(10)]})
    assert status_of(on_redis) == QueueStatus(depth=2)
    assert len(on_redis.waiting("orders", count=5, timeout_s=T)) == 2


def test_only_a_moment_that_stands_in_the_headers_is_reported():
    def moment(message):
        return sent_at(headers_and_properties(message)[0])

    def message(**headers):
        return json.dumps({"body": "cyme_sent_at", "headers": headers, "properties": {}})

    assert moment(message(cyme_sent_at=1234.5)) == 1234.5
    assert moment(message(cyme_sent_at=1234).encode()) == 1234.0
    for header in ("soon", None, True, -1, 0, float("nan"), float("inf"), [1]):
        assert moment(message(cyme_sent_at=header)) is None
    for other in (message(), "[]", "{", "7", '{"headers": 3}', b"\xff", None, 3):
        assert moment(other) is None
    assert moment(message(cyme_sent_at=1.0, more="x" * MESSAGE_BYTES_MAX)) is None


def test_a_queued_url_records_when_it_was_sent(any_redis, on_redis):
    gateway = Gateway(any_redis.broker.url)
    began = time.time()
    gateway.send(queue("orders"))
    gateway.stop()
    assert began - 0.001 <= status_of(on_redis).oldest_at <= time.time()


def test_a_key_of_another_type_is_reported_and_costs_the_others_nothing(any_redis, on_redis):
    any_redis.store({"text": "of another program", "orders": [sent(10)]})
    seen = on_redis.poll(["text", "orders"], timeout_s=T)
    assert (seen["text"].depth, seen["text"].error_kind) == (None, FailureKind.KEY_TAKEN)
    assert ("WRONGTYPE" in seen["text"].error, seen["orders"].depth) == (True, 1)
    with pytest.raises(Conflict, match="WRONGTYPE"):
        on_redis.purge("text", count_max=0, timeout_s=T)


def test_a_list_with_a_large_message_is_not_read_again_for_a_while(any_redis, on_redis, clock):
    any_redis.store({"orders": [sent(10), "x" * (MESSAGE_BYTES_MAX + 1)]})
    assert status_of(on_redis) == QueueStatus(depth=2)
    any_redis.default_channel.client.rpop("orders")
    assert status_of(on_redis) == QueueStatus(depth=1)
    clock.advance(LARGE_PAUSE_S)
    assert status_of(on_redis) == QueueStatus(depth=1, oldest_at=10)


@pytest.fixture
def in_vienna():
    """Have the branch run in another time zone than UTC."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("TZ", "Europe/Vienna")
        time.tzset()
        yield
    time.tzset()


@pytest.mark.usefixtures("in_vienna")
def test_the_first_tasks_of_a_queue_are_shown_and_stay_as_they_are(any_redis, on_redis):
    any_redis.store({"orders": ["foreign"], "orders\x06\x166": [envelope("later")]})
    # Without a time zone, as `datetime.utcnow` has it.
    eta = datetime(2040, 1, 1, tzinfo=UTC).replace(tzinfo=None)
    app = Celery(set_as_current=False)
    for uuid in "ab":
        app.send_task("add", (7,), task_id=uuid, queue="orders", eta=eta, connection=any_redis)
    before = any_redis.default_channel.client.lrange("orders", 0, -1)
    odd, task = on_redis.waiting("orders", count=2, timeout_s=T)
    assert (odd.uuid, task.uuid, task.name, task.unmasked.args) == ("", "a", "add", "(7,)")
    assert task.eta == eta.replace(tzinfo=UTC).timestamp()
    assert any_redis.default_channel.client.lrange("orders", 0, -1) == before
    assert on_redis.waiting("missing", count=2, timeout_s=T) == []


def test_without_info_a_marker_shows_that_two_urls_lead_to_one_redis(redis):
    redis.forbidden.add("INFO")
    ids = identify_namespaces("b1", [REDIS, Broker("redis://127.0.0.1:2/0")])
    assert (len(ids), len(set(ids.values()))) == (2, 1)
