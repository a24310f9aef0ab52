"""A probe reports what it can read of queues, and purges no more than its caller expects."""

from contextlib import closing
from math import inf

import pytest

from cyme.brokers.connection.redis_lists import MESSAGE_BYTES_MAX
from cyme.brokers.connection.storage import CALM_PERIOD_S
from cyme.brokers.control.control import CeleryControl
from cyme.brokers.interfaces import QueueStatus
from cyme.brokers.queues.namespaces import identify_namespaces
from cyme.brokers.queues.policies import COPIES_WITNESS, LINES_WITNESS
from cyme.brokers.queues.probe import KombuProbe
from cyme.brokers.queues.readers import LARGE_PAUSE_S
from cyme.errors import BrokerUnavailable, Conflict, FailureKind, NotSupported
from cyme.models.records import Broker
from cyme.models.tasks import SENT_AT_HEADER
from cyme.worker_protocol.failed_tasks import PRESENT_QUEUES
from tests.adapters.rabbitmq import RABBITMQ
from tests.adapters.redis import REDIS, envelope

T = 60.0


@pytest.fixture
def on_rabbitmq(rabbitmq):
    probe = KombuProbe(RABBITMQ, "b1")
    yield probe
    probe.close()


@pytest.fixture
def on_redis(redis):
    probe = KombuProbe(REDIS, "b1")
    yield probe
    probe.close()


def sent(at):
    return envelope("u1", **{SENT_AT_HEADER: at})


def status_of(probe):
    return probe.poll(["orders"], timeout_s=T)["orders"]


def test_a_poll_returns_what_it_has_read_by_its_deadline(rabbitmq, on_rabbitmq, clock):
    rabbitmq.before["queue_declare"] = lambda _queue: clock.advance(0.6 * T)
    assert list(on_rabbitmq.poll(["a", "b", "c"], timeout_s=T)) == ["a", "b"]


def test_the_call_after_a_failure_connects_again(rabbitmq, on_rabbitmq):
    status_of(on_rabbitmq)
    rabbitmq.cut()
    with pytest.raises(BrokerUnavailable):
        status_of(on_rabbitmq)
    assert status_of(on_rabbitmq).is_missing


def test_a_probe_has_another_connection_than_the_polls_of_workers(rabbitmq, on_rabbitmq):
    with closing(CeleryControl(RABBITMQ, "b1")) as control:
        control.poll([], with_limits=False, timeout_s=T)
        status_of(on_rabbitmq)
        names = [each.client_properties["connection_name"] for each in rabbitmq.connections]
    assert names == ["cyme-b1", "cyme-b1-queues"]


def test_a_purge_removes_no_more_than_expected(rabbitmq, on_rabbitmq):
    queue = rabbitmq.queue("orders").add_tasks("a", "b")
    with pytest.raises(Conflict, match="now has 2 messages"):
        on_rabbitmq.purge("orders", count_max=1, timeout_s=T)
    assert queue.ids() == ["a", "b"]
    assert on_rabbitmq.purge("orders", count_max=2, timeout_s=T) == 2


def test_a_missing_queue_has_nothing_to_purge(on_rabbitmq):
    assert on_rabbitmq.purge("orders", count_max=1, timeout_s=T) == 0


def test_a_queue_that_cannot_be_counted_is_not_purged(rabbitmq, on_rabbitmq):
    rabbitmq.queue("orders", is_down=True)
    with pytest.raises(Conflict, match="Nothing was removed"):
        on_rabbitmq.purge("orders", count_max=1, timeout_s=T)


def test_rabbitmq_shows_no_waiting_task_unasked(on_rabbitmq):
    with pytest.raises(NotSupported, match="marks it as redelivered"):
        on_rabbitmq.waiting("orders", count=1, timeout_s=T)


def test_another_broker_keeps_nothing_that_could_give_way():
    probe = KombuProbe(Broker("memory://"), "b1")
    assert probe.storage(timeout_s=T).note == "Cyme keeps no failed tasks at this kind of broker."
    assert probe.make_room(timeout_s=T) == inf


def test_on_rabbitmq_the_copies_and_the_lines_get_a_witness_each(rabbitmq, on_rabbitmq):
    rabbitmq.queue(PRESENT_QUEUES.first).add()
    rabbitmq.queue("line").add()
    on_rabbitmq.follow_lines({"line": 1})
    assert on_rabbitmq.make_room(timeout_s=T) == CALM_PERIOD_S
    assert {COPIES_WITNESS, LINES_WITNESS} <= rabbitmq.queues.keys()


# --- Redis --------------------------------------------------------------------------------------


def test_the_lists_of_all_priorities_make_one_queue(redis, on_redis):
    redis.keys |= {"orders": [sent(30), sent(20)], "orders\x06\x166": [sent(10)]}
    assert [status_of(on_redis) for _ in range(2)] == [QueueStatus(depth=3, oldest_at=10)] * 2


def test_one_list_of_unknown_age_makes_the_age_of_its_queue_unknown(redis, on_redis):
    redis.keys |= {"orders": ["foreign"], "orders\x06\x166": [sent(10)]}
    assert status_of(on_redis) == QueueStatus(depth=2)


def test_a_key_of_another_type_is_reported(redis, on_redis):
    redis.keys["orders"] = "a text of another program"
    status = status_of(on_redis)
    assert (status.depth, status.error_kind) == (None, FailureKind.KEY_TAKEN)


def test_a_list_with_a_large_message_is_not_read_again_for_a_while(redis, on_redis, clock):
    redis.keys["orders"] = ["x" * (MESSAGE_BYTES_MAX + 1)]
    status_of(on_redis)
    redis.keys["orders"] = [sent(10)]
    assert status_of(on_redis).oldest_at is None
    clock.advance(LARGE_PAUSE_S)
    assert status_of(on_redis).oldest_at == 10


def test_no_more_waiting_tasks_are_read_than_asked_for(redis, on_redis):
    redis.keys |= {"orders": [envelope("b"), envelope("a")], "orders\x06\x166": [envelope("c")]}
    assert [each.uuid for each in on_redis.waiting("orders", count=2, timeout_s=T)] == ["a", "b"]


def test_without_info_a_marker_shows_that_two_urls_lead_to_one_redis(redis):
    redis.forbidden.add("INFO")
    ids = identify_namespaces("b1", [REDIS, Broker("redis://127.0.0.1:2/0")])
    assert (len(ids), len(set(ids.values()))) == (2, 1)
