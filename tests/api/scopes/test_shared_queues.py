"""Only an application knows its broker and its queues, so a purge waits for it to load."""

import pytest
from gevent.event import AsyncResult

from cyme.models.application import Application, Declaration
from tests.api.branch import client_of
from tests.api.routing import quick_app
from tests.api.test_app_tokens import CALLERS, CI
from tests.controller.house import made_house  # noqa: F401 - the fixture "house"

CELERY = Declaration(name="celery", exchange="celery", exchange_type="direct", routing_key="celery")


@pytest.fixture(autouse=True)
def _two_apps_with_one_queue(house):
    house.members.delete("b2")
    for app in ("shop", "blog"):
        house.admin.apps.put(app, {"celery_app": app})
        house.code.there[app] = Application(broker_url="redis://127.0.0.1:1/0", queues=(CELERY,))
    house.queue_monitor.depths = {"celery": 3}


def load(house, app):
    house.service.applications.insist_on(house.records.app(app), 5.0)


def purge(house):
    client = client_of(quick_app(house.service, authenticate=CALLERS.get, open_access=False))
    return client.put("/shop/queues/celery/purge/?expect=3", headers=CI)


@pytest.mark.parametrize("loaded", ["shop", "blog"])
def test_the_token_of_an_app_purges_no_shared_queue_before_both_have_loaded(house, loaded):
    load(house, loaded)
    assert (purge(house).status_code, house.queue_monitor.depths) == (403, {"celery": 3})


def test_an_application_that_still_loads_delays_the_purge_and_is_not_named(house, monkeypatch):
    monkeypatch.setattr("cyme.controller.applications.QUEUE_S", 0.001)
    load(house, "shop")
    house.code.hangs = AsyncResult()
    detail = purge(house).json["detail"]
    house.code.hangs.set()
    assert detail == "An application is still loading. Try again."
    assert house.queue_monitor.depths == {"celery": 3}


def test_the_broken_code_of_another_app_blocks_no_purge(house):
    del house.code.there["blog"]
    assert [purge(house).status_code for _ in range(2)] == [200, 200]
