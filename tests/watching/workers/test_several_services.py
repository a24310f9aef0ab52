"""One watch serves two services on a broker, and keeps each apart from the other."""

import pytest

from cyme.brokers.keys import broker_key
from cyme.brokers.task_interfaces import FailedTask
from cyme.models.broker import BrokerOptions
from cyme.models.records import Broker
from cyme.models.tasks import KeptDetails
from cyme.values import replace
from cyme.watching.ledger import watched_apps
from cyme.watching.listing.filters import TaskFilter
from cyme.watching.tasks.use_cases import SELECTED_MAX
from cyme.watching.workers.broker_plans import broker_plans
from tests.controller.house import BROKER
from tests.watching.workers.fleet import ATTACHED

BILLING = replace(ATTACHED, app="billing")


@pytest.fixture
def both(watched):
    watched.joins("shop@pod", queues=("orders",), lasting_queues=("orders",), registered=("sell",))
    answer = {"queues": ("bills",), "lasting_queues": ("bills",), "registered": ("charge",)}
    watched.joins("bills@pod", announcement=BILLING, **answer)
    for _ in range(2):
        watched.clock.advance(5.0)
        watched.service.watching.step()
    return watched


def tasks_of(fleet, app):
    return {each.uuid for each in fleet.service.task_reports.recent(TaskFilter(apps=(app,)))}


def test_a_task_belongs_to_the_app_of_its_worker(both):
    both.reports("failed", "sold", "shop@pod", name="sell", exception="KeyError()")
    both.reports("failed", "charged", "bills@pod", "bills", name="charge", exception="KeyError()")
    assert (tasks_of(both, "shop"), tasks_of(both, "billing")) == ({"sold"}, {"charged"})


def test_a_waiting_task_belongs_to_the_app_of_its_queue(both):
    both.reports("sent", "sold", "gen1@web", "orders", name="sell")
    both.reports("sent", "charged", "gen1@web", "bills", name="charge")
    assert (tasks_of(both, "shop"), tasks_of(both, "billing")) == ({"sold"}, {"charged"})


def test_each_app_has_the_task_names_of_its_own_workers(both):
    assert both.running_workers.watched_tasks(BROKER, "shop") == {"sell"}
    assert both.running_workers.watched_tasks(BROKER, "billing") == {"charge"}


def test_a_kept_message_names_its_app_also_in_a_queue_that_both_have(both):
    both.declare("bills")
    plans = broker_plans(both.service.context)
    kept = KeptDetails(name="charge", queue="bills", worker="departed@pod", app="billing")
    matches = both.service.task_retries._facts.message_matches
    task = FailedTask("id", both.clock.wall(), None)
    assert matches(TaskFilter(apps=("billing",), limit=SELECTED_MAX), plans, task, kept)
    assert not matches(TaskFilter(apps=("shop",), limit=SELECTED_MAX), plans, task, kept)


def test_a_plain_successor_of_an_attached_worker_returns_to_the_watch(both):
    both.joins("bills@pod", queues=("bills",))
    assert both.listed()["bills@pod"].app == "shop"


def test_the_list_has_instances_beside_the_other_workers(both):
    both.admin.apps.put("blog", {})
    both.admin.queues.put("blog", "posts")
    both.put("w1", app="blog", queues=("posts",), max_concurrency=3)
    both.supervisor.runs("w1", 7)
    workers = both.service.running_workers.all()
    assert [(each.node, each.app, each.group, each.instance) for each in workers] == [
        ("bills@pod", "billing", "bills", None),
        ("shop@pod", "shop", "orders", None),
        ("w1@b1", "blog", "posts", "w1"),
    ]
    assert (workers[-1].slots, workers[-1].pool, workers[-1].pid) == (3, "prefork", 7)
    assert both.running_workers.watched_apps() == ["billing", "shop"]


def test_the_mask_of_a_worker_follows_its_app_and_the_records_at_once(watched):
    telemetry = watched.service.telemetry
    watched.admin.apps.put("billing", {"masked_keys": "iban"})
    assert telemetry.locate("bills@pod").app == "shop"
    telemetry.watched_apps.note(broker_key(BROKER), "bills@pod", "billing")
    assert telemetry.locate("bills@pod").app == "billing"
    assert telemetry.values.mask_of_worker("bills@pod").keys == ("iban",)
    assert not telemetry.values.is_shown_for("bills@pod")
    watched.admin.apps.put("billing", {"masked_keys": "card", "show_arguments": True})
    assert telemetry.values.mask_of_worker("bills@pod").keys == ("card",)
    assert telemetry.values.is_shown_for("bills@pod")


def test_workers_announce_only_so_many_apps(watched, monkeypatch):
    monkeypatch.setattr(watched_apps, "ANNOUNCED_MAX", 1)
    apps = watched.service.telemetry.watched_apps
    apps.note(broker_key(BROKER), "a@pod", "first")
    apps.note(broker_key(BROKER), "b@pod", "second")
    assert (apps.of_worker("a@pod"), apps.of_worker("b@pod")) == ("first", "shop")


@pytest.mark.parametrize(
    ("options", "is_reachable"),
    [
        ({"transport": "{'global_keyprefix': 'a b'}", "event_exchange": "seen"}, True),
        ({"transport": "{'sentinel_kwargs': {'password': 'hush'}}"}, False),
        ({"ssl": "{'ca_certs': 'ca.pem'}"}, False),
        ({"serializer": "pickle"}, False),
    ],
)
def test_an_announced_app_reaches_the_broker_as_the_watch_or_does_not_exist(
    watched, monkeypatch, options, is_reachable
):
    broker = Broker(BROKER.url, BrokerOptions(**options))
    monkeypatch.setattr(watched_apps.WatchedApps, "broker", broker)
    apps = watched.service.telemetry.watched_apps
    apps.note(broker_key(BROKER), "bills@pod", "billing")
    assert apps.of_worker("bills@pod") == ("billing" if is_reachable else "shop")
    if is_reachable:
        watched.admin.apps.put("billing", apps.broker_parameters())
        assert watched.service.find.broker_of(watched.records.app("billing")) == broker
