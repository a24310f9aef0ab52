"""When a branch moves the tasks of a line back to their queue."""

from unittest.mock import Mock

import pytest

from cyme.brokers.interfaces import QueueProbe
from cyme.brokers.surveys import WaitingLine
from cyme.errors import BrokerUnavailable
from cyme.models.limits import LimitUsage
from cyme.models.running_workers import Presence
from cyme.watching.limits.upkeep import UNSERVED_S
from cyme.watching.queues.queue_poller import BrokerQueuePoller
from tests.doubles import stub
from tests.watching.shop import RABBIT, Shop, stranger


@pytest.fixture
def shop(monkeypatch):
    shop = Shop(monkeypatch)
    shop.reader = shop.service.parts.limit_reader
    shop.reader.usage.return_value = [LimitUsage(task="pay", waiting={"orders": 3, "mail": 4})]
    shop.reader.lines_of_queue.return_value = []
    shop.reader.give_back.side_effect = lambda *asked, **_: dict.fromkeys(asked[3], 4)
    shop.admin.limits.put("shop", "pay", {"at_once": 1})
    yield shop
    shop.stop()


def step(shop, after_s=UNSERVED_S):
    """Return the queues that a round gives tasks back to."""
    shop.clock.advance(after_s)
    shop.reader.give_back.reset_mock()
    shop.service.line_upkeep.step()
    return {queue for call in shop.reader.give_back.call_args_list for queue in call.args[3]}


def test_only_a_line_that_stays_without_a_worker_is_given_back(shop):
    assert step(shop) == step(shop, UNSERVED_S - 1) == set()
    assert step(shop, 1) == {"mail"}


@pytest.mark.parametrize(("state", "is_back"), [("starting", False), ("backoff", True)])
def test_an_instance_serves_its_lines_only_while_it_has_a_worker(shop, state, is_back):
    shop.set_state("w1", state)
    step(shop)
    assert ("orders" in step(shop)) is is_back


def test_an_instance_without_the_addition_serves_no_line(shop):
    shop.put(queues=("orders",), disabled_additions=("limits",))
    step(shop)
    assert "orders" in step(shop)


@pytest.mark.parametrize(
    ("state", "additions", "is_back"),
    [
        (Presence.RUNNING, ("limits", "rules"), False),
        (Presence.SILENT, ("limits", "rules"), True),
        (Presence.RUNNING, (), True),
    ],
)
def test_only_an_attached_worker_that_answers_serves_a_line(shop, state, additions, is_back):
    worker = stranger("x@h", "mail", state=state, additions=additions, announced_app="shop")
    stub(shop.service.running_workers, "unsupervised_on", return_value=[worker])
    step(shop)
    assert ("mail" in step(shop)) is is_back


def test_the_line_of_a_deleted_limit_is_given_back_too(shop):
    shop.admin.limits.delete("shop", "pay")
    step(shop)
    assert step(shop) == {"mail"}


def test_the_line_of_a_paused_queue_stays(shop):
    shop.operator.queues.pause("shop", "mail")
    assert step(shop) == step(shop) == set()


def test_a_line_with_only_paused_calls_needs_no_worker(shop):
    shop.reader.usage.return_value = [LimitUsage(task="pay", waiting={"mail": 4}, paused=4)]
    assert step(shop) == step(shop) == set()


def test_only_the_event_leader_gives_back(shop):
    shop.set_leaders(is_here=lambda _broker: False)
    assert step(shop) == step(shop) == set()


def test_a_queue_that_got_nothing_waits_anew(shop):
    shop.reader.give_back.side_effect = lambda *_, **__: {"mail": 0}
    step(shop)
    assert step(shop) == {"mail"}
    assert step(shop, 1) == set()


def test_workers_get_their_time_again_after_an_outage_of_the_broker(shop):
    step(shop)
    shop.reader.usage.side_effect = BrokerUnavailable("away")
    step(shop)
    shop.reader.usage.side_effect = None
    assert step(shop) == set()


def test_the_longest_line_on_rabbitmq_is_checked_for_policies(shop, monkeypatch):
    monkeypatch.setattr(type(shop.context.find), "broker_of", lambda *_: RABBIT)
    shop.set_leaders(is_here=lambda _broker: True)
    lines = [WaitingLine("short", 1, is_paused=False), WaitingLine("long", 3, is_paused=False)]
    shop.reader.lines_of_queue.return_value = lines
    pollers = shop.service.queue_monitor.pollers
    poller = Mock(spec=BrokerQueuePoller, probe=Mock(spec=QueueProbe))
    monkeypatch.setitem(pollers.by_access, "rabbit", poller)
    stub(pollers, "of", return_value=poller)
    step(shop)
    assert shop.reader.lines_of_queue.call_args.args[3] == "mail"
    poller.probe.follow_lines.assert_called_once_with({"long": 3})


def test_each_round_reads_the_lines_although_all_are_served(shop):
    shop.reader.usage.return_value = [LimitUsage(task="pay", waiting={"orders": 3})]
    for _ in range(3):
        step(shop)
    assert shop.reader.usage.call_count == 3
