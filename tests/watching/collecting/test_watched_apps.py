"""A watched worker, and a queue, belong to an app only if nothing contradicts that."""

from cyme.brokers.keys import broker_key
from cyme.models.records import Broker, BrokerOptions
from cyme.watching.ledger import watched_apps
from cyme.watching.ledger.watched_apps import WatchedApps
from tests.controller.house import BROKER

KEY = broker_key(BROKER)


def watch_of(house, own="watched", default_broker=BROKER):
    return WatchedApps(
        own,
        records=house.records,
        find_application=house.find_application,
        namespace_of=house.namespace_of,
        default_broker=default_broker,
    )


def test_a_message_without_an_app_does_not_undo_an_announcement(house):
    watch = watch_of(house)
    watch.note(KEY, "celery@pod#1", "shop")
    watch.note_event(KEY, "celery@pod#1", "")
    assert watch.of_worker("celery@pod#1") == "shop"


def test_a_branch_that_does_not_watch_takes_no_announcement(house):
    watch = watch_of(house, None)
    watch.note(KEY, "celery@pod#1", "shop")
    assert watch.of_worker("celery@pod#1") is None


def test_a_queue_belongs_to_the_only_announced_app_that_has_it(house):
    house.declare("orders", "shared")
    house.declare("shared", app="bank")
    house.declare("rest", app="watched")
    watch = watch_of(house)
    watch.review()
    assert [watch.of_queue(each) for each in ("orders", "shared", "rest")] == ["shop", "", ""]


def test_a_forgotten_worker_does_not_count_for_its_node_name(house, monkeypatch):
    monkeypatch.setattr(watched_apps, "NODES_MAX", 1)
    watch = watch_of(house)
    watch.note(KEY, "celery@pod#1", "bank")
    watch.note(KEY, "celery@pod#2", "shop")
    assert watch.of_worker("celery@pod") == "shop"


def test_a_plain_broker_needs_no_extra_config(house):
    assert watch_of(house).broker_parameters() == {"broker": BROKER}


def test_a_watch_without_a_record_uses_the_default_broker_as_it_is(house):
    broker = Broker("sqs://", BrokerOptions(app="watched"))
    assert watch_of(house, default_broker=broker).broker == broker
