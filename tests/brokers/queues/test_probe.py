"""Looks at queues of real brokers, and of brokers that hang."""

import json
import time
from datetime import UTC, datetime, timedelta

import kombu
import pytest
import redis
from celery import Celery

from cyme.brokers.connection.latency import Latency
from cyme.brokers.connection.redis_lists import MESSAGE_BYTES_MAX
from cyme.brokers.interfaces import QueueStatus
from cyme.brokers.queues import readers
from cyme.brokers.queues.probe import KombuProbe
from cyme.brokers.queues.readers import headers_and_properties, sent_at
from cyme.errors import BrokerUnavailable, Conflict, NotSupported
from cyme.models.records import Broker
from tests.brokers.tasks.ground import Gateway, queue
from tests.doubles import double
from tests.launches import unique
from tests.waiting import eventually

T = 5.0


@pytest.fixture
def probe_of(request):
    """Return what makes the probe of a broker, which is closed when the test is over."""

    def make(url):
        probe = KombuProbe(Broker(url), "test")
        request.addfinalizer(probe.close)
        return probe

    return make


@pytest.fixture
def probe(url, probe_of):
    return probe_of(url)


def fill(url, name, count, **properties):
    """Put messages into a queue, and return when the broker has them."""
    with kombu.Connection(url, transport_options={"confirm_publish": True}) as connection:
        queue = connection.SimpleQueue(name)
        for number in range(count):
            queue.put({"n": number}, **properties)
        queue.close()


def depths(probe, *queues):
    seen = probe.poll(queues, timeout_s=T)
    return [seen[queue].depth for queue in queues]


# --- depth ------------------------------------------------------------------------------------


def test_reports_how_many_messages_wait(url, probe):
    full, empty = unique("full"), unique("empty")
    fill(url, full, 7)
    fill(url, empty, 0)

    assert depths(probe, full, empty) == [7, 0]
    fill(url, full, 2)
    assert depths(probe, empty, full) == [0, 9]


@pytest.mark.rabbitmq
def test_a_queue_that_is_not_there_costs_the_others_nothing(rabbitmq_url, probe_of):
    probe, there, missing = probe_of(rabbitmq_url), unique("there"), unique("missing")
    fill(rabbitmq_url, there, 3)

    for _ in range(2):
        seen = probe.poll([missing, there, missing + "2"], timeout_s=T)
        assert seen[there].depth == 3
        assert seen[missing].depth is None
        assert "not exist on the broker yet" in seen[missing].error
        assert "not exist on the broker yet" in seen[missing + "2"].error


@pytest.mark.rabbitmq
def test_rabbitmq_counts_consumers_and_shows_nothing_of_another_connections_queue(
    rabbitmq_url, probe_of
):
    probe, name, exclusive = probe_of(rabbitmq_url), unique("consumed"), unique("exclusive")
    with kombu.Connection(rabbitmq_url) as connection:
        kombu.Queue(exclusive, exclusive=True)(connection.channel()).declare()
        assert "does not report it" in probe.poll([exclusive], timeout_s=T)[exclusive].error
        with pytest.raises(Conflict, match=r"Nothing was removed .* does not report"):
            probe.purge(exclusive, count_max=0, timeout_s=T)
        fill(rabbitmq_url, name, 0)
        assert probe.poll([name], timeout_s=T)[name].consumers == 0
        with kombu.Consumer(connection, [kombu.Queue(name)], callbacks=[print]):
            assert probe.poll([name], timeout_s=T)[name].consumers == 1
    with pytest.raises(NotSupported, match="marks it as redelivered"):
        probe.waiting(name, count=3, timeout_s=T)


@pytest.mark.redis
def test_redis_counts_all_priorities_and_no_consumers(redis_url, probe_of):
    probe, name = probe_of(redis_url), unique("urgent")
    fill(redis_url, name, 2)
    fill(redis_url, name, 3, priority=9)

    assert probe.poll([name], timeout_s=T)[name] == QueueStatus(depth=5)


@pytest.mark.redis
def test_what_is_no_queue_on_redis_costs_the_others_nothing(redis_url, probe_of):
    probe, text, queue = probe_of(redis_url), unique("text"), unique("queue")
    redis.Redis.from_url(redis_url).set(text, "no list")
    fill(redis_url, queue, 1)

    seen = probe.poll([text, queue], timeout_s=T)
    assert "WRONGTYPE" in seen[text].error
    with pytest.raises(Conflict, match="WRONGTYPE"):
        probe.purge(text, count_max=0, timeout_s=T)
    assert seen[queue].depth == 1


def test_what_kombu_keeps_itself_is_counted_too(probe_of):
    probe, name = probe_of("memory://"), unique("memory")
    with kombu.Connection("memory://") as connection:
        connection.SimpleQueue(name).put("x")
    assert probe.poll([name], timeout_s=T)[name] == QueueStatus(depth=1)


# --- age --------------------------------------------------------------------------------------


@pytest.mark.redis
def test_a_queued_url_records_on_redis_when_it_was_sent(redis_url, probe_of):
    name, probe, gateway = unique("urls"), probe_of(redis_url), Gateway(redis_url)
    began = time.time()
    for _ in range(3):
        gateway.send(queue(name))
    first_by = time.time()
    gateway.stop()

    seen = probe.poll([name], timeout_s=T)[name]
    assert seen.depth == 3
    assert began - 0.001 <= seen.oldest_at <= first_by


@pytest.mark.redis
def test_where_one_priority_has_no_time_the_oldest_is_not_known(redis_url, probe_of):
    name, probe = unique("mixed"), probe_of(redis_url)
    fill(redis_url, name, 1, headers={"cyme_sent_at": 1000.0})
    assert probe.poll([name], timeout_s=T)[name].oldest_at == 1000.0
    fill(redis_url, name, 1, priority=9)
    assert probe.poll([name], timeout_s=T)[name].oldest_at is None


@pytest.mark.redis
@pytest.mark.parametrize(
    "message",
    ["[" * 200_000, json.dumps({"headers": {"cyme_sent_at": 10**400}, "properties": {}})],
    ids=["nested", "huge-moment"],
)
def test_a_message_that_cannot_be_read_is_counted(redis_url, probe_of, message):
    name, probe = unique("odd"), probe_of(redis_url)
    with redis.Redis.from_url(redis_url) as client:
        client.lpush(name, message)
    assert probe.poll([name], timeout_s=T)[name] == QueueStatus(depth=1)
    assert len(probe.waiting(name, count=5, timeout_s=T)) == 1


@pytest.mark.redis
def test_a_large_oldest_message_is_not_fetched_at_every_poll(redis_url, probe_of, monkeypatch):
    name, probe = unique("large"), probe_of(redis_url)
    fill(redis_url, name, 1, headers={"large": "x" * MESSAGE_BYTES_MAX})
    fill(redis_url, name, 1, headers={"cyme_sent_at": 1000.0})
    assert probe.poll([name], timeout_s=T)[name] == QueueStatus(depth=2)
    with redis.Redis.from_url(redis_url) as client:
        client.rpop(name)
    assert probe.poll([name], timeout_s=T)[name] == QueueStatus(depth=1)
    monkeypatch.setattr(readers, "LARGE_PAUSE_S", 0.0)
    assert probe.poll([name], timeout_s=T)[name] == QueueStatus(depth=1, oldest_at=1000.0)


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


# --- purge ------------------------------------------------------------------------------------


def test_purges_what_waits(url, probe):
    name = unique("purged")
    fill(url, name, 5)
    fill(url, name, 2, priority=9)

    assert probe.purge(name, count_max=7, timeout_s=T) == 7
    assert depths(probe, name)[0] in (0, None)
    assert probe.purge(name, count_max=0, timeout_s=T) == 0
    assert probe.purge(unique("nowhere"), count_max=0, timeout_s=T) == 0


def test_purges_nothing_where_there_is_more_than_expected(url, probe):
    name = unique("grown")
    fill(url, name, 5)

    with pytest.raises(Conflict, match="now has 5 messages"):
        probe.purge(name, count_max=4, timeout_s=T)
    assert depths(probe, name) == [5]


# --- brokers that are not there ---------------------------------------------------------------


def test_a_lost_connection_is_opened_anew(proxy, url, probe_of):
    probe, name = probe_of(proxy.url), unique("lost")
    fill(url, name, 1)
    assert depths(probe, name) == [1]
    proxy.cut()
    with pytest.raises(BrokerUnavailable):
        depths(probe, name)
    assert depths(probe, name) == [1]


def test_queues_that_there_was_no_time_for_are_left_out(url, probe, monkeypatch):
    # A busy machine looks like a distant broker, whose poll gets time for all queues.
    monkeypatch.setattr(
        "cyme.brokers.queues.probe.latency_of", lambda _: double(Latency, round_trip_s=0.0)
    )
    names = [unique("q") for _ in range(300)]
    probe.poll(names[:1], timeout_s=T)

    def some_are_seen():
        try:
            return 1 <= len(probe.poll(names, timeout_s=0.0)) < len(names)
        except BrokerUnavailable:
            return False  # a busy machine had no time for the first of them either

    eventually(some_are_seen, 10.0)


# --- what waits -------------------------------------------------------------------------------


@pytest.fixture
def in_vienna(monkeypatch):
    """Have the branch run in another time zone than UTC."""
    monkeypatch.setenv("TZ", "Europe/Vienna")
    time.tzset()
    yield
    monkeypatch.undo()
    time.tzset()


@pytest.mark.redis
@pytest.mark.usefixtures("in_vienna")
def test_shows_the_first_tasks_of_a_queue_and_leaves_them_as_they_are(redis_url, probe_of):
    probe = probe_of(redis_url)
    name = unique("waiting")
    app = Celery(broker=redis_url, set_as_current=False)
    # Without a time zone, as `datetime.utcnow` has it.
    eta = datetime.now(UTC).replace(tzinfo=None) + timedelta(seconds=60)
    with app.connection_for_write() as connection:
        for number in range(5):
            app.send_task("shop.add", (number,), task_id=f"t{number}", queue=name, eta=eta)
        key = connection.default_channel._q_for_pri(name, 0)
        client = connection.default_channel.client
        client.rpush(key, b"nothing of Celery's")
        before = client.lrange(key, 0, -1)
        odd, *found = probe.waiting(name, count=3, timeout_s=T)
        assert client.lrange(key, 0, -1) == before
    assert odd.uuid == ""
    assert [(task.uuid, task.name, task.unmasked.args) for task in found] == [
        ("t0", "shop.add", "(0,)"),
        ("t1", "shop.add", "(1,)"),
    ]
    assert 50 < found[0].eta - time.time() <= 60
    assert probe.waiting(unique("nowhere"), count=3, timeout_s=T) == []
