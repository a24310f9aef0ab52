"""Which ties lead from one task of a workflow to the others."""

import pytest

from cyme.watching.attempts.workflows import Ties, WorkflowTask
from cyme.watching.collecting.known import KnownTasks
from cyme.watching.collecting.monitor import TaskMonitor
from cyme.watching.history.copying.copies import HistoryCopies
from cyme.watching.listing.positions import position_of
from cyme.watching.workflows import facts
from tests.doubles import double, spy
from tests.rules.workflows.tasks import plan, task

GROUP = [task(f"m{number}", at=10.0 + number, group="G") for number in range(7)]


def knowing(house, *tasks):
    """Return the facts of a branch that has collected some tasks, the oldest first."""

    def tied(ties, cursor, limit, timeout_s):
        later = [it for it in filter(ties.matcher(), tasks) if position_of(it.at, it.uuid) > cursor]
        page = later[:limit]
        return page, position_of(page[-1].at, page[-1].uuid) if later[limit:] else None

    telemetry = double(
        TaskMonitor,
        known=double(KnownTasks, tied=tied),
        copies=double(HistoryCopies, needed=lambda: ["b1", "b2"], has_several_volumes=bool),
    )
    house.peers.serve(made := facts.WorkflowFacts(house.service.context, telemetry))
    return made


def gather(town, uuid, own, theirs, limit=99, among=None):
    knowing(town["b2"], *theirs)
    return knowing(town["b1"], *own).gather(uuid, limit=limit, timeout_s=5.0, among=among)


def test_a_plan_leads_to_later_tasks_and_to_the_error_callbacks_of_unsent_ones(town):
    first = task("first", plan=plan(("second", "."), ("unsent", "second")))
    others = [task("second"), task("on error", root="unsent"), task("stranger")]
    assert set(gather(town, "first", [first], others).tasks) == {"first", "second", "on error"}


@pytest.mark.parametrize("state", ["STARTED", "FAILURE"])
def test_the_end_of_a_task_is_found_on_a_branch_that_does_not_know_its_ties(town, state):
    begun, ended = task("m", state=state, group="G"), WorkflowTask("m", state="SUCCESS", at=50.0)
    expected = facts.Gathered({"m": begun._replace(state="SUCCESS", at=50.0)}, is_whole=True)
    assert gather(town, "G", [begun], [ended]) == expected


def test_a_silent_branch_is_asked_once_and_leaves_the_workflow_incomplete(town):
    town.cut.add("b2")
    gathered = gather(town, "m1", GROUP, [])
    assert (len(gathered.tasks), gathered.is_whole, len(town.asked)) == (7, False, 1)
    assert gather(town, "m1", GROUP, [], among=["b1"]).is_whole


@pytest.mark.parametrize("page", [3, 99])
@pytest.mark.parametrize(("limit", "count"), [(7, 7), (6, 7), (5, 6)])
def test_reading_ends_just_beyond_the_limit(town, monkeypatch, page, limit, count):
    monkeypatch.setattr(facts, "TASKS_MAX", page)
    gathered = gather(town, "G", [], GROUP, limit)
    assert (len(gathered.tasks), gathered.is_whole) == (count, limit == len(GROUP))


def test_a_page_that_is_too_large_is_halved(house, monkeypatch):
    def page(limit):
        ties = Ties(groups=("G",))
        return knowing(house, *GROUP).workflow_tasks_here(ties, 0, limit, timeout_s=5.0)

    assert page(0) == page(1) != page(2)
    half = page(3)
    monkeypatch.setattr(facts, "BYTES_MAX", len(half.packed))
    assert page(7) == half


def test_several_workflows_are_gathered_only_if_every_branch_answers(town):
    knowing(town["b2"])
    gather_each = knowing(town["b1"], *GROUP).gather_each
    assert list(gather_each(["G"], timeout_s=5.0, among=["b1", "b2"])) == ["G"]
    town.cut.add("b2")
    assert gather_each(["G"], timeout_s=5.0, among=["b1", "b2"]) == {}


def test_no_branch_is_asked_for_the_end_of_a_task_that_has_succeeded(town):
    knowing(town["b2"])
    ask = spy(town["b1"].peers, "ask")
    knowing(town["b1"], *(each._replace(root="m0") for each in GROUP)).gather(
        "G", limit=99, timeout_s=5.0
    )
    assert {uuid for each in ask.mock_calls for uuid in each.kwargs["ties"].uuids} <= {"G", "m0"}
