"""A report on tasks asks no more branches than it needs, and explains what it lacks."""

import pytest

from cyme.models.branches import BranchState
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.listing.filters import TaskCount, TaskFilter, WorkerLocation
from cyme.watching.listing.orders import TaskOrder
from cyme.watching.tasks.failure_groups import failure_id
from tests.controller.house import BROKER
from tests.doubles import stub
from tests.support import WALL_S
from tests.watching.collecting.collecting import collector, task_event
from tests.watching.shop import made_shop  # noqa: F401 - a fixture
from tests.watching.tasks import test_task_search
from tests.watching.tasks.test_task_search import hear

town = test_task_search.town


def calls_of(branches):
    return {call for _, call in branches.asked}


def fail(branches, *uuids, exception="KeyError()"):
    leader, other = collector(branches)
    for uuid in uuids:
        leader.listeners.deliver(
            BROKER, task_event("failed", uuid, name="add", exception=exception)
        )
    leader.service.telemetry.history.write(whole=True)
    branches.asked.clear()
    return other.service.task_reports


def test_the_newest_tasks_need_one_call_to_each_branch(town):
    reports = fail(town, "a")
    assert [each.uuid for each in reports.recent(TaskFilter())] == ["a"]
    assert calls_of(town) == {"find_tasks_here"}


def test_a_task_that_has_succeeded_since_is_no_longer_a_failure(town):
    reports = fail(town, "a", "b")
    failures = TaskFilter(states=("FAILURE",))
    before = reports.recent(failures)
    collector(town)[0].listeners.deliver(BROKER, task_event("succeeded", "a", 10))
    assert [each.uuid for each in reports.up_to_date(before, failures, 5.0)] == ["b"]


def test_a_recent_success_is_found_without_the_branches_that_collect_nothing(town):
    leader = hear(town, 1)
    town.asked.clear()
    assert leader.service.task_reports.find("u1").state == "SUCCESS"
    assert town.asked == []


@pytest.mark.parametrize(
    ("states", "calls"),
    [(("SUCCESS",), {"task_counts_here"}), (None, {"task_counts_here", "find_tasks_here"})],
)
def test_a_count_of_successes_looks_for_no_later_rows(town, states, calls):
    leader = hear(town, 1)
    stub(leader.service.telemetry.copies, "has_several_volumes", return_value=True)
    town.asked.clear()
    assert leader.service.task_reports.count(TaskFilter(states=states)) == TaskCount(1)
    assert calls_of(town) == calls


def test_the_tasks_of_one_kind_of_failure_are_sorted(town):
    fail(town, "key")
    reports = fail(town, "value", exception="ValueError()")
    wanted = TaskFilter(failure=failure_id(reports.find("key")))
    order = TaskOrder(by_runtime=False, is_descending=False, now=WALL_S)
    assert [each.uuid for each in town["b1"].service.task_sorting.first(wanted, order)] == ["key"]


def test_tasks_without_a_queue_get_a_note_only_in_a_list_by_queue(town):
    reports = fail(town, "a")
    assert reports.note_on_unknown_queues(TaskFilter()) == ""
    assert "1 other task is not known" in reports.note_on_unknown_queues(TaskFilter(queues=("q",)))


def test_no_branch_is_asked_for_gaps_if_no_arguments_are_recorded(town):
    assert fail(town, "a").with_gaps(TaskFilter()) == []
    assert town.asked == []


@pytest.mark.parametrize(
    ("task", "why"),
    [
        ({"url": "http://127.0.0.1/"}, "only the address of a queued URL"),
        ({"state": "PENDING"}, "No worker has reported this task yet"),
        ({"state": "SUCCESS"}, "its event did not arrive"),
    ],
)
def test_missing_arguments_are_explained(house, task, why):
    assert why in house.service.task_reports.why_without_values(TaskSnapshot(uuid="a", **task))


@pytest.mark.parametrize(("is_shown", "apps"), [(True, []), (False, ["shop"])])
def test_an_app_that_shows_its_arguments_lacks_none(watched, is_shown, apps):
    watched.admin.apps.put("shop", {"show_arguments": is_shown})
    assert watched.service.task_reports.apps_without_arguments() == apps


def test_a_task_that_has_only_failed_has_no_usual_runtime(shop):
    shop.hear("a", "received started failed")
    assert shop.service.task_reports.usual_s(["pay"]) == {}


def test_a_branch_that_leaves_does_not_miss_its_own_history(house):
    house.members.change("b1", state=BranchState.LEFT)
    house.members.change("b2", state=BranchState.LEFT)
    stub(house.service.telemetry.copies, "needed", return_value=["b1", "b2"])
    assert house.service.task_reports.absent_branches() == ["b2"]


def test_an_attempt_on_a_worker_without_an_instance_has_no_release_number(shop):
    shop.release(1)
    shop.clock.advance(3600.0)
    stub(shop.service.telemetry, "locate", return_value=WorkerLocation(app="shop"))
    shop.hear("a", "received started failed", node="plain@h")
    reports = shop.service.task_reports
    attempts, _ = reports.attempts(reports.find("a"))
    assert {each.release_number for each in attempts} == {None}
