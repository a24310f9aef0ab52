"""How a retry ends, how long its request waits, and what an earlier release is asked."""

from unittest.mock import Mock

import gevent
import pytest

from cyme.errors import BrokerUnavailable, Conflict, DeadlineExceeded, Forbidden
from cyme.models.access import Caller, Role
from cyme.models.records import Broker
from cyme.watching.listing.filters import TaskFilter
from cyme.watching.retrying import use_cases
from cyme.watching.retrying.rules import RerunOptions, RetryState
from tests.controller.house import BROKER
from tests.doubles import recorder, spy
from tests.support.tasks import FakeFailedTasks


@pytest.fixture
def house(town):
    town["b1"].admin.instances.put("shop", "w1", {}, branch="b1")
    return town["b1"]


@pytest.fixture
def kept(house):
    return house.tasks.failed.setdefault(BROKER.url, FakeFailedTasks("a", "b"))


@pytest.fixture
def retries(house, kept):
    return house.operator.task_retries


def test_requests_and_sent_tasks_are_recorded_and_counts_are_not(house, retries):
    before = len(house.kinds())
    retries.retry_all(TaskFilter(), rate=50.0, dry_run=True)
    house.clock.advance(1)
    retries.ask_leaders(TaskFilter(), uuid="a", rate=50.0)
    house.clock.advance(1)
    retries.retry_all(TaskFilter(), rate=50.0, dry_run=False)
    assert house.kinds()[before:] == ["tasks.retried", "tasks.retry-asked"]
    assert [(each.dry_run, each.sent) for each in retries.retries()] == [(0, 0), (0, 1), (1, 0)]


@pytest.mark.parametrize(
    ("fault", "reason"),
    [
        (BrokerUnavailable("it is away"), "it is away"),
        (KeyError("hush"), "an internal error; see Cyme's log"),
    ],
)
def test_a_failed_retry_says_why_and_leaves_the_broker_to_the_next(house, retries, fault, reason):
    house.tasks.failure = fault
    (retry,) = retries.ask_leaders(TaskFilter(), uuid="a", rate=50.0)
    assert (retry.state, retry.reason) == (RetryState.FAILED, reason)
    with pytest.raises((BrokerUnavailable, Conflict), match=reason):
        retries.retry_chosen(BROKER, ["a"], list, rate=50.0)


def test_the_token_of_an_app_sees_and_stops_only_its_retries(house, retries, monkeypatch):
    monkeypatch.setattr("cyme.watching.retrying.run.RetryRun.run", lambda _: gevent.sleep(60))
    house.admin.apps.put("post", {"broker": Broker("redis://127.0.0.1:7001/0")})
    house.admin.instances.put("post", "p1", {}, branch="b1")
    for app in ("shop", "post"):
        retries.retry_all(TaskFilter(apps=(app,)), rate=50.0, dry_run=False)
    gevent.idle()
    ci = Caller(Role.OPERATOR, "ci", app="shop")
    assert [each.app for each in retries.retries() if each.is_for(ci)] == ["shop"]
    assert [(it.app, it.state) for it in retries.stop_all(caller=ci)] == [("shop", "stopped")]
    assert [each.app for each in retries.stop_all()] == ["post"]


def test_only_the_chosen_tasks_are_sent(retries, kept):
    choose = recorder(lambda _kept: None, return_value=["a"])
    retry = retries.retry_chosen(BROKER, ["a", "b", "gone"], choose, rate=50.0)
    assert list(choose.call_args.args[0]) == ["a", "b"]
    assert (retry.state, retry.reason, kept.resent) == (RetryState.DONE, "", ["a"])


def test_a_choice_that_takes_too_long_sends_nothing(retries, kept, monkeypatch):
    monkeypatch.setattr(use_cases, "CHOICE_PART", 0.0001)
    with pytest.raises(DeadlineExceeded, match="nothing was sent"):
        retries.retry_chosen(BROKER, ["a"], lambda _: gevent.sleep(1), rate=50.0)
    assert kept.resent == []


def test_a_request_waits_for_half_of_its_time_and_not_for_a_long_retry(retries, monkeypatch):
    monkeypatch.setattr(use_cases, "gevent", waits := Mock(gevent, wraps=gevent))
    retries.ask_leaders(TaskFilter(), uuid="a", rate=50.0, timeout_s=7.0)
    retries.ask_leaders(TaskFilter(), rate=50.0)
    assert [each.kwargs for each in waits.joinall.call_args_list] == [{"timeout": 3.5}]


def test_a_broker_that_this_branch_does_not_know_yet_is_retried_too(retries):
    new = Broker("redis://127.0.0.1:7001/0")
    (retry,) = retries.retry_on_broker_here(new, TaskFilter(), "a", 50.0)
    assert retry.broker == new.masked_url


@pytest.mark.parametrize(
    "request_by",
    [
        lambda it: it.retries_by_id.retry("cancelled"),
        lambda it: it.task_retries.retry_all(TaskFilter(), rate=50.0, dry_run=False),
        lambda it: it.task_retries.ask_leaders(TaskFilter(apps=("unknown",)), rate=50.0),
        lambda it: it.task_retries.retry_on_broker_here(BROKER, TaskFilter(), "a", 50.0),
    ],
    ids=["by id", "by filter", "without a broker", "through another branch"],
)
def test_a_viewer_is_refused_before_anything_is_told_or_recorded(house, kept, request_by):
    house.cancelled.add({"cancelled": house.clock.wall()})
    before = house.kinds()
    with pytest.raises(Forbidden, match="run tasks again"):
        request_by(house.viewer)
    assert (house.kinds(), kept.resent) == (before, [])


def test_the_reading_of_a_message_ends_when_it_is_found(retries, kept):
    details = spy(kept, "details")
    kept.kept.append(kept.kept[0])
    retries.kept_details(BROKER, "a")
    assert details.call_count == 1


def test_a_task_that_the_broker_may_have_received_is_not_sent_again(retries, kept, monkeypatch):
    def send_once_without_an_answer(task):
        kept.send = send
        kept.unsure = frozenset({task.id})
        raise BrokerUnavailable("It went away.")

    def send_first(task):
        send(task)
        kept.send = send_once_without_an_answer

    monkeypatch.setattr("cyme.watching.retrying.run.AWAY_RETRY_S", 0.0)
    send = kept.send
    kept.send = send_first
    kept.is_atomic = False
    retry = retries.retry_chosen(BROKER, ["a", "b"], list, rate=20.0)
    assert (kept.resent, retry.unsure) == (["a"], 1)
    kept.unsure = frozenset()
    (later,) = retries.ask_leaders(TaskFilter(), uuid="b", rate=50.0)
    assert (kept.resent, later.unsure) == (["a"], 1)
    retries.ask_leaders(TaskFilter(), uuid="b", rate=50.0, options=RerunOptions(force=True))
    assert kept.resent == ["a", "b"]
