"""Real workers on quorum queues, and what RabbitMQ means by 404."""

import signal
from contextlib import contextmanager

import pytest
from amqp.channel import Channel
from amqp.exceptions import NotFound
from kombu import Connection, Exchange, Queue

from cyme.brokers.connection.declarations import compare, declare
from cyme.brokers.queues.readers import MISSING, statuses
from cyme.errors import BrokerRefused, Conflict, FailureKind
from cyme.models.broker import RABBITMQ
from cyme.worker_protocol.commands import ANSWER_IN
from tests.brokers.tasks.ground import Worker, celery_app, queue, running, unique
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.rabbitmq]

APPLICATION = """
from celery import Celery
app = Celery("plain")
app.conf.task_ignore_result = True

@app.task(name="note")
def note(word):
    print(f"ran {word}")
"""

#: The worker takes every queue for a classic one, as if the broker had not named the type.
BLIND = "import cyme.inside.worker.queues\ncyme.inside.worker.queues.is_quorum = lambda *_: False\n"

NODE_DOWN = (
    "NOT_FOUND - home node 'rabbit@b' of durable queue 'q' in vhost '/' is down or inaccessible"
)


@pytest.fixture
def connection(rabbitmq_url):
    with Connection(rabbitmq_url, transport_options={"confirm_publish": True}) as connection:
        yield connection


def quorum(connection, **arguments):
    """Create a quorum queue as an operator does, and return its name."""
    name = unique("quorum")
    arguments = {"x-queue-type": "quorum"} | {
        f"x-{key.replace('_', '-')}": value for key, value in arguments.items()
    }
    Queue(name, Exchange(name), name, queue_arguments=arguments)(connection).declare()
    return name


def send(url, name, word, **options):
    with celery_app(url) as app:
        app.send_task(
            "note", [word], queue=Queue(name, Exchange(name), name), declare=[], **options
        )


@contextmanager
def worker_of(url, directory, *names, code=""):
    (directory / "plain.py").write_text(APPLICATION + code)
    queues = [queue(name) for name in names]
    with running(Worker(url, directory, queues, app="plain", include="cyme.tasks")) as worker:
        yield worker


def has_logged(worker, text):
    return eventually(lambda: text in worker.log.read_text(), 30)


@pytest.mark.soak
@pytest.mark.parametrize("arguments", [{}, {"delivery_limit": 5, "dead_letter_exchange": "dead"}])
def test_a_worker_consumes_from_a_quorum_queue_that_it_does_not_know_as_one(
    rabbitmq_url, connection, tmp_path, arguments
):
    name = quorum(connection, **arguments)
    compare(Queue(name, Exchange(name), name), connection)
    with pytest.raises(BrokerRefused):
        compare(Queue(name, queue_arguments={"x-queue-type": "classic"}), connection)
    with worker_of(rabbitmq_url, tmp_path, name) as worker:
        send(rabbitmq_url, name, "first")
        has_logged(worker, "ran first")
        assert "global qos" not in worker.log.read_text()


@pytest.mark.soak
def test_a_worker_learns_from_the_refusal_of_global_qos(rabbitmq_url, connection, tmp_path):
    name = quorum(connection)
    with worker_of(rabbitmq_url, tmp_path, name, code=BLIND) as worker:
        send(rabbitmq_url, name, "first")
        has_logged(worker, "ran first")


@pytest.mark.soak
def test_a_running_worker_takes_on_a_quorum_queue_and_keeps_its_connection(
    rabbitmq_url, connection, tmp_path
):
    classic, name = unique("classic"), quorum(connection)
    with worker_of(rabbitmq_url, tmp_path, classic) as worker, celery_app(rabbitmq_url) as app:
        as_cyme = {"arguments": {"queue": name}, "method": "add_consumer", ANSWER_IN: "json"}
        connection.Producer(serializer="json").publish(
            as_cyme, exchange=app.control.mailbox.exchange
        )
        for each in (name, classic):
            send(rabbitmq_url, each, each)
            has_logged(worker, f"ran {each}")
        assert worker.log.read_text().count("Connected to") == 1


@pytest.mark.soak
def test_restarts_use_up_no_deliveries_of_a_task_that_waits(rabbitmq_url, connection, tmp_path):
    name = quorum(connection, delivery_limit=1)
    send(rabbitmq_url, name, "later", countdown=600, compression="gzip")
    for _ in range(3):
        with worker_of(rabbitmq_url, tmp_path, name) as worker:
            has_logged(worker, "received")
            worker.process.send_signal(signal.SIGTERM)
            eventually(lambda: connection.channel().queue_declare(name, passive=True).message_count)
    assert eventually(Queue(name)(connection).get).decode()[0] == ["later"]


@pytest.mark.soak
def test_a_queue_whose_node_is_down_is_not_missing(connection, monkeypatch):
    def status_of(name):
        return statuses(connection.channel(), RABBITMQ, [name], float("inf"))[name]

    def refuse(*_, **__):
        raise NotFound(NODE_DOWN)

    assert status_of(unique("absent")).error == MISSING
    monkeypatch.setattr(Channel, "queue_declare", refuse)
    assert status_of("q").error_kind is FailureKind.NODE_DOWN
    with pytest.raises(Conflict, match="Start the RabbitMQ node"):
        compare(Queue("q"), connection)
    with pytest.raises(Conflict, match="Start the RabbitMQ node"):
        declare(Queue("q"), connection.channel())
