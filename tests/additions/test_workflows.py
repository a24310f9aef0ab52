"""A worker describes the workflow of a message, and names the task in the lines that it logs."""

import json
import logging
from io import StringIO
from types import SimpleNamespace

import celery
import pytest
from celery import chain, group
from celery.app.defaults import DEFAULT_PROCESS_LOG_FMT
from celery.utils.log import ColorFormatter
from kombu import Exchange, Queue, binding

from cyme.inside.worker import task_logs
from cyme.inside.worker.deliveries import queue_of
from cyme.inside.worker.workflows import MEMBERS_MAX, STEPS_MAX, describe, outline_of


@pytest.fixture
def app():
    with celery.Celery(broker="memory://", backend="cache+memory://", set_as_current=False) as app:
        yield app


def first_message(app, canvas):
    with app.connection() as connection, connection.SimpleQueue("celery") as queue:
        queue.clear()
        canvas.apply_async()
        return queue.get(timeout=5)


def described(message):
    fields = {}
    describe(message, fields)
    return fields


def test_a_task_in_no_workflow_adds_nothing_to_its_event(app):
    assert described(first_message(app, app.signature("alone"))) == {}


def test_a_plan_is_bounded_and_keeps_the_callback_of_a_large_group(app):
    many = group([app.signature("part") for _ in range(200)], app=app)
    rest = [app.signature("later") for _ in range(100)]
    message = first_message(app, chain(app.signature("first"), many, *rest, app=app))
    plan = json.loads(described(message)["cyme_plan"])
    names = [name for _, name, *_ in plan]
    assert names[: MEMBERS_MAX + 3] == ["first", "", *["part"] * MEMBERS_MAX, "later"]
    assert (len(plan), plan[1][2:], plan[MEMBERS_MAX + 2][2]) == (STEPS_MAX + 1, [0, -1, 200], 1)
    assert len(outline_of(message).later) == 301


def test_the_first_link_of_a_chain_names_the_group_that_only_the_last_belongs_to(app):
    lanes = group([app.signature("a") | app.signature("b") for _ in range(2)], app=app)
    message = first_message(app, lanes.set(task_id="the group"))
    assert (message.headers["group"], described(message)["cyme_outer_group"]) == (None, "the group")


@pytest.mark.parametrize("rest", [{"chain": [7]}, {"chain": "text"}, {"callbacks": [{}]}, None])
def test_a_malformed_workflow_has_no_outline(rest):
    message = SimpleNamespace(headers={"task": "a", "id": "1"}, payload=[[], {}, rest])
    assert described(message) == {}


@pytest.mark.parametrize(
    ("chosen", "named"),
    [(DEFAULT_PROCESS_LOG_FMT, ["own", "printed"]), ("%(levelname)s] %(message)s", [])],
)
def test_the_lines_of_a_task_name_it_unless_the_format_is_chosen(app, chosen, named):
    lines, root = StringIO(), logging.Logger("root")  # noqa: LOG001 - apart from pytest's
    root.addHandler(logging.StreamHandler(lines))
    root.handlers[0].setFormatter(ColorFormatter(chosen, use_color=False))
    task_logs._on_setup(logger=root, format=chosen)

    def log(name, text):
        root.handle(logging.LogRecord(name, logging.INFO, "", 0, text, (), None))

    @app.task(name="work", shared=False)
    def work():
        log("shop.billing", "own")
        log("celery.redirected", "printed")
        log("celery.app.trace", "Celery's")

    work.apply(task_id="id7")
    log("shop.billing", "outside")
    texts = [line.partition("] ")[2] for line in lines.getvalue().splitlines()]
    assert texts == [
        f"work[id7]: {each}" if each in named else each
        for each in ("own", "printed", "Celery's", "outside")
    ]


def test_the_queue_of_a_message_is_one_that_its_exchange_leads_to(app):
    app.conf.task_queues = [Queue(name, Exchange(name), "key") for name in ("mail", "sms")]
    app.amqp.queues["mail"].bindings = [binding(routing_key="key")]
    message = SimpleNamespace(delivery_info={"exchange": "sms", "routing_key": "key"})
    assert queue_of(SimpleNamespace(app=app, task_consumer=None), message) == "sms"
