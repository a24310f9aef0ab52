"""Scaling through the API, the client and fleet files."""

from datetime import UTC, datetime, timedelta
from itertools import permutations

import pytest

from cyme.client import Client, NotFound
from cyme.client.fleet import InvalidFleet, Prune, apply, export, observe, parse, plan
from cyme.client.fleet.exporting import written
from cyme.client.fleet.procfile import as_procfile
from cyme.errors import BrokerUnavailable
from cyme.models.groups import GROUP, Group
from cyme.models.policies import policy_name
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


def test_each_group_has_its_own_wanted_number(branch, shop):
    shop.queues.add("reports")
    for name in ("big", "spot"):
        group = Group(name=name, queues=("reports",))
        app, writes = branch.records.app("shop"), branch.service.context.writes
        branch.records.commit([writes.policy_with(app, policy_name(GROUP, name), group)], 5.0)
    branch.load.queues["reports"] = 3
    wanted = shop.scaling.wanted(group="spot")
    assert (wanted.wanted, wanted.waiting, [it.name for it in wanted.groups]) == (1, 3, ["spot"])
    metrics = branch.client.get("/metrics").text
    assert 'cyme_scaling_group_workers_wanted{app="shop",group="spot"} 1' in metrics
    for query in ("group=none", "group=spot&queue=orders"):
        assert branch.client.get(f"/shop/wanted/?{query}").status_code == 404


def test_an_instance_is_temporary_until_it_is_made_permanent(shop):
    extra = shop.instances.add("extra", until="1h")
    assert extra.scaling.until
    assert extra.update(max_concurrency=2).scaling.until
    assert extra.update(until=None).scaling is None
    assert extra.stop(until=60).scaling.stopped_until


def steps(client, text, prune=Prune.WITHIN):
    wanted = parse(text, environ={"SHOP_BROKER_PASSWORD": "hush"})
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


# --- groups --------------------------------------------------------------------------------------

ORDERS = "[apps.shop.scaling.queues.orders]\n"


def test_the_policy_of_a_group_shows_what_it_takes_from_the_app(branch, shop):
    shop.queues.add("mails")
    shop.scaling.set(wait_under="1m", min=4, max=12)
    made = branch.client.put("/shop/scaling/queues/orders,mails/?max=4&calm=1m")
    assert (made.status_code, made.json["queues"]) == (201, ["mails", "orders"])
    group = shop.scaling.group(["mails", "orders"])
    policy = group.set(min=2, calm=None, until="1h")
    assert (policy.wait_under, policy.calm, list(policy.own)) == (60, 600, ["min", "max"])
    assert (policy.standing.min, list(policy.standing.own)) == (1, ["max", "calm"])
    assert shop.scaling.groups() == [group.get()]
    assert len(branch.client.get("/cluster/scaling/").json) == 1
    stale = {"If-Match": made.headers["ETag"]}
    assert branch.client.delete(made.headers["Location"], headers=stale).status_code == 412
    group.delete()
    assert group.get() is None


@pytest.mark.parametrize(
    ("path", "status"), [("orders,/?max=2", 400), ("orders/?min=1", 400), ("none/?max=2", 404)]
)
def test_a_bad_policy_of_a_group_is_refused(branch, shop, path, status):
    assert branch.client.put(f"/shop/scaling/queues/{path}").status_code == status
    assert shop.scaling.groups() == []


def test_a_pause_shows_in_every_policy(shop):
    shop.scaling.set(max=2)
    shop.scaling.pause("1h")
    assert shop.scaling.group("orders").set(max=1).paused_until
    shop.scaling.resume()
    assert not shop.scaling.get().is_paused


@pytest.mark.parametrize(
    "tables",
    [
        POLICY + ORDERS,
        POLICY + ORDERS + "min = 0",
        ORDERS + "max = 2",
        f"is_paused = true\n{ORDERS}max = 2",
    ],
)
def test_the_policies_of_groups_survive_an_export(client, tables):
    assert apply(client, steps(client, FILE + tables)).is_complete
    assert not steps(client, FILE + tables)
    text = export(client).text
    assert tables in text.replace("\n\n", "\n")
    assert apply(client, steps(client, "[apps]", Prune.ALL)).is_complete
    assert apply(client, steps(client, text)).is_complete
    assert export(client).text == text


def test_any_fleet_becomes_any_other_in_one_apply(branch, client):
    fleets = [
        f"max = 9\n{ORDERS}min = 8",
        f"max = 2\n{ORDERS}min = 2",
        f"max = 3\nis_paused = true\n{ORDERS}",
        f"{ORDERS}min = 5\nmax = 5",
        "max = 1",
        "",
    ]
    for before, after in permutations(fleets, 2):
        for tables in (before, after):
            outcome = apply(client, steps(client, FILE + tables))
            assert outcome.is_complete, (before, after, outcome.text())
            assert not steps(client, FILE + tables), (before, after)
            branch.service.scaler.scale("shop")


def test_a_file_without_the_pause_resumes_the_scaling(client):
    apply(client, steps(client, FILE + POLICY))
    client.get("shop").scaling.pause("1h")
    assert not steps(client, FILE + POLICY)
    client.get("shop").scaling.pause()
    assert "is_paused: true -> false" in steps(client, FILE + POLICY).text().lower()


@pytest.mark.parametrize(
    ("tables", "words"),
    [
        (ORDERS + "min = 1", "max: is missing"),
        (f"max = 2\n{ORDERS}min = 3", "sum of its groups"),
        (f"max = 2\n{ORDERS}mni = 3", "did you mean min"),
        ('max = 2\nqueues = ["orders"]', "must have tables"),
        ("max = 2\nqueues.a.b.max = 1", "dots in quotes"),
        ('max = 2\nqueues."a," = {}', "separated by commas"),
        ('max = 2\nqueues."a,b" = {}\nqueues."b,a" = {}', "same queues"),
        ("is_paused = true", "needs a policy"),
    ],
)
def test_a_bad_group_in_a_file_is_refused(tables, words):
    with pytest.raises(InvalidFleet, match=words):
        parse(FILE + tables, environ={})


def test_a_procfile_has_a_worker_for_each_scaled_group():
    text = """
        [apps.shop]
        celery_app = "shop"
        instances.w1 = { queues = ["orders"], is_enabled = false }
        scaling = { min = 0, max = 4, queues.mails.max = 2 }
    """
    lines = as_procfile(written(parse(text, environ={}))).text.splitlines()
    assert [(each.split()[0], each.split()[-1]) for each in lines[:2]] == [
        ("w1:", "orders"),
        ("shop-auto-1:", "mails"),
    ]


def test_an_app_that_can_scale_has_no_obstacles(branch, shop):
    assert branch.client.get("/shop/wanted/?wait_under=10s").json["obstacles"] == []
