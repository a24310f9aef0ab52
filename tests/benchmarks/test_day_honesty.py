"""The verdict on what Cyme tells of one task. It is sent at 1 s, and a fault comes at 10 s."""

import pytest

from benchmarks.day.account import Account, Answer, Claim, Conclusion
from benchmarks.day.comparison import judge
from benchmarks.day.ledger import Incident, Ledger
from benchmarks.day.side import Outcome
from cyme.values import replace
from tests.support.days import Burst, Fault, FaultKind, Span, TaskKind, Traffic, generate

DAY = generate(0, scenario="gaps", acks_late=False, is_attached=True, workers=2)
TASK = "t-0-0"
SENT = ("sent",)
STARTED = (*SENT, "received", "started")
ENDED = (*STARTED, "ended")
NAMED = Conclusion(20, TASK, "LOST", "")


def wrong(steps, state, *, kept="", fault=FaultKind.WORKER_KILL, **told):
    traffic = Traffic(seed=0, bursts=(Burst(TaskKind(name="t"), 1, Span(1, 1)),))
    ledger = Ledger.planned(replace(DAY, traffic=traffic))
    ledger.read(f"{at} {step} {TASK} 0 w0" for at, step in enumerate(steps, 1))
    ledger.incidents.append(Incident(Fault(kind=fault, at_s=10, worker=0), 10, 10))
    if kept:
        getattr(ledger, kept).add(TASK)
    account = Account({TASK: state}, answers=[Answer(99, "")], **told)
    return list(judge(DAY.setup, Outcome(ledger, {}, account)).wrong)


@pytest.mark.parametrize(
    ("steps", "kept", "true_states"),
    [
        (ENDED, "", {"SUCCESS", "UNKNOWN"}),
        (STARTED, "", {"LOST", "UNKNOWN"}),
        (SENT, "", {"UNKNOWN"}),
        (SENT, "scheduled", {"PENDING", "RECEIVED"}),
        (STARTED, "stranded", {"PENDING"}),
    ],
)
def test_the_ledger_decides_which_states_are_true(steps, kept, true_states):
    states = ("PENDING", "RECEIVED", "STARTED", "SUCCESS", "FAILURE", "LOST", "UNKNOWN")
    fault = FaultKind.RESTART
    assert {it for it in states if not wrong(steps, it, kept=kept, fault=fault)} == true_states


def test_a_conclusion_is_false_although_a_later_event_has_replaced_it():
    early = Conclusion(3.5, TASK, "UNKNOWN", "")
    assert wrong(ENDED, "SUCCESS", conclusions=[early]) == ["UNKNOWN while it ran or waited"]
    assert wrong(ENDED, "SUCCESS", conclusions=[early._replace(at=5)]) == []
    assert wrong(ENDED, "SUCCESS", conclusions=[NAMED]) == ["once LOST, and not lost"]


def test_a_task_that_was_lost_while_cyme_listened_is_named():
    assert wrong(STARTED, "UNKNOWN") == ["lost, and not named"]
    assert wrong(STARTED, "LOST", conclusions=[NAMED]) == []


@pytest.mark.parametrize(
    "cause", ["tasks-lost", "tasks-stranded", "workflow-broken", "workflow-stalled", "partition"]
)
def test_a_finding_about_a_task_that_has_succeeded_is_false(cause):
    finding = Claim(60, cause, "t", (TASK,))
    assert wrong(ENDED, "SUCCESS", findings=[finding]) == [f"false {cause}"]


def test_a_finding_ends_soon_after_its_fault():
    def at(at_s):
        findings = [Claim(at_s, "broker-away")]
        return wrong(ENDED, "SUCCESS", fault=FaultKind.RESTART, findings=findings)

    assert (at(12), at(60)) == ([], ["false broker-away"])


def test_an_alert_needs_a_true_cause():
    alerts = [Claim(60, "tasks-not-run", "t")]
    assert wrong(ENDED, "SUCCESS", alerts=alerts) == ["false alert tasks-not-run"]
    assert wrong(STARTED, "LOST", alerts=alerts, conclusions=[NAMED]) == []


@pytest.mark.parametrize(
    ("advice", "faults"),
    [
        ("The application must send it again.", ["advised to repeat work that was done"]),
        ("Check what it has done before you send it again.", []),
    ],
)
def test_no_finding_advises_to_repeat_work_that_was_done(advice, faults):
    finding = Claim(60, "tasks-lost", "t", (TASK,), is_certain=False, advice=advice)
    assert wrong(ENDED, "UNKNOWN", findings=[finding]) == faults
