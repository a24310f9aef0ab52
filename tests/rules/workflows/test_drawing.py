"""A workflow is drawn whole, with the steps that were never sent, and folded where it is large."""

import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from cyme.models.task_events import TaskEvent, TaskEventKind
from cyme.values import astuple
from cyme.watching.attempts.record import TRIES_MAX
from cyme.watching.attempts.workflows import Ties, WorkflowTask, workflow_task
from cyme.watching.ledger.recent_tasks import RecentTasks
from cyme.watching.workflows.rules import drawing
from cyme.watching.workflows.rules.drawing import period_of
from cyme.watching.workflows.rules.relatives import relatives_of
from cyme.watching.workflows.rules.shape import DEPTH_MAX, Progress, plan_in, shape_of, steps_in
from tests.rules.workflows.tasks import NOW, member, plan, rows, task, tree, unlock


def test_a_broken_chain_counts_the_step_that_was_never_sent():
    first = task("a", plan=plan(("b", "."), ("c", "b")))
    second = task("b", 20, "FAILURE", parent="a", plan=plan(("c", ".")))
    assert tree(first) == ["a SUCCESS", "> b PLANNED", "> c PLANNED"]
    assert tree(second, first) == ["a SUCCESS", "> b FAILURE", "> c NOT_SENT"]
    relatives = relatives_of(first, [first, second], is_whole=True)
    assert relatives.workflow == Progress(total=3, succeeded=1, failed=1, not_sent=1)
    assert (relatives.children, relatives.siblings) == ([second], None)


def test_a_chord_is_a_group_and_its_callback_without_the_task_that_polls_it():
    members = [member("a", parent="a"), member("b", 11, "FAILURE"), unlock("SUCCESS")]
    assert tree(*members) == ["group of 2 FAILURE", "  a SUCCESS", "  b FAILURE", "> end NOT_SENT"]
    assert "  celery.chord_unlock FAILURE" in tree(member("a"), unlock("FAILURE"))


def test_the_callback_is_no_member_although_it_has_the_id_of_the_group():
    end = task("end", 30, group="G", parent="b", plan=plan(("G",), inside="G"))
    tasks = [member("a"), member("b", 20), end]
    assert tree(*tasks) == ["group of 2 SUCCESS", "  a SUCCESS", "  b SUCCESS", "> end SUCCESS"]
    assert [*map(astuple, rows(*tasks)[-1].spans)] == [("wait", 22, 31), ("run", 31, 32)]
    assert relatives_of(tasks[0], tasks, is_whole=True).siblings == Progress(total=2, succeeded=2)


@pytest.mark.parametrize(("state", "rest"), [("FAILURE", "NOT_SENT"), ("STARTED", "PLANNED")])
def test_a_later_group_counts_the_members_that_its_plan_leaves_out(state, rest):
    later = plan(("G", ".", None, 500), ("m", None, "G"), ("end", "G"))
    assert tree(task("a", state=state, plan=later))[1:] == [
        f"> group of 500 {rest}",
        f"  m {rest}",
        f"  more of 499 {rest}",
        f"> end {rest}",
    ]


def test_a_group_that_celery_has_given_another_id_appears_once():
    first = task("a", 1, plan=plan(("OLD", "."), ("end", "OLD")))
    assert tree(first, member("m", parent="a"))[1:] == [
        "> group of 1 SUCCESS",
        "  m SUCCESS",
        "> end PLANNED",
    ]


def test_a_link_has_no_id_until_it_is_sent():
    linked = plan(("?", "."))
    unsent = rows(task("a", state="FAILURE", plan=linked))[1]
    assert (unsent.uuid, unsent.state) == (None, "NOT_SENT")
    assert tree(task("a", plan=linked), task("b", 20, parent="a")) == ["a SUCCESS", "  b SUCCESS"]


def test_a_replacement_comes_before_the_id_that_it_inherits():
    first = task("a", 1, plan=plan(("x", "."), ("z", "x")))
    replaced = task("x", 5, "STARTED", parent="a", plan=plan(("z", ".")))
    part = task("p", 10, parent="x", plan=plan(("q", "."), ("x", "q"), ("z", "x")))
    failed = task("q", 20, "FAILURE", parent="p", plan=plan(("x", "."), ("z", "x")))
    assert tree(first, replaced, part, failed) == [
        *("a SUCCESS", "> p SUCCESS", "> q FAILURE", "> x NOT_SENT", "> z NOT_SENT")
    ]
    assert period_of(shape_of([first, replaced, part, failed]).steps.values(), NOW) == (1, 22)


def test_tasks_without_plans_are_arranged_by_parent_and_group():
    sent = [task(uuid, 20, parent="r", group="G") for uuid in "ab"]
    assert tree(task("r"), *sent)[:3] == ["r SUCCESS", "  group of 2 SUCCESS", "    a SUCCESS"]
    loose = [task("r"), task("a", 20, parent="r"), task("b", 20, "LOST", parent="r")]
    siblings = relatives_of(loose[1], loose, is_whole=True).siblings
    assert siblings == Progress(total=2, succeeded=1, failed=1)


def test_a_fold_keeps_the_asked_the_failed_the_running_and_the_slowest():
    plain = [member(f"m{number}", 10 + number) for number in range(100)]
    odd = [member("bad", 200, "FAILURE"), member("busy", 201, "STARTED")]
    assert tree(*plain, *odd, member("slow", 202, run_s=60), focus="m50", members=4) == [
        *("group of 103 FAILURE", "  m50 SUCCESS", "  bad FAILURE", "  busy STARTED"),
        *("  slow SUCCESS", "  more of 99 SUCCESS", "> end NOT_SENT"),
    ]


def test_a_long_chain_is_folded_in_its_order(monkeypatch):
    monkeypatch.setattr(drawing, "CHAIN_MIN", 1)
    links = [task(f"t{n}", 10 + n, plan=plan((f"t{n + 1}", "."))) for n in range(9)]
    assert tree(*links, focus="t4", members=1) == [
        *("more of 4 SUCCESS", "> t4 SUCCESS", "> more of 5 STARTED")
    ]


def test_the_rows_are_bounded(monkeypatch):
    monkeypatch.setattr(drawing, "ROWS_MAX", 1)
    assert tree(member("a"), member("b"))[:2] == ["group of 2 SUCCESS", "  more of 2 SUCCESS"]


def test_a_task_that_sends_itself_for_ever_is_not_nested_for_ever():
    tasks = [task(f"t{n}", 10 + n, parent=f"t{n - 1}") for n in range(5_000)]
    drawn = rows(*tasks)
    assert max(row.depth for row in drawn) == DEPTH_MAX
    assert sum(row.progress.total if row.progress else 1 for row in drawn) == 5_000


@pytest.mark.parametrize(
    "text", ["", "{", "7", "[[1]]", '[["","a",1,-1,0]]', '[["","a",0,0,1e999]]']
)
def test_an_invalid_plan_has_no_steps(text):
    assert plan_in(text) == []


IDS = st.sampled_from(["a", "b", "c", "d", "G", ""])
STEPS = st.tuples(IDS, IDS, st.integers(-2, 2), st.integers(-2, 2), st.integers(-1, 3))
STATES = st.sampled_from(["SUCCESS", "FAILURE", "STARTED"])


@given(st.lists(st.tuples(IDS, IDS, STATES, st.lists(STEPS, min_size=3, max_size=4)), max_size=4))
def test_every_task_is_placed_once_whatever_its_events_claim(claims):
    tasks = [
        task(uuid, 10 + ord(uuid), state, parent=parent, group=group, plan=json.dumps(steps))
        for uuid, (parent, group, state, steps) in zip("abcd", claims, strict=False)
    ]
    placed = [step.task for step in steps_in(shape_of(tasks).lanes) if step.task]
    assert sorted(placed) == sorted(tasks)
    assert {row.uuid for row in rows(*tasks)} >= {each.uuid for each in tasks}


def test_steps_that_follow_each_other_in_a_circle_are_placed():
    circle = json.dumps([["", "a", 2, -1, 0], ["b", "b", 0, -1, 0], ["c", "c", 1, -1, 0]])
    assert len(rows(task("a", plan=circle))) == 3


def heard(*events):
    recents = RecentTasks()
    for kind, at, *retries in events:
        recents.take(TaskEvent(TaskEventKind(kind), "a", "w", at, "a", retries=sum(retries)))
    return recents


def spans(recents):
    return [*map(astuple, rows(workflow_task(recents.find("a"), "shop", "w"))[0].spans)]


def test_each_try_has_its_wait_and_its_run():
    tried = [("received", 1), ("started", 2), ("retried", 3)]
    assert spans(heard(*tried)) == [("wait", 1, 2), ("try", 2, 3), ("wait", 3, NOW)]
    # The next try is sent before the worker reports the retry, and a limit receives a task twice.
    early = [*tried[:2], ("retried", 3.5), ("received", 3, 1), ("received", 3.2, 1)]
    assert spans(heard(*early, ("started", 8), ("succeeded", 9))) == [
        *(("wait", 1, 2), ("try", 2, 3), ("wait", 3, 8), ("run", 8, 9))
    ]


def test_a_failed_task_does_not_wait_until_it_is_sent_again():
    recents = heard(("received", 1), ("started", 2), ("failed", 3))
    recents.set_resent("a", 500)
    assert spans(recents) == [("wait", 1, 2), ("try", 2, 3), ("wait", 500, NOW)]
    refused = heard(("received", 1), ("failed", 3))
    refused.set_resent("a", 500)
    assert spans(refused) == [("wait", 500, NOW)]


def test_a_task_remembers_its_first_try_and_its_latest():
    events = [
        each for n in range(50) for each in (("received", 2 * n + 1, n), ("started", 2 * n + 2))
    ]
    tries = heard(*events).find("a").tries
    assert (len(tries), tries[0][1], tries[-1][1]) == (TRIES_MAX, 2, 98)


def test_two_branches_complete_each_other():
    begun = task("a", state="STARTED", root="r", tries=((1, 2, 3, "RETRY"),))
    ended = WorkflowTask("a", state="SUCCESS", at=50, ended_at=50)
    assert ended.completed(begun) == begun._replace(state="SUCCESS", at=50, ended_at=50)
    assert task("a", 60).completed(begun).tries == begun.tries
    assert begun.completed(ended) is begun


def test_ties_select_by_id_root_and_either_group():
    tasks = [task("a"), task("b", root="r"), task("c", group="G"), task("d", outer_group="G")]
    matches = Ties(uuids=("a",), roots=("r",), groups=("G",)).matcher()
    assert list(filter(matches, [*tasks, task("r"), task("e", group="r")])) == tasks


def test_a_wait_is_whole_only_if_the_time_of_sending_is_known():
    first = WorkflowTask("a", "a", "STARTED", received_at=1.0, started_at=2.0)
    sent = first._replace(uuid="b", root="a", parent="a", sent_at=0.5)
    assert [each.has_whole_wait for each in rows(first, sent)] == [False, True]


def test_the_siblings_of_a_member_are_only_those_of_its_group():
    tasks = [task("a", group="G"), task("b", group="G"), task("other", group="H")]
    assert relatives_of(tasks[0], tasks, is_whole=True).siblings == Progress(total=2, succeeded=2)


def test_a_task_that_started_at_once_has_no_wait():
    (row,) = rows(task("a", started_at=10.0))
    assert [*map(astuple, row.spans)] == [("run", 10, 12)]
