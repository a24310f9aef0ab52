"""A pass loses no task to the policies, priorities and times to live of a real RabbitMQ."""

import json
from contextlib import suppress

import celery
import kombu
import pytest
from kombu.transport import native_delayed_delivery as delays

from cyme.brokers.queues import amqp_pass, browser, copies
from cyme.errors import BrokerUnavailable
from cyme.models.records import Broker
from tests.adapters.queues.test_browser import set_page
from tests.launches import unique
from tests.proxy import FreezingProxy
from tests.servers import rabbitmqctl
from tests.waiting import eventually

pytestmark = pytest.mark.rabbitmq


class Line:
    """A queue on a real broker."""

    def __init__(self, url, **arguments):
        self.broker = Broker(url)
        self.queue = kombu.Queue(unique("q"), queue_arguments=arguments)
        self.app = celery.Celery(broker=url, set_as_current=False)
        self.app.conf.broker_transport_options = {"confirm_publish": True}

    def send(self, count, **options):
        sent = [self.app.send_task("mail", (n,), queue=self.queue, **options) for n in range(count)]
        return [each.id for each in sent]

    def browse(self):
        queues = [self.queue.name, "missing"]
        browsing = browser.KombuBrowser("test").browse
        return browsing(self.broker, queues, may_take=True, timeout_s=30.0)

    def read(self):
        with self.browse() as tasks:
            return list(tasks), dict(tasks.unread)

    def waits(self, count):
        with kombu.Connection(self.broker.url) as connection:
            declare = connection.default_channel.queue_declare
            eventually(lambda: declare(self.queue.name, passive=True).message_count == count)

    def take_all(self):
        with kombu.Connection(self.broker.url) as connection:
            queue = self.queue(connection.default_channel)
            return list(iter(lambda: queue.get(no_ack=True, accept=["application/json"]), None))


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
