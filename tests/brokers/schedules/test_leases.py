"""The lease on the real servers: who has it, and what is sent by whom."""

import json
from contextlib import suppress
from functools import partial
from itertools import count

import pytest
from amqp.channel import Channel
from kombu import Connection, Exchange, Queue
from redis import Redis

from cyme.brokers.schedules import amqp, leases, redis
from cyme.brokers.schedules.interfaces import LeaseRequest, Outgoing
from cyme.errors import BrokerRefused, BrokerUnavailable
from cyme.models.moments import Moments
from cyme.models.prepared_tasks import SCHEDULE_HEADER, PreparedTask
from cyme.models.records import PLAIN, Broker, BrokerOptions
from cyme.values import replace
from tests.own_servers import answers, free_port, redis_server
from tests.redis_scripts import only_declared_keys
from tests.waiting import eventually

#: A holder that is silent for so long loses the lease, in seconds.
SILENT_S = 1

ASK = LeaseRequest("anybody")

_clusters = count()


@pytest.fixture
def lease_of(url, monkeypatch, request):
    """Return what makes the lease of a branch, which may reach the broker by another URL."""
    monkeypatch.setattr(amqp, "AMQP_HEARTBEAT_S", SILENT_S)
    monkeypatch.setattr(redis, "LEASE_S", SILENT_S)
    cluster = f"leases{next(_clusters)}"

    def make(branch, url=url):
        lease = leases.lease_of(cluster, branch, Broker(url))
        request.addfinalizer(lease.close)
        return lease

    return make


@pytest.fixture
def inbox(url):
    """Return what reads the ids of the runs that came into the queue ``runs``."""
    with Connection(url) as connection:
        queue = Queue("runs", Exchange("runs"), "runs")(connection)
        queue.declare()
        queue.purge()

        def read():
            found = []
            while (message := queue.get(no_ack=True)) is not None:
                found.append(message.headers["id"])
            return found

        yield read
        queue.delete()


def run(name, exchange="runs", options=PLAIN, **changes):
    task = PreparedTask(
        exchange=exchange,
        exchange_type="direct",
        routing_key="runs",
        content_type="application/json",
        content_encoding="utf-8",
        headers={"id": name, SCHEDULE_HEADER: f"shop/{name}"},
        body=json.dumps([[], {}, {}]).encode(),
    )
    return Outgoing(replace(task, **changes), options)


def at(moment):
    return Moments({"shop@0": moment})


def test_the_moment_is_exchanged_with_an_earlier_release(url, lease_of):
    lease = lease_of("one")
    lease.take(ASK)
    lease.send((), Moments({"shop@0": 3.0, "blog@0": 5.0}))
    lease.close()
    with Connection(url) as connection:
        channel = connection.default_channel
        if url.startswith("redis"):
            assert channel.client.getset(lease._keys[1], "9.0") == b"5.0"
        else:
            token = eventually(lambda: channel.basic_get(lease.queue, no_ack=True))
            assert json.loads(token.body)["until"] == 5.0
            channel.basic_publish(channel.prepare_message(b'{"until": 9.0}'), "", lease.queue)
    assert lease.take(ASK).of("shop@0") == 9.0


@pytest.mark.parametrize("url", ["redis"], indirect=True)
def test_a_run_goes_to_the_keys_of_its_own_application(url, lease_of):
    transport = {"sep": ":", "priority_steps": list(range(10))}
    options = BrokerOptions(transport=repr(transport))
    lease = lease_of("one")
    lease.take(ASK)
    with Connection(url, transport_options=transport) as connection:
        queue = Queue("steps", Exchange("steps"), "runs")(connection)
        queue.declare()
        assert lease.send([run("a", "steps", options, priority=5)], at(1.0)) == {}
        assert connection.default_channel.client.llen("steps:5") == 1
        queue.delete()


@pytest.mark.redis
@pytest.mark.parametrize(
    ("options", "reason"),
    [
        ("--user default on nopass ~* &* +@all -@scripting", r"may not run EVAL; .* \+eval"),
        ("--user default on nopass ~celery* &* +@all", "may not use a key"),
        ("--user default on nopass ~* &* +@all -set", "may not run"),
        ("--rename-command EVAL other", "EVAL is disabled"),
    ],
)
def test_a_missing_permission_on_redis_is_named(tmp_path, options, reason):
    port = free_port()
    with redis_server(tmp_path, *options.split(), port=port), Redis(port=port) as client:
        eventually(lambda: answers(client))
        lease = leases.lease_of("cluster", "one", Broker(f"redis://127.0.0.1:{port}/0"))
        with pytest.raises(BrokerRefused, match=reason):
            lease.take(ASK)


def test_who_is_silent_loses_the_lease_and_sends_nothing_any_more(proxy, lease_of, inbox):
    one, other = lease_of("one", proxy.url), lease_of("other")
    one.take(ASK)
    one.send([run("a")], at(1.0))
    proxy.freeze()
    assert eventually(lambda: other.take(ASK)).until == 1.0
    proxy.thaw()
    other.send([run("b")], at(2.0))
    with suppress(BrokerUnavailable):
        assert one.send([run("b")], at(2.0)) is None
    assert inbox() == ["a", "b"]


def test_what_was_on_its_way_when_the_lease_was_taken_again_is_not_sent(
    proxy, lease_of, inbox, monkeypatch
):
    monkeypatch.setattr(amqp, "SEND_TIMEOUT_S", 0.5)
    monkeypatch.setattr(redis, "SEND_TIMEOUT_S", 0.5)
    one, other = lease_of("one", proxy.url), lease_of("one")
    one.take(ASK)
    proxy.freeze()
    with pytest.raises(BrokerUnavailable):
        one.send([run("a")], at(1.0))
    assert eventually(lambda: other.take(ASK)).until == 0
    other.send([run("a")], at(1.0))
    proxy.thaw()
    other.send([run("b")], at(2.0))
    assert inbox() == ["a", "b"]


@pytest.mark.parametrize("url", ["rabbitmq"], indirect=True)
def test_a_run_that_costs_a_channel_is_found_among_many_by_a_few_tries(
    lease_of, inbox, monkeypatch
):
    lease, tried = lease_of("one"), []
    ends_channel = lease._ends_channel
    monkeypatch.setattr(
        lease, "_ends_channel", lambda runs: tried.append(len(runs)) or ends_channel(runs)
    )
    runs = [run(str(number)) for number in range(64)]
    runs[5] = run("lost", "no-such-exchange")
    lease.take(ASK)
    with pytest.raises(BrokerUnavailable):
        lease.send(runs, at(1.0))
    lease.take(ASK)
    assert lease.send(runs, at(1.0)).keys() == {"lost"}
    assert sorted(tried, reverse=True) == [64, 32, 32, 16, 16, 8, 8, 4, 4, 2, 2, 1, 1]
    assert inbox() == [each.task.id for each in runs if each.task.id != "lost"]

    tried.clear()
    monkeypatch.setattr(amqp, "BARRED_S", 0.0)
    assert lease.send([run("lost"), run("new")], at(2.0)) == {}, "there is an exchange by now"
    assert tried == [1]


@pytest.mark.parametrize("url", ["rabbitmq"], indirect=True)
def test_a_node_of_a_cluster_takes_no_lease_with_it(lease_of, monkeypatch):
    one, other = lease_of("one"), lease_of("other")
    one.take(ASK)
    one.send((), at(5.0))
    one.close()

    def without_node(method, **more):
        """Have RabbitMQ answer as where the node of the token's queue is away."""

        def ask(channel, queue, **options):
            if queue == one.queue:
                queue, options = "nowhere", options | more
            return method(channel, queue, **options)

        return ask

    with monkeypatch.context() as away:
        away.setattr(Channel, "queue_declare", without_node(Channel.queue_declare, passive=True))
        away.setattr(Channel, "basic_consume", without_node(Channel.basic_consume))
        assert eventually(lambda: one.take(ASK)).until == 0
        assert one.send((), at(7.0)) == {}
        assert one.renew()
        assert other.take(ASK) is None
    monkeypatch.setattr(amqp, "TOKEN_S", 0.0)
    assert not one.renew(), "it looks for the token"
    assert one.take(ASK).until == 5.0


@pytest.mark.parametrize("url", ["redis"], indirect=True)
def test_a_queue_that_is_no_list_keeps_nothing_back(url, lease_of, inbox):
    lease = lease_of("one")
    lease.take(ASK)
    with Connection(url) as connection:
        Queue("text", Exchange("text"), "runs")(connection).declare()
        client = connection.default_channel.client
        client.set("text", "is no queue")
        refused = lease.send([run("lost", "text"), run("a")], at(1.0))
        client.delete("text", "_kombu.binding.text")
    assert refused.keys() == {"lost"}
    assert inbox() == ["a"]


@pytest.mark.parametrize("url", ["rabbitmq"], indirect=True)
def test_the_broker_drops_a_run_that_has_expired(lease_of, inbox):
    def due(name, now):
        task = run(name, expires_s=60.0).task
        return Outgoing(task.as_run(name, schedule=name, due=0.0, expires_s=None, now=now), PLAIN)

    lease = lease_of("one")
    lease.take(ASK)
    assert not lease.send([due("expired", 61.0), due("fresh", 1.0)], at(1.0))
    assert inbox() == ["fresh"]


@pytest.mark.parametrize("url", ["redis"], indirect=True)
def test_scripts_declare_their_keys_and_a_lease_outlasts_the_loss_of_each(url, lease_of, inbox):
    one, other = lease_of("one"), lease_of("other")
    with only_declared_keys(url), Redis.from_url(url) as client:
        for turn, key in enumerate(one._keys, 1):
            eventually(lambda turn=turn: one.take(ASK) is not None and one.send((), at(turn)) == {})
            other.take(ASK)
            client.delete(key)
            assert eventually(partial(one.take, ASK)).until == turn
        assert one.send([run("last")], at(9)) == {}
        one.release()
    assert inbox() == ["last"]
