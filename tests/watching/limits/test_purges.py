"""A purge takes the tasks of its queue from the lines of limits too."""

import pytest

from cyme.errors import BrokerUnavailable, Conflict, NotSupported
from cyme.models.limits import LimitUsage
from cyme.models.records import Broker
from tests.doubles import stub
from tests.watching.shop import Shop


@pytest.fixture
def shop(monkeypatch):
    shop = Shop(monkeypatch)
    shop.reader = shop.service.parts.limit_reader
    shop.reader.usage.return_value = [LimitUsage(task="pay", waiting={"orders": 200, "mail": 4})]
    shop.reader.purge.return_value = 200
    shop.admin.limits.put("shop", "pay", {"at_once": 1})
    shop.queue_monitor.depths["orders"] = 3
    yield shop
    shop.stop()


def purge(shop, expect=203):
    return shop.operator.purges.purge("shop", "orders", expect=expect)


def test_the_lines_of_a_deleted_limit_are_purged_too_and_counted_anew(shop):
    shop.admin.limits.delete("shop", "pay")
    assert purge(shop) == (203, 0)
    _, app, [limit], queue = shop.reader.purge.call_args.args
    assert (app, limit.task, queue) == ("shop", "pay", "orders")
    assert (shop.last_event().kind, shop.last_event().data["count"]) == ("queue.purged", 200)
    shop.reader.usage.return_value = [LimitUsage(task="pay")]
    assert shop.operator.purges.in_lines("shop", "orders") == 0


def test_other_apps_lose_their_lines_only_if_the_queue_is_the_same(shop):
    shop.admin.apps.put("near", {})
    shop.admin.apps.put("far", {"broker": Broker("redis://127.0.0.1:7001/0")})
    for app in ("near", "far"):
        shop.admin.limits.put(app, "pay", {"at_once": 1})
    assert shop.operator.purges.in_lines("shop", "orders") == 400
    purge(shop)
    assert sorted(each.args[1] for each in shop.reader.purge.call_args_list) == ["near", "shop"]


@pytest.mark.parametrize("expect", [3, 51])
def test_nothing_is_purged_if_queue_and_lines_have_many_more_than_expected(shop, expect):
    with pytest.raises(Conflict):
        purge(shop, expect)
    assert (shop.queue_monitor.depths["orders"], shop.reader.purge.called) == (3, False)


def test_lines_that_cannot_be_purged_are_reported(shop):
    shop.reader.purge.side_effect = BrokerUnavailable("away")
    assert purge(shop) == (3, 200)


def test_lines_that_cannot_be_counted_stay(shop):
    shop.reader.usage.side_effect = BrokerUnavailable("away")
    assert (purge(shop), shop.reader.purge.called) == ((3, None), False)


def test_nothing_is_purged_while_the_event_leader_cannot_purge_lines(shop):
    shop.members.change("b2", version="0.7.0")
    stub(shop.service.purges, "in_lines", return_value=200)
    stub(shop.context.leaders, "of", return_value=["b2"])
    with pytest.raises(NotSupported, match="Finish the upgrade"):
        purge(shop)
    assert shop.queue_monitor.depths["orders"] == 3
