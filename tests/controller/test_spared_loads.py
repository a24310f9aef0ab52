"""A request loads an application only if its answer depends on that."""

import pytest

from cyme.models.access import Role
from cyme.models.application import Application
from tests.doubles import spy

SHOP = {"celery_app": "shop"}


@pytest.fixture
def load(house):
    return spy(house.known, "load_for")


def test_code_that_has_failed_to_load_holds_up_no_later_request(house, load):
    house.admin.apps.put("shop", SHOP)
    for _ in range(2):
        house.service.applications.insist_on_all()
    assert load.call_count == 1


def test_an_app_without_an_application_has_nothing_to_learn(house, load):
    house.give_away(house.put().name)
    house.admin.applications.insist_on(house.records.app("shop"))
    assert (load.call_count, house.members.forwarded) == (0, [])


def test_an_app_without_an_application_is_served_by_the_asked_branch(house):
    house.give_away(house.put().name)
    app = house.records.app("shop")
    assert house.admin.applications.at(app, lambda app, **_: f"{app.name} here") == "shop here"


def test_the_serializers_of_a_known_application_are_not_learned_again(house, load):
    house.code.there["shop"] = Application()
    house.admin.apps.put("shop", SHOP)
    for _ in range(2):
        house.service.applications.learn_serializers("shop", None, ["broker"], Role.OPERATOR)
    assert load.call_count == 1


def test_the_broker_of_an_existing_app_is_not_checked_like_that_of_a_new_one(house, load):
    house.admin.apps.put("shop", SHOP)
    house.admin.apps.check_broker("shop", SHOP)
    load.assert_not_called()


def test_a_new_instance_waits_for_no_load_unless_a_broker_may_be_embedded(house, load):
    house.admin.apps.put("shop", SHOP)
    house.put()
    load.assert_not_called()
