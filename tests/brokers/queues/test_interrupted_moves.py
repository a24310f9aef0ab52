"""On RabbitMQ, a session that ends during a move doubles no task and loses none."""

from contextlib import ExitStack
from uuid import uuid4

import pytest

from cyme.worker_protocol.limits import amqp_lines
from cyme.worker_protocol.limits.amqp_moves import INTERRUPTED
from cyme.worker_protocol.limits.session import Waiter
from tests import servers
from tests.brokers.queues.test_limit_sessions import Worker
from tests.doubles import stub
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.rabbitmq]


@pytest.fixture(scope="module")
def url():
    with servers.rabbitmq() as own:
        yield own


@pytest.fixture
def pair(url):
    """Yield a function that returns two workers of one queue, and the end of the first."""
    with ExitStack() as lasting, ExitStack() as dying:

        def open_pair(arguments=None, **numbers):
            victim = Worker(url, dying, arguments, at_once=1, **numbers)
            survivor = Worker(url, lasting)
            survivor.limit = victim.limit
            survivor.queue = victim.queue(survivor.queue.channel)
            survivor.queue.channel.queue_delete(INTERRUPTED)
            return victim, survivor, dying.close

        yield open_pair


def records(worker):
    return worker.queue.channel.queue_declare(INTERRUPTED, passive=True).message_count


def copy_to_line(worker, task_id):
    worker.send("all-1", correlation_id=task_id)
    message = eventually(worker.queue.get, 10)
    assert worker.session.store([Waiter(worker.limit, worker.queue, "all", message)]) == [True]


@pytest.mark.parametrize("kind", ["classic", "quorum"])
def test_the_original_of_a_parked_task_is_known_and_its_copy_is_not(pair, kind):
    victim, survivor, die = pair({"x-queue-type": kind})
    copy_to_line(victim, str(uuid4()))
    die()
    eventually(lambda: records(survivor))
    original = eventually(survivor.queue.get, 10)
    assert survivor.session.has_copy(original, survivor.queue.name)
    assert not survivor.session.has_copy(original, "another queue")
    survivor.session.survey(survivor.limit, [survivor.queue.name])
    eventually(lambda: survivor.call()[0])
    assert not survivor.session.has_copy(survivor.receive(), survivor.queue.name)


def test_a_message_whose_id_may_be_used_again_is_never_dropped(pair):
    victim, survivor, die = pair()
    copy_to_line(victim, "sync")
    die()
    assert not survivor.session.has_copy(eventually(survivor.queue.get, 10), survivor.queue.name)


def test_a_finished_move_leaves_no_record(pair):
    victim, survivor, die = pair()
    victim.park("all-1")
    (line,) = victim.lines()
    assert [victim.session.give_back(line, victim.queue) for _ in range(2)] == [1, 0]
    die()
    assert records(survivor) == 0


@pytest.mark.parametrize("is_refused", [False, True])
def test_a_called_task_is_either_in_its_queue_or_in_its_line(pair, is_refused):
    victim, survivor, die = pair({"x-max-length": 1, "x-overflow": "reject-publish"})
    victim.park("all-1")
    (line,) = victim.lines()
    if is_refused:
        victim.send("other")
        eventually(lambda: victim.queue.queue_declare(passive=True).message_count, 10)
    stub(victim.session, "_settle")
    victim.call()
    die()
    eventually(lambda: survivor.lines() == {line: 1} and (is_refused or records(survivor)))
    assert survivor.queue.get(no_ack=True).decode() == ("other" if is_refused else "all-1")
    assert survivor.session.give_back(line, survivor.queue) == is_refused
    assert survivor.lines() == {}


def test_a_task_that_moves_to_the_end_of_a_shared_line_is_kept_once(pair, monkeypatch):
    monkeypatch.setattr(amqp_lines, "LINES_MAX", 0)
    victim, survivor, die = pair(per="tenant")
    bodies = [f"busy-{number}" for number in range(amqp_lines.CHECKS_MAX + 1)]
    victim.park(*bodies)
    (line,) = victim.lines()
    victim.session.acquire(victim.limit, "busy")
    stub(victim.session, "_settle")
    victim.call()
    die()
    eventually(lambda: survivor.lines()[line] > len(bodies) and records(survivor))
    assert survivor.session.give_back(line, survivor.queue) == len(bodies)
    assert {survivor.queue.get(no_ack=True).decode() for _ in bodies} == set(bodies)


def test_tasks_move_while_the_queue_of_records_cannot_be_used(pair):
    victim, _, _ = pair()
    victim.queue.channel.queue_declare(INTERRUPTED, durable=True, auto_delete=False)
    victim.park("all-1")
    assert victim.next() == "all-1"
