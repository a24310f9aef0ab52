"""Deaths, losses, errors that retries cure, and tasks without events."""

from itertools import permutations

import pytest

from cyme.models.catalogue import NamedAlert
from cyme.models.task_events import TaskEvent, TaskEventKind
from cyme.values import replace
from cyme.watching.attempts.seen_task import SeenTask
from cyme.watching.attempts.states import WhyUnknown
from cyme.watching.diagnosis.rules.findings import LATELY_S, Cause, alert_of
from cyme.watching.diagnosis.rules.inputs import LeftTask
from cyme.watching.ledger.outcomes import CASUALTIES_MAX, RETURN_S
from cyme.watching.ledger.task_stats import TaskLedger
from tests.rules.diagnosis.builders import worker
from tests.rules.diagnosis.test_deviations import GROWS, Broker

SEGFAULT = "WorkerLostError('Worker exited prematurely: signal 11 (SIGSEGV) Job: 5.')"
CRASHED = [worker(failures=1)]


def ended(broker, kind, after_s=0.0, **more):
    uuid = broker.add_event("received", queue="orders", after_s=after_s)
    broker.add_event("started", uuid, after_s=0.0)
    return broker.add_event(kind, uuid, after_s=0.0, **more)


def dying(deaths, every_s):
    broker = Broker().run("." * 20)
    for _ in range(deaths):
        ended(broker.run("..."), "failed", every_s, exception=SEGFAULT)
    return broker


def with_cures(broker, times, exception="DoesNotExist()"):
    for _ in range(times):
        uuid = ended(broker.run("."), "retried", 1.0, exception=exception)
        broker.add_event("received", uuid, retries=1)
        broker.add_event("started", uuid)
        broker.add_event("succeeded", uuid, runtime_s=0.2)
    return broker


def test_repeated_deaths_are_a_finding_although_most_tasks_succeed():
    broker = dying(3, every_s=5.0)
    [found] = broker.findings()
    assert found.reason == "mail keeps dying with the process that runs it: signal 11 (SIGSEGV)."
    assert found.evidence[0].text == "3 tasks of mail died in the last 11 s, and 6 succeeded"
    assert found.may_pass
    assert broker.mail.died == 3
    broker.now += LATELY_S
    assert not broker.findings()


def test_deaths_that_go_on_raise_the_alert_of_failing_tasks():
    [found] = dying(3, every_s=40.0).findings()
    assert alert_of(found).kind == Cause.TASKS_FAILING
    assert not found.may_pass


def test_one_signal_to_a_whole_pool_is_a_note_until_its_tasks_run_again():
    broker = Broker().run("." * 20)
    uuids = [ended(broker, "failed", exception=SEGFAULT) for _ in range(4)]
    found = broker.run(".").diagnosis()
    assert found.notes == ("4 tasks of mail died in the pool (signal 11 (SIGSEGV))",)
    assert not found.findings
    for uuid in uuids:
        broker.add_event("received", uuid)
    assert not broker.diagnosis().notes


def test_a_task_that_only_dies_has_one_finding():
    broker = Broker().run("." * 200)
    for _ in range(12):
        ended(broker, "failed", 10.0, exception=SEGFAULT)
    assert [each.cause for each in broker.findings()] == [Cause.TASKS_FAILING]


def test_a_loss_is_a_finding_once_the_task_has_had_time_to_return():
    broker = Broker().run("." * 20)
    uuid = ended(broker, "lost")
    assert not broker.findings(workers=CRASHED)
    [found] = broker.run("." * 5, after_s=RETURN_S).findings(workers=CRASHED)
    assert found.reason == "1 task of mail is lost with w1."
    assert found.command == "cyme get tasks --state LOST --name mail"
    assert found.tasks == (uuid,)
    assert alert_of(found).kind == NamedAlert.TASKS_NOT_RUN
    assert broker.mail.died == 0
    assert broker.ledger.outcomes.lost_since(0.0) == ["w1@b1"]


def test_a_task_that_may_have_ended_before_its_worker_gets_no_advice_to_send_it():
    broker = Broker().run("." * 20)
    ended(broker, "unknown", exception=WhyUnknown.DIED)
    [found] = broker.run(".", after_s=RETURN_S).findings(workers=CRASHED)
    assert (found.reason, found.is_certain) == ("1 task of mail may be lost with w1.", False)
    assert found.command == "cyme get tasks --state UNKNOWN --name mail"
    assert "must send" not in found.advice


@pytest.mark.parametrize("why", [WhyUnknown.UNHEARD, WhyUnknown.IGNORED, WhyUnknown.SILENT])
def test_many_silent_ends_of_one_name_are_a_finding_without_an_alert(why):
    broker = Broker()
    for _ in range(5):
        assert not broker.findings()
        ended(broker.run("."), "unknown", exception=why)
    found = [(each.reason, alert_of(each)) for each in broker.run(".").findings()]
    reason = "Cyme cannot tell how tasks of mail end: 5 tasks ended without an event."
    assert found == ([(reason, None)] if why is WhyUnknown.SILENT else [])
    broker.now += LATELY_S
    assert not broker.findings()


def test_a_loss_by_an_ordered_restart_is_no_finding_unless_the_app_is_only_watched():
    broker = Broker().run("." * 20)
    ended(broker, "lost")
    assert not broker.run(".", after_s=RETURN_S).findings()
    [found] = broker.findings(watched_apps=frozenset({"shop"}))
    assert (found.cause, found.is_certain) == (Cause.TASKS_LOST, False)


@pytest.mark.parametrize("has_returned", [True, False])
def test_a_task_that_the_broker_still_has_is_not_lost(has_returned):
    broker = Broker().run("." * 20)
    uuid = ended(broker, "lost")
    left = () if has_returned else (LeftTask(uuid=uuid, name="mail", is_unacknowledged=True),)
    if has_returned:
        broker.add_event("received", uuid, on="w2")
    assert not broker.run(".", after_s=RETURN_S).findings(left=left, workers=CRASHED)


def test_a_lost_task_that_succeeds_in_one_batch_of_events_is_lost_no_longer():
    broker = Broker()
    uuid = ended(broker, "lost")
    outcomes = broker.ledger.outcomes
    outcomes.take(broker.ledger.recents.find(uuid), TaskEventKind.LOST, broker.now + 9)
    assert broker.mail.casualties[uuid].at == broker.now
    outcomes.take_successes([SeenTask(uuid, TaskEventKind.SUCCEEDED, name="mail")], broker.now)
    assert not broker.mail.casualties


def test_a_lost_task_that_an_operator_has_sent_anew_is_no_casualty():
    broker = Broker()
    task = broker.ledger.recents.find(ended(broker, "lost"))
    broker.ledger.outcomes.note_sent_anew(SeenTask(task.uuid, task.kind, name="other"))
    assert broker.mail.casualties
    broker.ledger.outcomes.note_sent_anew(task)
    assert not broker.mail.casualties


def test_a_mass_loss_says_that_its_count_is_cut():
    broker = Broker()
    for _ in range(CASUALTIES_MAX + 1):
        ended(broker, "lost")
    broker.run(".", after_s=RETURN_S)
    assert (
        broker.reason(workers=CRASHED)
        == f"{CASUALTIES_MAX} tasks or more of mail are lost with w1."
    )


def test_a_new_share_of_cured_errors_is_a_finding_only_while_its_queue_falls_behind():
    broker = with_cures(Broker().run("." * 200, after_s=1.0), 60)
    said = "50% of the tasks of mail succeed only at a retry, up from 0%: DoesNotExist()"
    assert broker.diagnosis().notes == (said,)
    assert not broker.findings()
    assert f"{said}." in broker.reason(**GROWS)
    assert broker.mail.cured == 60


def test_retries_that_are_usual_or_only_wait_are_no_note():
    assert not with_cures(Broker(), 200).diagnosis().notes
    waiting = with_cures(Broker().run("F" + "." * 200, after_s=1.0), 60, exception="None")
    assert not waiting.diagnosis().notes
    assert waiting.mail.cured == 0


def test_a_cured_task_counts_once_in_any_order_of_its_events():
    kinds = "received", "started", "retried", "received", "started", "succeeded"
    events = [
        TaskEvent(
            TaskEventKind(kind), "t", "w1@b1", at, "mail",
            exception="OSError()" if kind == "retried" else "",
            retries=at // 3 if kind == "received" else None,
        )
        for at, kind in enumerate(kinds)
    ]  # fmt: skip
    for order in permutations(events):
        ledger = TaskLedger()
        for event in (*order, *order):
            ledger.take(event, 9.0)
        assert ledger.outcomes.by_name["mail"].cured == 1


def test_all_is_not_well_once_a_worker_has_taken_tasks_without_events():
    idle = worker()
    taking = replace(idle, answer=replace(idle.answer, eventless={"index": 40, "mail": 3}))
    found = Broker().run("...").diagnosis(workers=[taking])
    assert [each.is_unknown for each in found.reservations(has_muted=False)] == [True]
    verdict = found.verdict(has_muted=False)
    assert verdict.startswith("Nothing is stuck, but Cyme cannot see how 40 tasks of index ended")
