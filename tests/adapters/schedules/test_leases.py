"""Only the holder of a lease sends runs, and one refused run keeps no other from its queue."""

import pytest

from cyme.brokers.schedules.amqp import TOKEN_S
from cyme.brokers.schedules.interfaces import UNROUTED, UNWRITABLE, LeaseRequest, Outgoing
from cyme.brokers.schedules.leases import lease_of
from cyme.brokers.schedules.redis import LEAVE_SCRIPT, SEND_SCRIPT, TAKE_SCRIPT
from cyme.errors import BrokerRefused, BrokerUnavailable, NotSupported
from cyme.models.moments import Moments
from cyme.models.prepared_tasks import SCHEDULE_HEADER, PreparedTask
from cyme.models.records import BrokerOptions
from tests.adapters.rabbitmq import RABBITMQ
from tests.adapters.redis import REDIS
from tests.adapters.relay import SQS

TOKEN = "cyme.schedules.main"
REQUEST = LeaseRequest("c1")
MOMENTS = Moments({"shop": 100.0})


def run(uuid, queue="orders", exchange="", kind="direct", **headers):
    task = PreparedTask(
        exchange=exchange,
        exchange_type=kind,
        routing_key=queue,
        content_type="application/json",
        content_encoding="utf-8",
        headers={"id": uuid, SCHEDULE_HEADER: uuid, **headers},
        body=b"[[], {}, {}]",
    )
    return Outgoing(task, BrokerOptions())


@pytest.fixture
def lease_on(rabbitmq, redis):
    redis.scripts[LEAVE_SCRIPT] = lambda *_: None
    made = []

    def lease_on(broker):
        made.append(lease_of("main", "b1", broker))
        return made[-1]

    yield lease_on
    for each in made:
        each.close()


def test_a_relayed_broker_grants_no_lease():
    with pytest.raises(NotSupported, match="Schedules need"):
        lease_of("main", "b1", SQS)


# --- RabbitMQ -----------------------------------------------------------------------------------


@pytest.fixture
def orders(rabbitmq):
    return rabbitmq.queue("orders")


@pytest.fixture
def holder(lease_on, orders):
    lease = lease_on(RABBITMQ)
    assert lease.take(REQUEST) == Moments()
    return lease


def test_the_next_holder_gets_the_moments_of_the_sent_runs(holder, lease_on, orders):
    assert holder.send([run("a")], MOMENTS) == {}
    holder.release()
    assert (lease_on(RABBITMQ).take(REQUEST), orders.ids()) == (MOMENTS, ["a"])


def test_a_candidate_leaves_its_request_and_provokes_no_refusal(rabbitmq, holder, lease_on):
    rabbitmq.asked.clear()
    assert lease_on(RABBITMQ).take(LeaseRequest("c2")) is None
    assert rabbitmq.names_in("queue_declare") == [TOKEN]
    assert (holder.renew(), holder.requests()) == (True, [LeaseRequest("c2")])


def test_while_the_token_is_unavailable_the_holders_queue_keeps_others_out(rabbitmq, lease_on):
    rabbitmq.queue(TOKEN, is_down=True)
    assert [lease_on(RABBITMQ).take(REQUEST) for _ in range(2)] == [Moments(), None]


def test_a_lease_without_its_token_is_given_up_now_and_then(rabbitmq, lease_on, clock):
    rabbitmq.queue(TOKEN, is_down=True)
    lease = lease_on(RABBITMQ)
    lease.take(REQUEST)
    lease.send([], MOMENTS)
    assert lease.renew()
    clock.advance(TOKEN_S + 1)
    assert not lease.renew()


def test_the_token_is_replaced_before_the_broker_takes_it_back(rabbitmq, holder, clock):
    holder.send([], MOMENTS)
    for pause_s in (1, TOKEN_S):
        clock.advance(pause_s)
        assert holder.renew()
    assert len(rabbitmq.names_in("tx_commit")) == 2


def test_holder_and_candidate_notice_a_broker_without_heartbeats(rabbitmq, holder, lease_on):
    rabbitmq.has_heartbeats = False
    with pytest.raises(BrokerUnavailable, match="heartbeats"):
        lease_on(RABBITMQ).take(REQUEST)
    with pytest.raises(BrokerUnavailable, match="heartbeats"):
        holder.renew()


def test_a_holder_whose_queue_was_deleted_sends_nothing(rabbitmq, holder, orders):
    rabbitmq.delete(TOKEN)
    assert (holder.send([run("a")], MOMENTS), orders.ids()) == (None, [])


@pytest.mark.parametrize("odd", [run("odd", odd=object()), run("odd", exchange="x" * 300)])
def test_a_run_that_cannot_be_encoded_is_refused_alone(holder, orders, odd):
    refused = holder.send([odd, run("a")], MOMENTS)
    assert (list(refused), orders.ids()) == (["odd"], ["a"])
    assert refused["odd"].startswith(UNWRITABLE)


def test_a_run_whose_exchange_is_missing_is_left_out_from_the_second_attempt_on(holder, orders):
    runs = [run("lost", exchange="missing"), run("odd", odd=object()), run("a")]
    with pytest.raises(BrokerUnavailable, match="no exchange"):
        holder.send(runs, MOMENTS)
    holder.take(REQUEST)
    refused = holder.send(runs, MOMENTS)
    assert (sorted(refused), orders.ids()) == (["lost", "odd"], ["a"])
    assert refused["lost"].startswith("its exchange is missing")


def test_the_only_routed_run_is_named_when_a_queue_rejects_one(rabbitmq, holder, orders):
    rabbitmq.queue("full", length_max=0, rejects_overflow=True)
    refused = holder.send([run("rejected", "full"), run("unrouted", "missing")], MOMENTS)
    assert refused["rejected"].startswith("its queue rejected it")
    assert refused["unrouted"] == UNROUTED
    assert (holder.send([run("a")], MOMENTS), orders.ids()) == ({}, ["a"])


def test_each_of_several_runs_is_in_doubt_when_a_queue_rejects_one(rabbitmq, holder):
    rabbitmq.queue("full", length_max=0, rejects_overflow=True)
    refused = holder.send([run("rejected", "full"), run("a")], MOMENTS)
    assert "one or more of 2 runs" in refused["a"]


# --- Redis --------------------------------------------------------------------------------------


@pytest.fixture
def on_redis(redis, lease_on):
    redis.scripts[TAKE_SCRIPT] = lambda *_: ["", ""]
    lease = lease_on(REDIS)
    assert lease.take(REQUEST) == Moments()
    return lease


def test_on_redis_a_lease_that_another_branch_has_is_neither_taken_nor_used(redis, on_redis):
    redis.scripts |= dict.fromkeys([TAKE_SCRIPT, SEND_SCRIPT], lambda *_: None)
    assert on_redis.send([run("a")], MOMENTS) is None
    assert on_redis.take(REQUEST) is None


def test_a_user_without_scripts_is_refused_the_lease(redis, lease_on):
    redis.forbidden.add("EVAL")
    with pytest.raises(BrokerRefused, match="refuses the lease: its user may not run EVAL"):
        lease_on(REDIS).take(REQUEST)


def test_a_run_for_a_fanout_exchange_is_published_and_not_pushed(redis, on_redis):
    commands = []

    def send(keys, arguments):
        commands.extend(zip(arguments[4::2], keys[4:], strict=True))
        return [[], []]

    redis.scripts[SEND_SCRIPT] = send
    assert on_redis.send([run("a"), run("b", "", "all", "fanout")], MOMENTS) == {}
    assert commands == [("LPUSH", "orders"), ("PUBLISH", "/0.all")]
