"""A workflow is gathered from all branches, and a refused continue sends nothing."""

import sqlite3

import pytest

from cyme.errors import Conflict, NotFound, Unavailable
from cyme.models.application import Application
from cyme.models.task_events import TaskEvent, TaskEventKind
from cyme.models.tasks import ChordRefusal, KeptChord, KeptDetails
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.history import history as keeping
from cyme.watching.history import queries
from cyme.watching.listing.filters import TaskFilter
from cyme.watching.listing.positions import position_of
from cyme.watching.workflows import facts, listing, use_cases
from cyme.watching.workflows.rules.continuing import Continuation
from tests.controller.house import BROKER, OPERATOR
from tests.controller.town import running_application
from tests.doubles import recorder, spy, stub
from tests.rules.workflows.tasks import IN_CHORD, plan, task
from tests.support import WALL_S
from tests.support.tasks import FakeFailedTasks
from tests.waiting import eventually
from tests.watching.collecting.collecting import collector
from tests.watching.history.tasks import writer


@pytest.fixture
def town(tmp_path, monkeypatch):
    monkeypatch.setattr(keeping, "WRITE_PERIOD_S", 60.0)  # a test writes itself

    def history(branch):
        (tmp_path / branch).mkdir()
        return writer(tmp_path / branch)

    with running_application("shop", history, python="/srv/python", workdir="/srv") as town:
        for house in town:
            house.code.there["shop"] = Application(tasks=("part",))
            house.service.telemetry.history.start()
        yield town


def run(house, uuid, end="succeeded", at=WALL_S, **more):
    house.listeners.deliver(
        BROKER,
        TaskEvent(TaskEventKind.RECEIVED, uuid, "w1@b2", at, "part", **more),
        TaskEvent(TaskEventKind(end), uuid, "w1@b2", at + 1),
    )


def chord(house, size):
    """Report a chord whose member ``m0`` has failed."""
    for number in range(size):
        end = "succeeded" if number else "failed"
        run(house, f"m{number}", end, WALL_S + number, group="G", plan=IN_CHORD)


def test_any_id_leads_to_the_whole_workflow_on_disk_and_in_memory(town, monkeypatch):
    monkeypatch.setattr(facts, "TASKS_MAX", 4)
    monkeypatch.setattr(facts, "TIES_MAX", 3)
    leader, other = collector(town)
    chord(leader, 10)
    run(leader, "sent by m7", root="m7", parent="m7")
    run(leader, "first link", outer_group="G")
    run(leader, "stranger", group="H")
    leader.service.telemetry.history.write()
    run(leader, "unwritten", root="m9", parent="m9")
    run(leader, "m1", "failed", WALL_S + 50, group="G", plan=IN_CHORD)
    for uuid in ("G", "m3", "sent by m7", "first link", "unwritten"):
        shown = other.service.workflows.show(uuid, members=3)
        assert (shown.progress.total, shown.progress.failed, shown.is_whole) == (14, 2, True)
    monkeypatch.setattr(use_cases, "SELECTED_MAX", 5)
    assert not other.service.workflows.show("G", members=3).is_whole
    monkeypatch.setattr(
        queries.workflows,
        "tied",
        recorder(queries.workflows.tied, side_effect=sqlite3.OperationalError),
    )
    assert not other.service.workflows.relatives(TaskSnapshot(uuid="unwritten")).is_whole
    with pytest.raises(NotFound, match="a branch that did not answer"):
        other.service.workflows.show("unknown", members=3)


def listed(house, state=None, **wanted):
    """Return the workflows of all pages by their ids, the newest first."""
    found, cursor = {}, None
    for _ in range(100):
        page = house.service.workflow_lists.page(TaskFilter(cursor=cursor, **wanted), state)
        found |= {each.uuid: (each.state, each.progress.total) for each in page.workflows}
        if (cursor := page.cursor) is None:
            return found
    raise AssertionError("the pages do not end")


def test_a_page_is_full_behind_many_plain_tasks_and_takes_few_reads(town, monkeypatch):
    monkeypatch.setattr(queries.workflows, "WINDOW_ROWS", 100)
    monkeypatch.setattr(queries.workflows, "SCAN_S", 0.0)  # as on a busy machine
    monkeypatch.setattr(
        queries.workflows,
        "tied",
        reads := recorder(queries.workflows.tied, side_effect=queries.workflows.tied),
    )
    leader, other = collector(town)
    for number in range(400):
        run(leader, f"t{number}", at=WALL_S + number, group=f"G{number // 2}" * (number < 80))
    leader.service.telemetry.history.write()
    page = other.service.workflow_lists.page(TaskFilter(limit=25), None)
    rows = [(each.uuid, each.progress.total) for each in page.workflows]
    assert rows == [(f"G{number}", 2) for number in range(39, 14, -1)]
    assert reads.call_count < 10


@pytest.mark.parametrize("tasks_max", [10, 1000])
@pytest.mark.parametrize("is_written", [False, True])
def test_workflows_are_listed_by_state_page_by_page(town, monkeypatch, is_written, tasks_max):
    monkeypatch.setattr(facts, "TASKS_MAX", tasks_max)
    monkeypatch.setattr(queries.workflows, "WINDOW_ROWS", 3)
    monkeypatch.setattr(queries.workflows, "SCAN_S", 0.0)
    monkeypatch.setattr(listing, "ARRANGED_MAX", 5)
    leader, other = collector(town)
    chord(leader, 3)
    run(leader, "alone", at=WALL_S + 10)
    run(leader, "waits", at=WALL_S + 20, plan=plan(("next", ".")))
    run(leader, "child", at=WALL_S + 30, root="parent", parent="parent")
    run(leader, "parent", "failed", WALL_S + 31)
    for number in range(20):
        run(leader, f"h{number}", at=WALL_S + 40 + number, group="H")
    if is_written:
        leader.service.telemetry.history.write()
    failed = {"parent": ("FAILURE", 2), "G": ("FAILURE", 4)}
    done, running = {"H": ("SUCCESS", 20)}, {"waits": ("STARTED", 2)}
    assert listed(other, limit=1) == done | failed | running
    assert list(listed(other)) == ["H", "parent", "waits", "G"]
    for state, expected in (("FAILURE", failed), ("SUCCESS", done), ("STARTED", running)):
        assert listed(other, state) == expected
    assert listed(other, names=("other",)) == {}
    assert list(listed(other, text="child")) == ["parent"]


def test_tasks_are_sent_only_after_their_chord_was_reopened(town):
    leader, other = collector(town)
    chord(leader, 2)
    kept = FakeFailedTasks("m0")
    kept.described["m0"] = KeptDetails(is_in_chord=True, chords=(KeptChord(group="G"),))

    def resume(refusal=None, *, dry_run=False):
        for house in town:
            house.tasks.failed[BROKER.url], house.tasks.chord_refusal = kept, refusal
        return other.service.workflows.continue_("m1", rate=50, dry_run=dry_run, caller=OPERATOR)

    def reopened():
        return [each.succeeded for house in town for each in house.tasks.reopened]

    with pytest.raises(Conflict, match="G cannot run: it is gone"):
        resume(ChordRefusal(group="G", why="it is gone", may_pass=False))
    assert (resume(dry_run=True).tasks, kept.sent, reopened()) == (1, set(), [])
    retry = resume().retry
    assert (retry.sent, retry.in_chord, reopened()) == (1, 0, [("m1",)])
    second = resume().retry
    assert (second.sent, second.repeated, second.rerun.by) == (0, 1, OPERATOR.name)
    assert (kept.resent, reopened()) == (["m0"], [("m1",)])


@pytest.mark.parametrize("refusal", [None, ChordRefusal(group="G", why="so", may_pass=False)])
def test_a_retry_by_filter_reopens_the_chords_that_it_can(town, refusal):
    leader, other = collector(town)
    chord(leader, 2)
    kept = FakeFailedTasks("m0")
    kept.described["m0"] = KeptDetails(is_in_chord=True, chords=(KeptChord(group="G"),))
    for house in town:
        house.tasks.failed[BROKER.url], house.tasks.chord_refusal = kept, refusal
    retries = other.service.task_retries
    retries.retry_all(TaskFilter(), rate=50, dry_run=False, caller=OPERATOR, timeout_s=5)
    eventually(lambda: retries.retries()[0].ended_at)
    assert (kept.sent, retries.retries()[0].in_chord) == ({"m0"}, bool(refusal))
    assert any(house.tasks.reopened for house in town) is (refusal is None)


def test_a_workflow_whose_callback_may_be_dropped_is_not_listed_as_running(town):
    leader, other = collector(town)
    run(leader, "m", at=WALL_S - 30, group="G", plan=IN_CHORD)
    page = other.service.workflow_lists.page
    assert len(page(TaskFilter(), "STARTED").workflows) == 1
    leader.listeners.listening[BROKER.url].on_shed(3)
    assert page(TaskFilter(), "STARTED").workflows == []
    (listed,), shown = (
        page(TaskFilter(), None).workflows,
        other.service.workflows.show("G", members=3),
    )
    assert (listed.state, shown.state, shown.is_whole) == ("UNKNOWN", "UNKNOWN", False)


@pytest.mark.parametrize(
    ("uuid", "cancelled", "resent"),
    [("m0", "other", ["m0"]), ("G", "other", ["m0"]), ("m1", "other", []), ("m0", "G", [])],
)
def test_a_retry_continues_a_chord_that_waits_only_for_it(town, uuid, cancelled, resent):
    leader, other = collector(town)
    chord(leader, 2)
    kept = leader.tasks.failed[BROKER.url] = FakeFailedTasks("m0")
    kept.described["m0"] = KeptDetails(is_in_chord=True, chords=(KeptChord(group="G"),))
    leader.cancelled.add({cancelled: WALL_S})
    retry = other.operator.workflows.continue_if_awaited(uuid)
    assert (kept.resent, retry is not None) == (resent, bool(resent))


def test_a_workflow_lasts_from_its_first_task_to_its_last(town):
    leader, other = collector(town)
    run(leader, "a", at=WALL_S - 30, group="G")
    run(leader, "b", at=WALL_S - 20, group="G")
    shown = other.service.workflows.show("G", members=3)
    assert (shown.state, shown.began_at, shown.ended_at) == ("SUCCESS", WALL_S - 30, WALL_S - 19)


def test_no_workflow_is_gathered_for_a_kept_task_outside_a_chord(town):
    service = town["b1"].service
    town.asked.clear()
    assert (
        service.areas.task_area.chords.reopen_for({"a": KeptDetails()}, is_dry_run=False) == set()
    )
    assert town.asked == []


def test_a_task_of_an_unknown_app_cannot_continue(house):
    with pytest.raises(Conflict, match="its task a belongs to no app"):
        house.service.areas.task_area.chords.app_of(task("a", app="deleted"))


def test_a_chord_of_an_app_without_an_application_is_not_reopened(house):
    house.declare()
    nothing = Continuation(uuids=[], again=[], chords=[], tasks=0, following=0, left_out=0)
    with pytest.raises(Conflict, match="no application to read results with"):
        house.service.areas.task_area.chords.reopen(house.records.app("shop"), nothing, False, 5.0)


def test_a_history_that_does_not_answer_gives_no_empty_page(town):
    leader, other = collector(town)
    chord(leader, 2)
    gathering = other.service.areas.task_area.workflow_facts
    stub(gathering, "gather_each", return_value={})
    stub(gathering, "gather", return_value=facts.Gathered({}, is_whole=False))
    with pytest.raises(Unavailable, match="did not answer in time"):
        listed(other)


def test_a_workflow_that_the_history_has_just_removed_is_left_out(town):
    leader, other = collector(town)
    chord(leader, 2)
    removed = {"G": facts.Gathered({}, is_whole=True)}
    stub(other.service.areas.task_area.workflow_facts, "gather_each", return_value=removed)
    assert listed(other) == {}


def test_a_whole_workflow_needs_no_tally(town):
    leader, other = collector(town)
    run(leader, "parent")
    run(leader, "a", at=WALL_S + 1, root="parent", parent="parent", group="G")
    run(leader, "b", at=WALL_S + 2, root="parent", parent="parent", group="H")
    run(leader, "c", at=WALL_S + 3, root="parent", parent="parent")
    assert listed(other) == {"parent": ("SUCCESS", 4)}
    assert "workflow_tally_here" not in {call for _, call in town.asked}


def test_a_large_workflow_with_several_leads_is_read_once(town):
    leader, other = collector(town)
    run(leader, "a", group="G")
    run(leader, "b", at=WALL_S + 2, root="a", parent="a", group="H")
    stub(other.service.areas.task_area.workflow_facts, "gather_each", return_value={})
    gather = spy(other.service.areas.task_area.workflow_facts, "gather")
    assert len(listed(other)) == gather.call_count == 1


def test_a_page_ends_where_the_search_of_one_branch_has_stopped(town):
    leader, other = collector(town)
    chord(leader, 2)
    stopped = position_of(WALL_S + 100, "x")
    stub(
        other.service.telemetry.known, "leads", return_value=listing.Leads(leads=(), cursor=stopped)
    )
    page = other.service.workflow_lists.page(TaskFilter(), None)
    assert (page.workflows, page.cursor) == ([], stopped)


def test_a_silent_branch_is_named_in_the_list(town):
    leader, other = collector(town)
    chord(leader, 3)
    town.cut.add(leader.records.branch_id)
    listing = other.service.workflow_lists.page(TaskFilter(), None)
    assert listing.missing_branches == [leader.records.branch_id]
