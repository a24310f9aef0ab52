"""Which queues a diagnosis reads twice, and which names it tries in its search for strays."""

import pytest

from cyme.models.inspection import StrayQueue
from cyme.models.records import Broker
from cyme.watching.diagnosis.facts import queues
from cyme.watching.diagnosis.facts.queues import SENT_S
from cyme.watching.diagnosis.rules.inputs import QueueFacts
from tests.doubles import stub
from tests.watching.diagnosis.test_queue_facts import finder, search, server  # noqa: F401 - fixtures
from tests.watching.shop import NOW, RABBIT, row

# ruff: noqa: F811 - the tests take the imported fixtures


def test_only_the_queues_with_waiting_tasks_are_backlogged(shop, finder):
    stub(shop.queue_monitor, "known", return_value=[row("orders", 3), row("mail")])
    assert finder.backlogged() == {"orders"}


def test_only_a_queue_with_messages_is_read_again(shop, server, finder):
    first = [QueueFacts(name="orders", depth=3), QueueFacts(name="mail", depth=0)]
    finder.second_look(shop.question(), first, shop.clock.monotonic())
    assert server.read == ["orders"]


def test_empty_queues_cost_no_pause_for_a_second_reading(shop, finder, monkeypatch):
    monkeypatch.setattr(queues, "BETWEEN_READINGS_S", 5.0)
    began = shop.clock.monotonic()
    finder.second_look(shop.question(), [QueueFacts(name="mail", depth=0)], began)
    assert shop.clock.monotonic() == began


def test_the_guesses_have_the_undeclared_queues_that_tasks_were_sent_to(shop, search):
    shop.hear("t1", "sent", queue="typo")
    shop.hear("t2", "sent", queue="orders")
    shop.hear("t3", "sent", queue="")
    shop.hear("t4", "received", queue="served")
    assert {"typo", "orders", "", "served"} & set(search(shop.question()).guesses) == {"typo"}


def test_a_queue_that_a_worker_sent_to_long_ago_is_not_guessed(shop, search):
    shop.ledger.destinations["old"] = "w1@b1", NOW - SENT_S - 1
    shop.ledger.destinations["new"] = "w1@b1", NOW
    assert {"old", "new"} & set(search(shop.question()).guesses) == {"new"}


def test_misspellings_are_tried_only_for_a_queue_without_work(shop, search):
    stub(shop.queue_monitor, "known", return_value=[row("orders", 3), row("mail")])
    assert {"order", "mails"} & set(search(shop.question()).guesses) == {"mails"}


def test_a_direct_queue_is_not_sought_elsewhere(shop, search):
    assert search(shop.question("orders", "dq.w1")).queues == ("orders",)


def test_only_the_virtual_hosts_of_the_same_server_are_searched(shop, search):
    shop.admin.apps.put("near", {"broker": RABBIT})
    shop.admin.apps.put("far", {"broker": Broker("amqp://127.0.0.2/far")})
    assert search(shop.question(broker=RABBIT)).virtual_hosts == (RABBIT.virtual_host,)


def test_a_watch_lists_only_the_strays_on_its_own_broker_that_have_no_worker(shop, search):
    shop.service.running_workers.is_watched = lambda _broker: True
    shop.service.running_workers.app_of = lambda _node: "shop"
    listed = stub(shop.queue_monitor, "watch_strays")
    elsewhere = StrayQueue(name="far", depth=1, location="database 2")
    search(
        shop.question(),
        StrayQueue(name="near", depth=1),
        elsewhere,
        StrayQueue(name="served", depth=1, has_workers=True),
    )
    assert listed.call_args.args[1] == {"near": ("shop",)}


@pytest.mark.parametrize(("depth", "names"), [(0, ["orders", "order"]), (3, ["orders"])])
def test_a_similar_stray_concerns_a_queue_only_while_that_is_empty(shop, finder, depth, names):
    asked, stray = shop.question("orders"), StrayQueue(name="order", depth=4)
    found = finder.with_strays(
        asked, [QueueFacts(name="orders", depth=depth)], [stray], (), shop.ledger
    )
    assert [each.name for each in found] == names
