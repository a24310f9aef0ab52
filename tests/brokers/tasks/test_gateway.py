"""Tasks go out, are run by real workers, and come back, on RabbitMQ and on Redis."""

import time
from contextlib import suppress
from datetime import UTC, datetime, timedelta

import gevent
import kombu
import psutil
import pytest

from cyme.errors import BrokerRefused, BrokerUnavailable
from cyme.models.task_ids import branch_hint, origin_hint
from cyme.models.tasks import PENDING, SendOptions, TaskRequest, TaskState
from cyme.values import replace
from tests.brokers.tasks.ground import SEND_S, Kept, celery_app, queue, unique
from tests.system.target import Seen
from tests.tasks.targets import answering, raw_target, response
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.rabbitmq, pytest.mark.redis]

WAITERS = 500

#: What RabbitMQ sends as an alarm begins and ends: `connection.blocked` and `connection.unblocked`.
BLOCKED = b"\x01\0\0\0\0\0\x08\0\x0a\0\x3c\x03low\xce"
UNBLOCKED = b"\x01\0\0\0\0\0\x04\0\x0a\0\x3d\xce"


def inject(proxy, frame):
    """Send a frame to all who are connected, in place of the broker."""
    for client in proxy._sockets[::2]:
        client.sendall(frame)


def test_a_url_is_requested_as_it_was_queued(gateway, work, target):
    body, path = b"\x00\xff body", f"/{unique('path')}?q=%c3%A9+b%2Fc&empty=&a=1&a=2;x"
    task_id = gateway.send(work, target.url + path, "PATCH", body=body, content_type="text/x")
    outcome = gateway.wait(task_id)
    assert outcome.state is TaskState.SUCCESS
    assert (outcome.result["status_code"], outcome.result["content"]) == (200, "PATCH was here")
    assert [seen for seen in target.seen if seen.target == path] == [
        Seen("PATCH", path, body, "text/x")
    ]
    assert gateway.outcome(task_id) == outcome
    assert origin_hint(task_id) == branch_hint(gateway.branch)


def test_a_failure_comes_with_its_exception_and_traceback(gateway, work):
    outcome = gateway.wait(gateway.send(work, "ftp://me:hidden@127.0.0.1/"))
    assert outcome.state is TaskState.FAILURE
    assert outcome.result["exc_type"] == "WebhookForbidden"
    assert "use http or https" in outcome.result["exc_message"]
    assert "WebhookForbidden" in outcome.traceback
    assert "hidden" not in f"{outcome}"


@pytest.mark.long
def test_a_target_that_fails_at_first_is_tried_again(gateway, work):
    answer = answering(response(status="503 Busy"), response(b"at last"))
    with raw_target(answer) as target:
        task_id = gateway.send(work, target.url, retries=1)
        eventually(lambda: gateway.outcome(task_id).state is TaskState.RETRY)
        outcome = gateway.wait(task_id)
    assert (outcome.state, outcome.result["content"]) == (TaskState.SUCCESS, "at last")


def test_what_is_not_known_is_pending_and_a_wait_for_it_ends_at_its_deadline(gateway, idle):
    assert gateway.outcome(gateway.gateway.new_id()) == PENDING
    assert gateway.outcome("no id at all") == PENDING
    task_id = gateway.send(idle)
    began = time.monotonic()
    assert gateway.wait(task_id, timeout_s=0.3) == PENDING
    assert 0.25 < time.monotonic() - began < 5


def test_a_task_waits_for_its_countdown_and_for_its_moment(gateway, work, target):
    soon = datetime.now(UTC) + timedelta(seconds=1)
    waiting = [SendOptions(countdown_s=1.0), SendOptions(eta=soon)]
    began = time.monotonic()
    sent = [gateway.send(work, target.url, options=options) for options in waiting]
    for task_id in sent:
        assert gateway.wait(task_id).state is TaskState.SUCCESS
        assert time.monotonic() - began > 0.8


def test_a_task_that_has_expired_is_not_run(gateway, work, target):
    moment, path = datetime.now(UTC) - timedelta(seconds=5), f"/{unique('expired')}"
    for options in (SendOptions(expires_s=-5.0), SendOptions(expires_at=moment)):
        outcome = gateway.wait(gateway.send(work, target.url + path, options=options))
        assert outcome.state is TaskState.REVOKED
    assert all(seen.target != path for seen in target.seen)


def test_a_message_carries_its_priority_and_no_secret(gateway, idle, url):
    secret = "http://me:hidden@example.com/?token=hidden"
    task_id = gateway.send(idle, secret, options=SendOptions(priority=7), body=b"hidden body")
    with celery_app(url).connection_for_read() as connection:
        # Redis has one list a step of priority: those of kombu.
        names = [idle.name, f"{idle.name}\x06\x166"]
        message = next(filter(None, (connection.SimpleQueue(n).queue.get() for n in names)), None)
        message.ack()
    assert message.properties["priority"] == 7
    assert message.headers["task"] == "cyme.tasks.webhook"
    assert message.headers["id"] == message.properties["correlation_id"] == task_id
    assert "hidden" not in repr(message.headers)
    assert "example.com" in message.headers["kwargsrepr"]


def test_a_task_that_was_written_down_goes_to_its_route(gateway, idle, url):
    request = TaskRequest(id="", name="shop.report", arguments="[[1], {}]")
    written = gateway.gateway.prepare(request, broker=gateway.broker, queue=idle, timeout_s=SEND_S)
    run = written.as_run("t1", schedule="shop/s", due=5.0, expires_s=None, now=5.0)
    gateway.gateway.send_prepared(run, broker=gateway.broker, timeout_s=SEND_S)
    with kombu.Connection(url) as connection:
        message = kombu.Queue(idle.name, channel=connection.default_channel).get(no_ack=True)
    assert (message.headers["id"], message.payload[0]) == ("t1", [1])
    if url.startswith("amqp"):
        nowhere = replace(run, routing_key=unique("nowhere"))
        with pytest.raises(BrokerRefused, match="No queue receives"):
            gateway.gateway.send_prepared(nowhere, broker=gateway.broker, timeout_s=SEND_S)


def test_hundreds_wait_with_one_connection_and_no_thread(make_gateway, proxy, work, idle, target):
    gateway = make_gateway(proxy.url)
    never = gateway.send(idle)
    gateway.outcome(never)
    before, threads = proxy.connections, psutil.Process().num_threads()
    ids = [gateway.send(work, target.url) for _ in range(20)]
    waiters = [gevent.spawn(gateway.wait, ids[n % 20], 20.0) for n in range(WAITERS)]
    waiters += [gevent.spawn(gateway.wait, never, 1.0) for _ in range(10)]
    gevent.sleep(0)
    # gevent's resolver may have made a few of its own.
    assert psutil.Process().num_threads() < threads + 10
    outcomes = [waiter.get(timeout=30) for waiter in waiters]
    assert [outcome.state for outcome in outcomes[:WAITERS]] == [TaskState.SUCCESS] * WAITERS
    assert {outcome.state for outcome in outcomes[WAITERS:]} == {TaskState.PENDING}
    assert proxy.connections == before


def test_a_connection_lost_while_somebody_waits_is_replaced(make_gateway, proxy, work, target):
    gateway = make_gateway(proxy.url)
    task_id = gateway.send(work, target.url, options=SendOptions(countdown_s=1.5))
    waiter = gevent.spawn(gateway.wait, task_id, 15.0)
    gateway.outcome(task_id)
    proxy.cut()
    assert waiter.get(timeout=20).state is TaskState.SUCCESS


def test_a_broker_that_hangs_is_unavailable_at_the_deadline(make_gateway, proxy, work, target):
    gateway, healthy = make_gateway(proxy.url), make_gateway()
    gateway.send(work, target.url)
    proxy.freeze()
    began = time.monotonic()
    stuck = [gevent.spawn(gateway.send, queue(unique("q")), timeout_s=1.0) for _ in range(3)]
    assert healthy.wait(healthy.send(work, target.url)).state is TaskState.SUCCESS
    for sending in stuck:
        with pytest.raises(BrokerUnavailable, match="cannot be reached"):
            sending.get(timeout=10)
    assert time.monotonic() - began < 15
    proxy.thaw()
    eventually(lambda: gateway.wait(gateway.send(work, target.url)).state is TaskState.SUCCESS)


@pytest.mark.parametrize("url", ["rabbitmq"], indirect=True, scope="module")
def test_a_broker_that_is_short_of_memory_is_sent_one_task_and_no_others(
    make_gateway, proxy, idle, url
):
    gateway = make_gateway(proxy.url)
    gateway.send(idle)
    proxy.freeze()
    gevent.spawn_later(0.1, inject, proxy, BLOCKED)
    with pytest.raises(BrokerUnavailable, match=r"short of memory.*will be delivered when"):
        gateway.send(idle)
    with pytest.raises(BrokerUnavailable, match=r"short of memory.*was not sent"):
        gateway.send(idle)
    proxy.thaw()
    inject(proxy, UNBLOCKED)

    def send_again():
        with suppress(BrokerUnavailable):
            return gateway.send(idle)

    eventually(send_again)
    with kombu.Connection(url) as connection:
        queue = kombu.Queue(idle.name, channel=connection.default_channel)
        assert queue.queue_declare(passive=True).message_count <= 3


def test_a_broker_that_is_away_is_unavailable_and_no_secret_is_shown(make_gateway, url, work):
    scheme = url.partition(":")[0]
    gateway = make_gateway(f"{scheme}://me:hidden@127.0.0.1:1/0")
    for call in (
        lambda: gateway.send(work),
        lambda: gateway.outcome(gateway.gateway.new_id(), 3.0),
        lambda: gateway.wait(gateway.gateway.new_id(), 0.5),
    ):
        with pytest.raises(BrokerUnavailable, match=r"127\.0\.0\.1:1") as caught:
            call()
        assert "hidden" not in str(caught.value)


@pytest.mark.long
def test_all_connections_are_closed_when_it_stops(make_gateway, proxy, work, target):
    gateway = make_gateway(proxy.url)
    gateway.wait(gateway.send(work, target.url))
    began = time.monotonic()
    gateway.stop()
    assert time.monotonic() - began < 10
    assert proxy.connections > 0
    eventually(lambda: proxy.open_connections == 0)


def test_a_connection_is_kept_until_it_is_long_idle_or_has_declared_much(
    make_gateway, proxy, idle, monkeypatch
):
    monkeypatch.setattr("cyme.brokers.tasks.sender.DECLARED_MAX", 5)
    gateway = make_gateway(proxy.url)
    gateway.send(idle)
    before = proxy.connections
    for _ in range(10):
        gateway.send(idle)
    assert proxy.connections == before
    for _ in range(10):
        gateway.send(queue(unique("other")))
    assert proxy.connections > before
    before = proxy.connections
    monkeypatch.setattr("cyme.brokers.tasks.sender.CONNECTION_IDLE_S_MAX", 0.0)
    gateway.send(idle)
    assert proxy.connections > before


def test_kept_results_are_pruned_and_a_failure_to_is_survived(make_gateway, monkeypatch):
    monkeypatch.setattr("cyme.brokers.tasks.gateway.PRUNE_PERIOD_S", 0.02)
    kept = Kept()
    kept.failures = 2
    make_gateway(kept=kept)
    eventually(lambda: kept.prunings >= 2)
    assert kept.failures == 0
