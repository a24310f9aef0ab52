"""The scaler removes a worker whose branch has failed."""

import pytest

from cyme.models.branches import BranchInfo, BranchState
from tests.controller.house import BROKER, House
from tests.watching.scaling.test_scaling import calm, flood, names


@pytest.fixture
def shop():
    failed = BranchInfo(id="b2", instances_max=0, state=BranchState.FAILED)
    house = House(BranchInfo(id="b1", instances_max=100), failed)
    house.declare("orders")
    house.put("w1", queues=["orders"])
    house.operator.scaling.put("shop", {"max": 3})
    flood(house)
    house.give_away("shop-auto-2")
    yield house
    house.stop()


def test_the_worker_is_shut_down_through_the_broker(shop):
    calm(shop)
    assert names(shop) == ["w1"]
    assert shop.controls.calls_of("shutdown") == [("shutdown", "shop-auto-2@b2")]


def test_the_instance_stays_until_the_broker_has_taken_the_shutdown(shop):
    shop.controls.down.add(BROKER.url)
    calm(shop)
    assert names(shop) == ["shop-auto-2", "w1"]
    shop.controls.down.clear()
    calm(shop, 10)
    assert names(shop) == ["w1"]
