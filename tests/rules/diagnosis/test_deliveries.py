"""The diagnosis follows a task through its deliveries."""

from uuid import uuid4

import pytest

from cyme.models.task_events import WorkerEvent
from cyme.watching.diagnosis.rules.doubled_runs import succeeded_again
from cyme.watching.diagnosis.rules.seen import troubled
from tests.rules.diagnosis.builders import worker
from tests.rules.diagnosis.test_deviations import Broker

ID = str(uuid4())
RUN = "received started succeeded"


def play(broker, kinds, uuid=ID, **more):
    for kind in kinds.split():
        broker.add_event(kind, uuid, **{"after_s": 1.0, "queue": "orders"} | more)
    return broker


def reason(broker, failures=0):
    ledger, now = broker.ledger, broker.now
    return broker.reason(
        workers=[worker(failures=failures)],
        tasks=tuple(troubled(ledger.recents, now)),
        doubled_tasks=tuple(
            succeeded_again(ledger.recents, ledger.workers(now), now, ledger.missed_at)
        ),
    )


@pytest.mark.parametrize(("failures", "text"), [(0, "requeued repeatedly"), (2, "crashes each")])
def test_only_deliveries_that_have_started_count_against_a_task(failures, text):
    assert reason(play(Broker(), "received " * 12 + "started"), failures) == ""
    assert text in reason(play(Broker(), "received started " * 12), failures)


def test_a_task_that_replaces_itself_page_by_page_does_not_loop():
    broker = Broker()
    for page in range(12):
        play(broker, "received started", call=page)
    assert reason(broker) == ""


@pytest.mark.parametrize("second", [{}, {"on": "w2", "queue": "mails"}, {"on": "w2", "after_s": 9}])
def test_an_id_that_succeeds_twice_is_a_finding(second):
    broker = play(play(Broker(), RUN), RUN, **second).run(".")
    assert reason(broker).startswith("1 task of mail succeeded twice")


def resent(broker):
    broker.ledger.recents.set_resent(ID, broker.now)
    return play(broker, RUN)


def restarted(broker):
    broker.ledger.take(WorkerEvent("w1@b1", broker.now, True, is_start=True), broker.now + 0.5)
    return play(broker, RUN)


def reconnected_unheard(broker):
    broker.ledger.note_connection(broker.now + 0.5)
    return play(broker, RUN)


MEANT = {
    "its worker has reconnected before the branch did": reconnected_unheard,
    "an operator has sent it again": resent,
    "its worker was killed before it acknowledged": restarted,
    "the application has sent it again": lambda it: play(it, f"sent {RUN}"),
    "the application derives its ids": lambda it: play(it, f"{RUN} {RUN}", "sync-42"),
    "another task has its id": lambda it: play(it, RUN, name="report"),
    "it has asked for a retry and returned": lambda it: play(it, RUN, retries=1),
    "it is a broadcast": lambda it: play(it, RUN, on="w2"),
}


@pytest.mark.parametrize("name", MEANT)
def test_a_second_success_may_be_no_fault(name):
    assert reason(MEANT[name](play(Broker(), RUN)).run(".")) == ""


@pytest.mark.parametrize("has_reconnected", [False, True])
def test_a_wait_for_a_limit_does_not_hide_the_worker_of_the_first_run(has_reconnected):
    broker = play(Broker(), RUN)
    play(broker, f"received parked {RUN}", on="w2", after_s=9)
    if has_reconnected:
        broker.ledger.take(WorkerEvent("w1@b1", broker.now, True, is_start=True), broker.now)
    broker.run(".")
    assert ("succeeded twice" in reason(broker)) != has_reconnected
