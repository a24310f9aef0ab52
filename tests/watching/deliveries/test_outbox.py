import logging

import gevent
import pytest

from cyme.watching.deliveries import outbox
from cyme.watching.deliveries.http_sender import NotTaken
from cyme.watching.deliveries.outbox import DeliveryQueue
from tests.waiting import eventually, replace_own_sleep

REFUSED = NotTaken("it answers 404", is_final=True)
FAILED = NotTaken("it answers 500")


class Target:
    """Answers as a test says, and keeps what it was sent."""

    name = "http://target"

    def __init__(self):
        self.answers = []
        self.seen = []

    def send(self, body, *, delivery):
        self.seen.append((delivery, body))
        answer = self.answers.pop(0) if self.answers else None
        if isinstance(answer, Exception):
            raise answer
        if answer is not None:
            gevent.sleep(answer)


@pytest.fixture
def target():
    return Target()


@pytest.fixture
def pauses(monkeypatch):
    monkeypatch.setattr(outbox, "PAUSE_S_FIRST", 0.001)
    monkeypatch.setattr(outbox, "PAUSE_S_MAX", 0.004)


@pytest.fixture
def box(target, pauses):
    box = DeliveryQueue(target)
    box.start()
    yield box
    box.stop(0.0)


def test_what_failed_is_tried_again_under_the_same_name_before_anything_else(box, target, caplog):
    target.answers = [FAILED, FAILED, FAILED]
    box.put("a", b"1")
    box.put("b", b"2")
    eventually(lambda: box.delivered == 2)
    assert target.seen == [("a", b"1")] * 4 + [("b", b"2")]
    assert caplog.text.count("it answers 500") == 1


def test_what_is_refused_or_failed_too_often_is_dropped_and_reported(
    box, target, caplog, monkeypatch
):
    monkeypatch.setattr(outbox, "ATTEMPTS_MAX", 3)
    target.answers = [REFUSED, *[FAILED] * 3]
    for name in "abc":
        box.put(name, b"")
    eventually(lambda: box.delivered == 1)
    assert [delivery for delivery, _ in target.seen] == ["a", "b", "b", "b", "c"]
    assert box.dropped == 2
    assert "http://target were dropped (it answers 404), 1 times" in caplog.text
    assert "http://target were dropped (it answers 500), 2 times" in caplog.text


def test_a_target_that_takes_nothing_does_not_fill_the_log(box, target, caplog):
    target.answers = [REFUSED] * 100
    for name in range(100):
        box.put(str(name), b"")
    eventually(lambda: box.dropped == 100)
    assert caplog.text.count("were dropped") == 7
    assert "64 times since the start" in caplog.text


def test_only_so_much_waits_and_the_oldest_that_is_not_under_way_makes_room(
    box, target, monkeypatch
):
    monkeypatch.setattr(outbox, "WAITING_MAX", 3)
    target.answers = [0.05]
    for name in "abcde":
        box.put(name, b"")
    assert box.dropped == 2
    eventually(lambda: box.delivered == 3)
    assert [delivery for delivery, _ in target.seen] == ["a", "d", "e"]


def test_a_target_that_never_answers_holds_nothing_up_for_ever(box, target, monkeypatch):
    monkeypatch.setattr(outbox, "ATTEMPT_S_MAX", 0.05)
    target.answers = [60.0]
    box.put("a", b"")
    eventually(lambda: box.delivered == 1)
    assert len(target.seen) == 2


def test_a_bug_in_one_delivery_does_not_keep_the_others(box, target, caplog):
    target.answers = [ValueError("a bug")]
    box.put("a", b"")
    box.put("b", b"")
    eventually(lambda: box.delivered == 1)
    assert "delivering alerts for http://target failed" in caplog.text


def test_the_end_waits_a_while_for_what_is_under_way(target, pauses, caplog):
    box = DeliveryQueue(target)
    target.answers = [0.05]
    box.start()
    box.put("a", b"")
    box.stop(5.0)
    assert box.delivered == 1
    target.answers = [60.0]
    box.start()
    box.put("b", b"")
    with caplog.at_level(logging.WARNING):
        box.stop(0.05)
    box.stop(0.05)
    assert "1 alerts for http://target were not delivered" in caplog.text


def test_pauses_grow_and_differ_by_chance(target, monkeypatch):
    slept = []
    replace_own_sleep(monkeypatch, slept.append)
    target.answers = [FAILED] * 11
    chances = iter([0.0, 1.0] * 10)
    monkeypatch.setattr(outbox.random, "random", lambda: next(chances))
    box = DeliveryQueue(target)
    box.put("a", b"")
    box._deliver_all()
    assert slept == [1, 1, 4, 4, 16, 16, 64, 64, 256, 150, 300]


def test_retry_after_counts_up_to_a_limit(target, monkeypatch):
    slept = []
    replace_own_sleep(monkeypatch, slept.append)
    target.answers = [NotTaken("it answers 429", retry_after_s=each) for each in (40.0, 1e9)]
    box = DeliveryQueue(target, keeps_order=False)
    box.put("a", b"")
    box._deliver_all()
    assert slept == [40.0, outbox.RETRY_AFTER_S_MAX]


def test_without_order_a_request_that_fails_holds_up_no_other(target, pauses):
    target.answers = [FAILED, None, FAILED, None]
    box = DeliveryQueue(target, keeps_order=False)
    box.put("a", b"")
    box.put("b", b"")
    box._deliver_all()
    assert [delivery for delivery, _ in target.seen] == ["a", "b", "a", "a"]
    assert (box.delivered, box.dropped) == (2, 0)


def test_without_order_only_a_new_request_ends_the_pause_of_an_old_one(target, monkeypatch):
    slept = []

    def sleep(seconds):
        slept.append(seconds)
        if len(slept) == 2:
            box.put("new", b"")

    monkeypatch.setattr(outbox, "PAUSE_S_FIRST", 3600.0)
    replace_own_sleep(monkeypatch, sleep)
    target.answers = [FAILED]
    box = DeliveryQueue(target, keeps_order=False)
    box.put("old", b"")
    box._deliver_all()
    assert [delivery for delivery, _ in target.seen] == ["old", "new", "old"]
    assert len(slept) == 2
