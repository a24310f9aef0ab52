"""The tasks in queues are read, and stay there as they are."""

import celery
import kombu
import pytest
from kombu.transport import native_delayed_delivery as delays

from cyme.brokers.queues import browser
from cyme.models.records import Broker
from tests.launches import unique
from tests.waiting import eventually

pytestmark = [pytest.mark.rabbitmq, pytest.mark.redis]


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

    def read(self, *, may_take=True, timeout_s=30.0):
        queues = [self.queue.name, "missing"]
        browsing = browser.KombuBrowser("test").browse
        with browsing(self.broker, queues, may_take=may_take, timeout_s=timeout_s) as tasks:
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
    monkeypatch.setattr(browser, "WINDOW", 7)
    monkeypatch.setattr(browser, "PAGE", 4)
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


def test_a_quorum_queue_drops_no_message_however_often_it_is_read(rabbitmq_url):
    line = Line(rabbitmq_url, **{"x-queue-type": "quorum", "x-delivery-limit": 1})
    ids = line.send(5, compression="gzip")
    for _ in range(5):
        line.waits(5)
        assert [each.uuid for each in line.read()[0]] == ids
    line.waits(5)
    assert [each.payload[0] for each in line.take_all()] == [[n] for n in range(5)]


def test_tasks_that_wait_for_their_eta_in_celerys_delay_queues_are_found(rabbitmq_url):
    line = Line(rabbitmq_url)
    with kombu.Connection(rabbitmq_url, transport_options={"confirm_publish": True}) as connection:
        for queue in browser.DELAY_QUEUES:  # workers of other tests declare them as quorum queues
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
            for queue in browser.DELAY_QUEUES:
                connection.default_channel.queue_delete(queue)
