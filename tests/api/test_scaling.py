"""Scaling through the API, the client and fleet files."""

from datetime import UTC, datetime, timedelta

import pytest

from cyme.client import Client, NotFound
from cyme.client.fleet import InvalidFleet, Prune, apply, export, observe, parse, plan
from cyme.errors import BrokerUnavailable
from tests.client.cluster import transport

FILE = """
[apps.shop]
[apps.shop.queues.orders]
[apps.shop.instances.w1]
queues = ["orders"]
[apps.shop.scaling]
"""
POLICY = 'wait_under = "1m"\nmin = 3\nmax = 5\n'


@pytest.fixture
def client(branch):
    return Client(transport=transport(branch), retries=0)


@pytest.fixture
def shop(client):
    app = client.add("shop")
    app.instances.add("w1", queues=[app.queues.add("orders")])
    return app


def test_a_policy_is_set_changed_and_deleted(branch, shop):
    made = branch.client.put("/shop/scaling/", json={"wait_under": "1m", "min": 0, "max": 12})
    assert (made.status_code, made.json["wait_under"], made.json["calm"]) == (201, 60, 600)
    changed = branch.client.put("/shop/scaling/?max=6&min=", headers={"If-Match": '"1"'})
    assert [changed.json[each] for each in ("wait_under", "min", "max")] == [60, 1, 6]
    assert branch.client.put("/shop/scaling/?max=7", headers={"If-Match": '"1"'}).status_code == 412
    assert branch.client.get("/cluster/scaling/").json == [changed.json]
    shop.scaling.delete()
    assert shop.scaling.get() is None


@pytest.mark.parametrize("until", [3600, "1h", "3600", "moment"])
def test_temporary_bounds_name_the_standing_ones(branch, shop, until):
    at = datetime.fromtimestamp(branch.clock.wall(), UTC) + timedelta(hours=1)
    shop.scaling.set(max=2)
    policy = shop.scaling.set(min=4, max=4, until=at if until == "moment" else until)
    assert (datetime.fromisoformat(policy.until), policy.standing.max) == (at, 2)
    branch.clock.advance(3600)
    assert (shop.scaling.get().max, shop.scaling.get().until) == (2, None)


@pytest.mark.parametrize(
    ("query", "parameter"),
    [
        ("min=1", "max"),
        ("max=0", "max"),
        ("max=2&min=3", "min"),
        ("max=2&wait_under=soon", "wait_under"),
        ("max=2&wait_under=0", "wait_under"),
        ("max=2&until=0", "until"),
        ("max=2&until=2001-01-01T00:00:00Z", "until"),
        ("max=2&until=9999-01-01T00:00:00Z", "until"),
    ],
)
def test_bad_bounds_are_refused_by_name(branch, shop, query, parameter):
    refused = branch.client.put(f"/shop/scaling/?{query}")
    assert [each["parameter"] for each in refused.json["errors"]] == [parameter]
    assert shop.scaling.get() is None


def test_a_missing_app_is_not_taken_for_a_missing_policy(client):
    with pytest.raises(NotFound, match="app"):
        client.apps.of("none").scaling.get()


def test_the_wanted_number_is_an_error_and_not_zero_while_the_broker_is_away(branch, shop):
    shop.queues.add("reports")
    branch.load.queues["reports"] = 3
    assert shop.scaling.wanted(queue="reports").wanted == 1
    assert branch.client.get("/shop/wanted/?queue=none").status_code == 404
    branch.load.failure = BrokerUnavailable("It is away.")
    branch.service.scaler.scale("shop")
    assert branch.client.get("/shop/wanted/").status_code == 503


def test_an_instance_is_temporary_until_it_is_made_permanent(shop):
    extra = shop.instances.add("extra", until="1h")
    assert extra.scaling.until
    assert extra.update(max_concurrency=2).scaling.until
    assert extra.update(until=None).scaling is None
    assert extra.stop(until=60).scaling.stopped_until


def steps(client, text, prune=Prune.WITHIN):
    wanted = parse(text, environ={})
    return plan(observe(client, wanted), wanted, prune)


def test_a_fleet_file_and_the_scaler_leave_each_other_alone(branch, client):
    assert apply(client, steps(client, FILE + POLICY)).is_complete
    before, shop = export(client).text, client.get("shop")
    assert f"[apps.shop.scaling]\n{POLICY}" in before
    branch.service.scaler.scale("shop")
    shop.instances.add("extra", until="1h")
    shop.instances.get("w1").stop(until="1h")
    shop.scaling.set(max=9, until="1h")
    assert len(shop.instances) == 4
    assert export(client).text == before
    assert not steps(client, FILE + POLICY)
    assert not steps(client, FILE.replace("[apps.shop.scaling]", ""))
    assert "max: 5 -> 6" in steps(client, FILE + POLICY.replace("5", "6")).text()


@pytest.mark.parametrize(("text", "left"), [(FILE, ["w1"]), ("[apps]", [])])
def test_pruning_a_policy_removes_its_workers_too(branch, client, text, left):
    apply(client, steps(client, FILE + POLICY))
    branch.service.scaler.scale("shop")
    assert apply(client, steps(client, text, Prune.ALL)).is_complete
    assert list(client.instances) == left
    assert not steps(client, text, Prune.ALL)


@pytest.mark.parametrize("line", ["min = 1", "max = 0", "max = 2\nmin = 3", "max = 2\nuntil = 5"])
def test_a_bad_policy_in_a_file_is_refused(line):
    with pytest.raises(InvalidFleet, match=r"\[apps.shop.scaling\]"):
        parse(FILE + line, environ={})
