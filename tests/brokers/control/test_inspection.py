"""What real workers report of their tasks, and where else their tasks may wait."""

import os
import time
from unittest.mock import patch

import kombu
import pytest
from celery import Celery

from cyme.brokers.connection.serializers import Serialized, read
from cyme.brokers.control.inspection import CeleryInspections
from cyme.brokers.control.mailbox import Mailbox
from cyme.brokers.control.surveys import CelerySurveys
from cyme.errors import FailureKind, still_loading
from cyme.hosting.supervisor.celery_multi.workers import CeleryMulti
from cyme.interpreter.programs import Interpreter
from cyme.models.inspection import (
    WATCH_SIGN,
    Holding,
    StraySearch,
)
from cyme.models.records import Broker, BrokerOptions
from cyme.worker_protocol.sessions.identity import Identity, Session
from cyme.worker_protocol.sessions.store import SessionStore
from tests.launches import launch, unique
from tests.own_servers import free_port, redis_server
from tests.waiting import eventually

#: No id of a task and no moment looks like it.
NAP_S = 600.000125


@pytest.fixture(scope="module")
def node(url, tmp_path_factory):
    """Yield the name of a worker that runs one task, holds one, and one for later."""
    directory = tmp_path_factory.mktemp("instances")
    multi = CeleryMulti(directory, Interpreter(directory, os.environ))
    wanted = launch(url, pool="threads")
    process = multi.start(wanted)
    inspections = CeleryInspections("test")
    try:
        eventually(lambda: inspections.inspect(Broker(url), [wanted.node], timeout_s=1.0).workers)
        with Celery(broker=url, set_as_current=False) as celery:
            for countdown in (0, 0, 3600):
                celery.send_task(
                    "nap",
                    (NAP_S,),
                    queue=f"dq.{wanted.instance}",
                    countdown=countdown,
                    ignore_result=True,
                )
        yield wanted.node
    finally:
        multi.signal(wanted.instance, process, "KILL")


@pytest.fixture
def inspection(url, node):
    """Return what was found out when the worker has all three tasks."""

    def look():
        inspection = CeleryInspections("test").inspect(Broker(url), [node], timeout_s=5.0)
        return (
            inspection
            if node in inspection.workers and len(inspection.workers[node].tasks) == 3
            else None
        )

    return eventually(look)


def test_a_survey_keeps_its_connection_and_replaces_a_broken_one(url, node):
    surveys, broker = CelerySurveys("test"), Broker(url)
    with patch.object(Mailbox, "open", autospec=True, side_effect=Mailbox.open) as opened:
        surveys.roll_call(broker, enables_events=True, wait_s=0.1)
        assert node in surveys.profiles(broker, [node], timeout_s=5.0)
        assert opened.call_count == 1
        opened.call_args.args[0].connection.collect()
        assert node in surveys.profiles(broker, [node], timeout_s=5.0)
    for mailbox in surveys._kept.values():
        mailbox.close(1.0)


def test_a_worker_reports_what_it_does_and_knows_and_no_arguments(node, inspection):
    answer = inspection.workers[node]
    assert {each.holding for each in answer.tasks} == set(Holding)
    running, _, later = answer.tasks
    assert (running.name, running.queue) == ("nap", answer.queues[0])
    assert running.pid
    assert running.is_acknowledged
    assert abs(running.began_at - time.time()) < 60
    assert 3000 < later.eta - time.time() < 3600
    assert (answer.slots, answer.reserved, answer.scheduled) == (1, 1, 1)
    assert {"nap", "say"} <= set(answer.registered)
    assert str(NAP_S) not in repr(answer.tasks)


def test_redis_reports_tasks_that_workers_have_not_acknowledged(url, node, inspection):
    waiting = {each.uuid for each in inspection.workers[node].tasks if not each.is_acknowledged}
    is_redis, own = url.startswith("redis"), f"dq.{node.partition('@')[0]}"
    found = {each.uuid for each in inspection.unacknowledged if each.queue == own}
    assert found == (waiting if is_redis else set())


@pytest.mark.long
def test_who_is_silent_is_left_out_in_time(url, node):
    def answered():
        began, nodes = time.monotonic(), [node, "no@body"]
        inspection = CeleryInspections("test").inspect(Broker(url), nodes, timeout_s=2.0)
        return time.monotonic() - began < 4.0 and inspection.workers.keys()

    assert eventually(answered, 60) == {node}, "on a busy machine, the worker may answer late"


def test_a_broker_that_is_away_explains_why():
    inspection = CeleryInspections("test").inspect(
        Broker("redis://:secret@127.0.0.1:1/0"), ["a@b"], timeout_s=1.0
    )
    assert "refused" in inspection.failure.reason
    assert "secret" not in inspection.failure.reason


def strays(url, name, **search):
    found = CeleryInspections("test").strays(Broker(url), StraySearch(**search), timeout_s=5.0)
    return [(each.location, each.depth, each.task) for each in found if each.name == name]


def is_attended(broker, queue):
    found = CeleryInspections("test").strays(broker, StraySearch(queues=(queue,)), timeout_s=5.0)
    [stray] = (each for each in found if each.name == queue and each.location)
    return stray.has_workers


def leave_watch_sign(broker):
    CeleryInspections("test").swap_signs(broker, [WATCH_SIGN], [], timeout_s=5.0)


@pytest.mark.redis
@pytest.mark.parametrize(("database", "options"), [(1, {}), (0, {"global_keyprefix": "staging:"})])
def test_the_tasks_of_another_watch_are_attended(tmp_path, database, options):
    port = free_port()
    url = f"redis://127.0.0.1:{port}"
    own = Broker(f"{url}/0")
    other = Broker(f"{url}/{database}", BrokerOptions(transport=repr(options)))
    with redis_server(tmp_path, port=port):
        with Celery(broker=other.url, set_as_current=False) as celery:
            celery.conf.broker_transport_options = options
            celery.send_task("mail", queue="mails")
        leave_watch_sign(own)
        assert not is_attended(own, "mails")
        leave_watch_sign(other)
        assert is_attended(own, "mails")


@pytest.mark.rabbitmq
def test_the_tasks_of_a_watch_on_another_virtual_host_are_attended(rabbitmq_url):
    queue = unique("q")
    default = f"{rabbitmq_url.rpartition('/')[0]}//"
    with kombu.Connection(default) as connection:
        with connection.SimpleQueue(queue) as simple:
            simple.put("a")
        before = is_attended(Broker(rabbitmq_url), queue)
        leave_watch_sign(Broker(default))
        after = is_attended(Broker(rabbitmq_url), queue)
        for each in (queue, f"celeryev.cyme-sign.{WATCH_SIGN}"):
            connection.default_channel.queue_delete(each)
    assert (before, after) == (False, True)


@pytest.mark.rabbitmq
def test_rabbitmq_names_the_default_queue_if_it_exists(rabbitmq_url):
    with kombu.Connection(rabbitmq_url) as connection:
        connection.default_channel.queue_declare("celery", durable=True, auto_delete=False)
        assert CelerySurveys("test").named_queues(Broker(rabbitmq_url)) == {"celery"}
        connection.default_channel.queue_delete("celery")
        assert CelerySurveys("test").named_queues(Broker(rabbitmq_url)) == set()


@pytest.mark.redis
def test_a_task_on_its_way_to_a_worker_is_no_stray(redis_url):
    queue, session = unique("q"), Session(1, Identity.of_this_process("w1@box"))
    channel = kombu.Connection(redis_url).default_channel
    inbox = SessionStore(channel, channel.pool).keys_of(session.id).inbox(queue)
    channel.client.lpush(inbox, '{"headers": {"task": "mail"}, "properties": {}}')
    assert strays(redis_url, queue, queues=(queue,)) == strays(redis_url, inbox) == []


def test_a_result_backend_that_asks_for_a_password_is_reported(tmp_path):
    port = free_port()

    def fault(url):
        return CeleryInspections("test").backend_fault(url, timeout_s=5.0)

    with redis_server(tmp_path, "--requirepass", "new", port=port):
        eventually(lambda: fault(f"redis://:new@127.0.0.1:{port}/0") is None)
        assert fault(f"redis://127.0.0.1:{port}/0").kind is FailureKind.NO_PASSWORD
        assert fault(f"redis://:old@127.0.0.1:{port}/0").kind is FailureKind.WRONG_LOGIN
        assert fault(f"redis://127.0.0.1:{port}/0?password=new") is None


def test_a_result_backend_whose_user_may_not_ping_is_well(tmp_path):
    port = free_port()
    url = f"redis://shop:word@127.0.0.1:{port}/0"
    user = ("--user", "shop", "on", ">word", "~*", "+@all", "-ping")
    with redis_server(tmp_path, *user, port=port):
        eventually(lambda: CeleryInspections("test").backend_fault(url, timeout_s=5.0) is None)


@pytest.mark.rabbitmq
def test_tasks_are_found_in_the_default_virtual_host(rabbitmq_url):
    queue = unique("q")
    default = f"{rabbitmq_url.rpartition('/')[0]}//"
    with kombu.Connection(default) as connection:
        with connection.SimpleQueue(queue) as simple:
            simple.put("a")
        elsewhere = strays(rabbitmq_url, queue, queues=(unique("q"), queue))
        connection.default_channel.queue_delete(queue)
    assert elsewhere == [("the virtual host / of the same server", 1, "")]


@pytest.mark.redis
def test_a_result_backend_is_checked_where_its_url_names_one_server(redis_url):
    fault, port = CeleryInspections("test").backend_fault, free_port()
    assert fault(redis_url, timeout_s=5.0) is None
    for scheme in ("redis", "db+postgresql+psycopg", "cache+memcached"):
        assert fault(f"{scheme}://127.0.0.1:{port}/0", timeout_s=5.0).reason == "Connection refused"
    for url in ("django-db", "rpc://", "db+sqlite:///results.db", "redis://127.0.0.1:x/0"):
        assert fault(url, timeout_s=5.0) is None


def test_no_worker_is_asked_while_the_application_with_its_serializer_loads(url):
    def serialize(_body, _broker):
        raise still_loading("It")

    found = CeleryInspections("test", serialize).inspect(Broker(url), ["w@b"], timeout_s=5.0)
    assert (found.failure, found.workers, found.is_loading) == (None, {}, True)


def test_no_worker_is_asked_while_the_application_that_reads_replies_loads(url):
    inspections = CeleryInspections("test", decoder_of=lambda _: time.sleep(15))
    found = inspections.inspect(Broker(url), ["w@b"], timeout_s=5.0)
    assert (found.failure, found.workers, found.is_loading) == (None, {}, True)


def test_a_distant_broker_gets_more_time(proxy, node):
    proxy.delay_s = 0.1
    broker, inspections = Broker(proxy.url), CeleryInspections("test")
    assert not inspections.inspect(broker, [], timeout_s=30.0).failure
    inspection = inspections.inspect(broker, [node], timeout_s=0.5)
    assert (inspection.failure, list(inspection.workers)) == (None, [node])


def test_odd_text_in_a_reply_gets_replacement_characters():
    reply = Serialized(rb'{"w1": ["a\ud83d\u0000 \ud83d\ude00"]}', "application/json", "utf-8")
    assert read(reply) == {"w1": ["a\ufffd\ufffd \U0001f600"]}
