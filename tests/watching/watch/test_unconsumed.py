"""A watch knows queues that have no worker, and shows other branches that it does."""

import pytest

from cyme.errors import NotFound
from cyme.models.inspection import WATCH_SIGN, StrayQueue
from cyme.watching.watch.unconsumed import UnconsumedQueues
from tests.doubles import stub
from tests.watching.shop import row
from tests.watching.watch.test_loop import BILLING, join, queues_of, step
from tests.watching.workers.fleet import watched  # noqa: F401 - a fixture


@pytest.fixture
def fleet(watched):  # noqa: F811
    return watched


def diagnosed(fleet):
    _, plans = fleet.service.find.brokers_and_queues()
    return {name: apps for each in plans.values() for name, apps in each.queues.items()}


def test_the_brokers_queues_count_until_a_worker_shows_whose_they_are(fleet):
    fleet.service.parts.surveys.queues = {"celery", "invoices", "dq.w1"}
    step(fleet)
    assert diagnosed(fleet) == {"celery": ("shop",), "invoices": ("shop",)}
    assert queues_of(fleet, "shop") == []
    join(fleet, "a@h", "invoices", announcement=BILLING)
    step(fleet)
    assert diagnosed(fleet) == {"invoices": ("billing",)}


def test_a_queue_whose_name_no_record_may_have_counts_with_and_without_workers(fleet):
    fleet.service.parts.surveys.queues = {"build:large"}
    step(fleet)
    assert diagnosed(fleet) == {"build:large": ("shop",)}
    join(fleet, "a@h", "build:default", announcement=BILLING)
    step(fleet)
    assert diagnosed(fleet) == {"build:default": ("billing",)}


def test_beside_workers_a_queue_with_tasks_is_listed(fleet):
    join(fleet, "a@h", "mail")
    step(fleet)
    fleet.service.parts.inspections.stray_queues = [StrayQueue(name="old", depth=3, task="x")]
    stub(fleet.service.queue_monitor, "watch_strays")
    fleet.service.led_brokers.diagnose_all(is_thorough=True)
    assert fleet.service.queue_monitor.watch_strays.call_args.args[1] == {"old": ("shop",)}


@pytest.mark.parametrize(("depth", "is_checked"), [(0, True), (None, False)])
def test_empty_queues_without_a_worker_leave_no_earlier_alert_in_doubt(fleet, depth, is_checked):
    fleet.service.parts.surveys.queues = {"celery"}
    step(fleet)
    stub(fleet.service.queue_monitor, "look", return_value=row("celery", depth))
    fleet.service.led_brokers.diagnose_all(is_thorough=True)
    assert fleet.service.led_brokers.has_checked("shop") is is_checked


def test_the_sign_is_left_only_while_a_queue_has_no_worker(fleet):
    signs = fleet.service.parts.inspections.signs
    join(fleet, "a@h", "mail")
    step(fleet)
    assert not signs
    fleet.admin.queues.put("shop", "reports")
    step(fleet)
    assert signs == {WATCH_SIGN}


def test_before_the_first_survey_no_queue_counts_as_unconsumed(fleet):
    service = fleet.service
    fleet.surveys.queues = {"celery"}
    apps = service.telemetry.watched_apps
    UnconsumedQueues(service.context, apps, fleet.surveys, fleet.inspections).step("shop")
    assert (diagnosed(fleet), fleet.inspections.signs) == ({}, set())


def test_a_queue_that_another_app_declares_does_not_count_for_the_watch(fleet):
    fleet.declare("invoices", app="billing")
    fleet.surveys.queues = {"celery", "invoices"}
    step(fleet)
    assert diagnosed(fleet) == {"celery": ("shop",), "invoices": ("billing",)}


def test_a_listed_queue_without_a_record_can_be_read(fleet):
    def read(queue):
        return fleet.service.find.broker_of_queue("shop", queue)

    fleet.service.parts.surveys.queues = {"invoices"}
    step(fleet)
    broker = read("invoices")
    join(fleet, "a@h", "mail")
    step(fleet)
    fleet.service.parts.inspections.stray_queues = [StrayQueue(name="old", depth=3, task="x")]
    fleet.service.led_brokers.diagnose_all(is_thorough=True)
    assert read("old") == read("mail") == broker
    with pytest.raises(NotFound):
        read("invoices")
