"""A starting worker takes on the queues that its command line cannot declare."""

import json

import pytest

from cyme.inside.worker.queues import consume_declared
from tests.brokers.tasks.ground import celery_app, unique

NOWHERE = "amqp://guest:guest@127.0.0.1:1//"


def consumed(app, declarations, monkeypatch):
    """Return what a worker that was started with ``-Q plain`` consumes from."""
    monkeypatch.setenv("CYME_QUEUES", json.dumps(declarations))
    app.amqp.queues.select(["plain"])
    consume_declared(app)
    return set(app.amqp.queues.consume_from)


def declaration(**given):
    nothing = dict.fromkeys(("exchange", "exchange_type", "routing_key", "options"))
    return {**nothing, "name": unique("q"), **given}


@pytest.mark.rabbitmq
def test_bad_declarations_are_left_out_and_good_ones_taken_on(rabbitmq_url, monkeypatch, caplog):
    app = celery_app(rabbitmq_url)
    good = declaration(exchange=unique("x"), exchange_type="topic", routing_key="a.#")
    name = str(good["name"])
    bad = [
        declaration(exchange_type="x-odd"),
        declaration(options=7),
        {"nameless": True},
        "nonsense",
    ]
    assert consumed(app, [good, *bad], monkeypatch) == {"plain", name}
    assert caplog.text.count("is left out") == len(bad)
    found = app.amqp.queues[name]
    assert (found.exchange.name, found.exchange.type) == (good["exchange"], "topic")
    assert found.routing_key == "a.#"


@pytest.mark.rabbitmq
def test_a_queue_that_is_there_otherwise_is_consumed_from_as_it_is(
    rabbitmq_url, monkeypatch, caplog
):
    plain, other = declaration(), declaration(exchange_type="topic")
    assert len(consumed(celery_app(rabbitmq_url), [plain, other], monkeypatch)) == 3
    app = celery_app(rabbitmq_url)
    app.conf.task_queue_max_priority = 5
    consumed(app, [plain, {**other, "exchange_type": "direct"}], monkeypatch)
    assert caplog.text.count("as the broker has it") == 3
    with app.connection_for_read() as connection:
        consumer = app.amqp.TaskConsumer(connection.channel())
        consumer.consume()
        assert consumer.consuming_from(plain["name"])


@pytest.mark.rabbitmq
def test_where_an_exchange_is_of_another_type_a_new_queue_is_bound_to_it(rabbitmq_url, monkeypatch):
    topic = declaration(exchange=unique("x"), exchange_type="topic")
    consumed(celery_app(rabbitmq_url), [topic], monkeypatch)
    app = celery_app(rabbitmq_url)
    direct = declaration(exchange=topic["exchange"], routing_key="a.b")
    consumed(app, [direct], monkeypatch)
    with app.connection_for_write() as connection:
        connection.Producer().publish("hello", exchange=topic["exchange"], routing_key="a.b")
        assert connection.SimpleQueue(direct["name"], no_ack=True).queue.name == direct["name"]
        found = connection.channel().queue_declare(direct["name"], passive=True)
    assert found.message_count == 1


def test_without_named_queues_none_of_the_application_is_added(monkeypatch):
    app = celery_app("memory://")
    said = declaration()
    monkeypatch.setenv("CYME_QUEUES", json.dumps([said]))
    consume_declared(app)
    assert set(app.amqp.queues.consume_from) == {said["name"]}


def test_what_is_not_said_has_its_default(monkeypatch):
    app = celery_app("memory://")
    said = declaration(options={"max_priority": 4, "durable": False})
    name = str(said["name"])
    assert name in consumed(app, [said], monkeypatch)
    found = app.amqp.queues[name]
    assert (found.exchange.name, found.exchange.type, found.routing_key) == (name, "direct", name)
    assert (found.max_priority, found.durable) == (4, False)


def test_a_broker_that_is_away_is_not_asked_but_waited_for(monkeypatch, caplog):
    said = declaration(exchange_type="fanout")
    assert said["name"] in consumed(celery_app(NOWHERE), [said], monkeypatch)
    assert "cannot be reached" in caplog.text


def test_no_declarations_change_nothing(monkeypatch):
    app = celery_app("memory://")
    assert consumed(app, [], monkeypatch) == {"plain"}
    monkeypatch.setenv("CYME_QUEUES", "")
    consume_declared(app)
    monkeypatch.setenv("CYME_QUEUES", "{")
    consume_declared(app)
    assert set(app.amqp.queues.consume_from) == {"plain"}
