"""Only an administrator names the servers of an application that may unpickle their data."""

import pytest

from cyme.errors import Forbidden, InvalidRequest
from cyme.models.application import Application
from cyme.models.records import Broker, BrokerOptions
from cyme.models.trust import unconfirmed
from tests.controller.house import BROKER, OPERATOR, VIEWER
from tests.controller.town import put

THEIRS = {"broker": Broker("redis://127.0.0.1:7001/0")}
PICKLING = Application(accepts_pickle=True)
BY_SETTING = {"extra_config": "accept_content='[\"pickle\"]'"}


@pytest.fixture(params=["app", "instance", "tried app", "tried instance"])
def change(house, request):
    """Changes the app or its instance as an operator, or tries that."""
    operator, trial = house.operator, house.service.dry_run(OPERATOR)
    return {
        "app": lambda changes: operator.apps.put("shop", changes),
        "instance": lambda changes: operator.instances.put("shop", "w1", changes),
        "tried app": lambda changes: trial.put_app("shop", changes),
        "tried instance": lambda changes: trial.put_instance("shop", "w1", changes, branch=None),
    }[request.param]


@pytest.mark.parametrize(
    ("code", "why"),
    [
        ({"shop": PICKLING}, "accepts"),
        ({"shop": Application(broker_options=BrokerOptions(accepts=("pickle",)))}, "accepts"),
        ({}, "has not loaded, and may accept"),
    ],
)
def test_an_operator_changes_no_url_of_an_application_with_pickle(house, change, code, why):
    house.code.there = code
    house.put(celery_app="shop")
    change({"max_concurrency": 2})
    assert not house.code.loaded
    with pytest.raises(Forbidden, match=f"the broker of an application that {why} pickle"):
        change(THEIRS)


def test_an_operator_changes_the_urls_of_an_application_without_pickle(house, change):
    house.code.there["shop"] = Application()
    house.admin.apps.put("shop", {"celery_app": "shop"})
    house.put(env={"OWN": "1"})
    change(THEIRS)


def test_an_administrator_or_a_viewer_who_tries_waits_for_no_load(house):
    house.code.there["shop"] = PICKLING
    house.admin.apps.put("shop", {"celery_app": "shop"})
    house.service.dry_run(VIEWER).put_app("shop", THEIRS)
    assert unconfirmed(house.admin.apps.put("shop", THEIRS).record.spec) == []
    assert not house.code.loaded


def test_a_branch_without_the_code_asks_the_owner_about_pickle(town):
    town["b2"].code.there["shop"] = PICKLING
    town["b1"].admin.apps.put("shop", {"celery_app": "shop"})
    put(town)
    town["b2"].admin.applications.get("shop")
    with pytest.raises(Forbidden, match="result_backend of an application that accepts"):
        town["b1"].operator.apps.put("shop", {"result_backend": "redis://127.0.0.1:7001/1"})


def test_pickle_is_switched_on_only_after_an_administrator_has_confirmed_the_url(house):
    house.operator.apps.put("shop", THEIRS)
    with pytest.raises(InvalidRequest, match="pickle") as refused:
        house.admin.apps.put("shop", BY_SETTING)
    assert [each.parameter for each in refused.value.faults] == ["broker"]
    house.admin.apps.put("shop", THEIRS)
    assert house.last_event().reason == "URLs confirmed by anna"
    assert house.admin.apps.put("shop", BY_SETTING).changed


@pytest.mark.parametrize(("author", "noted"), [("admin", []), ("operator", ["broker"])])
def test_an_instance_may_repeat_a_url_that_an_administrator_has_chosen(house, author, noted):
    getattr(house, author).apps.put("shop", THEIRS)
    write = house.operator.instances.put
    assert unconfirmed(write("shop", "w1", THEIRS).record.spec) == noted
    assert unconfirmed(write("shop", "w2", {"broker": BROKER}).record.spec) == []


def test_an_operator_cannot_make_shipped_code_run_as_the_user_of_the_branch(house):
    shipped = {"celery_app": "shop", "bundle": "0123456789abcdef", "arguments": "--uid=shop"}
    house.admin.apps.put("shop", shipped)
    house.operator.apps.put("shop", {"max_concurrency": 2})
    with pytest.raises(Forbidden, match="the user that shipped code runs as"):
        house.operator.apps.put("shop", {"arguments": None})
