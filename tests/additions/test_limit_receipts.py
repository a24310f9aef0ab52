"""Other monitors get one receipt of a limited task, however often it has waited."""

from celery.worker import state

from tests.additions import test_limiter
from tests.additions.test_limiter import ONE

shop = test_limiter.shop


def receipts_of(worker, uuid):
    """Return whether other monitors see each receipt of a task, and its mark for Cyme."""
    events = (each for each in worker.events.of("task-received") if each["uuid"] == uuid)
    return [("cyme_type" not in each, each.get("cyme_receipt")) for each in events]


def test_other_monitors_learn_of_a_task_once_when_it_starts(shop, worker):
    worker.points.identity = "of an outbox"
    shop.receive("abc")
    assert receipts_of(worker, "b") == [(False, None)]
    shop.finish()
    assert receipts_of(worker, "b") == [(False, None), (False, "repeated"), (True, "copied")]
    shop.finish()
    assert receipts_of(worker, "a") == receipts_of(worker, "c") == [(False, None), (True, "copied")]


def test_a_task_that_was_shown_before_its_limit_began_is_not_shown_again(shop, worker):
    worker.points.identity = "of an outbox"
    shop.receive("a")
    shop.limits.replace([])
    worker.receive("b")
    shop.limits.replace([ONE])
    shop.settle()
    shop.finish()
    assert (shop.places(), receipts_of(worker, "b")) == (
        ("b", ""),
        [(True, None), (False, "repeated")],
    )


def test_a_countdown_is_shown_at_once_and_a_revoked_task_when_it_is_discarded(shop, worker):
    worker.points.identity = "of an outbox"
    worker.receive("a", countdown=60)
    worker.receive("b")
    state.revoked.add("b")
    shop.settle()
    assert receipts_of(worker, "a") == [(True, None)]
    assert receipts_of(worker, "b") == [(False, None), (True, "copied")]


def test_a_receipt_that_cannot_be_hidden_gets_no_copy(shop, worker):
    worker.points.identity = ""
    shop.receive("a")
    assert receipts_of(worker, "a") == [(True, None)]


def test_a_receipt_that_still_waits_in_the_outbox_gets_no_copy(shop, worker):
    worker.points.identity = "of an outbox"
    worker.events.cyme_timing.reveal = lambda *event: event == ("task-received", "a")
    shop.receive("a")
    assert len(receipts_of(worker, "a")) == 1
