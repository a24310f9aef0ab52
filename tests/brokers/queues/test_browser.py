"""The tasks in queues are read, and stay there as they are."""

import json
from contextlib import suppress

import celery
import kombu
import pytest
from kombu.transport import native_delayed_delivery as delays

from cyme.brokers.queues import amqp_pass, browser, copies, redis_pass
from cyme.errors import BrokerUnavailable
from cyme.models.records import Broker
from tests.launches import unique
from tests.proxy import FreezingProxy
from tests.servers import rabbitmqctl
from tests.waiting import eventually

pytestmark = [pytest.mark.rabbitmq, pytest.mark.redis]


def set_page(monkeypatch, size):
    for module in (browser, amqp_pass, redis_pass):
        monkeypatch.setattr(module, "PAGE", size)


class Line:
    """A queue on a real broker."""

    def __init__(self, url, *, auto_delete=False, **arguments):
        self.broker = Broker(url)
        self.queue = kombu.Queue(unique("q"), auto_delete=auto_delete, queue_arguments=arguments)
        self.app = celery.Celery(broker=url, set_as_current=False)
        self.app.conf.broker_transport_options = {"confirm_publish": True}

    def send(self, count, **options):
        sent = [self.app.send_task("mail", (n,), queue=self.queue, **options) for n in range(count)]
        return [each.id for each in sent]

    def browse(self, *, may_take=True, timeout_s=30.0):
        queues = [self.queue.name, "missing"]
        browsing = browser.KombuBrowser("test").browse
        return browsing(self.broker, queues, may_take=may_take, timeout_s=timeout_s)

    def read(self, **options):
        with self.browse(**options) as tasks:
            return list(tasks), dict(tasks.unread)

    def waits(self, count):
        with kombu.Connection(self.broker.url) as connection:
            declare = connection.default_channel.queue_declare
            eventually(lambda: declare(self.queue.name, passive=True).message_count == count)

    def take_all(self):
        with kombu.Connection(self.broker.url) as connection:
            queue = self.queue(connection.default_channel)
            return list(iter(lambda: queue.get(no_ack=True, accept=["application/json"]), None))


@pytest.mark.parametrize("broker", ["rabbitmq", "redis"])
def test_all_tasks_are_read_in_their_order_and_stay(request, broker, monkeypatch):
    monkeypatch.setattr(amqp_pass, "WINDOW", 7)
    set_page(monkeypatch, 4)
    line = Line(request.getfixturevalue(f"{broker}_url"))
    ids = line.send(20, group_id="g")
    line.app.conf.task_protocol = 1
    del line.app.amqp
    ids += line.send(1)
    tasks, unread = line.read()
    assert ([each.uuid for each in tasks if each.queue == line.queue.name], unread) == (ids, {})
    assert (tasks[-2].name, tasks[-1].name) == ("mail", "mail")
    assert sum(each.groups == ("g",) for each in tasks) == 20
    line.waits(21)
    assert line.read(timeout_s=-1.0)[1][line.queue.name] == 21
    assert [each.properties["correlation_id"] for each in line.take_all()] == ids


def test_a_dry_run_marks_no_message_as_redelivered(rabbitmq_url):
    line = Line(rabbitmq_url)
    line.send(3)
    assert line.read(may_take=False) == ([], {line.queue.name: 3})
    assert [each.delivery_info["redelivered"] for each in line.take_all()] == [False] * 3


@pytest.mark.parametrize(
    ("arguments", "why"),
    [
        ({"x-queue-type": "quorum", "x-delivery-limit": 0, "x-max-length": 9}, "x-delivery-limit"),
        ({"auto_delete": True}, "auto-delete"),
    ],
)
def test_a_queue_that_could_lose_a_message_is_not_read(rabbitmq_url, arguments, why):
    line = Line(rabbitmq_url, **arguments)
    ids = line.send(5)
    for may_take in (True, False):
        line.waits(5)
        with line.browse(may_take=may_take) as tasks:
            assert (list(tasks), tasks.unread) == ([], {line.queue.name: 5})
            assert why in tasks.unreadable[line.queue.name]
    left = line.take_all()
    assert [each.headers["id"] for each in left] == ids
    assert not any(each.delivery_info["redelivered"] for each in left)


@pytest.fixture
def strict_line(rabbitmq_url):
    """Return a quorum queue that drops each returned message, by a policy that AMQP hides."""
    dead = kombu.Queue(unique("dead"), kombu.Exchange(unique("dead")), "to.strict")
    line = Line(rabbitmq_url, **{"x-queue-type": "quorum"})
    line.queue.exchange, line.queue.routing_key = kombu.Exchange(unique("x"), "topic"), "to.strict"
    line.dead = dead
    policy = json.dumps({"delivery-limit": 0, "dead-letter-exchange": dead.exchange.name})
    virtual_host = kombu.Connection(rabbitmq_url).virtual_host
    if not rabbitmqctl("set_policy", "-p", virtual_host, dead.name, f"^{line.queue.name}$", policy):
        pytest.skip("rabbitmqctl cannot set a policy")
    with kombu.Connection(rabbitmq_url) as connection:
        dead(connection).declare()
    return line


@pytest.mark.long
def test_a_quorum_queue_loses_nothing_however_often_it_is_read(strict_line, monkeypatch):
    monkeypatch.setattr(amqp_pass, "WINDOW", 4)
    monkeypatch.setattr(copies, "UNCONFIRMED_MAX", 3)
    line = strict_line
    ids = line.send(10, compression="gzip")
    for _ in range(25):  # more than RabbitMQ's default delivery limit
        line.waits(10)
        assert [each.uuid for each in line.read()[0]] == ids
    line.waits(10)
    with kombu.Connection(line.broker.url) as connection:
        line.queue(connection).get().reject()
        assert eventually(line.dead(connection).get).headers["id"] == ids[0], "routed by its key"
    assert [each.payload[0] for each in line.take_all()] == [[n] for n in range(1, 10)]


def test_a_quorum_queue_loses_nothing_when_a_pass_ends_early(strict_line, monkeypatch):
    monkeypatch.setattr(amqp_pass, "WINDOW", 4)
    set_page(monkeypatch, 1)
    line = strict_line
    ids = line.send(10)
    line.waits(10)
    with pytest.raises(ZeroDivisionError), line.browse() as tasks:
        _ = [1 / 0 for _ in tasks]
    line.waits(10)
    monkeypatch.setattr(amqp_pass, "COPIED_BYTES_MAX", 14_000)
    tasks, unread = line.read()
    assert (len(tasks), unread) == (4, {line.queue.name: 6})
    line.waits(10)
    assert sorted(each.headers["id"] for each in line.take_all()) == sorted(ids)


def test_a_copy_reaches_no_queue_that_is_named_like_its_routing_key(rabbitmq_url):
    line, other = Line(rabbitmq_url, **{"x-queue-type": "quorum"}), Line(rabbitmq_url)
    line.queue.exchange = kombu.Exchange(unique("x"), "topic")
    line.queue.routing_key = other.queue.name
    ids, own = line.send(2), other.send(1)
    line.waits(2)
    assert [each.uuid for each in line.read()[0]] == ids
    line.waits(2)
    assert [each.headers["id"] for each in other.take_all()] == own


def test_a_stream_is_not_read(rabbitmq_url):
    line = Line(rabbitmq_url, **{"x-queue-type": "stream"})
    line.send(2)
    line.waits(2)
    with line.browse() as tasks:
        assert list(tasks) == []
        assert "stream" in tasks.unreadable[line.queue.name]


def test_a_classic_queue_keeps_its_order_however_a_pass_ends(rabbitmq_url, monkeypatch):
    monkeypatch.setattr(amqp_pass, "WINDOW", 4)
    arguments = {"x-max-priority": 5, "x-max-length": 12, "x-message-ttl": 3_600_000}
    line = Line(rabbitmq_url, **arguments, **{"x-dead-letter-exchange": "nowhere"})
    low, high = line.send(6, priority=1), line.send(6, priority=4)
    for _ in range(25):  # more than RabbitMQ's default delivery limit
        line.waits(12)
        assert [each.uuid for each in line.read()[0]] == high + low
    proxy = FreezingProxy(rabbitmq_url)
    proxy.start()
    line.broker = Broker(proxy.url)
    with suppress(BrokerUnavailable), line.browse() as tasks:
        assert len(list(tasks)) == 12
        proxy.stop()  # as when the branch is killed
    line.broker = Broker(rabbitmq_url)
    line.waits(12)
    assert [each.headers["id"] for each in line.take_all()] == high + low


@pytest.mark.parametrize(
    ("arguments", "options", "kept"),
    [({}, {}, 3), ({}, {"expires": 300}, 0), ({"x-message-ttl": 300_000}, {}, 0)],
)
def test_messages_that_expire_are_not_kept_from_workers(rabbitmq_url, arguments, options, kept):
    line = Line(rabbitmq_url, **arguments)
    line.send(4, **options)
    with kombu.Connection(rabbitmq_url) as busy_worker:
        busy_worker.default_channel.basic_qos(0, 1, False)
        busy_worker.default_channel.basic_consume(line.queue.name, callback=print)
        line.waits(3)
        with line.browse() as tasks:
            assert len(list(tasks)) == 3
            line.waits(3 - kept)


def test_tasks_that_wait_for_their_eta_in_celerys_delay_queues_are_found(rabbitmq_url):
    line = Line(rabbitmq_url)
    with kombu.Connection(rabbitmq_url, transport_options={"confirm_publish": True}) as connection:
        for queue in amqp_pass.DELAY_QUEUES:  # workers of other tests declare them as quorum queues
            connection.default_channel.queue_delete(queue)
        delays.declare_native_delayed_delivery_exchanges_and_queues(connection, "classic")
        for queue in (line.queue.name, "other"):
            connection.Producer().publish(
                [[], {}, {}],
                exchange=delays.level_name(delays.MAX_LEVEL),
                routing_key=delays.calculate_routing_key(3600, queue),
                headers={"id": f"to-{queue}", "task": "mail"},
            )
        try:
            assert [each.uuid for each in line.read()[0]] == [f"to-{line.queue.name}"]
        finally:
            for queue in amqp_pass.DELAY_QUEUES:
                connection.default_channel.queue_delete(queue)


def peek(line, count):
    queues = [line.queue.name, "missing"]
    return browser.KombuBrowser("test").peek(line.broker, queues, count, timeout_s=30.0)


@pytest.mark.parametrize(("kind", "marked"), [("classic", 3), ("quorum", 0)])
def test_a_peek_shows_the_first_tasks_and_keeps_the_order(rabbitmq_url, kind, marked):
    line = Line(rabbitmq_url, **{"x-queue-type": kind})
    ids = line.send(8)
    line.waits(8)
    tasks = peek(line, 3).tasks[line.queue.name]
    assert [(each.uuid, each.unmasked.args) for each in tasks] == [
        (ids[n], f"({n},)") for n in range(3)
    ]
    line.waits(8)
    left = line.take_all()
    assert [each.headers["id"] for each in left] == ids
    assert sum(each.delivery_info["redelivered"] for each in left) == marked


def test_a_peek_leaves_a_long_quorum_queue_alone(rabbitmq_url, monkeypatch):
    monkeypatch.setattr(amqp_pass, "WINDOW", 4)
    line = Line(rabbitmq_url, **{"x-queue-type": "quorum"})
    line.send(5)
    line.waits(5)
    peeked = peek(line, 3)
    assert line.queue.name not in peeked.tasks
    assert "keeps its order only if" in peeked.unreadable[line.queue.name]
