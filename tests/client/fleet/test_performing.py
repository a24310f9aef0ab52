"""Applying fleets to a cluster: the branch's own API behind the client."""

import json
from datetime import UTC, datetime

import pytest

from cyme.client import (
    Client,
    Conflict,
    ConnectionFailed,
    Instance,
    NotAuthenticated,
    NotFound,
    PreconditionFailed,
    Reply,
)
from cyme.client.fleet import (
    Action,
    Change,
    Fleet,
    FleetApp,
    Kind,
    Plan,
    Prune,
    apply,
    export,
    observe,
    parse,
    plan,
    refusals,
)
from cyme.client.fleet.masks import compared
from cyme.client.fleet.observing import app_parameters, instance_parameters
from cyme.client.info import Info
from cyme.values import replace
from tests.client.cluster import VIEWER_TOKEN, transport
from tests.client.scripts import Script

TEXT = """
[apps.shop]
broker = "amqp://me:${PASSWORD}@host:5672/v"
max_concurrency = 4
env = { MODE = "prod", API_KEY = "$KEY" }

[apps.shop.queues.orders]
routing_key = "orders.#"
exchange_type = "topic"
options = { durable = true }

[apps.shop.queues.mails]

[apps.shop.schedules.nightly]
task = "shop.report"
args = [1]
kwargs = { password = "$KEY" }
cron = "30 2 * * *"
timezone = "Europe/Vienna"
queue = "mails"
overlap = "allow"

[apps.shop.schedules.often]
task = "shop.sync"
every = "1m30s"
queue = "orders"

[apps.shop.instances.w1]
queues = ["orders", "mails"]
stop_timeout = 30

[apps.shop.instances.w2]
is_enabled = false
min_concurrency = 2
branch = "branch1"

[apps.other]
"""
ENVIRON = {"PASSWORD": "p%40s%2Fs", "KEY": "p@s/s"}


@pytest.fixture
def wanted():
    return parse(TEXT, environ=ENVIRON)


def steps(client, wanted, prune=Prune.NOTHING):
    return plan(observe(client), wanted, prune)


def test_applying_twice_changes_nothing_the_second_time(client, way, wanted):
    planned = steps(client, wanted)
    seen = []
    outcome = apply(client, planned, lambda change, error: seen.append((change.title, error)))
    assert outcome.is_complete
    assert outcome.text() == "\n".join(f"done: {each.title}" for each in planned.changes)
    assert seen == [(each.title, None) for each in planned.changes]
    way.asked.clear()
    assert observe(client).apps["shop"] == wanted.apps["shop"]
    lists = [
        "/",
        "/queues/",
        "/instances/",
        "/cluster/scaling/",
        "/cluster/scaling/queues/",
        "/cluster/schedules/",
        "/cluster/limits/",
    ]
    assert way.asked == [f"GET {each}" for each in lists]
    assert not steps(client, wanted, Prune.ALL)
    shown = client.get("shop").instances["w2"]
    assert (shown.max_concurrency, shown.min_concurrency, shown.pinned) == (4, 2, True)


def test_makes_of_one_fleet_another(client, wanted):
    apply(client, steps(client, wanted))
    other = parse(
        """
        [apps.shop]
        broker = "amqp://me:other@host:5672/v"
        env = { MODE = "dev" }
        [apps.shop.queues.orders]
        exchange = "ex"
        [apps.shop.schedules.often]
        task = "shop.sync"
        cron = "0 3 * * *"
        timezone = "Europe/Vienna"
        queue = "orders"
        [apps.shop.instances.w1]
        queues = ["orders"]
        max_concurrency = 9
        [apps.third.instances.w2]
        is_enabled = false
        """,
        environ={},
    )
    outcome = apply(client, steps(client, other, Prune.ALL))
    assert outcome.is_complete, outcome.text()
    assert [each.title for each in outcome.done][-3:] == [
        "delete schedule shop/nightly",
        "delete queue shop/mails",
        "delete app other",
    ]
    assert not steps(client, other, Prune.ALL)
    after = observe(client)
    assert after.apps["shop"] == other.apps["shop"]
    assert after.apps["third"].instances == {"w2": {"is_enabled": False}}


def test_a_single_run_is_at_the_time_of_its_zone(client):
    text = """
        [apps.shop.queues.mails]
        [apps.shop.schedules.once]
        task = "shop.party"
        queue = "mails"
        at = "2036-12-24 18:00"
        timezone = "Europe/Vienna"
        """
    assert apply(client, steps(client, parse(text, environ={}))).is_complete
    (run,) = client["shop"].schedules["once"].next_runs
    assert run.at == datetime(2036, 12, 24, 17, tzinfo=UTC)
    assert 'timezone = "Europe/Vienna"' in export(client).text


def test_a_viewer_plans_as_well_as_masked_secrets_allow(client, branch, wanted):
    apply(client, steps(client, wanted))
    viewer = Client(transport=transport(branch, VIEWER_TOKEN), retries=0)
    assert not steps(viewer, wanted, Prune.ALL)
    assert None in export(viewer).variables.values()
    with pytest.raises(NotFound, match="nothing"):
        export(viewer, ["nothing"])
    outcome = apply(viewer, plan(Fleet(), wanted))
    assert {type(each.error).__name__ for each in outcome.failed} == {"Forbidden"}
    assert not outcome.done


def test_a_large_fleet_is_tried_as_a_whole(client):
    app = {"env": {"LONG": "x" * 30_000}}
    queues = {"q": {}}
    schedule = {"task": "t", "every": 60.0}
    fleet = Fleet(
        {
            f"a{number}": FleetApp(
                app, queues, {f"w{number}": {"queues": ["q"], "celery_app": "x"}}, {"s": schedule}
            )
            for number in range(40)
        }
    )
    assert refusals(client, plan(observe(client), fleet)) == ()


def test_what_needs_what_failed_is_not_tried_and_nothing_is_deleted_then(client):
    broken = {
        "bad": FleetApp({"pool": "wild"}, {"q": {}}, {"v1": {}}),
        "worse": FleetApp({}, {"dq.x": {}, "fine": {}}, {"v2": {"queues": ["dq.x"]}, "v3": {}}),
    }
    client.add("old")
    outcome = apply(client, steps(client, Fleet(broken), Prune.ALL))
    assert not outcome.is_complete
    assert "must be one of prefork" in outcome.text()
    assert [line.split(": ")[:2] for line in outcome.text().split("\n")] == [
        ["done", "create app worse"],
        ["done", "create queue worse/fine"],
        ["done", "create instance worse/v3"],
        ["failed", "create app bad"],
        ["failed", "create queue worse/dq.x"],
        ["not tried", "create queue bad/q"],
        ["not tried", "create instance bad/v1"],
        ["not tried", "create instance worse/v2"],
        ["not tried", "delete app old"],
    ]


def test_a_branch_that_is_gone_ends_it(client, way, wanted):
    planned = steps(client, wanted)

    def gone(request):
        if request.method == "PUT" and "orders" in request.path:
            raise ConnectionFailed("It is gone.", was_sent=True)

    way.meddle = gone
    outcome = apply(client, planned)
    assert [each.change.title for each in outcome.failed] == ["create queue shop/orders"]
    assert (len(outcome.done), len(outcome.not_tried)) == (3, 4)


def test_writes_nothing_that_somebody_else_has_changed_meanwhile(client, way, wanted):
    apply(client, steps(client, wanted))
    shop = wanted.apps["shop"]
    more = Fleet({"shop": replace(shop, parameters={**shop.parameters, "max_concurrency": 7})})
    planned = steps(client, more)
    client["shop"].update(max_concurrency=5)
    (failure,) = apply(client, planned).failed
    assert "max_concurrency of the app 'shop' has changed" in failure.error.detail
    assert client["shop"].max_concurrency == 5

    planned = steps(client, more)

    def meddle(request):
        if request.method == "PUT":
            way.meddle = lambda _request: None
            client["shop"].update(labels={"zone": "b"})

    way.meddle = meddle
    (failure,) = apply(client, planned).failed
    assert "ETag" in failure.error.detail
    assert apply(client, steps(client, more)).is_complete


def test_creates_nothing_that_is_there_by_now_and_deletes_nothing_twice(client, wanted):
    planned = steps(client, wanted)
    client.add("shop")
    outcome = apply(client, planned)
    assert [each.change.title for each in outcome.failed] == ["create app shop"]
    gone = plan(Fleet({"gone": FleetApp()}), Fleet(), Prune.ALL)
    assert gone.changes[0].action == Action.DELETE
    assert apply(client, gone).is_complete


def test_a_pin_needs_no_move_where_the_instance_is_there_already(client, way):
    client.add("a").instances.add("w", is_enabled=False)
    wanted = parse('[apps.a.instances.w]\nis_enabled = false\nbranch = "branch1"', environ={})
    (change,) = steps(client, wanted).changes
    assert change.action == Action.MOVE
    assert apply(client, Plan((change,))).is_complete
    assert not steps(client, wanted)
    elsewhere = parse('[apps.a.instances.w]\nis_enabled = false\nbranch = "b9"', environ={})
    (failure,) = apply(client, steps(client, elsewhere)).failed
    assert way.asked[-1] == "POST /a/instances/w/move/"
    assert isinstance(failure.error, NotFound)


@pytest.mark.parametrize(
    ("path", "members", "refused"),
    [
        ("/shop/", {"max_concurrency": 5}, "app shop"),
        ("/shop/queues/mails/", {"routing_key": "m"}, "queue shop/mails"),
        ("/shop/instances/w1/", {"pool": "threads"}, "instance shop/w1"),
        ("/shop/schedules/often/", {"every": 5}, "schedule shop/often"),
        ("/shop/limits/t/", {"at_once": 2}, "limit shop/t"),
        ("/shop/scaling/", {"max": 9}, "scaling shop"),
        ("/shop/queues/new/", {}, "app shop"),
        ("/shop/limits/new/", {"at_once": 2}, "app shop"),
    ],
)
def test_deletes_nothing_that_was_changed_after_the_plan(client, wanted, path, members, refused):
    apply(client, steps(client, wanted))
    client["shop"].limits.add("t", at_once=1)
    client["shop"].scaling.set(max=3)
    planned = steps(client, Fleet(), Prune.ALL)
    client.calls.ask("PUT", path, members=members)
    (failure,) = apply(client, planned).failed
    assert failure.change.title == f"delete {refused}"
    assert isinstance(failure.error, PreconditionFailed)
    client.calls.ask("GET", path)
    assert apply(client, steps(client, Fleet(), Prune.ALL)).is_complete


def test_the_changes_of_a_plan_do_not_stop_its_own_deletions(client):
    client.add("a", env={"A": "1"}).instances.add("w", env={"B": "1"}, max_concurrency=2)
    wanted = parse('[apps.a]\nenv = { A = "2", C = "3" }\nmax_concurrency = 7', environ={})
    outcome = apply(client, steps(client, wanted, Prune.WITHIN))
    assert [each.title for each in outcome.done] == ["update app a", "delete instance a/w"]


def test_overwrites_no_scaling_policy_that_was_changed_after_the_plan(client, way):
    scaling = client.add("a").scaling
    wanted = parse("[apps.a.scaling]\nmax = 4", environ={})
    for most in (2, 3):  # the plan creates the policy, then it updates it
        planned = steps(client, wanted)
        scaling.set(max=most)
        assert not apply(client, planned).done

    def meddle(request):
        if request.method == "PUT":
            way.meddle = lambda _request: None
            scaling.set(max=5)

    way.meddle = meddle
    assert not apply(client, steps(client, wanted)).done
    assert apply(client, steps(client, wanted)).is_complete


def test_temporary_bounds_do_not_stop_a_plan(client):
    client.add("a").scaling.set(max=9, until="1h")
    wanted = parse("[apps.a.scaling]\nmax = 4", environ={})
    assert apply(client, steps(client, wanted)).is_complete


def test_moves_no_instance_that_was_pinned_after_the_plan(client):
    instance = client.add("a").instances.add("w")
    planned = steps(client, parse('[apps.a.instances.w]\nbranch = "b9"', environ={}))
    instance.update(pinned=True)
    (failure,) = apply(client, planned).failed
    assert "branch of the instance 'w' has changed" in failure.error.detail


def test_a_move_pins_the_instance(client, monkeypatch):
    def move(instance, _branch):
        """Leave it unpinned, as a real move does. This cluster has no second branch."""
        instance.refresh()
        monkeypatch.undo()

    client.add("a").instances.add("w")
    wanted = parse('[apps.a.instances.w]\nbranch = "branch1"', environ={})
    planned = steps(client, wanted)
    monkeypatch.setattr(Instance, "branch", "elsewhere")
    monkeypatch.setattr(Instance, "move", move)
    assert apply(client, planned).is_complete
    assert not steps(client, wanted)


def test_only_masked_values_are_sent_for_a_comparison():
    def fleet(password):
        return Fleet({"shop": FleetApp({"pool": "solo", "broker": f"redis://:{password}@db"})})

    script = Script([])
    compared(script.client, fleet("hush"), fleet("hush"))
    assert script.requests == []
    compared(script.client, fleet("********"), fleet("hush"))
    assert [list(each["parameters"]) for each in script.members["records"]] == [["broker"]]


def test_a_null_in_a_reply_is_no_parameter():
    names = ["pool", "workdir"]
    shown = Info({"pool": "solo", "workdir": None, "own": names, "told": names})
    assert app_parameters(shown) == instance_parameters(shown) == {"pool": "solo"}


def test_a_schedule_that_follows_the_application_is_no_part_of_the_fleet(client, way, wanted):
    def with_source(request):
        return Reply(200, {}, body) if request.path == "/cluster/schedules/" else None

    apply(client, steps(client, wanted))
    nightly, often = client.calls.value("GET", "/cluster/schedules/")
    body = json.dumps([nightly | {"source": "application"}, often]).encode()
    way.meddle = with_source
    assert list(observe(client).apps["shop"].schedules) == ["often"]


@pytest.mark.parametrize(
    ("own", "is_strict"), [({"pool": "solo"}, True), ({"python": "/p"}, False)]
)
def test_a_new_app_is_checked_unless_an_instance_may_choose_another_broker(own, is_strict):
    script = Script({})
    apply(script.client, plan(Fleet(), Fleet({"shop": FleetApp(instances={"w1": own})})))
    assert ("strict" in script.requests[0].headers.get("Prefer", "")) is is_strict


def test_an_instance_is_not_created_while_another_app_keeps_its_name():
    current = Fleet({"old": FleetApp(instances={"w1": {}}), "shop": FleetApp()})
    wanted = Fleet({"old": FleetApp(), "shop": FleetApp(instances={"w1": {}})})
    outcome = apply(Script(Conflict("No.")).client, plan(current, wanted, Prune.ALL))
    assert [each.title for each in outcome.not_tried] == ["create instance shop/w1"]


def test_an_instance_that_was_changed_after_the_plan_is_not_deleted(client):
    instance = client.add("shop").instances.add("w1")
    planned = steps(client, Fleet({"shop": FleetApp()}), Prune.ALL)
    instance.update(max_concurrency=3)
    [failure] = apply(client, planned).failed
    assert "max_concurrency of the instance 'w1' has changed" in failure.error.detail
    assert apply(client, Plan((replace(failure.change, found=None),))).is_complete


def test_a_move_of_a_pinned_instance_needs_no_further_write():
    script = Script({"name": "w1", "app": "shop", "branch": "b1", "pinned": True})
    move = Change(Action.MOVE, Kind.INSTANCE, "shop", "w1", parameters={"branch": "b2"})
    assert apply(script.client, Plan((move,))).is_complete
    assert "PUT /shop/instances/w1/" not in map(str, script.requests)


@pytest.mark.parametrize(("done", "requests", "failures"), [("created", 2, 0), ("refused", 1, 1)])
def test_all_entries_of_beat_are_taken_over_or_none(done, requests, failures):
    script = Script([{"entry": "sync", "done": done, "why": "it is odd"}])
    outcome = apply(script.client, Plan((Change(Action.TAKE_OVER, Kind.APP, "shop", "shop"),)))
    assert (len(script.requests), len(outcome.failed)) == (requests, failures)


def test_a_refused_token_ends_it():
    planned = plan(Fleet(), Fleet({"a": FleetApp(), "b": FleetApp()}))
    outcome = apply(Script(NotAuthenticated("No.")).client, planned)
    assert [each.title for each in outcome.not_tried] == ["create app b"]


def test_a_change_between_the_comparison_and_the_deletion_is_noticed(client, way, branch):
    def meanwhile(request):
        if request.method == "DELETE":
            branch.client.put("/shop/instances/w1/?max_concurrency=3")

    client.add("shop").instances.add("w1")
    planned = steps(client, Fleet({"shop": FleetApp()}), Prune.ALL)
    way.meddle = meanwhile
    [failure] = apply(client, planned).failed
    assert isinstance(failure.error, PreconditionFailed)


def test_the_broker_that_an_app_only_inherits_is_no_parameter():
    shown = Info({"pool": "solo", "broker": "redis://db", "told": ["pool"]})
    assert app_parameters(shown) == {"pool": "solo"}


def test_the_code_of_a_new_app_is_checked_for_its_broker():
    script = Script({})
    apply(script.client, plan(Fleet(), Fleet({"shop": FleetApp({"celery_app": "shop"})})))
    assert "strict" in script.requests[0].headers["Prefer"]


def test_a_take_over_is_not_tried_as_a_write():
    script = Script([])
    refusals(script.client, Plan((Change(Action.TAKE_OVER, Kind.APP, "shop", "shop"),)))
    assert script.members == {"changes": []}
