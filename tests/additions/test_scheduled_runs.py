"""A worker takes each run of a schedule once, and again only where it has to."""

from types import SimpleNamespace

import pytest
from celery.worker import request, state

from cyme.inside.worker import scheduled_runs
from tests.inside.installing import install


class Request:
    """What Celery makes of a message, as far as it matters here."""

    def __init__(self, task_id="r1", *, acks_late=False, channel=1, **headers):
        self.id = task_id
        self.message = SimpleNamespace(channel=channel)
        self.request_dict = {"cyme_due": 1.0, **headers}
        self.task = type("Task", (), {"acks_late": acks_late})
        self.time_start = None
        self.acknowledged = False
        self._on_ack = self

    def revoked(self):
        return False

    def reject(self, requeue=False):
        self.acknowledged = True

    def cancel(self, pool):
        pass

    def on_failure(self, exc_info):
        pass

    def acknowledge(self):
        self._on_ack.acknowledged = True


@pytest.fixture
def request_class(monkeypatch):
    fresh = type("Request", (Request,), {})
    for module in (request, scheduled_runs):
        monkeypatch.setattr(module, "Request", fresh)
    install(scheduled_runs)
    yield fresh
    state.reserved_requests.clear()
    state.requests.clear()


def runs(request):
    """Ask as Celery does for a task that can expire: on receipt, and before it runs."""
    if request.revoked():
        return False
    state.task_reserved(request)
    return not request.revoked()


def test_a_run_that_was_only_received_runs_when_it_is_delivered_again(request_class):
    waiting = request_class()
    assert not waiting.revoked()
    state.task_reserved(waiting)
    assert runs(request_class(channel=2))


def test_a_failed_run_runs_when_it_is_sent_again_but_not_when_it_is_redelivered(request_class):
    first = request_class(cyme_sent_at=1.0)
    assert runs(first)
    assert not runs(request_class(cyme_sent_at=2.0)), "it was sent twice"
    first.on_failure(None)
    assert not runs(request_class(cyme_sent_at=1.0))
    assert runs(request_class(cyme_sent_at=3.0))
    assert not runs(request_class(cyme_sent_at=3.0))


def test_a_run_that_comes_again_is_acknowledged_and_does_not_run(request_class):
    first, again = request_class(), request_class()
    assert runs(first)
    assert not runs(again)
    assert again.acknowledged
    assert runs(request_class("r2"))


@pytest.mark.parametrize("goes_on", [True, False])
def test_a_run_that_comes_again_is_not_returned_by_a_worker_that_stops(request_class, goes_on):
    first, again = request_class(), request_class()
    state.task_reserved(first)
    assert runs(first)
    if not goes_on:
        state.task_ready(first)
    state.task_reserved(again)
    assert not runs(again)
    assert set(state.reserved_requests) == ({first} if goes_on else set())
    assert state.requests == ({first.id: first} if goes_on else {})
    state.task_ready(first)


def test_a_run_that_goes_on_acknowledges_the_message_that_came_again_at_its_end(request_class):
    first, again = (request_class(acks_late=True, channel=number) for number in (1, 2))
    assert runs(first)
    first.time_start = 1.0
    assert not runs(again)
    assert not again.acknowledged
    first.acknowledge()
    assert again.acknowledged


def test_a_run_that_was_sent_twice_acknowledges_both_messages(request_class):
    first, again = request_class(acks_late=True), request_class(acks_late=True)
    assert runs(first)
    first.time_start = 1.0
    assert not runs(again)
    assert again.acknowledged
    assert not first.acknowledged
    first.acknowledge()
    assert first.acknowledged


@pytest.mark.parametrize(
    "give_up", [lambda one: one.reject(requeue=True), lambda one: one.cancel(None)]
)
def test_a_run_that_was_given_up_runs_again(request_class, give_up):
    first = request_class()
    assert runs(first)
    give_up(first)
    assert runs(request_class())


def test_retries_and_other_tasks_run_as_ever(request_class):
    assert runs(request_class())
    assert runs(request_class(retries=1))
    other = request_class()
    del other.request_dict["cyme_due"]
    assert runs(other)


def test_only_the_oldest_run_is_forgotten(request_class, monkeypatch):
    monkeypatch.setattr(scheduled_runs, "BEGUN_MAX", 2)
    assert all(runs(request_class(uuid)) for uuid in "abc")
    assert [runs(request_class(uuid)) for uuid in "cba"] == [False, False, True]


def test_a_run_is_no_repeat_of_itself(request_class):
    assert runs(request := request_class())
    assert not request.revoked()


@pytest.mark.parametrize("has_ended", [False, True])
def test_a_redelivery_is_acknowledged_at_once_unless_its_run_is_under_way(request_class, has_ended):
    first, again = (request_class(acks_late=True, channel=number) for number in (1, 2))
    assert runs(first)
    if has_ended:
        first.time_start, first.acknowledged = 1.0, True
    assert (runs(again), again.acknowledged) == (False, True)
