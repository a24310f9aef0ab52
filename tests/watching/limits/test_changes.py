"""Limits are created, changed and deleted, with a warning if they may not do what is meant."""

from functools import partial

import pytest

from cyme.brokers.surveys import LimitReader
from cyme.errors import BrokerRefused, BrokerUnavailable, NotFound, NotSupported, TooLarge
from cyme.models.application import Application
from cyme.models.branches import BranchInfo
from cyme.models.limits import LimitUsage, TaskLimit
from cyme.models.records import Broker
from cyme.models.running_workers import RunningWorker
from cyme.values import replace
from cyme.watching.limits import use_cases
from cyme.watching.workers.use_cases import Workers
from tests.controller.house import House
from tests.doubles import double


@pytest.fixture
def reader():
    return double(LimitReader, **{"usage.return_value": [LimitUsage(task="pay")]})


@pytest.fixture
def house(reader):
    house = House(BranchInfo(id="b1"), limit_reader=reader)
    house.declare()
    yield house
    house.stop()


@pytest.fixture
def limits(house):
    return house.operator.limits


def test_only_a_real_change_is_written_and_reported(house, limits):
    changes = [{"at_once": 1}, {"at_once": 1}, {"rate": "5/m"}]
    written = [limits.put("shop", "pay", each) for each in changes]
    assert [(it.created, it.changed) for it in written] == [(1, 1), (0, 0), (0, 1)]
    assert limits.all("shop") == [TaskLimit(task="pay", at_once=1, rate="5/m")]
    assert house.kinds()[1:] == ["limit.created", "limit.changed"]


def test_each_change_is_later_than_the_last_although_the_clock_stands_still(house, limits):
    times = [limits.put("shop", "pay", {"at_once": most}).record.updated_at for most in (1, 2)]
    assert times == [house.clock.wall(), house.clock.wall() + use_cases.CHANGES_APART_S]


def test_a_deleted_limit_is_gone_unless_tasks_are_left_of_it(house, limits, reader):
    assert (limits.limited_apps(), limits.usage("shop"), reader.usage.called) == ([], (), False)
    limits.put("shop", "pay", {"at_once": 1})
    limits.delete("shop", "pay")
    with pytest.raises(NotFound):
        limits.get("shop", "pay")
    assert (limits.all("shop"), limits.usage("shop"), limits.limited_apps()) == ([], (), ["shop"])
    reader.usage.return_value = left = (LimitUsage(task="pay", waiting={"orders": 1}),)
    house.clock.advance(1)
    assert dict(limits.usages(["shop"])) == {"shop": left}


def test_an_app_has_a_bounded_number_of_limits_and_of_deleted_ones(house, limits, monkeypatch):
    monkeypatch.setattr(use_cases, "LIMITS_PER_APP_MAX", 1)
    for task in "dcba":
        limits.put("shop", task, {"at_once": 1})
        with pytest.raises(TooLarge):
            limits.put("shop", "another", {"at_once": 1})
        limits.put("shop", task, {"at_once": 2})
        limits.delete("shop", task)
        house.clock.advance(1)
    assert [each.task for each in limits.all("shop", removed=True)] == ["a", "b"]


def test_a_broker_that_refuses_is_an_obstacle_and_one_that_is_away_is_none(limits, reader):
    reader.check.side_effect = [BrokerRefused("No permission."), BrokerUnavailable("It is away.")]
    with pytest.raises(BrokerRefused):
        limits.put("shop", "pay", {"at_once": 1})
    assert limits.put("shop", "pay", {"at_once": 1}, timeout_s=3.0).created
    assert reader.check.call_args.kwargs == {"timeout_s": 1.5}, "half is left for the writing"


def move(house, url):
    house.admin.apps.put("shop", {"broker": Broker(url)})


def test_a_broker_that_cannot_count_gets_no_limit(house, limits):
    move(house, "sqla+sqlite:///tasks")
    with pytest.raises(NotSupported):
        limits.put("shop", "pay", {"at_once": 1})


def test_only_a_rate_for_each_value_on_rabbitmq_is_costly(house, limits):
    costly = TaskLimit(task="pay", at_once=1, rate="1/s", per="user")
    assert limits.cost_warning("shop", costly) == ""
    move(house, "amqp://127.0.0.1:1//")
    assert "four durable queues" in limits.cost_warning("shop", costly)
    for cheap in (replace(costly, rate=None), replace(costly, per=None)):
        assert limits.cost_warning("shop", cheap) == ""


def test_a_limit_that_may_miss_its_task_has_a_warning(house, limits):
    assert limits.warning("shop", "pya") == ""
    house.code.there["shop"] = Application(tasks=("pay", "batch"), own_strategies=("batch",))
    app = house.admin.apps.put("shop", {"celery_app": "shop"}).record
    house.service.applications.insist_on(app, 5.0)
    assert limits.warning("shop", "pay") == ""
    assert "no task named 'pya'" in limits.warning("shop", "pya")
    assert "its own Strategy" in limits.warning("shop", "batch")


def test_a_watched_worker_that_has_the_task_and_ignores_limits_is_named(house, reader):
    with_task = RunningWorker(node="w1@box", app="shop", registered=("pay",))
    workers = double(Workers)
    workers.surveyed.return_value = [with_task, RunningWorker(node="w2@box", app="shop")]
    warning = use_cases.AppLimits(house.service.context, reader, workers, lambda *_: None).warning
    assert warning("shop", "pay").startswith("w1@box ignores the limit")


def test_a_plain_worker_on_a_queue_of_the_app_is_named_too(house, reader):
    house.operator.queues.put("shop", "orders")
    worker = partial(RunningWorker, registered=("pay",))
    workers = double(Workers)
    workers.surveyed.return_value = [
        worker(node="plain@box", queues=("orders",)),
        worker(node="elsewhere@box", queues=("mails",)),
        worker(node="other@box", queues=("orders",), announced_app="billing"),
    ]
    warning = use_cases.AppLimits(house.service.context, reader, workers, lambda *_: None).warning
    assert warning("shop", "pay").startswith("plain@box ignores the limit")


@pytest.mark.parametrize(
    ("took_s", "fresh_s"), [(0, use_cases.FRESH_S), (1.5, 1.5 / use_cases.READING_SHARE)]
)
def test_figures_serve_longer_if_they_were_costly(house, limits, reader, took_s, fresh_s):
    limits.put("shop", "pay", {"at_once": 1})
    reader.usage.side_effect = lambda *_, **__: house.clock.advance(took_s) or [double(LimitUsage)]
    first = limits.usage("shop")
    house.clock.advance(fresh_s - 0.25)
    assert limits.usage("shop") == first
    house.clock.advance(0.25)
    assert limits.usage("shop") != first
