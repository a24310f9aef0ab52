"""Workflows with a task whose end no event has reported."""

from cyme.watching.workflows.rules.listing import summary_of, with_drops
from tests.rules.workflows.tasks import NOW, member, plan, rows, task, tree

FIRST = task("pay", state="UNKNOWN", run_s=500, plan=plan(("ship", ".")))


def state_of(*tasks):
    return with_drops(summary_of(tasks, is_whole=True, now=NOW), tasks, ()).state


def test_a_step_has_succeeded_if_the_next_one_has_begun():
    following = task("ship", 20, parent="pay")
    assert tree(FIRST, following) == ["pay SUCCESS", "> ship SUCCESS"]
    assert state_of(FIRST, following) == "SUCCESS"


def test_a_callback_shows_that_all_members_have_succeeded():
    members = member("a"), member("b", state="UNKNOWN")
    assert state_of(*members) == "UNKNOWN"
    assert state_of(*members, task("end", 20)) == "SUCCESS"


def test_a_workflow_that_ends_at_such_a_step_neither_runs_nor_has_failed():
    assert tree(FIRST) == ["pay UNKNOWN", "> ship PLANNED"]
    assert state_of(FIRST) == "UNKNOWN"
    assert state_of(member("a", state="STARTED"), member("b", state="UNKNOWN")) == "STARTED"


def test_the_drawing_gives_such_a_step_no_run_time():
    assert rows(FIRST)[0].spans[-1].ended_at == FIRST.started_at
