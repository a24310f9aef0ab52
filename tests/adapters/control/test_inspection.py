"""What an inspection learns from the broker itself, and what it leaves out."""

import socket
from itertools import cycle

import gevent
import pytest

from cyme.brokers.connection.calls import RunningTimeout
from cyme.brokers.control import result_backends, unacknowledged
from cyme.brokers.control.inspection import CeleryInspections
from cyme.brokers.control.relayed import RelayedInspections
from cyme.brokers.control.stored_results import stored_results
from cyme.errors import FailureKind
from cyme.models.inspection import Inspection, RedisInfo, StoredResults
from cyme.models.records import Broker
from cyme.worker_protocol.handles import HIDES_KEY
from tests.adapters.rabbitmq import RABBITMQ
from tests.adapters.redis import REDIS, Error, Scores, envelope
from tests.adapters.relay import RELAYED_REDIS, SQS
from tests.waiting import eventually

T = 60.0


@pytest.fixture
def inspections(rabbitmq, redis):
    return CeleryInspections("b1")


def test_rabbitmq_reports_its_version(inspections):
    inspection = inspections.inspect(RABBITMQ, [], timeout_s=T)
    assert (inspection.rabbitmq_version, inspection.server) == ((3, 10), "c1")


def test_another_broker_is_not_asked_what_redis_reports(inspections):
    inspection = inspections.inspect(Broker("memory://"), [], timeout_s=T)
    assert inspection == Inspection(redis=RedisInfo())


def test_reserved_tasks_are_asked_for_alone(workers, inspections):
    workers.answers["w1"] = {"reserved": [{"id": "u1"}]}
    answers = inspections.reserved(RABBITMQ, ["w1"], with_rate_limits=False, timeout_s=T)
    assert (answers["w1"].reserved, len(workers.questions)) == (1, 1)


def test_a_large_unacknowledged_message_is_not_read(any_redis, inspections):
    messages = {"small": envelope("small"), "large": envelope("large", argsrepr="x" * 70_000)}
    records = {tag: f'[{each}, "", "orders"]' for tag, each in messages.items()}
    any_redis.store({"unacked": records, "unacked_index": Scores(small=1.0, large=2.0, gone=3.0)})
    taken = inspections.inspect(any_redis.broker, [], timeout_s=T).unacknowledged
    assert [(each.uuid, each.queue) for each in taken] == [("small", "orders")]


def delivered(redis, **messages):
    records = {tag: f'[{each}, "", "orders"]' for tag, each in messages.items()}
    redis.store({"unacked": records, "unacked_index": Scores(dict.fromkeys(records, 1.0))})


def test_the_ids_of_all_delivered_messages_are_read(any_redis, inspections):
    delivered(any_redis, small=envelope("small"), large=envelope("large", argsrepr="x" * 70_000))
    assert inspections.delivered(any_redis.broker, timeout_s=T) == {"small", "large"}


@pytest.mark.parametrize(("limit", "value"), [("_IDS_MAX", 1), ("_ALL_BYTES_MAX", 100)])
def test_delivered_messages_beyond_a_limit_are_not_known(
    any_redis, inspections, monkeypatch, limit, value
):
    monkeypatch.setattr(unacknowledged, limit, value)
    delivered(any_redis, first=envelope("first"), second=envelope("second"))
    assert inspections.delivered(any_redis.broker, timeout_s=T) is None


def test_rabbitmq_keeps_no_message_for_a_worker_that_has_ended(inspections):
    assert inspections.delivered(RABBITMQ, timeout_s=T) == frozenset()


def test_the_delivered_messages_of_a_relayed_broker_are_not_known(relay):
    assert RelayedInspections("b1", relay).delivered(SQS, timeout_s=T) is None


def test_only_the_signs_that_another_branch_has_left_are_found(any_broker, inspections):
    broker = any_broker.broker
    assert CeleryInspections("b2").swap_signs(broker, ["b2"], ["b3"], timeout_s=T) == []
    found = eventually(lambda: inspections.swap_signs(broker, ["b1"], ["b3", "b2"], timeout_s=T))
    assert found == ["b2"]


# --- stored results -----------------------------------------------------------------------------


def test_stored_results_are_estimated_from_the_results_in_a_sample(redis, inspections):
    redis.keys |= dict.fromkeys(map(str, range(50)), "")
    sample = cycle(["celery-task-meta-u1", "session", None, "session", "session"])
    redis.replies |= {"RANDOMKEY": lambda: next(sample), "MEMORY": 100, "TTL": -1}
    estimate = inspections.stored_results(REDIS, timeout_s=T)
    assert estimate == StoredResults(database=0, size_bytes=1_000, expires_s=None)


@pytest.mark.parametrize("keys", [{}, {"session": ""}])
def test_a_server_without_results_has_no_estimate(redis, connected, keys):
    redis.keys |= keys
    redis.replies["RANDOMKEY"] = "session"
    assert stored_results(connected(REDIS)) is None


# --- relayed brokers ----------------------------------------------------------------------------


def holding(*tasks, **stats):
    active = [{"delivery_info": {"routing_key": it}, "acknowledged": ack} for it, ack in tasks]
    return {"active": active, "stats": stats}


def test_only_queues_whose_timeout_could_repeat_a_task_are_asked_for_it(relay):
    relay.workers["plain"] = holding(("orders", False), ("done", True), ("", False))
    relay.workers["own"] = holding(("kept", False), **{HIDES_KEY: 900})
    relay.answers["visibility_timeouts"] = {"orders": 30}
    workers = RelayedInspections("b1", relay).inspect(SQS, ["plain", "own"], timeout_s=T).workers
    assert relay.asked == [("visibility_timeouts", ["orders"])]
    assert [workers[each].tasks[0].visibility_timeout_s for each in ("plain", "own")] == [30, 900]


def test_a_broker_without_timeouts_of_queues_is_not_asked_for_them(relay):
    relay.workers["plain"] = holding(("orders", False))
    RelayedInspections("b1", relay).inspect(RELAYED_REDIS, ["plain"], timeout_s=T)
    assert relay.asked == []


# --- result backends ----------------------------------------------------------------------------


@pytest.fixture
def address():
    """Return an address that accepts connections."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        yield f"127.0.0.1:{listener.getsockname()[1]}"


@pytest.mark.parametrize("url", ["couchdb://{}/0", "mongodb+srv://{}/0", "redis://{}/0;other"])
def test_a_backend_that_is_not_one_known_server_is_not_tried(inspections, url):
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{closed.getsockname()[1]}"
        assert inspections.backend_fault(url.format(address), timeout_s=T) is None


@pytest.mark.parametrize(
    ("info", "kind"),
    [
        ({"role": "slave", "slave_read_only": 1}, FailureKind.REPLICA),
        ({"role": "slave", "slave_read_only": 0}, None),
        ({"used_memory": 9, "maxmemory_policy": "noeviction"}, FailureKind.NO_MEMORY),
        ({"used_memory": 9, "maxmemory_policy": "allkeys-lru"}, None),
    ],
)
def test_a_redis_that_cannot_store_results_has_a_fault(redis, inspections, address, info, kind):
    redis.info = {"maxmemory": 9, **info}
    fault = inspections.backend_fault(f"redis://{address}/0", timeout_s=T)
    assert (fault and fault.kind) is kind


@pytest.mark.parametrize(
    ("url", "kind"),
    [
        ("redis://{}/0", FailureKind.NO_PASSWORD),
        ("redis://:wrong@{}/0", FailureKind.WRONG_LOGIN),
        ("redis://{}/0?password=right", None),
    ],
)
def test_a_refused_login_is_a_fault_if_it_is_the_applications(
    redis, inspections, address, url, kind
):
    redis.replies["PING"] = Error("NOAUTH Authentication required.")
    fault = inspections.backend_fault(url.format(address), timeout_s=T)
    assert (fault and fault.kind) is kind


def hang_after_connecting(monkeypatch, clock, round_trip_s, hang):
    def connect(_address):
        clock.advance(round_trip_s)
        return socket.socket()

    monkeypatch.setattr(socket, "create_connection", connect)
    monkeypatch.setattr(result_backends, "_fault_of_redis", lambda _url: hang())


@pytest.mark.parametrize(("round_trip_s", "has_fault"), [(0.0, True), (0.1, False)])
def test_a_silent_backend_has_a_fault_unless_it_is_too_far_away(
    inspections, monkeypatch, clock, round_trip_s, has_fault
):
    hang_after_connecting(monkeypatch, clock, round_trip_s, lambda: gevent.sleep(T))
    assert (inspections.backend_fault(REDIS.url, timeout_s=0.001) is not None) is has_fault


def test_the_timeout_of_the_caller_is_no_fault_of_the_backend(inspections, monkeypatch, clock):
    hang_after_connecting(monkeypatch, clock, 0.0, lambda: gevent.sleep(T))
    with pytest.raises(RunningTimeout), RunningTimeout(0.001):
        inspections.backend_fault(REDIS.url, timeout_s=T)
