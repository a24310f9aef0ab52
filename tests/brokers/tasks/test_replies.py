"""Results that come through RabbitMQ are lost by nobody: not by it, not by us, not in between."""

import pytest

from cyme.brokers.connection.connections import connection_to
from cyme.brokers.tasks.replies import reply_queue_of
from cyme.models.tasks import SendOptions, TaskState
from tests.brokers.tasks.ground import Worker, celery_app, queue, running, unique
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.rabbitmq]


@pytest.fixture(scope="module")
def url(rabbitmq_url):
    return rabbitmq_url


@pytest.fixture
def connection(url):
    with celery_app(url).connection_for_read() as connection:
        yield connection


def waiting_replies(connection, branch):
    replies = reply_queue_of(branch)(connection.default_channel)
    return int(replies.queue_declare(passive=True).message_count)


def test_results_that_came_while_the_branch_was_away_are_collected(
    make_gateway, work, target, connection
):
    first = make_gateway()
    # No task may end before the gateway has stopped, also on a busy machine.
    ids = [first.send(work, target.url, options=SendOptions(countdown_s=4)) for _ in range(5)]
    first.stop()
    eventually(lambda: waiting_replies(connection, first.branch) == 5, 30)
    assert reply_queue_of(first.branch).max_length_bytes is not None
    second = make_gateway(branch=first.branch)
    assert [second.outcome(task_id).state for task_id in ids] == [TaskState.SUCCESS] * 5
    eventually(lambda: set(second.kept) == set(ids))
    assert waiting_replies(connection, first.branch) == 0


def test_a_kept_result_is_known_after_a_restart(make_gateway, work, target):
    first = make_gateway()
    task_id = first.send(work, target.url)
    outcome = first.wait(task_id)
    eventually(lambda: task_id in first.kept)
    first.stop()
    second = make_gateway(branch=first.branch, kept=first.kept)
    assert second.outcome(task_id) == outcome
    assert second.wait(task_id) == outcome


@pytest.mark.long
def test_a_broker_that_hangs_while_results_are_awaited_is_left_at_the_missing_heartbeat(
    make_gateway, proxy, work, target, monkeypatch
):
    monkeypatch.setattr("cyme.brokers.tasks.replies.AMQP_HEARTBEAT_S", 1)
    monkeypatch.setattr("cyme.brokers.tasks.replies.TICK_S", 0.2)
    gateway = make_gateway(proxy.url)
    task_id = gateway.send(work, target.url, options=SendOptions(countdown_s=1.0))
    gateway.outcome(task_id)
    before = proxy.connections
    proxy.freeze()
    eventually(lambda: proxy.connections > before, 15)
    proxy.thaw()
    assert gateway.wait(task_id).state is TaskState.SUCCESS


def test_a_connection_that_cannot_even_be_made_is_tried_again(
    make_gateway, work, target, monkeypatch
):
    failures = [ImportError("no such transport"), OSError("too many open files")]

    def connect(*arguments, **options):
        if failures:
            raise failures.pop(0)
        return connection_to(*arguments, **options)

    monkeypatch.setattr("cyme.brokers.tasks.replies.connection_to", connect)
    gateway = make_gateway()
    assert gateway.wait(gateway.send(work, target.url)).state is TaskState.SUCCESS
    assert failures == []


@pytest.mark.long
def test_results_come_back_through_redis_too_where_that_is_wanted(
    make_gateway, redis_url, target, tmp_path
):
    gateway, consumed = make_gateway(redis_url), queue(unique("work"))
    gateway.result_backend = "rpc://"
    env = {"CELERY_RESULT_BACKEND": "rpc://"}
    with running(Worker(redis_url, tmp_path, [consumed], env=env)):
        task_id = gateway.send(consumed, target.url)
        assert gateway.wait(task_id).state is TaskState.SUCCESS
        eventually(lambda: task_id in gateway.kept)
