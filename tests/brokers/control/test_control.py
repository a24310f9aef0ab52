"""Remote control of real workers on real brokers, and of brokers that hang."""

import contextlib
import gc
import os
import time
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

import gevent
import kombu
import pytest
import redis

from cyme.brokers.control.control import CeleryControl
from cyme.errors import BrokerRefused, BrokerUnavailable, DeadlineExceeded, still_loading
from cyme.hosting.supervisor.celery_multi.workers import CeleryMulti
from cyme.interpreter.programs import Interpreter
from cyme.models.records import Broker, BrokerOptions
from cyme.models.workers import Process, ProcessState
from tests.brokers.tasks.ground import queue
from tests.launches import launch, unique
from tests.waiting import eventually

NOBODY = "nobody@nowhere"


def ping(control):
    """Have the broker answer; no worker is asked."""
    assert control.poll([], with_limits=True, timeout_s=5.0) == {}


@pytest.fixture(scope="module")
def control(url):
    control = CeleryControl(Broker(url), "test")
    yield control
    control.close()


@pytest.fixture
def control_of(request):
    """Return what makes the control of a broker, which is closed when the test is over."""

    def make(url, *, options=None, **waiting):
        control = CeleryControl(Broker(url, options or BrokerOptions()), "test", **waiting)
        request.addfinalizer(control.close)
        return control

    return make


@dataclass
class Workers:
    """Two workers, one that can autoscale and one that cannot."""

    scaling: str
    fixed: str
    processes: dict[str, Process]

    @property
    def nodes(self):
        return [self.scaling, self.fixed]


@pytest.fixture(scope="module")
def workers(url, control, tmp_path_factory):
    directory = tmp_path_factory.mktemp("instances")
    multi = CeleryMulti(directory, Interpreter(directory, os.environ))
    launches = [launch(url, pool=pool) for pool in ("prefork", "threads")]
    nodes = [wanted.node for wanted in launches]
    started = [multi.start(wanted) for wanted in launches]
    try:
        eventually(lambda: len(control.poll(nodes, with_limits=False, timeout_s=1.0)) == 2, 30)
        yield Workers(*nodes, dict(zip(nodes, started, strict=True)))
    finally:
        for wanted, process in zip(launches, started, strict=True):
            multi.signal(wanted.instance, process, "KILL")


def direct(node):
    return f"dq.{node.partition('@')[0]}"


def consumed(control, node):
    return control.poll([node], with_limits=False, timeout_s=5.0)[node].queues


# --- poll -----------------------------------------------------------------------------------


def test_one_poll_reports_queues_limits_and_slots(control, workers):
    began = time.monotonic()
    reports = control.poll(workers.nodes, with_limits=True, timeout_s=60.0)
    assert time.monotonic() - began < 20, "it ends when all have answered"
    assert {node: (each.limits, each.slots) for node, each in reports.items()} == {
        workers.scaling: ((1, 1), 1),
        workers.fixed: (None, 1),
    }
    # Other tests may have had them consume from more.
    assert all(direct(node) in each.queues for node, each in reports.items())


def test_a_disconnect_logs_no_warning(url, control_of, caplog):
    for _ in range(20):
        ping(control := control_of(url))
        control.close()
    assert "during closing channel" not in caplog.text


def test_others_answer_although_one_is_missing(control, workers):
    began = time.monotonic()
    reports = control.poll([*workers.nodes, NOBODY], with_limits=True, timeout_s=3.0)
    assert reports.keys() == set(workers.nodes)
    assert 2.9 < time.monotonic() - began < 15


def test_a_paused_worker_is_silent_and_its_late_answer_disturbs_nobody(control, workers):
    pid = workers.processes[workers.fixed].pid
    os.kill(pid, 19)
    try:
        assert control.poll([workers.fixed], with_limits=False, timeout_s=0.3) == {}
        os.kill(pid, 18)
        time.sleep(1.0)
        os.kill(pid, 19)
        # It is silent again, but its late answer proves that it lived until a moment ago.
        (late,) = control.poll([workers.fixed], with_limits=False, timeout_s=0.3).values()
        assert late.late_s > 1.0
        assert late.queues == {direct(workers.fixed)}
        assert control.poll([workers.fixed], with_limits=False, timeout_s=0.3) == {}
    finally:
        os.kill(pid, 18)
    for _ in range(3):
        reports = control.poll(workers.nodes, with_limits=False, timeout_s=5.0)
        assert reports.keys() == set(workers.nodes)


# --- commands ---------------------------------------------------------------------------------


def test_adds_consumers_as_they_were_meant_and_cancels_them(control, workers, url):
    name, exchange, node = unique("q"), unique("x"), workers.fixed
    options = {"durable": False, "auto_delete": True}
    wanted = queue(
        name, exchange=exchange, exchange_type="topic", routing_key="a.#", options=options
    )
    control.check_queue(wanted, timeout_s=5.0)
    for each in (wanted, queue(f"{name}-plain")):
        control.add_consumer(node, each, timeout_s=5.0)
        eventually(lambda each=each: each.name in consumed(control, node))
    with kombu.Connection(url) as connection:
        same = kombu.Exchange(exchange, type="topic", **options)
        declaration = kombu.Queue(name, same, routing_key="a.#", **options)
        declaration(connection.channel()).declare()  # RabbitMQ refuses a different one
    for each in (name, f"{name}-plain"):
        control.cancel_consumer(node, each, timeout_s=5.0)
        eventually(lambda each=each: each not in consumed(control, node))


def test_reports_what_workers_answer_and_refuse(control, workers):
    stats = control.stats(workers.scaling, timeout_s=5.0)
    assert stats["pid"] == workers.processes[workers.scaling].pid
    assert not any(each.is_answered for each in control._line._asked.values()), "it is not kept"
    control.autoscale(workers.scaling, 2, 3, timeout_s=5.0)
    report = control.poll([workers.scaling], with_limits=True, timeout_s=5.0)[workers.scaling]
    assert report.limits == (2, 3)
    control.autoscale(workers.scaling, 1, 1, timeout_s=5.0)
    with pytest.raises(BrokerRefused, match="Autoscale not enabled"):
        control.autoscale(workers.fixed, 1, 2, timeout_s=5.0)
    with pytest.raises(DeadlineExceeded, match=NOBODY):
        control.stats(NOBODY, timeout_s=0.3)


@pytest.mark.long
def test_ends_workers_on_command(url, control, workers, tmp_path):
    multi, worker = (
        CeleryMulti(tmp_path, Interpreter(tmp_path, os.environ)),
        launch(url, pool="solo"),
    )
    process = multi.start(worker)
    try:
        eventually(lambda: control.poll([worker.node], with_limits=False, timeout_s=2.0), 30)
        control.shutdown([worker.node], timeout_s=0.5)
        eventually(lambda: multi.observe(process).state is ProcessState.GONE, 30)
        assert len(control.poll(workers.nodes, with_limits=False, timeout_s=5.0)) == 2
    finally:
        multi.signal(worker.instance, process, "KILL")


# --- declarations -----------------------------------------------------------------------------


def test_accepts_a_declaration_again_and_another_where_the_broker_compares_none(control, url):
    exchange = unique("x")
    for kind in ("direct", "direct", "topic" if url.startswith("redis") else "direct"):
        wanted = queue(unique("q"), exchange=exchange, exchange_type=kind)
        for _ in range(2):
            control.check_queue(wanted, timeout_s=5.0)


@pytest.mark.parametrize(
    "bad", [{"exchange_type": "no-such-type"}, {"options": {"message_ttl": "soon"}}]
)
def test_refuses_what_would_take_a_worker_down(control, bad):
    wanted = queue(unique("q"), **bad)
    with pytest.raises(BrokerRefused, match=wanted.name):
        control.check_queue(wanted, timeout_s=5.0)
    ping(control)


def test_twenty_callers_at_once_all_get_their_answer(control, workers):
    calls = [
        gevent.spawn(control.poll, workers.nodes, with_limits=n % 2 == 0, timeout_s=10.0)
        for n in range(20)
    ]
    gevent.joinall(calls, timeout=20)
    assert [sorted(call.value) for call in calls] == [sorted(workers.nodes)] * 20


# --- brokers that are away --------------------------------------------------------------------


@pytest.mark.parametrize(
    "call",
    [
        lambda control: control.poll([NOBODY], with_limits=True, timeout_s=0.2),
        lambda control: control.check_queue(queue("q"), timeout_s=0.2),
    ],
    ids=["poll", "check"],
)
@pytest.mark.parametrize("is_connected", [False, True])
def test_a_hung_broker_is_away_by_the_deadline(proxy, control_of, call, is_connected):
    control = control_of(proxy.url, wait_s=0.2)

    def answers():  # A busy machine may miss so short a deadline.
        with suppress(BrokerUnavailable):
            ping(control)
            return True
        return False

    if is_connected:
        eventually(answers)
    proxy.freeze()
    began = time.monotonic()
    with pytest.raises(BrokerUnavailable, match="cannot be reached"):
        call(control)
    assert time.monotonic() - began < 5
    proxy.thaw()
    eventually(answers)


def test_a_memory_alarm_is_named_as_the_reason_for_the_silence(proxy, control_of):
    if not proxy.url.startswith("amqp"):
        pytest.skip("only RabbitMQ blocks connections")
    control = control_of(proxy.url, wait_s=1.0)
    ping(control)
    # RabbitMQ sends connection.blocked, and reads nothing more.
    control._line.connection.connection.on_blocked("low on memory")
    proxy.freeze()
    with pytest.raises(BrokerUnavailable, match=r"runs, but .* short of memory or disk"):
        control.poll([], with_limits=False, timeout_s=1.0)


def test_a_broker_that_answers_late_is_not_away(proxy, control_of):
    control = control_of(proxy.url)
    ping(control)
    connections = proxy.connections
    proxy.freeze()
    gevent.spawn_later(0.5, proxy.thaw)
    for _ in range(10):
        assert control.poll([NOBODY], with_limits=False, timeout_s=0.1) == {}
    # On Redis, a command needs a second socket while an earlier read blocks the first.
    assert proxy.connections <= connections + proxy.url.startswith("redis")


def test_a_silent_worker_is_never_a_broker_that_is_away(url, control_of):
    # Redis' transport waits in whole seconds, and must not be waited for when the time is over.
    control = control_of(url, wait_s=0.2)
    assert control.poll([NOBODY], with_limits=False, timeout_s=1.4) == {}


def test_what_connecting_takes_is_not_taken_from_the_answers(proxy, control_of):
    control = control_of(proxy.url, wait_s=1.0)
    proxy.freeze()
    gevent.spawn_later(1.4, proxy.thaw)
    assert control.poll([NOBODY], with_limits=False, timeout_s=0.5) == {}


def test_hung_calls_leave_no_open_files(proxy, control_of):
    proxy.freeze()
    control = control_of(proxy.url, wait_s=0.2)

    def hang():
        with pytest.raises(BrokerUnavailable):
            control.poll([], with_limits=False, timeout_s=0.05)

    hang()
    gc.collect()
    before = own_sockets()
    for _ in range(3):
        hang()
    gc.collect()
    # The proxy keeps two ends of each connection.
    assert own_sockets() - before <= 2 * proxy.connections


def own_sockets():
    count = 0
    for entry in Path("/proc/self/fd").iterdir():
        with contextlib.suppress(OSError):
            count += str(entry.readlink()).startswith("socket:")
    return count


@pytest.mark.parametrize(
    ("broker_url", "reason"),
    [
        ("amqp://guest:s3cret@127.0.0.1:1//", "refused"),
        ("redis://:s3cret@127.0.0.1:1/0", "refused"),
        ("nonsense://guest:s3cret@localhost//", "No such transport"),
        ("redis://:s3cret@127.0.0.1:6379/not-a-number", "int"),
    ],
)
def test_explains_why_a_broker_cannot_be_reached_and_no_secret(control_of, broker_url, reason):
    with pytest.raises(BrokerUnavailable, match=reason) as caught:
        ping(control_of(broker_url))
    assert "s3cret" not in str(caught.value)
    with pytest.raises(BrokerUnavailable, match="accept_content"):
        ping(control_of(broker_url, options=BrokerOptions(accepts=("auth",))))


# --- what stays behind ------------------------------------------------------------------------


@pytest.mark.rabbitmq
def test_leaves_no_queues_on_rabbitmq(rabbitmq_url, control_of):
    control = control_of(rabbitmq_url)
    ping(control)
    name = control._line._replies.name
    with kombu.Connection(rabbitmq_url) as connection:
        with pytest.raises(kombu.exceptions.ChannelError, match="RESOURCE_LOCKED"):
            connection.channel().queue_declare(name, passive=True)
        control.close()
        with pytest.raises(kombu.exceptions.ChannelError, match="NOT_FOUND"):
            connection.channel().queue_declare(name, passive=True)


@pytest.mark.redis
def test_leaves_no_keys_on_redis(redis_url, control_of):
    client, control = redis.Redis.from_url(redis_url), control_of(redis_url)

    def left():
        return set(client.keys("*reply*")), client.scard("_kombu.binding.reply.celery.pidbox")

    known = left()
    for _ in range(20):
        with contextlib.suppress(BrokerUnavailable):
            control.poll([NOBODY], with_limits=True, timeout_s=0.001)
    control.close()
    eventually(lambda: left() == known, 15)
    client.close()


def test_the_broker_is_checked_while_the_application_that_reads_replies_loads(control_of, url):
    def decoder_of(_broker):
        raise still_loading("It")

    control = control_of(url, decoder_of=decoder_of)
    ping(control)
    with pytest.raises(BrokerUnavailable, match="It: "):
        control.poll([NOBODY], with_limits=False, timeout_s=1.0)
