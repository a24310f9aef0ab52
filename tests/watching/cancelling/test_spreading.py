"""What a cancel asks of each broker, and how its ids reach the workers and the other branches."""

from ast import literal_eval

import pytest

from cyme.errors import Conflict, InvalidRequest, Unavailable
from cyme.models.records import Broker
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.cancelling import use_cases
from cyme.watching.cancelling.report import Cancelled, shortfall
from cyme.watching.cancelling.run import CancelRun
from cyme.watching.cancelling.search import CancelRequest
from cyme.watching.listing.filters import TaskFilter
from cyme.watching.tasks.use_cases import SELECTED_MAX, TaskReports
from cyme.worker_protocol.commands import CANCELLED_AT, FROM_BRANCH
from tests.controller.house import BROKER, OPERATOR, Acting
from tests.doubles import double, recorder, stub
from tests.support import WALL_S

OTHER = Broker("redis://127.0.0.1:7001/0")


class Search:
    """Takes the place of ``CancelRun``: it publishes the ids ``found``, or returns ``result``."""

    def __init__(self):
        self.requests, self.found, self.result = [], [], None

    def __call__(self, _plan, request, publish):
        self.requests.append(request)
        return double(CancelRun, run=lambda _timeout_s: self.result or publish(self.found, []))


@pytest.fixture
def search():
    return Search()


@pytest.fixture
def house(town):
    """It runs the worker ``w1``, and knows no events."""
    house = town["b1"]
    house.admin.instances.put("shop", "w1", {}, branch="b1")
    house.reports = double(
        TaskReports, **{"snapshot.return_value": None, "recent.return_value": []}
    )
    house.store_at = recorder(lambda _broker: None, return_value="")
    return house


@pytest.fixture
def cancelling(house, search):
    parts = (house.reports, house.controls, house.surveys, house.cancelled, search, house.store_at)
    made = use_cases.TaskCancelling(house.service.context, house.service.applications, *parts)
    return Acting(made, caller=OPERATOR, timeout_s=5.0)


def revokes(house):
    return [literal_eval(arguments) for _, arguments in house.controls.calls_of("revoke")]


def revoke_of(ids, *, terminate=False):
    of_cyme = {FROM_BRANCH: True, CANCELLED_AT: dict.fromkeys(ids, WALL_S * 1000)}
    return {"task_id": list(ids), "terminate": terminate, "signal": "SIGTERM", **of_cyme}


def report(house, state, instance=None):
    house.reports.snapshot = lambda uuid: TaskSnapshot(uuid=uuid, state=state, instance=instance)


@pytest.mark.parametrize(("reported", "held"), [(0, 0), (1, 0), (0, 1)])
def test_an_id_names_a_group_if_events_or_workers_know_a_member(
    house, cancelling, search, reported, held
):
    house.reports.recent = lambda wanted: (
        [TaskSnapshot(uuid="t1", state="RECEIVED")] * min(reported, wanted.limit)
    )
    search.result = Cancelled(count=held)
    cancelling.cancel("g")
    *checks, request = search.requests
    of_group = CancelRequest(
        wanted=TaskFilter(group="g", limit=SELECTED_MAX), has_new_id=True, at=WALL_S
    )
    assert request == (
        of_group if reported or held else CancelRequest(uuid="g", has_new_id=True, at=WALL_S)
    )
    assert all(each.dry_run for each in checks)


def test_a_rejected_task_is_cancelled_because_it_may_be_requeued(house, cancelling):
    report(house, "REJECTED")
    cancelling.cancel("loops")
    assert list(house.cancelled.moments) == ["loops"]


def test_a_failed_task_is_cancelled_only_if_it_will_be_delivered_again(house, cancelling):
    house.surveys.rejected_ids = {"again"}
    for uuid, state in (("over", "FAILURE"), ("again", "SUCCESS")):
        report(house, state)
        with pytest.raises(Conflict, match="already ended"):
            cancelling.cancel(uuid)
    report(house, "FAILURE")
    cancelling.cancel("again")
    assert list(house.cancelled.moments) == ["again"]


@pytest.mark.parametrize(("state", "instance"), [("RECEIVED", "w1"), ("STARTED", "deleted")])
def test_a_pool_of_threads_is_no_obstacle_unless_it_runs_the_task(
    house, cancelling, search, state, instance
):
    house.put("w1", pool="threads")
    report(house, state, instance)
    cancelling.cancel("a", terminate=True)
    assert search.requests == [CancelRequest(uuid="a", terminate=True, has_new_id=True, at=WALL_S)]


def test_a_filter_that_no_open_task_can_match_asks_no_broker(cancelling, search):
    for wanted in (TaskFilter(states=("SUCCESS",)), TaskFilter(apps=("other",))):
        assert cancelling.cancel_all(wanted) == Cancelled()
    with pytest.raises(InvalidRequest, match="group"):
        cancelling.cancel_all(TaskFilter(group="a\nb"))
    assert search.requests == []


@pytest.mark.parametrize(("found", "outcome"), [("count", "waiting"), ("running", "running")])
def test_unread_queues_do_not_matter_for_a_task_that_was_found(
    house, cancelling, search, found, outcome
):
    report(house, "PENDING")
    search.result = Cancelled(unread=5, **{found: 1})
    assert cancelling.cancel("a").outcome == outcome


def test_a_cancel_is_recorded_if_it_names_or_finds_a_task(house, cancelling, search):
    for search.result in (Cancelled(count=2), Cancelled(unread=1), Cancelled(running=1)):
        cancelling.cancel_all(TaskFilter())
    search.result = Cancelled()
    assert cancelling.cancel("a") == Cancelled(outcome="not-found")
    assert [it.reason for it in house.journal.recent(9) if it.kind == "tasks.cancelled"] == [
        "2 tasks cancelled by otto",
        "0 tasks cancelled by otto",
        "cancel of task a (not-found) stored by otto",
    ]


def test_many_ids_travel_in_parts(town, house, cancelling, search, monkeypatch):
    monkeypatch.setattr(use_cases, "IDS_A_COMMAND", 3)
    monkeypatch.setattr(use_cases, "CHARS_A_CALL", 10)
    ids = search.found = [f"id{number}" for number in range(7)]
    town.asked.clear()
    assert cancelling.cancel_all(TaskFilter(), terminate=True) == Cancelled()
    assert revokes(house) == [revoke_of(it, terminate=True) for it in (ids[:3], ids[3:6], ids[6:])]
    assert (list(town["b2"].cancelled.moments), len(town.asked)) == (ids, 3)
    town.cut.add("b2")
    (warning,) = cancelling.cancel_all(TaskFilter()).warnings
    assert ("did not store the cancel: b2." in warning, len(town.asked)) == (True, 4)


def test_a_repeated_cancel_lasts_longer_on_all_branches(town, house, cancelling, search):
    search.found = ["a"]
    cancelling.cancel_all(TaskFilter())
    house.clock.advance(9)
    cancelling.cancel_all(TaskFilter())
    assert [each.cancelled.moments for each in town] == [{"a": WALL_S + 9}] * 2


def test_the_caller_learns_which_workers_may_not_know_of_a_cancel(house, cancelling, search):
    search.found, house.store_at.return_value = ["a"], "It is not stored."
    assert cancelling.cancel_all(TaskFilter()) == shortfall("It is not stored.")
    house.controls.down.add(BROKER.url)
    done = cancelling.cancel_all(TaskFilter())
    assert (done.unreached, "hush" in repr(done)) == ((BROKER.masked_url,), False)


def test_an_id_is_kept_although_the_cancel_on_its_broker_fails(town, house, cancelling, search):
    report(house, "PENDING")
    search.found, house.store_at.side_effect = ["other"], Unavailable("It broke.")
    assert cancelling.cancel("a").warnings == (
        f"The cancel on {BROKER.masked_url} failed. It broke.",
    )
    assert "a" in town["b2"].cancelled


def test_a_leader_refuses_a_broker_that_it_does_not_know(cancelling):
    with pytest.raises(Conflict, match="does not know that broker"):
        cancelling.cancel_on_broker_here(OTHER, CancelRequest(uuid="a"))


def test_an_application_has_a_part_of_the_time_to_load_and_none_for_an_id(house, cancelling):
    app = house.admin.apps.put("broken", {"celery_app": "missing"}).record
    load = stub(house.service.applications, "insist_on")
    report(house, "PENDING")
    assert (cancelling.cancel("a").is_complete, load.called) == (True, False)
    assert not cancelling.cancel_all(TaskFilter()).is_complete
    load.assert_called_with(app, 5.0 * use_cases.LOADING_PART)


def test_missed_cancels_are_fetched_in_pages_for_the_own_workers(
    town, house, cancelling, monkeypatch
):
    monkeypatch.setattr(use_cases, "IDS_A_CALL", 3)
    house.admin.instances.put("post", "w2", {"broker": OTHER}, branch="b2")
    town.gossip()
    town["b2"].cancelled.add(dict.fromkeys("abcde", WALL_S))
    for calls in (3, 1):
        town.asked.clear()
        cancelling.learn()
        assert (revokes(house), len(town.asked)) == ([revoke_of("abcde")], calls)


def test_fetching_outlasts_a_full_disk_and_a_silent_branch(town, house, cancelling):
    stub(house.cancelled, "expire", side_effect=Unavailable("The disk is full."))
    town.cut.add("b2")
    cancelling.learn()
    assert town.asked[-1] == ("b2", "cancelled_tasks_here")
