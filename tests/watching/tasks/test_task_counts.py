"""Counts and selections of tasks whose rows are spread over several branches."""

import sqlite3

import pytest

from cyme.errors import DeadlineExceeded, NotFound, Unavailable
from cyme.watching.history import search
from cyme.watching.history.period_figures import minutes_of
from cyme.watching.listing.filters import TaskCount, TaskFilter
from cyme.watching.tasks.failure_groups import failure_id
from tests.controller.house import BROKER
from tests.doubles import recorder, spy, stub
from tests.support import WALL_S
from tests.watching.collecting.collecting import collector, gone, task_event
from tests.watching.tasks.test_task_search import hand_over, hear, pages, town  # noqa: F401 - a fixture


@pytest.fixture
def shop(town):  # noqa: F811
    town["b1"].put("w1", show_arguments=True)
    town.gossip()
    return town


def write(shop, *events):
    listening, _ = collector(shop)
    listening.listeners.deliver(BROKER, *events)
    listening.service.telemetry.history.write(whole=True)


def test_a_task_with_rows_of_two_leaders_counts_once_in_its_last_state(shop):
    write(
        shop,
        *(task_event("received", uuid, name="add", args="(4711,)") for uuid in "abcdefg"),
        *(task_event("failed", uuid, 1) for uuid in "abcdefg"),
    )
    hand_over(shop)
    write(
        shop,
        task_event("succeeded", "a", 10),
        task_event("succeeded", "b", 11),
        task_event("failed", "c", 12),
    )
    house = shop["b2"]
    house.service.telemetry.copies.has_several_volumes = lambda: True
    reports = house.service.task_reports
    by_state = reports.count_states(TaskFilter())
    assert {state: each for state, each in by_state.items() if each.count} == {
        "SUCCESS": TaskCount(2),
        "FAILURE": TaskCount(5),
    }
    for wanted in ({}, {"names": ("add",)}, {"text": "4711", "in_arguments": True}):
        assert sorted(*pages(house, **wanted)) == list("abcdefg"), wanted
    assert reports.count(TaskFilter()) == reports.count(TaskFilter(names=("add",))) == TaskCount(7)
    assert reports.count(TaskFilter(since=WALL_S + 5, until=WALL_S + 12)) == TaskCount(2)
    assert reports.find("a").state == "SUCCESS"


def test_a_failure_that_the_next_leader_saw_succeed_is_no_longer_listed(shop):
    write(shop, *(task_event("failed", uuid, name="add", exception="KeyError()") for uuid in "ab"))
    hand_over(shop)
    write(shop, task_event("succeeded", "a", 10))
    house = shop["b2"]
    assert pages(house, states=("FAILURE",)) == pages(house, text="KeyError") == [["b"]]
    (newest,) = house.service.task_reports.recent(TaskFilter(limit=1))
    assert (newest.uuid, newest.name) == ("a", "add")


def test_a_single_branch_searches_its_tasks_only_once(unwatched):
    unwatched.reports("failed", name="add")
    look_up = stub(unwatched.service.telemetry.known, "find", return_value=[])
    assert pages(unwatched, states=("FAILURE",)) == [["a"]]
    look_up.assert_not_called()


def test_the_two_rounds_of_a_search_by_id_share_its_time(house):
    stub(house.members, "answer", return_value=())
    ask = spy(house.peers, "ask_all")
    with pytest.raises(NotFound):
        house.service.task_reports.find("a", timeout_s=5.0)
    assert [each.kwargs["timeout_s"] for each in ask.mock_calls] == [2.5, 2.5]


@pytest.mark.parametrize("fault", ["cut", "slow"])
def test_a_task_of_a_silent_branch_is_not_reported_as_unknown(shop, fault):
    hear(shop, 1)
    leader, other = collector(shop)
    reports, silent = other.service.task_reports, leader.records.branch_id
    getattr(shop, fault).add(silent)
    with pytest.raises(Unavailable, match=f"history of {silent} did not answer"):
        reports.find("u1")
    assert reports.snapshot("u1") is None
    gone(shop, leader)
    with pytest.raises(NotFound, match="periods that the history lacks"):
        reports.find("u1")


def test_a_branch_that_was_slow_is_asked_once_more_for_a_task(shop):
    telemetry = hear(shop, 1).service.telemetry
    found = telemetry.known.find(["u1"], timeout_s=5.0)
    stub(telemetry.known, "find", side_effect=[DeadlineExceeded("The request timed out."), found])
    assert collector(shop)[1].service.task_reports.find("u1").state == "SUCCESS"


def test_a_slow_history_hides_no_task_in_memory_and_denies_no_other(shop, monkeypatch):
    hear(shop, 1)
    monkeypatch.setattr(
        search, "find", recorder(search.find, side_effect=sqlite3.OperationalError("interrupted"))
    )
    leader, other = collector(shop)
    assert other.service.task_reports.find("u1").state == "SUCCESS"
    leader.service.telemetry.collecting._collected.clear()
    with pytest.raises(Unavailable, match="not known whether there is a task 'u1'"):
        other.service.task_reports.find("u1")


def test_an_answer_without_one_branch_is_known_to_be_incomplete(shop):
    leader = hear(shop, 1, 2)
    silent = collector(shop)[1].records.branch_id
    reports, minutes = leader.service.task_reports, minutes_of(WALL_S, WALL_S + 60)
    since = {"u1": WALL_S, "unheard": WALL_S + 5}
    figures, missing = leader.service.task_charts.period(minutes)
    assert ([each.name for each in figures.names], missing) == (["add"], [])
    assert (reports.count(TaskFilter()), reports.without_news(since)) == (TaskCount(2), {"unheard"})
    shop.cut.add(silent)
    assert leader.service.task_charts.period(minutes) == (figures, [silent])
    assert reports.count(TaskFilter()) == TaskCount(2, is_exact=False)
    assert reports.without_news(since) == set(), "the silent branch may have seen it"


def test_scheduled_tasks_are_counted(shop):
    write(shop, task_event("received", has_eta=True, eta=WALL_S + 60), task_event("received", "u2"))
    assert shop["b1"].service.task_reports.count(TaskFilter(due_after=WALL_S)) == TaskCount(1)


def test_the_tasks_of_one_group_of_failures_are_listed_page_by_page(unwatched):
    for uuid in "abcdefghi":
        error = {"b": "OSError()", "e": "ValueError()", "h": "TypeError()"}.get(uuid, "KeyError()")
        unwatched.reports("failed", uuid, name="add", exception=error)
        unwatched.clock.advance(1.0)
    unwatched.reports("retried", "r", name="add", exception="KeyError()")
    group, single = (failure_id(unwatched.service.task_reports.find(each)) for each in "ab")
    assert pages(unwatched, failure=group, limit=3) == [["i", "g", "f"], ["d", "c", "a"]]
    assert pages(unwatched, failure=group, states=("RETRY",)) == [["r"]]
    assert pages(unwatched, failure=single) == [["b"]]


def test_a_selection_may_have_a_single_task(unwatched):
    for uuid in "ab":
        unwatched.reports("succeeded", uuid)
    assert len(list(unwatched.service.task_reports.matching(TaskFilter(limit=1)))) == 1


def test_the_usual_runtime_comes_from_the_history_once_the_ledger_is_gone(shop):
    reports = hear(shop, 1, 2, 3).service.task_reports
    assert reports.usual_s({"add", "unknown"}) == {"add": pytest.approx(0.5)}
    hand_over(shop)
    assert reports.usual_s({"add", "unknown"}) == {"add": 0.5}


@pytest.mark.parametrize(
    ("kind", "after_s", "asks_all"),
    [("succeeded", -60, False), ("failed", 0, False), ("failed", 1, False), ("failed", -60, True)],
)
def test_all_branches_are_asked_for_a_task_only_if_one_may_know_a_later_state(
    shop, kind, after_s, asks_all
):
    leader, _ = collector(shop)
    leader.listeners.deliver(BROKER, task_event(kind, after_s=after_s, name="add"))
    shop.asked.clear()
    leader.service.task_reports.find("u1")
    assert (len(shop.asked) == 2) is asks_all


@pytest.mark.parametrize(
    ("app", "instance", "watched_app", "lacks", "keeps"),
    [
        ({}, {}, None, False, False),
        ({}, None, "shop", True, False),
        ({}, None, "blog", True, False),
        ({}, {}, "blog", False, False),
        ({"celery_app": "shop"}, None, None, True, False),
        ({"celery_app": "shop", "show_arguments": True}, {}, None, False, True),
        (
            {"celery_app": "shop", "show_arguments": True},
            {"show_arguments": False},
            None,
            True,
            True,
        ),
        ({}, {"celery_app": "shop"}, None, True, False),
        ({}, {"celery_app": "shop", "show_arguments": True}, None, False, True),
    ],
)
def test_a_search_knows_whose_arguments_are_not_recorded(
    house, app, instance, watched_app, lacks, keeps
):
    house.admin.apps.put("shop", app)
    if instance is not None:
        house.put(**instance)
    reports = house.service.task_reports
    house.service.telemetry.watched_apps.own = watched_app
    assert reports.apps_without_arguments() == (["shop"] if lacks else [])
    assert reports.keeps_arguments() is keeps


def test_restarts_are_listed_for_some_hours_and_apps(unwatched):
    for app, instance in (("shop", "w1"), ("shop", "w2"), ("blog", "w3")):
        unwatched.journal.record("instance.restarting", "it died", app=app, instance=instance)
        unwatched.clock.advance(3000.0)
    restarts = unwatched.service.task_charts.restarts
    assert [each.instance for each in restarts(2, None)] == ["w2", "w3"]
    assert [each.instance for each in restarts(3, ("shop",))] == ["w1", "w2"]
