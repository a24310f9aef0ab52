"""The history of an app's pauses keeps the latest change of each queue, within its room."""

import pytest

from cyme.store.pauses import QueuePause, Taking
from cyme.watching.watch import stored_pauses as module
from cyme.watching.watch.stored_pauses import StoredPauses
from tests.controller.house import OPERATOR


@pytest.fixture
def history(house):
    house.declare("a", "b", "c", "d")
    return StoredPauses(house.service.context)


def take_over(history, queue, at, *, is_paused=True, **more):
    pause = QueuePause(queue=queue, is_paused=is_paused, at=at, **more)
    history.take_over("shop", pause, caller=OPERATOR)


def paused(house):
    return house.records.app("shop").paused_queues


def test_an_earlier_resume_of_another_branch_does_not_end_a_pause(house, history):
    take_over(history, "a", 20)
    take_over(history, "a", 10, is_paused=False)
    assert paused(house) == ("a",)
    take_over(history, "a", 30, is_paused=False)
    assert paused(house) == ()


def test_a_pause_that_the_history_lacks_yet_is_not_overwritten(house, history):
    house.operator.queues.pause("shop", "a")
    take_over(history, "a", 10, is_paused=False)
    assert paused(house) == ("a",)


def test_a_pause_beyond_the_limit_is_not_taken_over(house, history, monkeypatch):
    monkeypatch.setattr(module, "QUEUES_PAUSED_MAX", 1)
    take_over(history, "a", 10)
    take_over(history, "b", 20)
    assert (paused(house), list(history.current("shop"))) == (("a",), ["a"])


@pytest.fixture
def room_for_one_resume(monkeypatch):
    monkeypatch.setattr(module, "STORED_PAUSES_MAX", module.QUEUES_PAUSED_MAX + 1)


@pytest.mark.usefixtures("room_for_one_resume")
def test_only_the_oldest_resumes_that_no_worker_waits_for_are_forgotten(house, history):
    take_over(history, "owed", 10, is_paused=False, taken={"a@h": Taking(pid=1, at=1)})
    take_over(history, "old", 20, is_paused=False)
    take_over(history, "new", 30, is_paused=False)
    take_over(history, "b", 40)
    house.operator.queues.pause("shop", "a")
    assert history.current("shop").keys() == {"owed", "new", "a", "b"}


@pytest.mark.usefixtures("room_for_one_resume")
def test_the_queue_of_an_old_resume_can_be_paused_again(house, history):
    take_over(history, "a", 10, is_paused=False)
    take_over(history, "b", 20, is_paused=False)
    house.operator.queues.pause("shop", "a")
    assert history.current("shop")["a"].is_paused
