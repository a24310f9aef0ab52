"""During a release, a worker parks a task that only the other code knows."""

import json

import pytest

from cyme.inside.worker import refused_messages
from cyme.inside.worker.limits import limiter
from cyme.inside.worker.limits.awaited import OwnLimits
from cyme.worker_protocol.limits.awaited import TASK, awaited_limit
from cyme.worker_protocol.limits.definitions import VARIABLE, Line
from cyme.worker_protocol.limits.session import NotParked, Outcome
from cyme.worker_protocol.limits.unserved import returnable
from tests.additions.test_limiter import Broker, new_shop
from tests.doubles import recorder


class PausingBroker(Broker):
    """Its one line has a key, and a worker that pauses this key calls nothing."""

    key = ""

    def store(self, waiters):
        self.key = waiters[0].key
        return super().store(waiters)

    def call(self, limit, *arguments):
        if limit.pauses(self.key):
            return 0, Outcome.BLOCKED
        return super().call(limit, *arguments)


@pytest.fixture
def awaits(tmp_path, monkeypatch):
    """Writes the file of limits as the branch does."""
    path = tmp_path / "shop.json"
    monkeypatch.setenv(VARIABLE, str(path))
    monkeypatch.setattr(limiter, "FILE_S", 0.0)

    def write(*names, reported=()):
        path.write_text(json.dumps([awaited_limit("shop", names, reported)._asdict()]))
        return str(path)

    return write


@pytest.fixture
def shop(worker, clock, monkeypatch, awaits):
    shop = new_shop(worker, clock, monkeypatch)
    shop.broker = PausingBroker(worker.channel)
    worker.start(refused_messages.install, limiter.install)
    awaits("pay", "receipt", "mail", reported=["mail"])
    shop.wait(3)
    return shop


def failures(worker):
    return [(each["uuid"], each["exception"]) for each in worker.events.of("task-failed")]


def test_an_added_task_waits_without_a_failure_and_is_refused_after_the_release(
    shop, worker, awaits
):
    worker.receive("a", name="receipt")
    shop.wait(3)
    assert (shop.places(), worker.unacknowledged(), failures(worker)) == (("", "a"), [], [])
    assert not shop.broker.called
    awaits()
    shop.wait(1)
    assert (shop.places(), failures(worker)) == (("", ""), [("a", "NotRegistered('receipt')")])


def test_a_worker_that_knows_the_task_calls_and_runs_it(shop, worker):
    worker.receive("a", name="receipt")
    shop.wait(1)
    shop.broker.line[0]["headers"]["task"] = "pay"
    shop.broker.key = awaited_limit("shop", ["pay"], ()).paused_keys[0]
    shop.wait(1)
    shop.finish()
    assert (worker.ran, failures(worker)) == (["a"], [])


def test_a_removed_task_waits_too_and_counts_as_one_failure(shop, worker):
    worker.receive("a", name="mail")
    shop.wait(1)
    Broker.call(shop.broker, awaited_limit("shop", (), ()), "celery", 1, ())  # by an old worker
    worker.read()
    shop.wait(1)
    assert (shop.places(), failures(worker)) == (("", "a"), [("a", "NotRegistered('mail')")])


def test_a_task_that_neither_code_knows_is_refused_at_once(shop, worker):
    worker.receive("a", name="fax")
    assert (shop.places(), failures(worker)) == (("", ""), [("a", "NotRegistered('fax')")])


def test_a_worker_looks_for_waiting_tasks_for_as_long_as_the_release_is_open(awaits):
    limits = OwnLimits(awaits("pay"), 0.0, {"pay"})
    limits.retire(limits.read()[TASK])
    assert TASK in limits.read()
    awaits()
    limits.retire(limits.read()[TASK])
    assert not limits.read()


def test_the_last_worker_gives_awaited_messages_back_although_their_line_is_paused():
    limit = awaited_limit("shop", ["shop.receipt"], [])
    line = Line.ranked(limit, "mails", limit.paused_keys[0], 0)
    assert returnable(limit, [line]) == [line]
    assert returnable(limit._replace(task="shop.pay"), [line]) == []


@pytest.fixture
def without_permission(shop, monkeypatch):
    def refuse(_waiters):
        raise NotParked("Queue.declare: (403) ACCESS_REFUSED - write access to q")

    monkeypatch.setattr(shop.broker, "store", refuse)
    monkeypatch.setattr(shop.broker, "free", lambda _limit, _key, wanted: wanted)


@pytest.mark.usefixtures("without_permission")
@pytest.mark.parametrize(("headers", "returns"), [({}, 1), ({"x-delivery-count": 1}, 0)])
def test_a_task_that_cannot_be_parked_returns_to_its_queue_unless_that_counts_deliveries(
    shop, worker, monkeypatch, headers, returns
):
    worker.receive("a", name="receipt")
    (waiter,) = worker.consumer.cyme_hold_back.__self__._lines.refused
    waiter.message.headers.update(headers)
    monkeypatch.setattr(waiter.message, "requeue", recorder(waiter.message.requeue))
    shop.wait(1)
    assert not waiter.message.requeue.called
    shop.wait(2)
    assert waiter.message.requeue.call_count == returns


@pytest.mark.usefixtures("without_permission")
def test_without_a_permission_a_task_waits_in_the_worker_and_no_limit_is_reported(shop, worker):
    worker.receive("a", name="receipt")
    shop.wait(1)
    assert (worker.unacknowledged(), failures(worker)) == (["a"], [])
    assert worker.points.refusals == {}
