"""Sessions park and call tasks on real brokers. The tests play the part of the worker."""

import json
import time
from contextlib import ExitStack, nullcontext
from unittest.mock import patch

import pytest
import redis
from amqp.exceptions import NotAllowed
from celery import Celery
from kombu import Connection, Queue

from cyme.brokers.queues.limits import KombuLimitReader
from cyme.brokers.queues.relayed import RelayedLimitReader
from cyme.brokers.relay import Relay
from cyme.inside.programs.sender.broker import _ACTIONS
from cyme.models.limits import TaskLimit
from cyme.models.records import Broker
from cyme.worker_protocol.limits import amqp, amqp_lines
from cyme.worker_protocol.limits.definitions import Limit, key_of
from cyme.worker_protocol.limits.opening import session_on
from cyme.worker_protocol.limits.session import NotParked, Outcome, Waiter
from cyme.worker_protocol.sessions.store import SessionStore
from tests.brokers.tasks.ground import unique
from tests.doubles import double, stub
from tests.own_servers import answers, free_port, redis_server
from tests.redis_scripts import only_declared_keys
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.rabbitmq, pytest.mark.redis]


class Worker:
    """Its messages have their key as their body."""

    def __init__(self, url, stack, arguments=None, **numbers):
        self.limit = Limit(unique("shop"), "call", **numbers)
        connection, own = (stack.enter_context(Connection(url)) for _ in range(2))
        self.session = session_on(
            own.ensure_connection(),
            lambda: stack.enter_context(Connection(url)).ensure_connection(),
        )
        self.queue = Queue(unique("limited"), queue_arguments=arguments)(connection.channel())
        self.queue.declare()
        self._producer = connection.Producer()

    def send(self, key, **properties):
        self._producer.publish(key, routing_key=self.queue.name, **properties)

    def park(self, *keys):
        for key in keys:
            self.send(key)
            self.store(eventually(self.queue.get, 10))

    def store(self, message, *, is_first=False):
        key = message.decode().partition("-")[0]
        assert self.session.store([Waiter(self.limit, self.queue, key, message, is_first)]) == [
            True
        ]
        message.ack()

    def call(self, most=10):
        return self.session.call(self.limit, self.queue.name, most, ())

    def receive(self):
        message = eventually(self.queue.get, 10)
        self.session.end_call(self.limit, self.session.restore(message))
        return message

    def next(self):
        eventually(lambda: self.call(1)[0], 20)
        message = self.receive()
        message.ack()
        return message.decode()

    def lines(self):
        return self.session.lines(self.limit, None)


@pytest.fixture
def stack():
    with ExitStack() as opened:
        yield opened


@pytest.fixture(params=["rabbitmq_url", "redis_url"])
def url(request):
    url = request.getfixturevalue(request.param)
    with only_declared_keys(url) if request.param == "redis_url" else nullcontext():
        yield url


def test_only_the_tasks_that_can_start_are_called_and_a_refused_one_keeps_its_position(url, stack):
    worker = Worker(url, stack, at_once=2)
    worker.park("all-1", "all-2", "all-3")
    worker.session.acquire(worker.limit, "all")
    assert worker.call() == (1, Outcome.FULL)
    worker.store(worker.receive(), is_first=True)
    assert [worker.next() for _ in range(3)] == ["all-1", "all-2", "all-3"]


@pytest.mark.long
def test_values_take_turns_and_a_blocked_one_delays_none(url, stack):
    worker = Worker(url, stack, at_once=1, per="tenant")
    worker.park("busy-1", "a-1", "a-2", "a-3", "b-1", "b-2")
    permit = worker.session.acquire(worker.limit, "busy")
    assert [worker.next() for _ in range(5)] == ["a-1", "b-1", "a-2", "b-2", "a-3"]
    assert worker.call() == (0, Outcome.BLOCKED)
    worker.session.release(permit)
    assert worker.next() == "busy-1"


def test_a_line_that_waits_for_a_long_rate_follows_a_changed_limit(url, stack):
    worker = Worker(url, stack, starts=1, period_s=3600.0, per="tenant")
    worker.session.acquire(worker.limit, "a")
    worker.park("a-1")
    assert worker.call() == (0, Outcome.BLOCKED)
    worker.limit = worker.limit._replace(starts=2)
    assert worker.next() == "a-1"


def test_many_values_share_a_line_and_one_with_many_tasks_delays_no_other(
    rabbitmq_url, stack, monkeypatch
):
    monkeypatch.setattr(amqp_lines, "LINES_MAX", 3)
    worker = Worker(rabbitmq_url, stack, at_once=1, per="tenant")
    small = [f"v{number}-1" for number in range(20)]
    large = [f"large-{number}" for number in range(30)]
    worker.park(*small, *large, "last-1")
    assert sorted(worker.lines().values()) == [1, 1, 1, 20, 17 + amqp_lines.MANY + 1]
    permit = worker.session.acquire(worker.limit, "large")
    assert {worker.next() for _ in range(21)} == {*small, "last-1"}
    worker.session.release(permit)
    assert {worker.next() for _ in large} == set(large)


def test_a_task_stays_in_its_line_while_its_queue_is_full(rabbitmq_url, stack):
    bounded = {"x-max-length": 1, "x-overflow": "reject-publish"}
    worker = Worker(rabbitmq_url, stack, bounded, at_once=1)
    worker.park("all-1")
    worker.send("other")
    eventually(lambda: worker.queue.queue_declare(passive=True).message_count, 10)
    worker.call()
    eventually(lambda: sum(worker.lines().values()) == 1, 10)
    assert worker.queue.get(no_ack=True).decode() == "other"
    assert worker.next() == "all-1"


def test_a_line_has_a_server_until_that_leaves_and_its_tasks_go_back_in_order(url, stack):
    worker, other = (Worker(url, stack, at_once=1) for _ in range(2))
    worker.park("all-1", "all-2", "all-3")
    (line,) = worker.lines()
    other.session.serve([(line.limit, line.queue), (line.limit, "mail")])
    assert worker.session.is_served(line)
    other.session.serve([(line.limit, "mail")])
    assert not worker.session.is_served(line)
    assert [worker.session.give_back(line, worker.queue) for _ in range(2)] == [3, 0]
    returned = [worker.queue.get(no_ack=True).decode() for _ in range(3)]
    assert (returned, worker.lines()) == (["all-1", "all-2", "all-3"], {})


def test_a_rate_counts_the_starts_of_a_worker_that_has_ended(url, stack):
    with ExitStack() as first:
        ended = Worker(url, first, starts=2, period_s=3600.0)
        assert ended.session.acquire(ended.limit, "all") is not None
    session = Worker(url, stack).session
    assert [session.acquire(ended.limit, "all") is None for _ in range(2)] == [False, True]


def test_a_host_that_limits_consumers_keeps_a_rate_by_the_log(rabbitmq_url, stack, monkeypatch):
    monkeypatch.setattr(amqp.AmqpSession, "recent_starts_max", amqp.RECENT_STARTS_MAX)
    refused, worker = (Worker(rabbitmq_url, stack, starts=2, period_s=3600.0) for _ in range(2))
    error = NotAllowed("reached maximum (10) of consumers per channel")
    stub(refused.session._counters, "queue_declare", side_effect=error)
    with pytest.raises(NotAllowed):
        refused.session.acquire(refused.limit, "all")
    granted = [worker.session.acquire(worker.limit, "all") is not None for _ in range(3)]
    assert (granted, worker.session._recent_starts) == ([True, True, False], [])


def test_a_queue_out_of_reach_ends_no_permit_of_another_limit(rabbitmq_url, stack):
    worker = Worker(rabbitmq_url, stack, at_once=1)
    broken = Limit(unique("shop"), "call", at_once=1, starts=1, period_s=1.0)
    log = f"{broken.window('all')}.log"
    worker.queue.channel.queue_declare(log, durable=True, auto_delete=False)
    worker.session.acquire(worker.limit, "all")
    with pytest.raises(NotParked):
        worker.session.acquire(broken, "all")
    assert (worker.session.running(worker.limit), worker.session.running(broken)) == (1, 0)


@pytest.mark.parametrize(
    "command", [("ACL", "SETUSER", "default", "-pubsub"), ("CONFIG", "SET", "maxmemory", 1)]
)
def test_a_limit_works_on_a_redis_that_hides_subscribers_or_is_full(tmp_path, stack, command):
    port = free_port()
    stack.enter_context(redis_server(tmp_path, port=port))
    client = stack.enter_context(redis.Redis("127.0.0.1", port))
    eventually(lambda: answers(client))
    worker = Worker(f"redis://127.0.0.1:{port}/0", stack, at_once=1)
    worker.park("all-1")
    client.execute_command(*command)
    session = session_on(stack.enter_context(Connection(f"redis://127.0.0.1:{port}/0")))
    session.keep_alive()
    assert [session.acquire(worker.limit, "all") is None for _ in range(2)] == [False, True]
    (line,) = session.lines(worker.limit, None)
    assert (session.is_served(line), session.give_back(line, worker.queue)) == (False, 1)


def test_a_spare_permit_is_exchanged_for_that_of_another_value(url, stack):
    worker = Worker(url, stack, at_once=1, per="tenant", total=2)
    session, limit = worker.session, worker.limit
    second = session.acquire(limit, "b", session.acquire(limit, "a"))
    assert session.acquire(limit, "b", second) == second
    assert (session.running(limit), session.free(limit, "a", 9)) == (1, 1)
    assert session.acquire(limit, "b", session.acquire(limit, "a")) is None
    assert session.running(limit) == 1


def test_streams_of_starts_get_the_whole_rate_and_no_more(url, stack):
    first, second = (Worker(url, stack, starts=300, period_s=3600.0) for _ in range(2))
    sessions = [first.session, second.session] * 170
    granted = sum(each.acquire(first.limit, "all") is not None for each in sessions)
    assert 300 * (1 - amqp.ADVANCE_PART) <= granted <= 300


def test_the_dead_letter_of_a_called_task_is_not_taken_for_a_call(rabbitmq_url, stack):
    name = unique("dead")
    arguments = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": name}
    worker = Worker(rabbitmq_url, stack, arguments, at_once=1)
    dead = Queue(name)(worker.queue.channel)
    dead.declare()
    worker.park("all-1")
    worker.call()
    worker.receive().reject()
    letter = eventually(dead.get, 10)
    assert worker.session.restore(letter) is None
    assert letter.delivery_info["routing_key"] == name
    assert not [header for header in letter.headers if header.startswith("cyme")]


def test_on_redis_a_copy_is_stored_after_its_sibling_has_removed_their_record(redis_url, stack):
    worker = Worker(redis_url, stack, at_once=1)
    worker.send("all-1")
    message = eventually(worker.queue.get, 10)
    message.channel.qos.ack(message.delivery_tag)  # as the worker of another queue does
    worker.store(message)
    assert worker.next() == "all-1"


def test_on_redis_a_message_that_its_closed_channel_has_put_back_is_not_stored(redis_url, stack):
    worker = Worker(redis_url, stack, at_once=1)
    worker.send("all-1")
    channel = stack.enter_context(Connection(redis_url)).channel()
    message = eventually(worker.queue(channel).get, 10)
    channel.close()
    worker.session.store([Waiter(worker.limit, worker.queue, "all", message)])
    assert worker.lines() == {}
    assert worker.queue.get().decode() == "all-1"


@pytest.mark.parametrize("first_try", ["unanswered", "lost", "delayed", "forgotten by Redis"])
def test_on_redis_a_repeated_try_stores_a_task_once(redis_url, stack, first_try):
    worker = Worker(redis_url, stack, at_once=1)
    worker.send("all-1")
    message = eventually(lambda: worker.queue.get(no_ack=True), 10)
    message.delivery_tag = tag = f"{unique('session')}:1"
    records = SessionStore(message.channel, message.channel.pool)
    records.record(tag, worker.queue.name, worker.queue.name, "{}")
    waiters, run = [Waiter(worker.limit, worker.queue, "all", message)], worker.session._run
    with (
        patch.object(worker.session, "_run", autospec=True, side_effect=TimeoutError) as sent,
        pytest.raises(TimeoutError),
    ):
        worker.session.store(waiters)
    if first_try == "unanswered":
        run(*sent.call_args.args)
    elif first_try == "forgotten by Redis":
        records.settle(tag, requeue=False)
    assert worker.session.store(waiters) == [True]
    records.settle(tag, requeue=False)
    if first_try == "delayed":
        run(*sent.call_args.args)
    assert list(worker.lines().values()) == [1]


def given_back(url, worker, reader=None):
    limit, queues = TaskLimit(task="call", at_once=1), [worker.queue.name]
    reader = reader or KombuLimitReader("b1")
    return reader.give_back(Broker(url), worker.limit.app, limit, queues, timeout_s=60)[queues[0]]


def test_a_branch_gives_a_line_back_once_it_has_no_server(url, stack):
    worker = Worker(url, stack, at_once=1)
    worker.park("all-1", "all-2")
    worker.session.serve([(worker.limit.name, worker.queue.name)])
    assert given_back(url, worker) == 0
    worker.session.serve([])
    assert eventually(lambda: given_back(url, worker)) == 2
    assert [eventually(worker.queue.get).decode() for _ in range(2)] == ["all-1", "all-2"]


def test_a_branch_does_not_overfill_a_queue_whose_bound_it_was_not_told(rabbitmq_url, stack):
    worker = Worker(rabbitmq_url, stack, {"x-max-length": 2}, at_once=1)
    worker.park("all-1", "all-2", "all-3")
    assert given_back(rabbitmq_url, worker) == 2
    assert list(worker.lines().values()) == [1]


@pytest.fixture
def relayed(redis_url, stack):
    app = stack.enter_context(Celery(broker=redis_url, set_as_current=False))

    def at_broker(_broker, action, asked, *, timeout_s):
        return _ACTIONS[action](app, json.loads(json.dumps(asked)), time.monotonic() + timeout_s)

    return RelayedLimitReader(double(Relay, **{"at_broker.side_effect": at_broker}))


def test_an_application_gives_a_line_back_for_a_branch(redis_url, stack, relayed):
    worker = Worker(redis_url, stack, at_once=1)
    worker.park("all-1")
    assert given_back(redis_url, worker, relayed) == 1
    assert worker.queue.get().decode() == "all-1"


def purged(url, worker, reader=None):
    limits = [TaskLimit(task="call", at_once=1)]
    reader = reader or KombuLimitReader("b1")
    return reader.purge(Broker(url), worker.limit.app, limits, worker.queue.name, timeout_s=60)


def test_a_purge_empties_the_lines_of_its_queue_and_no_other(url, stack):
    worker, other = (Worker(url, stack, at_once=1, per="tenant") for _ in range(2))
    other.limit = worker.limit
    worker.park("a-1", "a-2", "b-1")
    other.park("a-3")
    assert purged(url, worker) == 3
    assert [(it.queue, length) for it, length in worker.lines().items()] == [(other.queue.name, 1)]
    worker.park("a-4")
    assert (worker.next(), other.next()) == ("a-4", "a-3")


def test_an_application_purges_a_line_for_a_branch(redis_url, stack, relayed):
    worker = Worker(redis_url, stack, at_once=1)
    worker.park("all-1")
    assert (purged(redis_url, worker, relayed), worker.lines()) == (1, {})


@pytest.mark.parametrize(
    ("pause", "given"), [({"is_paused": True}, 0), ({"paused_for": ("tenant=a",)}, 1)]
)
def test_a_branch_gives_no_paused_call_back(redis_url, stack, pause, given):
    worker = Worker(redis_url, stack, at_once=1, per="tenant", paused_for=("tenant=a",))
    unpaused = worker.limit._replace(paused_for=())
    for limit, tenant in (worker.limit, "a"), (unpaused, "a"), (unpaused, "b"):
        worker.park(key_of(limit, print, (), {"tenant": tenant}))
    limit, queues = TaskLimit(task="call", at_once=1, per="tenant", **pause), [worker.queue.name]
    give_back = KombuLimitReader("b1").give_back
    moved = give_back(Broker(redis_url), worker.limit.app, limit, queues, timeout_s=60)
    assert (moved, sum(worker.lines().values())) == ({queues[0]: given}, 3 - given)
