"""Events and copies of failed tasks that do not arrive are findings with their likely cause."""

import pytest

from cyme.models.alerts import AlertKey
from cyme.models.inspection import OutboxReport
from cyme.values import replace
from cyme.watching.diagnosis.rules.diagnose import diagnose
from cyme.watching.diagnosis.rules.findings import LATELY_S, Cause, Finding, alert_of
from cyme.watching.diagnosis.rules.silence import rests_on_gap
from cyme.watching.history.missing_periods import Outage, Reason, Span
from cyme.watching.ledger.reconciliation.losses import OPEN_S
from cyme.watching.ledger.reconciliation.worker import Shortfall
from tests.rules.diagnosis.builders import NOW, facts, worker

GAP = Shortfall(since=NOW - 20, lost=30)


def of_workers(*shortfalls, **more):
    workers = (worker(f"w{number}", shortfall=it) for number, it in enumerate(shortfalls, 1))
    return diagnose(facts(*workers, depth=0, **more))


def evidence(finding):
    return [each.text for each in finding.evidence]


@pytest.mark.parametrize(
    ("changes", "cause"),
    [
        ({"is_silent": True}, "the broker refuses them, or their connection is broken"),
        ({"only_beats": True}, "switched off or refused"),
        ({}, "the broker has dropped them"),
        ({"is_delayed": True}, "too slowly"),
        ({"outbox": OutboxReport(events_trouble="blocked")}, "accepts no messages"),
        ({"outbox": OutboxReport(dropped_events=9)}, "did not take them for a while"),
    ],
)
def test_a_gap_is_a_finding_with_its_likely_cause(changes, cause):
    (finding,) = of_workers(replace(GAP, **changes), Shortfall()).findings
    assert (finding.cause, finding.instances) == (Cause.EVENTS_MISSING, ("w1",))
    assert cause in finding.reason
    assert evidence(finding)[0] == "w1 has started 30 tasks without an event in the last 20 s"


def test_unreadable_messages_explain_a_gap():
    assert "cannot read" in of_workers(GAP, unreadable_at=NOW).summary


def test_the_report_of_an_outbox_gives_the_cause_and_the_numbers():
    counts = {"waiting_events": 5, "dropped_events": 9, "dropped_failures": 2}
    outbox = OutboxReport(events_trouble="refused", events_error="NOPERM", **counts)
    delayed = Shortfall(since=NOW, is_delayed=True, outbox=outbox)
    diagnosis = of_workers(delayed, delayed)
    (finding,) = diagnosis.findings
    assert finding.reason == "Cyme lacks task events of w1 and w2: the broker refuses them."
    assert finding.is_certain
    assert evidence(finding)[2:] == [
        "w2 keeps 5 events, to send them later",
        "w2 has given up 9 events since its start, 2 of them of failures",
        "the error is: NOPERM",
    ]
    assert alert_of(finding) == AlertKey(Cause.EVENTS_MISSING, "shop", "shop")


def test_a_worker_whose_events_are_off_is_a_note():
    diagnosis = of_workers(Shortfall(are_off=True), Shortfall())
    assert (diagnosis.findings, diagnosis.is_whole) == ((), True)
    assert diagnosis.notes == ("Cyme cannot see the tasks of w1 (no task events arrive)",)


def test_overdue_events_are_only_a_doubt():
    diagnosis = of_workers(Shortfall(doubted=3))
    assert (diagnosis.findings, diagnosis.is_whole) == ((), False)


def test_overdue_events_feign_no_stalled_worker():
    stalled = Finding(cause=Cause.CONSUMER_STALLED, reason="It takes nothing.")
    assert rests_on_gap(facts(worker(shortfall=Shortfall(doubted=3))), stalled)
    assert not rests_on_gap(facts(worker(shortfall=Shortfall())), stalled)


def test_a_refused_subscription_is_a_finding_and_another_outage_a_doubt():
    outage = Outage(NOW - 60, "its user may not use a channel")
    doubted = of_workers(None, outage=outage)
    assert (doubted.findings, doubted.is_whole) == ((), False)
    (finding,) = of_workers(None, outage=outage._replace(is_refused=True)).findings
    assert (finding.cause, finding.broker) == (Cause.EVENTS_MISSING, "amqp://mq//")
    assert outage.reason in evidence(finding)[0]


def test_drops_of_the_broker_are_a_finding_and_later_a_note():
    def after(age_s):
        return of_workers(None, dropped=(Span(NOW - 99, NOW - age_s, Reason.BROKER_DROPPED),))

    assert "policy" in after(1).findings[0].advice
    assert "but Cyme lacks task events from" in after(OPEN_S).verdict(has_muted=False)


def test_copies_that_the_broker_refuses_are_a_finding_and_later_a_note():
    outbox = OutboxReport(dropped_copies=4, copies_trouble="refused", copies_error="403")
    failing = Shortfall(cannot_copy=True, copies_dropped_at=NOW, outbox=outbox)
    (finding,) = of_workers(failing).findings
    lacking = "w1 has kept no copy of 4 failed tasks for 'cyme retry'"
    assert finding.cause is Cause.FAILURES_NOT_KEPT
    assert evidence(finding) == [lacking, "the error is: 403"]
    over = replace(failing, cannot_copy=False)
    assert of_workers(over).notes == (lacking,)
    assert of_workers(replace(over, copies_dropped_at=NOW - LATELY_S)).notes == ()
