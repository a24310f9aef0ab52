"""Whatever way an application has to its broker, all connections of Cyme take the same one."""

import os
import ssl
from collections.abc import Callable, Mapping
from contextlib import AbstractContextManager, ExitStack, contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import celery
import kombu
import pytest
import redis

from cyme.brokers.control.control import CeleryControl
from cyme.brokers.events.listeners import CeleryEventListener
from cyme.brokers.events.time_slices import TimeSlices
from cyme.brokers.queues.probe import KombuProbe
from cyme.models.records import Broker, BrokerOptions
from cyme.models.tasks import SendOptions, TaskState
from tests.brokers.events.hearing import Hearing
from tests.brokers.tasks.ground import Gateway, Worker, queue, unique
from tests.launches import APP_DIRECTORY
from tests.own_servers import (
    redis_behind_sentinel,
    redis_on_a_socket,
    redis_over_tls,
    tls_before,
)
from tests.system.target import http_target
from tests.waiting import eventually

pytestmark = pytest.mark.slow

PRIORITIES = {"priority_steps": list(range(10)), "sep": ":", "queue_order_strategy": "priority"}


@dataclass(frozen=True)
class Way:
    """A broker, and the settings by which an application reaches it."""

    url: str
    settings: Mapping[str, Any] = field(default_factory=dict)

    @property
    def broker(self):
        """What Cyme makes of it."""
        conf = celery.Celery(set_as_current=False).conf
        conf.update(self.settings)
        options = BrokerOptions(
            transport=repr(conf.broker_transport_options),
            ssl=repr(conf.broker_use_ssl or False),
            serializer=conf.task_serializer,
            accepts=tuple(conf.accept_content),
            control_exchange=conf.control_exchange,
            event_exchange=conf.event_exchange,
        )
        return Broker(self.url, options)


Opened = Callable[[Path, pytest.FixtureRequest], AbstractContextManager[Way]]


def on(server, **settings):
    @contextmanager
    def way(_, request):
        yield Way(request.getfixturevalue(f"{server}_url"), settings)

    return way


@contextmanager
def amqps_url(directory, request):
    parts = urlsplit(request.getfixturevalue("rabbitmq_url"))
    with tls_before(parts.port or 5672, directory) as (port, authority):
        login = parts.netloc.rpartition("@")[0]
        use_ssl = {"ca_certs": str(authority), "cert_reqs": int(ssl.CERT_REQUIRED)}
        yield Way(f"amqps://{login}@127.0.0.1:{port}{parts.path}", {"broker_use_ssl": use_ssl})


@contextmanager
def failover(_, request):
    url = request.getfixturevalue("rabbitmq_url")
    yield Way(f"amqp://guest:guest@127.0.0.1:1//;{url}")


def rediss(*, in_url):
    @contextmanager
    def way(directory, _):
        with redis_over_tls(directory) as (port, authority):
            url, required = f"rediss://localhost:{port}/0", int(ssl.CERT_REQUIRED)
            if in_url:
                yield Way(f"{url}?ssl_cert_reqs=required&ssl_ca_certs={authority}")
            else:
                use_ssl = {"ssl_ca_certs": str(authority), "ssl_cert_reqs": required}
                yield Way(url, {"broker_use_ssl": use_ssl})

    return way


@contextmanager
def sentinel(directory, _):
    with redis_behind_sentinel(directory) as port:
        url = f"sentinel://127.0.0.1:1/0;sentinel://127.0.0.1:{port}/0"
        yield Way(url, {"broker_transport_options": {"master_name": "mymaster"}})


@contextmanager
def unix_socket(directory, _):
    with redis_on_a_socket(directory) as path:
        yield Way(f"redis+socket://{path}?virtual_host=2")


def speaking(name):
    return {
        "task_serializer": name,
        "result_serializer": name,
        "event_serializer": name,
        "accept_content": [name],
    }


#: Each takes a worker, so what has nothing to do with each other is in one.
WAYS: dict[str, Opened] = {
    "amqps": amqps_url,
    "failover": failover,
    "rediss in the url": rediss(in_url=True),
    "rediss in the settings": rediss(in_url=False),
    "sentinel": sentinel,
    "socket": unix_socket,
    "priorities and yaml": on("redis", broker_transport_options=PRIORITIES, **speaking("yaml")),
    "prefixes": on(
        "redis",
        broker_transport_options={
            "global_keyprefix": "shop:",
            "fanout_prefix": "/shop.",
            "fanout_patterns": False,
        },
    ),
    "exchanges and msgpack": on(
        "rabbitmq", control_exchange="shop", event_exchange="shopev", **speaking("msgpack")
    ),
    "pickle": on("rabbitmq", **speaking("pickle")),
}


#: One way to each broker; the others are rare.
USUAL_WAYS = ("prefixes", "exchanges and msgpack")


@pytest.fixture(
    params=[
        each if each in USUAL_WAYS else pytest.param(each, marks=pytest.mark.long) for each in WAYS
    ]
)
def way(request, tmp_path):
    with WAYS[request.param](tmp_path, request) as opened:
        yield opened


@contextmanager
def worker(way, directory, name):
    env = {
        "SETTINGS": repr(dict(way.settings)),
        "PYTHONPATH": f"{APP_DIRECTORY}{os.pathsep}{Path(__file__).parents[2]}",
        "CYME_RESULT_BACKEND": "rpc://" if "amqp" in way.url else way.url,
        "CELERY_RESULT_BACKEND": "",
        # Celery runs pickles as root only if this variable allows it.
        "C_FORCE_ROOT": "1",
    }
    started = Worker(
        way.url, directory, [queue(name)], app="reached_app", include="cyme.tasks", env=env
    )
    try:
        yield started
    finally:
        started.stop()


@pytest.mark.long
def test_all_connections_take_the_way_of_the_application(way, tmp_path):
    name, idle = unique("q"), unique("idle")
    broker = way.broker
    with ExitStack() as stack:
        running = stack.enter_context(worker(way, tmp_path, name))
        target = stack.enter_context(http_target())
        node = f"{running.name}@test"

        control = CeleryControl(broker, "test")
        stack.callback(control.close)

        def poll():
            return control.poll([node], with_limits=True, timeout_s=2.0).get(node)

        eventually(poll, 40)
        control.add_consumer(node, queue(unique("added")), timeout_s=5.0)

        hearing = Hearing()
        listener = CeleryEventListener("test", TimeSlices(), broker, hearing)
        listener.start()
        stack.callback(listener.stop, 2.0)
        eventually(lambda: hearing.connections, 15)

        gateway = Gateway(way.url)
        stack.callback(gateway.stop)
        gateway.broker = broker
        gateway.result_backend = None if "amqp" in way.url else way.url
        task_id = gateway.send(queue(name), target.url)
        assert gateway.wait(task_id).state is TaskState.SUCCESS, running.log.read_text()
        eventually(lambda: task_id in hearing.uuids())
        control.poll([], with_limits=False, timeout_s=5.0)

        for priority in (0, 4, 9):
            gateway.send(queue(idle), options=SendOptions(priority=priority))
        probe = KombuProbe(broker, "test")
        stack.callback(probe.close)
        assert probe.poll([idle], timeout_s=5.0)[idle].depth == 3
        assert probe.purge(idle, count_max=3, timeout_s=5.0) == 3
        assert probe.poll([idle], timeout_s=5.0)[idle].depth == 0
    assert "Traceback" not in running.log.read_text()
    assert (hearing.unreadable, hearing.losses) == (0, [])


@pytest.mark.redis
def test_programs_of_the_application_find_no_binding_of_ours(redis_url):
    with redis.Redis.from_url(redis_url) as client, ExitStack() as stack:
        before = set(client.scan_iter("_kombu.binding*"))
        control = CeleryControl(Broker(redis_url), "test")
        stack.callback(control.close)
        control.poll([], with_limits=False, timeout_s=5.0)
        gateway = Gateway(redis_url)
        stack.callback(gateway.stop)
        gateway.send(queue(unique("q")))
        assert set(client.scan_iter("_kombu.binding*")) == before


@pytest.mark.redis
def test_a_task_that_runs_for_long_is_not_delivered_again(redis_url):
    """The application's visibility timeout may be longer than the one that Cyme knows."""
    name = unique("long")
    with kombu.Connection(redis_url) as connection, redis.Redis.from_url(redis_url) as client:
        before = set(client.zrange("unacked_index", 0, -1))
        connection.SimpleQueue(name).put("task")
        taken = connection.SimpleQueue(name).get(timeout=5)
        (tag,) = set(client.zrange("unacked_index", 0, -1)) - before
        client.zadd("unacked_index", {tag: 1.0})  # since 1970
        control = CeleryControl(Broker(redis_url), "test")
        for _ in range(12):  # kombu looks for such messages at every tenth occasion
            control.poll(["nobody@nowhere"], with_limits=False, timeout_s=0.01)
        control.close()
        assert client.zscore("unacked_index", tag) == 1.0
        taken.ack()
