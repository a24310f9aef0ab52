"""Queues are declared as their workers declare them."""

import gevent
import pytest
from kombu import Queue as Declaration

from cyme.errors import BrokerRefused
from cyme.models.tasks import SendOptions, TaskState
from tests.brokers.tasks.ground import Worker, celery_app, queue, running, unique

pytestmark = [pytest.mark.slow, pytest.mark.rabbitmq, pytest.mark.redis]


@pytest.mark.long
def test_a_declared_queue_is_reached_and_consumed_from(gateway, url, target, tmp_path_factory):
    is_amqp = url.startswith("amqp")
    queues = [
        queue(unique("topic"), exchange=unique("x"), exchange_type="topic", routing_key="a.*"),
        queue(unique("fanout"), exchange=unique("x"), exchange_type="fanout"),
        queue(unique("direct"), exchange=unique("x"), routing_key="key"),
        queue(unique("options"), options={"max_priority": 5, "message_ttl": 60}),
    ]
    if is_amqp:
        arguments = {"binding_arguments": {"x-match": "all", "kind": "url"}}
        queues.append(
            queue(unique("h"), exchange=unique("x"), exchange_type="headers", options=arguments)
        )
        quorum = {"queue_arguments": {"x-queue-type": "quorum"}}
        queues.append(queue(unique("quorum"), options=quorum))
    with running(Worker(url, tmp_path_factory.mktemp("declared"), queues)):
        for to in queues:
            outcome = gateway.wait(gateway.send(to, target.url))
            assert outcome.state is TaskState.SUCCESS, to


def test_an_exchange_type_that_the_broker_lacks_is_refused(gateway):
    with pytest.raises(BrokerRefused, match="Change its"):
        gateway.send(queue(unique("odd"), exchange=unique("x"), exchange_type="x-odd"))


@pytest.mark.parametrize("url", ["rabbitmq"], indirect=True, scope="module")
class TestOnRabbitMQ:
    @pytest.mark.parametrize(
        "options",
        [{"expires": 1e308}, {"queue_arguments": {"k" * 300: 1}}, {"message_ttl": "soon"}],
    )
    def test_what_cannot_be_written_for_the_broker_is_refused(self, gateway, options):
        with pytest.raises(BrokerRefused, match="Change its"):
            gateway.send(queue(unique("odd"), options=options))

    @pytest.mark.long
    def test_tasks_that_wait_hold_up_no_others_on_a_quorum_queue(self, gateway, target, tmp_path):
        to = queue(
            unique("quorum"),
            exchange=unique("x"),
            exchange_type="topic",
            routing_key="a",
            options={"queue_arguments": {"x-queue-type": "quorum"}},
        )
        with running(Worker(gateway.broker.url, tmp_path, [to])):
            later = [
                gateway.send(to, target.url, options=SendOptions(countdown_s=seconds))
                for seconds in (*[60] * 20, 2)  # the worker takes 16 at once
            ]
            assert gateway.wait(gateway.send(to, target.url)).state is TaskState.SUCCESS
            assert gateway.outcome(later[-1]).state is TaskState.PENDING
            assert gateway.wait(later[-1]).state is TaskState.SUCCESS

    def test_what_no_queue_takes_is_refused(self, gateway):
        lost = queue(unique("lost"), options={"exclusive": True})
        with pytest.raises(BrokerRefused, match="No queue receives"):
            gateway.send(lost)

    def test_messages_and_queues_survive_the_broker(self, gateway, idle, url):
        gateway.send(idle)
        with celery_app(url).connection_for_read() as connection:
            message = Declaration(idle.name, channel=connection.default_channel).get(no_ack=True)
        assert message.properties["delivery_mode"] == 2

    def test_many_send_at_once(self, gateway, idle, url):
        gevent.joinall([gevent.spawn(gateway.send, idle) for _ in range(50)], raise_error=True)
        with celery_app(url).connection_for_read() as connection:
            declaration = Declaration(idle.name, channel=connection.default_channel)
            assert declaration.queue_declare(passive=True).message_count == 50
