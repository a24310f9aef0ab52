"""Any branch sends to the broker that an application names, also where its code is not."""

import pytest
from gevent.event import AsyncResult

from cyme.controller import applications
from cyme.controller.application.known import HEARD_S
from cyme.errors import WorkerStartFailed
from cyme.models.application import Application, Declaration
from cyme.models.records import Broker, BrokerOptions
from cyme.models.tasks import SendOptions, WebhookRequest
from tests.api.branch import TOKENS, client_of
from tests.api.routing import quick_app
from tests.controller.town import Town, put

SHOP = Application(
    broker_url="redis://shop/3",
    broker_options=BrokerOptions(transport="{'sep': ':'}", accepts=("yaml",)),
    queues=(Declaration(name="q", exchange="x", exchange_type="topic", routing_key="q"),),
    said=("worker_pool",),
)


@pytest.fixture
def town():
    """Yield two branches, of which the first has the code of an application and its worker."""
    town = Town(2)
    town["b1"].code.there["shop"] = SHOP
    town["b1"].admin.apps.put("shop", {"celery_app": "shop"})
    town["b1"].declare("q")
    put(town, branch="b1")
    town.gossip()
    yield town
    town.close()


def send(house):
    """Queue a URL, and return the broker that it went to."""
    request = WebhookRequest(method="GET", url="http://h/")
    house.admin.tasks.send_url("shop", "q", request, SendOptions())
    return house.tasks.sent[-1].broker


def test_a_branch_without_the_code_asks_the_one_that_runs_it(town):
    town["b1"].known.load_for(town["b1"].service.find.app("shop").spec)
    assert send(town["b2"]) == Broker(SHOP.broker_url or "", SHOP.broker_options)
    assert town["b2"].find_application(None, town["b2"].service.find.app("shop")) == SHOP
    asked = len(town.asked)
    send(town["b2"])
    town["b2"].service.applications.learn()
    assert len(town.asked) == asked
    town["b2"].clock.advance(HEARD_S + 1)
    town["b2"].service.applications.learn()
    assert len(town.asked) > asked


def test_the_queues_in_use_are_derived_again_only_when_the_application_becomes_known(town):
    find = town["b2"].service.find
    assert find.brokers_and_queues() is find.brokers_and_queues()
    town["b1"].known.load_for(find.app("shop").spec)
    town["b2"].service.applications.learn()
    brokers, queues = find.brokers_and_queues()
    assert {brokers[access].url: set(each.queues) for access, each in queues.items()} == {
        SHOP.broker_url: {"q"}
    }


def test_an_application_that_no_branch_knows_is_loaded_before_its_tasks_are_sent(town):
    assert send(town["b1"]).url == SHOP.broker_url
    town.cut.add("b1")
    with pytest.raises(WorkerStartFailed, match="No module named 'shop'"):
        send(town["b2"])
    assert not town["b2"].tasks.sent


def test_shows_what_an_app_runs_with_wherever_its_code_is_or_why_it_cannot(town):
    here, there = (house.admin.applications.get("shop") for house in town)
    assert (here.application, here.error) == (SHOP, "")
    assert ["one task at a time" in each for each in here.doubts] == [True]
    assert (there.application, there.settings) == (SHOP, here.settings)
    values = {each.name: each.value for each in here.settings}
    assert values["broker_url"] == "redis://shop/3"
    town["b1"].code.there.clear()
    found = town["b1"].admin.applications.get("shop")
    assert found.application is None
    assert "No module named 'shop'" in found.error
    assert found.settings == here.settings, "its workers run with them still"


def test_another_branch_learns_the_last_good_code(town):
    one, two = town["b1"], town["b2"]
    one.known.load_for(one.service.find.app("shop").spec)
    one.admin.apps.put("shop", {"celery_app": "broken"})
    town.gossip()
    assert send(two).url == SHOP.broker_url
    assert two.known.spec_in_use(None, two.service.find.app("shop")).celery_app == "shop"


def api_of(house):
    return client_of(quick_app(house.service, authenticate=TOKENS.get, open_access=True))


@pytest.fixture
def napping(town):
    """The first branch has loaded an application that declares the queue ``naps``."""
    naps = Declaration(name="naps", exchange="x", exchange_type="direct", routing_key="naps")
    town["b1"].code.there["shop"] = Application(queues=(naps,))
    town["b1"].known.load_for(town["b1"].service.find.app("shop").spec)
    town["b1"].admin.consumers.add("shop", "w1", "naps")
    town.gossip()
    return town


@pytest.mark.parametrize(
    ("method", "path", "status"),
    [
        ("GET", "/shop/queues/naps", 200),
        ("POST", "/shop/queues/naps/pause", 200),
        ("POST", "/shop/queues/naps/resume", 200),
        ("DELETE", "/shop/queues/naps", 409),
        ("GET", "/shop/instances/w1/queues/naps", 200),
        ("GET", "/shop/queue/naps/http://127.0.0.1/", 202),
        ("GET", "/shop/queues/nap", 404),
    ],
)
def test_a_queue_of_an_application_is_found_before_the_periodic_learning(
    napping, method, path, status
):
    reply = api_of(napping["b2"]).simulate_request(method, path)
    assert reply.status_code == status, reply.text
    assert status != 404 or "did you mean" in reply.text


def test_a_condition_applies_to_a_queue_of_an_application_that_is_not_learnt_yet(napping):
    reply = api_of(napping["b2"]).delete("/shop/queues/naps", headers={"If-Match": "*"})
    assert reply.status_code == 409


def test_a_typo_does_not_wait_for_an_application_that_does_not_load(town, monkeypatch):
    house, client = town["b2"], api_of(town["b2"])
    with monkeypatch.context() as patch:
        patch.setattr(applications, "QUEUE_S", 0.01)
        house.code.hangs = AsyncResult()
        slow = client.get("/shop/queues/naps")
    house.code.hangs.set()
    failed = client.get("/shop/queues/naps")
    monkeypatch.setattr(applications, "QUEUE_S", 3600.0)
    house.code.hangs = AsyncResult()
    again = client.get("/shop/queues/naps")
    for reply in (slow, failed, again):
        assert reply.status_code == 404
        assert "has not loaded" in reply.text
    assert ["await-load" in each.text for each in (slow, failed, again)] == [True, False, False]
    assert client.get("/shop/queues/q").status_code == 200
    house.code.hangs.set()


def test_a_take_over_does_nothing_while_the_application_loads(town, monkeypatch):
    monkeypatch.setattr("cyme.api.operations.CALL_TIMEOUT_S", 0.01)
    house = town["b1"]
    house.code.hangs = AsyncResult()
    reply = api_of(house).post("/shop/schedules/take-over")
    assert (reply.status_code, "await-load" in reply.text) == (504, True)
    house.code.hangs.set()
    assert not house.service.find.app("shop").follows_beat


def test_unknown_applications_are_fetched_but_not_loaded_for_a_diagnosis(napping):
    house = napping["b2"]
    house.service.applications.learn_unknown()
    assert house.service.find.queue("shop", "naps").name == "naps"
    assert not house.code.loaded


def test_a_field_tells_a_load_that_lasts_from_one_that_has_failed(town, monkeypatch):
    house, ended = town["b1"], AsyncResult()
    monkeypatch.setattr(house.known, "load_for", lambda _spec: ended.get(timeout=10))
    assert house.service.applications.get("shop", timeout_s=0.01).is_loading
    ended.set_exception(WorkerStartFailed("Its database is still loading."))
    found = house.service.applications.get("shop", timeout_s=5.0)
    assert (found.error, found.is_loading) == ("Its database is still loading.", False)
