"""A diagnosis names what was dropped, and draws no conclusion from it."""

import pytest

from cyme.values import replace
from cyme.watching.diagnosis.rules.diagnose import diagnose
from cyme.watching.diagnosis.rules.findings import Cause, Diagnosis, Finding
from cyme.watching.diagnosis.rules.open_findings import OpenFindings
from cyme.watching.history.missing_periods import Reason, Span
from tests.rules.diagnosis.builders import NOW, facts, worker
from tests.rules.diagnosis.shop import Shop
from tests.rules.diagnosis.test_open_workflows import STUCK, part, reason, unlock


def test_a_batch_whose_events_are_dropped_is_a_doubt_and_later_a_note():
    shop = Shop(workers=2).flow("mail", 2, 0.5).run(60)
    shop.send("mail", 0.5, 500)
    shop.drops = lambda _task: True
    during = shop.run(150).looks[-1]
    shop.drops = None
    after = shop.run(100).looks[-1]

    period = "from 13:47:39 to 13:50:10 UTC"
    assert (shop.story(), during.is_whole, during.ruled_out) == ([""], False, ())
    assert any(period in each for each in during.unknown)
    assert f"but Cyme dropped task events {period}" in after.verdict(has_muted=False)


def test_failures_are_no_standstill_if_the_successes_between_them_were_dropped():
    shop = Shop(workers=2).flow("mail", 2, 0.5).flow("pdf", 0.2, 0.5, end="failed")
    shop.drops = lambda task: task.end != "failed"
    shop.run(120).flows.clear()
    assert shop.run(120).story() == [""]


def test_a_finding_from_before_the_drop_closes_only_after_it():
    known, book = facts(worker(), depth=0), OpenFindings()
    stalled = Finding(cause=Cause.WORKFLOW_STALLED, reason=STUCK)
    book.after(Diagnosis(findings=(stalled,)), known, None)
    assert book.after(Diagnosis(), replace(known, dropped_at=NOW), None).stuck
    assert not book.after(Diagnosis(), replace(known, dropped_at=NOW - 100), None).stuck


def test_dropped_rows_are_only_a_note():
    known = facts(worker(), depth=0, dropped=(Span(NOW - 9, NOW, Reason.ROWS_DROPPED),))
    assert "but Cyme dropped rows" in diagnose(known).verdict(has_muted=False)


def test_a_chord_is_not_stuck_if_its_callback_may_have_run_unseen():
    tasks = part("a", ago_s=300), part("b", ago_s=300), unlock(200)
    assert reason(*tasks, known=facts(worker(), depth=0, dropped_at=NOW - 400)) == STUCK
    assert reason(*tasks, known=facts(worker(), depth=0, dropped_at=NOW - 150)) == ""


@pytest.mark.parametrize(
    ("why", "queues", "is_whole"),
    [
        (Reason.EVENTS_DELAYED, {"other"}, True),
        (Reason.EVENTS_LOST, {"other", "orders"}, False),
        (Reason.EVENTS_LOST, set(), False),
        (Reason.EVENTS_DROPPED, {"other"}, False),
    ],
)
def test_the_missing_events_of_a_worker_concern_only_its_queues(why, queues, is_whole):
    gap = {"dropped": (Span(NOW - 9, NOW, why),), "dropped_at": NOW, "lacking_queues": queues}
    assert diagnose(facts(worker(), depth=0, **gap)).is_whole is is_whole
