"""Which failed tasks a retry may take, and on which brokers it looks for them."""

from functools import partial

import pytest

from cyme.brokers.task_interfaces import FailedTask
from cyme.models.records import Broker
from cyme.models.running_workers import Announcement, RunningWorker
from cyme.models.tasks import KeptDetails
from cyme.values import replace
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.listing.filters import TaskFilter
from cyme.watching.retrying.facts import RetryFacts, Selection
from cyme.watching.tasks.use_cases import SELECTED_MAX, TaskReports
from cyme.watching.workers.use_cases import Workers
from cyme.worker_protocol.workflows import UNLOCK_TASK
from tests.controller.house import BROKER
from tests.doubles import double

EVERY = TaskFilter(limit=SELECTED_MAX)
OTHER = Broker("redis://127.0.0.1:7001/0")
KEEPING = Announcement(additions=frozenset({"failed-tasks"}))


@pytest.fixture
def reports():
    return double(TaskReports)


@pytest.fixture
def workers():
    return double(Workers, is_watched_app=lambda app: app == "shop")


@pytest.fixture
def facts(house, reports, workers):
    house.declare("orders")
    house.cancelled.add({"cancelled": house.clock.wall()})
    service = house.service
    return RetryFacts(service.context, reports, service.telemetry, house.cancelled, workers)


def test_a_cancelled_task_or_group_is_not_selected(facts, reports):
    groups = {"a": None, "cancelled": None, "member": "cancelled"}
    reports.matching.return_value = [TaskSnapshot(uuid=it, group=groups[it]) for it in groups]
    selection = facts.select(EVERY)
    assert (list(selection.tasks), selection.cancelled, selection.note) == (["a"], 2, "")
    assert facts.select(TaskFilter(states=("SUCCESS",))) == Selection({}, 0, set(), "", False)


@pytest.mark.parametrize(
    ("changes", "matches"),
    [
        ({}, True),
        ({"name": "add"}, True),
        ({"queue": "of another cluster"}, False),
        ({"group": "cancelled"}, False),
        ({"name": UNLOCK_TASK}, False),
        ({"name": ""}, False),
    ],
)
def test_a_task_without_events_is_judged_by_its_message(facts, changes, matches):
    details = replace(KeptDetails(name="pay", queue="orders"), **changes)
    task = FailedTask("a", 1.0, None)
    assert facts.message_matches(EVERY, facts.plans_on(BROKER), task, details) is matches


def test_the_token_of_an_app_leaves_a_message_that_may_be_of_another(house, facts):
    def matches():
        task, details = FailedTask("a", 1.0, None), KeptDetails(name="other", queue="orders")
        return facts.message_matches(EVERY, facts.plans_on(BROKER), task, details, only_app="shop")

    assert matches()
    house.admin.apps.put("post", {})
    house.declare("orders", app="post")
    assert not matches()


def test_a_task_that_fails_during_a_retry_is_not_part_of_it(facts, reports):
    reports.snapshots.return_value, reports.without_news.return_value = {}, {"certain"}
    failed_at = {"certain": 8.0, "in doubt": 9.0, "at the start": 10.0, "later": 11.0}
    tasks = [FailedTask(uuid, at, None) for uuid, at in failed_at.items()]
    assert facts.unreported(10.0, tasks) == {"certain": True, "in doubt": False}


@pytest.mark.parametrize(
    ("announced", "is_explained"),
    [([], True), ([KEEPING, Announcement()], True), ([KEEPING], False)],
)
def test_a_plain_worker_explains_why_a_message_is_missing(facts, workers, announced, is_explained):
    worker = partial(RunningWorker, node="w@h", app="shop")
    workers.surveyed.return_value = [worker(additions=tuple(each.additions)) for each in announced]
    assert ("A plain worker" in facts.why_not_kept(EVERY)) is is_explained
    assert facts.why_not_kept(TaskFilter(apps=("blog",))) == ""


def test_a_filter_is_narrowed_to_the_apps_that_use_a_broker(house, facts):
    assert facts.narrowed(EVERY, BROKER) == EVERY
    house.declare(app="blog")
    house.admin.apps.put("post", {"broker": OTHER})
    house.put("w1", broker=OTHER)
    assert sorted(facts.narrowed(EVERY, OTHER).apps) == ["post", "shop"]
    assert facts.narrowed(TaskFilter(apps=("blog", "post")), OTHER).apps == ("post",)
    assert facts.brokers_of(TaskFilter(apps=("post",))) == [OTHER]


def test_no_branch_is_asked_for_news_if_events_report_all_failures(facts, reports):
    reports.snapshots.return_value = {"a": TaskSnapshot(uuid="a", state="FAILURE")}
    assert facts.unreported(10.0, [FailedTask("a", 8.0, None)]) == {}
    reports.without_news.assert_not_called()


def test_the_plain_worker_of_another_app_explains_nothing(facts, workers):
    workers.surveyed.return_value = [
        RunningWorker(node="w@h", app="shop", additions=("failed-tasks",)),
        RunningWorker(node="b@h", app="blog"),
    ]
    assert facts.why_not_kept(TaskFilter(apps=("shop",))) == ""


def test_the_broker_of_another_apps_instance_is_not_searched(house, facts):
    house.put("b1", app="blog", broker=OTHER)
    assert facts.brokers_of(TaskFilter(apps=("shop",))) == [BROKER]
