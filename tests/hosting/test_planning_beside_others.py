"""Which branch makes a plan, and which other apps and servers it considers."""

import pytest

from cyme.hosting.planning.facts import OtherApps, urls_of
from cyme.hosting.planning.rules import QueueUse
from cyme.models.application import Application
from cyme.models.branches import BranchState
from cyme.models.records import Broker
from tests.controller.house import BROKER
from tests.controller.town import put
from tests.doubles import recorder
from tests.rules import records

OWN = QueueUse("shop", BROKER, frozenset({"orders"}))


@pytest.fixture
def identify():
    return recorder(lambda _brokers: {}, return_value={})


@pytest.fixture
def others(house, identify):
    return OtherApps(house.service.context, house.service.applications, identify)


def test_an_app_without_an_application_is_not_unknown(house, others):
    house.declare(app="blog")
    assert others.learn("shop") == []


def test_an_app_shares_no_queue_with_itself(house, others):
    house.declare("orders")
    house.put(queues=["orders"])
    assert others.sharing(OWN) == ()


@pytest.mark.parametrize(
    ("url", "queue", "is_asked"),
    [
        ("redis://127.0.0.1:7001/0", "orders", True),
        ("redis://127.0.0.1:7001/0", "posts", False),
        ("amqp://127.0.0.1:7001/0", "orders", False),
    ],
)
def test_a_server_is_asked_for_its_identity_only_if_it_could_have_the_same_queue(
    house, others, identify, url, queue, is_asked
):
    house.admin.apps.put("blog", {"broker": Broker(url)})
    house.declare(queue, app="blog")
    house.put(app="blog", queues=[queue])
    assert (others.sharing(OWN), identify.called) == ((), is_asked)


def test_only_variables_with_a_url_name_a_server():
    app = records.app(env=(("CACHE", "redis://cache/2"), ("MODE", "fast")))
    assert urls_of(app, Application()) == ["redis://cache/2"]


def test_a_failed_owner_makes_no_plan(town):
    town["b1"].code.there["shop"] = Application()
    put(town)
    town["b1"].members.change("b2", state=BranchState.FAILED)
    assert town["b1"].admin.hosting.plans.make("shop", {"celery_app": "shop"}).branch == "b1"


def test_a_plan_fails_for_an_option_that_the_application_has_not_added(house):
    house.code.there["shop"] = Application()
    plan = house.admin.hosting.plans.make("shop", {"celery_app": "shop", "arguments": "--colour"})
    assert plan.failed_step == "load"
    assert "--colour is not an option" in plan.detail
