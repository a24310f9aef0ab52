"""A task is written down as a message, without a hook and without being sent."""

import json
from base64 import b64decode
from unittest.mock import create_autospec

import pytest
from celery import Task, signals
from celery.backends.base import DisabledBackend
from kombu import Connection
from kombu.common import Broadcast
from kombu.exceptions import OperationalError
from kombu.transport import memory

from cyme.inside.programs.sender.hooks import hooks_of
from cyme.inside.programs.sender.recording import TaskCall, written_down
from tests.programs.processes import nothing


def message_of(app, *args, name="shop.pay", declares=False, **options):
    return written_down(app, TaskCall(name, args, {}, options), {}, declares=declares)


def plan_of(message):
    return json.loads(message["headers"]["cyme_plan"])


def route(*_, **__):
    raise AssertionError("a router has run")


class Locking(Task):
    def apply_async(self, *_, **__):
        raise AssertionError("a lock was taken")


class Inheriting(Locking):
    pass


def test_a_message_has_only_the_properties_that_are_set(app):
    app.conf.task_default_delivery_mode = None
    message = message_of(app, 7, exchange="", routing_key="celery")
    assert json.loads(b64decode(message["body"]))[0] == [7]
    assert None not in message["properties"].values()
    assert message["expires_s"] is None
    assert plan_of(message) == {}


@pytest.mark.parametrize("declares", [False, True])
def test_nothing_is_published_and_the_queue_is_declared_only_on_request(app, declares):
    message_of(app, 7, declares=declares)
    sizes = {name: queue.qsize() for name, queue in memory.Channel.queues.items()}
    assert sizes == ({"celery": 0} if declares else {})


def test_a_declaration_gives_up_soon_at_a_broker_that_is_down(app, monkeypatch):
    connect = create_autospec(Connection.ensure_connection, side_effect=OperationalError("refused"))
    monkeypatch.setattr(Connection, "ensure_connection", connect)
    with pytest.raises(OperationalError):
        message_of(app, 7, declares=True)
    assert connect.call_args.kwargs["max_retries"] == 1


def test_the_type_of_an_exchange_comes_from_the_queues_to_declare(app):
    news = Broadcast("news")
    assert message_of(app, 7, declare=[None, news.exchange, news])["exchange_type"] == "fanout"


def test_an_empty_place_among_the_queues_is_not_declared(app):
    assert message_of(app, 7, declare=[None], declares=True)["exchange_type"] == "direct"


def test_wrong_arguments_are_refused_even_where_a_hook_builds_the_message(app):
    app.conf.task_routes = [route]
    with pytest.raises(TypeError, match="missing 1 required positional argument"):
        message_of(app)


def test_a_router_is_not_run_and_leaves_each_run_to_the_application(app):
    app.conf.task_routes = [route, route]
    message = message_of(app, 7)
    assert message["body"] is None
    assert plan_of(message)["hook"] == "a function in task_routes chooses the queue"
    assert len(hooks_of(app, "shop.pay", {})) == 1


def test_a_router_behind_a_matching_table_is_no_hook(app):
    app.conf.task_routes = [{"shop.pay": {"queue": "money"}}, route]
    assert hooks_of(app, "shop.pay", {}) == []


def test_the_class_that_overrides_sending_is_named_and_not_run(app):
    app.task(name="shop.once", base=Inheriting, shared=False)(nothing)
    message = message_of(app, name="shop.once")
    assert message["body"]
    assert plan_of(message) == {"hook": "Locking overrides apply_async", "may_lock": True}


def test_neither_a_receiver_nor_the_result_backend_runs(app):
    ran = []

    class Backend(DisabledBackend):
        def on_task_call(self, *_):
            ran.append("backend")

    app.backend_cls = None
    app._backend = Backend(app)
    signals.before_task_publish.connect(lambda **_: ran.append("receiver"), weak=False)
    assert message_of(app, 7)["body"]
    assert ran == []


def test_code_that_has_replaced_celerys_own_is_not_run(app, monkeypatch):
    monkeypatch.setattr(Task, "apply_async", Locking.apply_async)
    assert message_of(app, 7)["body"] is None
