"""Only the holder of a lease sends runs, and one refused run keeps no other from its queue."""

from functools import partial

import pytest

from cyme.brokers.schedules.amqp import TOKEN_S
from cyme.brokers.schedules.interfaces import UNROUTED, UNWRITABLE, LeaseRequest, Outgoing
from cyme.brokers.schedules.leases import lease_of
from cyme.brokers.schedules.redis import LEAVE_SCRIPT, SEND_SCRIPT, TAKE_SCRIPT
from cyme.errors import BrokerRefused, BrokerUnavailable, NotSupported
from cyme.models.moments import Moments
from cyme.models.prepared_tasks import SCHEDULE_HEADER, PreparedTask
from cyme.models.records import BrokerOptions
from tests.adapters.client import RABBITMQS, REAL_REDIS
from tests.adapters.rabbitmq import RABBITMQ, REJECTS
from tests.adapters.redis import REDIS
from tests.adapters.relay import SQS
from tests.waiting import eventually

TOKEN = "cyme.schedules.main"
REQUEST = LeaseRequest("c1")
MOMENTS = Moments({"shop": 100.0})

# On Redis a lease is made of scripts, which the imitation cannot run.
with_scripts = pytest.mark.parametrize("any_broker", [*RABBITMQS, REAL_REDIS], indirect=True)
on_rabbitmq = pytest.mark.parametrize("any_broker", RABBITMQS, indirect=True)
imitated = pytest.mark.parametrize("any_broker", ["rabbitmq"], indirect=True)


def run(uuid, queue="orders", exchange="", kind="direct", properties=None, **headers):
    task = PreparedTask(
        exchange=exchange,
        exchange_type=kind,
        routing_key=queue,
        content_type="application/json",
        content_encoding="utf-8",
        headers={"id": uuid, SCHEDULE_HEADER: uuid, **headers},
        properties=properties or {},
        body=b"[[], {}, {}]",
    )
    return Outgoing(task, BrokerOptions())


@pytest.fixture
def lease_on(rabbitmq, redis):
    redis.scripts[LEAVE_SCRIPT] = lambda *_: None
    made = []

    def lease_on(broker, branch="b1"):
        made.append(lease_of("main", branch, broker))
        return made[-1]

    yield lease_on
    for each in made:
        each.close()


@pytest.fixture
def holder(any_broker, lease_on):
    any_broker.declare("orders")
    lease = lease_on(any_broker.broker)
    assert lease.take(REQUEST) == Moments()
    return lease


def test_a_relayed_broker_grants_no_lease():
    with pytest.raises(NotSupported, match=r"Schedules need.*RabbitMQ, Redis or Valkey"):
        lease_of("main", "b1", SQS)


@with_scripts
def test_one_has_the_lease_until_it_ends_and_the_next_knows_what_was_sent(
    any_broker, holder, lease_on
):
    other = lease_on(any_broker.broker, "b2")
    assert (other.take(REQUEST), holder.renew()) == (None, True)
    assert holder.send([run("a"), run("b")], Moments({"shop": 7.25})) == {}
    assert holder.send([run("c")], MOMENTS) == {}
    assert any_broker.take_ids("orders") == ["a", "b", "c"]
    holder.close()
    assert eventually(lambda: other.take(REQUEST)) == MOMENTS


@with_scripts
def test_the_holder_reads_the_requests_of_others_and_can_give_way(any_broker, holder, lease_on):
    other = lease_on(any_broker.broker, "b2")
    request = LeaseRequest("c2", frozenset({"blog@0"}))
    assert other.take(request) is None
    assert eventually(lambda: holder.renew() and holder.requests()) == [request]
    for turn, (leaving, following) in enumerate([(holder, other), (other, holder)] * 2, 1):
        moments = Moments({"shop": turn})
        assert leaving.send([], moments) == {}
        leaving.release()
        assert eventually(partial(following.take, REQUEST)) == moments


@with_scripts
def test_a_run_that_cannot_be_encoded_is_refused_alone(any_broker, holder):
    modes = [run(it, properties={"delivery_mode": it}) for it in ("transient", "persistent")]
    refused = holder.send([run("odd", odd=object()), *modes], MOMENTS)
    assert (list(refused), any_broker.take_ids("orders")) == (["odd"], ["transient", "persistent"])
    assert refused["odd"].startswith(UNWRITABLE)


@with_scripts
def test_a_run_whose_exchange_is_missing_keeps_no_other_back(any_broker, holder):
    lost = run("lost", exchange="missing")
    runs = [run("a"), lost, run("odd", odd=object()), run("b")]
    is_amqp = any_broker.broker.scheme == "amqp"
    if is_amqp:  # it ends the channel, and takes none of them
        with pytest.raises(BrokerUnavailable, match="no exchange"):
            holder.send(runs, MOMENTS)
        assert holder.take(REQUEST) == Moments()
    refused = holder.send(runs, MOMENTS)
    assert sorted(refused) == ["lost", "odd"]
    assert refused["lost"].startswith("its exchange is missing" if is_amqp else UNROUTED)
    assert list(holder.send([lost, run("c")], MOMENTS)) == ["lost"]
    assert any_broker.take_ids("orders") == ["a", "b", "c"]


# --- RabbitMQ -----------------------------------------------------------------------------------


@imitated
def test_a_candidate_provokes_no_refusal(rabbitmq, holder, lease_on):
    rabbitmq.asked.clear()
    assert lease_on(RABBITMQ).take(LeaseRequest("c2")) is None
    assert rabbitmq.names_in("queue_declare") == [TOKEN]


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


@imitated
def test_the_token_is_replaced_before_the_broker_takes_it_back(rabbitmq, holder, clock):
    holder.send([], MOMENTS)
    for pause_s in (1, TOKEN_S):
        clock.advance(pause_s)
        assert holder.renew()
    assert len(rabbitmq.names_in("tx_commit")) == 2


@imitated
def test_holder_and_candidate_notice_a_broker_without_heartbeats(rabbitmq, holder, lease_on):
    rabbitmq.has_heartbeats = False
    with pytest.raises(BrokerUnavailable, match="heartbeats"):
        lease_on(RABBITMQ).take(REQUEST)
    with pytest.raises(BrokerUnavailable, match="heartbeats"):
        holder.renew()


@imitated
def test_a_holder_learns_of_a_deleted_token_before_it_sends(rabbitmq, holder):
    rabbitmq.delete(TOKEN)
    assert (holder.send([run("a")], MOMENTS), rabbitmq.queues["orders"].ids()) == (None, [])


@on_rabbitmq
def test_a_holder_whose_token_was_deleted_sends_nothing_until_it_takes_a_new_one(
    any_broker, holder
):
    any_broker.default_channel.queue_delete(TOKEN)
    eventually(lambda: not holder.renew())
    assert holder.send([run("a")], MOMENTS) is None
    assert holder.take(REQUEST) == Moments()
    assert (holder.send([run("b")], MOMENTS), any_broker.take_ids("orders")) == ({}, ["b"])


@on_rabbitmq
def test_a_run_whose_exchange_has_too_long_a_name_is_refused_alone(any_broker, holder):
    refused = holder.send([run("odd", exchange="x" * 300), run("a")], MOMENTS)
    assert (list(refused), any_broker.take_ids("orders")) == (["odd"], ["a"])
    assert refused["odd"].startswith(UNWRITABLE)


@on_rabbitmq
def test_a_run_that_a_full_queue_rejects_is_named_and_the_lease_is_kept(
    any_broker, holder, lease_on
):
    any_broker.declare("full", {"x-max-length": 1, **REJECTS})
    assert holder.send([run("fits", "full")], MOMENTS) == {}
    refused = holder.send([run("rejected", "full"), run("unrouted", "missing")], MOMENTS)
    assert refused["rejected"].startswith("its queue rejected it")
    assert refused["unrouted"] == UNROUTED
    refused = holder.send([run("rejected", "full"), run("a")], MOMENTS)
    assert all("one or more of 2 runs" in refused[each] for each in ("rejected", "a"))
    assert lease_on(any_broker.broker, "b2").take(REQUEST) is None
    assert (holder.send([run("b")], MOMENTS), any_broker.take_ids("orders")) == ({}, ["a", "b"])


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
