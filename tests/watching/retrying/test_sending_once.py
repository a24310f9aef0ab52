"""A retry sends each failed task once, and shows its arguments only without their secrets."""

from unittest.mock import create_autospec

import gevent
import pytest
from gevent.event import Event

from cyme.base.text.arguments import Unmasked
from cyme.brokers.task_interfaces import FailedTask
from cyme.errors import BrokerUnavailable, Conflict, Unavailable
from cyme.models.access import Caller, Role
from cyme.models.records import Broker
from cyme.models.task_events import TaskEvent, TaskEventKind
from cyme.models.tasks import KeptDetails
from cyme.watching.listing.filters import TaskFilter
from cyme.watching.retrying import run
from cyme.watching.retrying.rules import TaskRetry, to_forget
from cyme.watching.retrying.run import RetryRun, Unreported
from cyme.watching.tasks.use_cases import SELECTED_MAX
from tests.controller.house import BROKER
from tests.support import WALL_S
from tests.support.tasks import FakeFailedTasks

OTHER = Broker("redis://127.0.0.1:7001/0")


@pytest.fixture
def house(town):
    """The task ``a`` of the group ``g`` has failed in ``shop``. ``post`` has another broker."""
    house = town["b1"]
    house.admin.apps.put("post", {"broker": OTHER})
    house.declare("letters", app="post")
    house.admin.apps.put("shop", {"show_arguments": True, "env": {"API_KEY": "hush-hush"}})
    for app, name in (("shop", "w1"), ("post", "p1")):
        house.admin.instances.put(app, name, {}, branch="b1")
    town.gossip()
    house.service.telemetry.collecting.judge()
    for kind in (TaskEventKind.RECEIVED, TaskEventKind.FAILED):
        house.listeners.deliver(BROKER, TaskEvent(kind, "a", "w1@b1", WALL_S, "pay", group="g"))
    return house


@pytest.fixture(autouse=True)
def kept(house):
    return house.tasks.failed.setdefault(BROKER.url, FakeFailedTasks("a", "b"))


@pytest.fixture
def endless(house, monkeypatch):
    """A retry of ``shop`` is under way."""
    monkeypatch.setattr(RetryRun, "run", lambda _: Event().wait(60))
    house.operator.task_retries.retry_all(TaskFilter(apps=("shop",)), rate=50.0, dry_run=False)
    gevent.idle()


def run_of(house, *uuids, among=None):
    parts = house.service.task_retries._parts
    unreported = among and Unreported(among, matches=lambda *_: True)
    retry = RetryRun(parts, BROKER, Caller(Role.OPERATOR, "ann"), rate=20.0, unreported=unreported)
    retry.select(uuids)
    return retry


def after_each_sending(kept, action):
    send = kept.send
    kept.send = lambda task: (send(task), action())


def test_whole_arguments_are_shown_without_their_secrets(house, kept):
    kept.described["a"] = KeptDetails(unmasked=Unmasked("('hush-hush', 7)", "{'password': 'x'}"))
    shown = house.service.kept_arguments.read("a", caller=Caller(Role.SUPPORT, "sue"), timeout_s=5)
    assert (shown.args, shown.kwargs) == ("('********', 7)", "{'password': '********'}")


def test_a_broker_that_is_away_is_not_taken_for_a_missing_message(house, kept):
    kept.kept.clear()
    with pytest.raises(Conflict, match="is not kept"):
        house.operator.kept_arguments.read("a")
    house.tasks.failure = BrokerUnavailable("It is away.")
    with pytest.raises(Unavailable, match="It is away"):
        house.operator.kept_arguments.read("a")


def test_a_task_of_a_cancelled_group_keeps_its_message(house, kept):
    house.cancelled.add({"g": WALL_S})
    with pytest.raises(Conflict, match="was cancelled"):
        house.operator.retries_by_id.retry("a")
    assert kept.resent == []


def test_a_task_that_continues_its_workflow_is_not_also_retried(house, kept, monkeypatch):
    continued = TaskRetry(id="r", branch="b1", broker="", by="", dry_run=False, rate=1, began_at=0)
    monkeypatch.setattr(house.service.workflows, "continue_if_awaited", lambda *_, **__: continued)
    assert (house.operator.retries_by_id.retry("a"), kept.resent) == ([continued], [])


def test_a_queue_of_another_broker_does_not_make_a_message_ours(house, kept):
    kept.described["b"] = KeptDetails(name="pay", queue="letters")
    house.admin.instances.put("post", "p2", {"broker": BROKER}, branch="b1")
    retries = house.operator.task_retries
    (retry,) = retries.retry_on_broker_here(BROKER, TaskFilter(limit=SELECTED_MAX), None, 0.0)
    assert (retry.matched, retry.reason) == (1, "")


@pytest.mark.usefixtures("endless")
def test_nothing_else_reads_the_kept_messages_during_a_retry(house):
    retries = house.operator.task_retries
    with pytest.raises(Conflict, match="already under way"):
        retries.retry_chosen(BROKER, ["a"], list, rate=50.0, timeout_s=0.1)
    with pytest.raises(Conflict, match="already under way"):
        retries.kept_details(BROKER, "a", timeout_s=0.1)


@pytest.mark.usefixtures("endless")
def test_a_stop_asks_only_the_branches_with_a_running_retry_of_its_caller(town, house):
    retries = town["b2"].operator.task_retries
    retries.stop_all(caller=Caller(Role.OPERATOR, "ci", app="post"))
    house.operator.task_retries.stop_all()
    retries.stop_all()
    assert [call for _, call in town.asked if call.startswith("stop_")] == []


def test_a_choice_that_breaks_sends_nothing(house, kept):
    with pytest.raises(Conflict, match="Nothing was sent"):
        house.operator.task_retries.retry_chosen(BROKER, ["a"], lambda it: it["b"], rate=50.0)
    assert kept.resent == []


def test_a_running_retry_is_never_forgotten():
    assert to_forget(["runs", "ended"], {"runs"}, 2) == ["ended"]


def test_a_task_is_sent_once_to_each_queue_where_it_failed(house, kept):
    queues = ["orders", "mail", "orders", ""]
    kept.kept = [FailedTask("a", float(at), None, queue) for at, queue in enumerate(queues)]
    run_of(house, "a").run()
    assert (kept.resent, [each.failed_at for each in kept.kept]) == (["a", "a"], [2.0, 3.0])


def test_a_retry_of_one_task_stops_at_its_message(house, kept):
    house.listeners.deliver(BROKER, TaskEvent(TaskEventKind.SUCCEEDED, "b", "w1@b1", WALL_S))
    run_of(house, "a").run()
    assert [each.id for each in kept.kept] == ["b"]


def test_a_retry_by_filter_leaves_a_task_that_has_succeeded_since_it_was_selected(house, kept):
    retry = run_of(house, "a", "b", among=lambda _: {})
    house.listeners.deliver(BROKER, TaskEvent(TaskEventKind.SUCCEEDED, "a", "w2@b1", WALL_S + 1))
    retry.run()
    assert (kept.resent, retry.succeeded) == (["b"], {"a"})


def test_a_task_that_events_have_selected_is_not_in_doubt(house):
    retry = run_of(house, "a", among=lambda tasks: {each.id: False for each in tasks})
    retry.run()
    assert retry.in_doubt == {"b"}


def test_a_long_retry_settles_its_messages_before_rabbitmq_closes_the_channel(house, kept):
    kept.settle = create_autospec(kept.settle)
    after_each_sending(kept, lambda: house.clock.advance(run.PASS_S_MAX))
    run_of(house, "a", "b").run()
    assert (kept.resent, kept.settle.call_count) == (["a", "b"], 2)


def test_a_retry_gives_up_on_a_broker_that_stays_away(house, kept, monkeypatch):
    monkeypatch.setattr(run, "AWAY_RETRY_S", 0.0)
    send = kept.send

    def send_until_the_outage(task):
        if kept.resent:
            house.clock.advance(run.AWAY_S_MAX + 1)
            raise BrokerUnavailable("It is away.")
        send(task)

    kept.send = send_until_the_outage
    with pytest.raises(BrokerUnavailable):
        run_of(house, "a", "b").run()
    assert [each.id for each in kept.kept] == ["b"]


def test_a_task_that_has_succeeded_since_its_failure_is_not_sent(house, kept):
    kept.described["b"] = KeptDetails(name="pay", queue="dq.w1")
    house.listeners.deliver(BROKER, TaskEvent(TaskEventKind.SUCCEEDED, "b", "w1@b1", WALL_S))
    retries = house.operator.task_retries
    (retry,) = retries.retry_on_broker_here(BROKER, TaskFilter(limit=SELECTED_MAX), None, 0.0)
    assert (retry.matched, retry.succeeded, retry.reason) == (1, 1, "")
