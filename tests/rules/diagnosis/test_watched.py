"""Findings about the workers of ``cyme watch``."""

import pytest

from cyme.features.diagnosis.rules.diagnose import diagnose
from cyme.features.diagnosis.rules.findings import Cause
from cyme.models.broker import RABBITMQ, REDIS
from cyme.models.unmanaged_workers import Presence, UnmanagedWorker
from tests.rules.diagnosis.test_diagnosis import NOW, active, facts, troubled, unrun

UNKNOWN = "NotRegistered('mail')"


def watched(*running, kind=REDIS, more=None, **fields):
    known = {"queues": ("orders",), "shared_queues": ("orders",), "seen_at": NOW}
    known |= {"slots": 1, "busy": len(running), "running": running}
    worker = UnmanagedWorker(
        node="celery@m", broker="", state=Presence.RUNNING, is_watched=True, **known | fields
    )
    return facts(kind=kind, is_watched=True, unmanaged=(worker,), **more or {})


@pytest.mark.parametrize("kind", [RABBITMQ, REDIS])
def test_a_queue_without_a_worker_needs_no_instance(kind):
    (found,) = diagnose(watched(kind=kind, queues=("other",))).findings
    assert (found.cause, found.reason) == (Cause.NO_CONSUMER, "No worker consumes from orders.")
    assert (found.remedy, found.command) == (None, "celery -A APP worker -Q orders")


def test_busy_slots_are_a_finding():
    (found,) = diagnose(watched(active(90.0))).findings
    assert (found.cause, found.tasks) == (Cause.SLOTS_BUSY, ("t1",))
    assert found.evidence[0].text == "celery@m has run mail for 90 s"


@pytest.mark.parametrize(
    ("error", "cause"),
    [(UNKNOWN, Cause.TASK_NOT_REGISTERED), ("DecodeError()", Cause.MESSAGE_REFUSED)],
)
def test_discarded_tasks_are_a_finding(error, cause):
    (found,) = diagnose(watched(more={"not_run": (unrun(error),)})).findings
    assert (found.cause, found.name) == (cause, "mail")


def test_the_log_of_a_watched_worker_is_no_remedy():
    (found,) = diagnose(watched(more={"stranded": (troubled(queue="orders"),)})).findings
    assert (found.cause, found.command) == (Cause.TASKS_STRANDED, "")


WELL = {
    "a slot is free": watched(active(90.0), slots=2),
    "the task has just begun": watched(active(0.1)),
    "the task had just begun when the worker answered": watched(active(90.1), seen_at=NOW - 90),
    "only the oldest tasks are known": watched(active(90.0), slots=20, busy=20),
    "nothing waits": watched(active(90.0), more={"depth": 0}),
    "tasks were discarded long ago": watched(
        failures={"NotRegistered": 3}, more={"not_run": (unrun(UNKNOWN, at_s=3600.0),)}
    ),
}


@pytest.mark.parametrize("name", WELL)
def test_a_watched_worker_is_no_finding(name):
    assert diagnose(WELL[name]).findings == ()
