"""A worker answers Cyme in JSON and everybody else as its application says."""

from types import SimpleNamespace

import celery
import kombu
import pytest

from cyme.inside.worker import control
from tests.brokers.tasks.ground import unique
from tests.inside.installing import install


def node_of(app):
    """Return the node of a worker that was just started."""
    install(control, app)
    state = SimpleNamespace(app=app)
    return app.control.mailbox.Node(
        "w@h", state=state, handlers={"add_consumer": lambda *_, **__: 1}
    )


def pickling_app():
    app = celery.Celery("zoo", broker="memory://", set_as_current=False)
    app.conf.update(
        task_serializer="pickle",
        accept_content=["pickle"],
        event_serializer="pickle",
        task_default_exchange_type="topic",
        task_queue_max_priority=5,
    )
    return app


@pytest.mark.parametrize(
    ("message", "content_type"),
    [({"answer_in": "json"}, "application/json"), ({}, "application/x-python-serialize")],
)
def test_replies_have_the_serializer_that_the_message_names(message, content_type):
    node = node_of(pickling_app())
    with kombu.Connection("memory://") as connection:
        node.channel = connection.channel()
        replies = kombu.Queue("replies")(node.channel)
        replies.queue_declare()
        reply_to = {"exchange": "", "routing_key": "replies"}
        node.dispatch("add_consumer", {"queue": "q"}, reply_to=reply_to, ticket="t", **message)
        assert replies.get(no_ack=True).content_type == content_type


def test_events_are_sent_in_json():
    app = pickling_app()
    node_of(app)
    assert app.conf.event_serializer == "json"
    assert app.conf.task_serializer == "pickle"


def test_a_queue_with_a_name_alone_is_declared_as_the_application_does():
    app = pickling_app()
    node = node_of(app)
    node.dispatch("add_consumer", {"queue": "theirs"})
    node.dispatch("add_consumer", {"queue": "told", "exchange": "x"}, answer_in="json")
    assert not {"theirs", "told"} & app.amqp.queues.keys()
    node.dispatch("add_consumer", {"queue": "ours"}, answer_in="json")
    assert app.amqp.queues["ours"].queue_arguments == {"x-max-priority": 5}
    app.amqp.queues.create_missing = False
    node.dispatch("add_consumer", {"queue": "other"}, answer_in="json")
    assert "other" not in app.amqp.queues


@pytest.mark.rabbitmq
@pytest.mark.parametrize("is_exclusive", [True, False])  # since Celery 5.7, and before
def test_a_worker_gets_all_commands_while_a_dead_connection_has_its_queue(
    rabbitmq_url, is_exclusive
):
    app = celery.Celery("zoo", broker=rabbitmq_url, set_as_current=False)
    app.conf.update(
        control_exchange=unique("control"),
        control_queue_exclusive=is_exclusive,
        control_queue_durable=not is_exclusive,  # RabbitMQ 4.3 refuses a queue that is neither
    )
    node, came = node_of(app), []
    node.handlers["note"] = lambda _, number: came.append(number)
    with app, app.connection_for_read() as dead, app.connection_for_read() as live:
        [usual] = node.listen(dead.channel()).queues
        assert usual.name == f"w@h.{app.conf.control_exchange}.pidbox"
        node.listen(live.channel())
        for number in range(4):
            app.control.broadcast("note", {"number": number}, destination=["w@h"])
        while len(came) < 4:
            live.drain_events(timeout=10)
        assert came == [0, 1, 2, 3]
