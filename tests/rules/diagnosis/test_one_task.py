"""Which findings the answer about one task has."""

import pytest

from cyme.watching.diagnosis.rules.findings import TASKS_MAX, Cause, Diagnosis, Finding
from cyme.watching.diagnosis.rules.task_states import with_task_state, without_other_tasks

MANY = tuple(map(str, range(TASKS_MAX)))


def answer(cause, **fields):
    finding = Finding(cause=cause, reason="It is so.", **fields)
    diagnosis = Diagnosis(findings=(finding,), state="It waits.")
    return with_task_state(without_other_tasks(diagnosis, "t1", "mail"), "t1")


@pytest.mark.parametrize(
    ("cause", "fields", "is_kept"),
    [
        (Cause.NO_CONSUMER, {}, True),
        (Cause.TASK_HANGS, {"name": "report", "tasks": ("t2",)}, True),
        (Cause.MESSAGE_REFUSED, {}, True),
        (Cause.TASKS_FAILING, {"name": "mail"}, True),
        (Cause.TASKS_EXPIRED, {"name": "mail", "tasks": MANY}, True),
        (Cause.TASKS_FAILING, {"name": "report"}, False),
        (Cause.TASKS_LOST, {"name": "mail", "tasks": ("t2",)}, False),
        (Cause.TASKS_STRANDED, {"tasks": ("t2",)}, False),
    ],
)
def test_a_finding_stays_only_if_it_may_concern_the_task(cause, fields, is_kept):
    found = answer(cause, **fields)
    assert (found.stuck, found.task_state) == (is_kept, "It waits.")


def test_a_finding_that_names_the_task_takes_the_place_of_its_state():
    found = answer(Cause.TASKS_STRANDED, tasks=("t2", "t1"))
    assert (found.stuck, found.task_state) == (True, "")
