"""A workflow in which nothing has failed, and whose next step does not come."""

import json

import pytest

from cyme.models.task_events import Follower, TaskEvent, TaskEventKind
from cyme.values import replace
from cyme.watching.attempts.workflows import WorkflowTask
from cyme.watching.diagnosis.rules.diagnose import diagnose
from cyme.watching.diagnosis.rules.inputs import NameFacts, PutOff
from cyme.watching.diagnosis.rules.open_workflows import OpenWorkflows
from cyme.watching.diagnosis.rules.workflows import due_steps
from cyme.watching.ledger.outcomes import NameOutcomes
from cyme.watching.ledger.recent_tasks import RecentTasks
from cyme.worker_protocol.workflows import UNLOCK_TASK
from tests.rules.diagnosis.builders import NOW, facts, unrun, worker

IN_CHORD = json.dumps([["", "", -1, 1, 0], ["g", "", -1, -1, 2], ["cb", "total", 1, -1, 0]])
IN_CHAIN = json.dumps([["", "", -1, -1, 0], ["next", "total", 0, -1, 0]])
STUCK = "A chord is stuck: all its tasks have succeeded, but total does not follow."


def part(uuid, state="SUCCESS", ago_s=60.0, plan=IN_CHORD):
    return WorkflowTask(uuid, "part", state, NOW - ago_s, "shop", plan=plan)


def unlock(ago_s, **more):
    return WorkflowTask("u", UNLOCK_TASK, "RETRY", NOW - ago_s, group="g", **more)


def reason(*tasks, known=None):
    known = known or facts(worker(), depth=0)
    found = diagnose(replace(known, due_steps=tuple(due_steps(tasks, NOW))))
    return " ".join(each.reason for each in found.findings)


@pytest.mark.parametrize(
    ("tasks", "expected"),
    [
        ((part("a"), part("b")), STUCK),
        ((part("a", ago_s=900), part("b", ago_s=900), unlock(1)), STUCK),
        ((part("a"), part("b", "LOST")), "A workflow is stuck: total waits for part, which was"),
        ((part("a", "LOST", plan=IN_CHAIN),), "A workflow is stuck: total waits for part"),
    ],
)
def test_a_step_that_is_overdue_is_a_finding(tasks, expected):
    assert reason(*tasks).startswith(expected)


def test_the_polls_of_a_stuck_chord_are_no_finding_of_their_own():
    names = (NameFacts(name=UNLOCK_TASK, outcomes=NameOutcomes(first_at=NOW - 900)),)
    put_off = {UNLOCK_TASK: PutOff(circling=tuple("uvwxyz"))}
    polling = facts(worker(), depth=0, names=names, put_off=put_off)
    assert "keep retrying" in reason(known=polling)
    assert reason(part("a"), part("b"), unlock(1), known=polling) == STUCK


WELL = {
    "its callback has come": (part("a"), part("b"), WorkflowTask("cb", "total", "STARTED")),
    "a task still runs": (part("a"), part("b", "STARTED"), unlock(1)),
    "a task still waits in its queue": (part("a"), unlock(1)),
    "its last task has just ended": (part("a"), part("b", ago_s=5)),
    "the unlock task waits for its countdown": (part("a"), part("b"), unlock(70)),
    "the unlock task has sent the callback": (part("a"), part("b"), unlock(1, ended_at=NOW)),
    "a task has ended its chain on purpose": (part("a", plan=IN_CHAIN),),
}


@pytest.mark.parametrize("name", WELL)
def test_a_workflow_that_may_go_on_is_no_finding(name):
    assert reason(*WELL[name]) == ""


@pytest.mark.parametrize(
    "known",
    [
        facts(worker(took_s=1.0), queue={"oldest_s": 55.0}),
        facts(worker(is_heard=False), depth=0),
        facts(worker(), depth=0, missed_at=NOW - 30),
    ],
)
def test_a_callback_may_wait_in_a_queue_or_have_run_unseen(known):
    assert reason(part("a"), part("b"), known=known) == ""


def failed(*, is_callback):
    return {"not_run": (unrun("KeyError()", followers=(Follower("cb", "total", is_callback),)),)}


@pytest.mark.parametrize(
    ("signs", "awaited"),
    [
        (failed(is_callback=True), "cb"),
        (failed(is_callback=False), "t9"),
        ({"due_steps": tuple(due_steps((part("a"), part("b")), NOW))}, "cb"),
        ({"due_steps": tuple(due_steps((part("a"), part("b", "LOST")), NOW))}, "cb"),
    ],
)
def test_a_finding_outlasts_its_signs_until_the_workflow_goes_on(signs, awaited):
    workflows, recents = OpenWorkflows(), RecentTasks()

    def reasons(later_s, name="w1", queues=None, **more):
        known = replace(facts(worker(name), depth=0, **more), now=NOW + later_s)
        return [it.reason for it in diagnose(workflows.added(known, recents, queues)).findings]

    (first,) = reasons(0, **signs)
    assert reasons(1, **signs) == reasons(7200, "successor") == [first]
    assert reasons(7200, queues={"mails"}) == []
    recents.take(TaskEvent(TaskEventKind.RECEIVED, awaited, "w1@b1", NOW))
    assert reasons(7200) == []
    assert (reasons(7200, **signs), reasons(100_000)) == ([first], [])


def test_one_failed_chain_among_many_is_a_note_and_a_failed_chord_is_a_finding():
    known = facts(
        worker(), depth=0, names=(NameFacts(name="mail", outcomes=NameOutcomes(succeeded=50)),)
    )
    chain = diagnose(replace(known, **failed(is_callback=False)))
    assert "but a failure of mail has stopped a chain ('cyme continue t9'" in chain.verdict(
        has_muted=False
    )
    assert diagnose(replace(known, **failed(is_callback=True))).stuck
