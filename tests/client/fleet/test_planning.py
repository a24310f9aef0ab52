import pytest
from hypothesis import given

from cyme.client.fleet import Action, Fleet, FleetApp, Kind, Prune, applied, plan
from cyme.client.fleet.values import is_same, masked_text
from cyme.models.bundles import PLACE
from tests.client.fleet.fleets import few, fleets

SHOP = FleetApp(
    {"broker": "redis://:s3cret@host/1", "pool": "prefork", "env": {"MODE": "x", "KEY": "s3cret"}},
    {"orders": {"routing_key": "o"}},
    {"w1": {"queues": ["orders"]}, "w2": {"max_concurrency": 3}},
)


def shop(**changes):
    fields = {"parameters": SHOP.parameters, "queues": SHOP.queues, "instances": SHOP.instances}
    return Fleet({"shop": FleetApp(**{**fields, **changes})})  # type: ignore[arg-type]


@few
@given(fleets(), fleets())
def test_the_laws_of_a_plan(current, wanted):
    planned = plan(current, wanted, Prune.ALL)
    assert applied(current, planned) == wanted, "it makes of anything what is wanted"
    order = [Kind.APP, Kind.QUEUE, Kind.INSTANCE, Kind.SCHEDULE]
    made = [order.index(each.kind) for each in planned.changes if each.action != Action.DELETE]
    gone = [order.index(each.kind) for each in planned.changes if each.action == Action.DELETE]
    assert made == sorted(made), "it creates in the order of need"
    assert gone == sorted(gone, reverse=True), "and deletes the other way around"
    for prune in Prune:
        after = applied(current, plan(current, wanted, prune))
        assert not plan(after, wanted, prune), "it leaves nothing to plan"
        if prune == Prune.NOTHING:
            assert current.apps.keys() <= after.apps.keys()
        if prune == Prune.WITHIN:
            alone = current.apps.keys() - wanted.apps.keys()
            assert all(after.apps[name] == current.apps[name] for name in alone)


def test_shows_exactly_what_would_change_and_no_secret():
    wanted = shop(
        parameters={
            "broker": "redis://:other@host/1",
            "max_concurrency": 4,
            "env": {"MODE": "y", "KEY": "other", "NEW": "1", "MYSQL_PWD": "x"},
        },
        queues={"orders": {"exchange": "ex"}, "mails": {}},
        instances={"w1": {"queues": ["orders", "mails"], "branch": "b2"}, "w3": {"pool": "solo"}},
    )
    planned = plan(shop(), wanted, Prune.WITHIN)
    assert planned.text().splitlines() == [
        "~ update app shop",
        '~     broker: "redis://:********@host/1" -> "redis://:********@host/1" (another secret)',
        '~     pool: "prefork" -> (default)',
        "~     max_concurrency: (default) -> 4",
        "~     env.KEY: ******** -> ******** (another secret)",
        "~     env.MODE: ******** -> ******** (another secret)",
        "~     env.MYSQL_PWD: (default) -> ********",
        "~     env.NEW: (default) -> ********",
        "+ create queue shop/mails",
        "~ update queue shop/orders",
        '~     exchange: (default) -> "ex"',
        '~     routing_key: "o" -> (default)',
        "~ update instance shop/w1",
        '~     queues: ["orders"] -> ["orders", "mails"]',
        "~ move instance shop/w1",
        '~     branch: (default) -> "b2"',
        "+ create instance shop/w3",
        '+     pool = "solo"',
        "- delete instance shop/w2",
        "~ restart instance shop/w1",
    ]
    assert planned.summary() == "2 to create, 3 to change, 1 to move, 1 to delete, 1 to restart."
    assert "s3cret" not in f"{planned.text()} {planned!r} {shop()!r}"
    assert "other" not in repr(planned)
    assert planned.changes[0].parameters["pool"] is None
    assert plan(shop(), shop()).summary() == "Nothing would change."


def test_leaves_what_the_cluster_chose():
    current = Fleet({"a": FleetApp({"broker": "redis://h/1"}, {}, {"w": {"branch": "b1"}})})
    assert not plan(current, Fleet({"a": FleetApp({}, {}, {"w": {}})}), Prune.ALL)
    own = Fleet({"a": FleetApp({}, {}, {"w": {"broker": "redis://h/2"}})})
    (change,) = plan(own, Fleet({"a": FleetApp({}, {}, {"w": {}})})).changes
    assert change.parameters == {"broker": None}


def test_schedules_that_are_not_mentioned_stay():
    hourly = {"task": "t", "every": 3600.0}
    current = Fleet({"a": FleetApp(schedules={"x": hourly, "y": hourly})})

    def found(schedules):
        return plan(current, Fleet({"a": FleetApp(schedules=schedules)}), Prune.ALL).text()

    assert found(None) == ""
    assert found({"x": {**hourly, "every": 5400.0}}) == (
        "~ update schedule a/x\n"
        '~     every: "1h" -> "1h30m"\n'
        "- delete schedule a/y"
    )  # fmt: skip
    assert found({}) == "- delete schedule a/x\n- delete schedule a/y"
    assert plan(current, Fleet(), Prune.ALL).text() == (
        "- delete schedule a/x\n- delete schedule a/y\n- delete app a"
    )


def test_a_pin_is_set_and_removed_only_where_the_file_asks_for_it():
    current = Fleet({"a": FleetApp({}, {}, {"kept": {"branch": "b1"}, "free": {}})})

    def changes(**instances):
        wanted = Fleet({"a": FleetApp({}, {}, instances)})
        planned = plan(current, wanted)
        assert not plan(applied(current, planned), wanted)
        return [(each.name, each.parameters) for each in planned.changes]

    assert not changes(kept={}, free={})
    assert not changes(kept={"pinned": True}, free={"pinned": False})
    assert not changes(kept={"branch": "b1"})
    assert changes(kept={"pinned": False}, free={"pinned": True}) == [
        ("free", {"pinned": True}), ("kept", {"pinned": False}),
    ]  # fmt: skip
    found = plan(current, Fleet({"a": FleetApp({}, {}, {"kept": {"pinned": False}})}))
    assert found.text() == "~ update instance a/kept\n~     pinned: true -> false"
    assert found.restarts == ()


def test_an_instance_goes_from_one_app_before_it_comes_in_another():
    current = Fleet({"a": FleetApp({}, {}, {"w": {}, "v": {}}), "b": FleetApp()})
    wanted = Fleet({"a": FleetApp(), "b": FleetApp({}, {}, {"w": {}})})
    assert [each.title for each in plan(current, wanted, Prune.WITHIN).changes] == [
        "delete instance a/w",
        "create instance b/w",
        "delete instance a/v",
    ]


@pytest.mark.parametrize(
    ("name", "old", "new", "same"),
    [
        ("broker", "redis://:********@h/1", "redis://:s3cret@h/1", True),
        ("broker", "redis://:********@h/1", "redis://:s3cret@h/2", False),
        ("broker", "redis://:a%40b@h/1", "redis://:a@b@h/1", True),
        ("broker", "redis://:a@h/1", "redis://:b@h/1", False),
        ("result_backend", "redis://h/1?password=********", "redis://h/1?password=x", True),
        ("result_backend", "redis://h/1", None, False),
        ("env", {"A": "********"}, {"A": "x"}, True),
        ("env", {"A": "********"}, {"B": "x"}, False),
        ("env", None, {}, False),
        ("arguments", "--x=redis://:********@h/", "--x=redis://:pw@h/", True),
        ("arguments", "--x=********", "--x=pw", False),
        ("queues", ["a", "b"], ["b", "a"], False),
        ("queues", None, [], True),
        ("options", {"a": True}, {"a": 1}, False),
        ("options", {"a": 1, "b": 2}, {"b": 2, "a": 1}, True),
        ("is_enabled", True, True, True),
        ("is_enabled", None, False, False),
        ("pool", None, "", True),
        ("broker", "amqp://a:1/;amqp://b", "amqp://a:1;amqp://b", True),
        ("env", {"A": ""}, {"A": " "}, False),
    ],
)
def test_recognizes_what_is_the_same(name, old, new, same):
    assert is_same(name, old, new) is same


@pytest.mark.parametrize(
    ("changes", "restarting"),
    [
        ({"parameters": {"workdir": "/new"}}, ["w1", "solo"]),
        ({"parameters": {"workdir": "/old", "labels": {"zone": "a"}}}, []),
        ({"parameters": {"workdir": "/old", "max_concurrency": 9}}, ["solo"]),
        ({"parameters": {"workdir": "/old", "min_concurrency": 9}}, ["solo"]),
        ({"parameters": {"workdir": "/old", "pool": "prefork"}}, []),
        ({"parameters": {"workdir": "/old", "env": {"A": "1"}}}, ["w1", "own", "solo"]),
        ({"parameters": {"workdir": "/old", "is_enabled": False}}, []),
        ({"queues": {"orders": {"exchange": "x"}, "mails": {}}}, ["w1"]),
        ({"queues": {}}, []),
        ({"instances": {"w1": {"queues": ["orders", "mails"]}}}, []),
        ({"instances": {"w1": {"queues": ["orders"], "python": "/bin/python"}}}, ["w1"]),
        ({"instances": {"off": {"is_enabled": True, "pool": "solo"}, "new": {}}}, []),
    ],
)
def test_reports_whose_worker_restarts_for_it(changes, restarting):
    fields = {
        "parameters": {"workdir": "/old"},
        "queues": {"orders": {}, "mails": {}},
        "instances": {
            "w1": {"queues": ["orders"]},
            "own": {"workdir": "/own"},
            "solo": {"pool": "solo"},
            "off": {"is_enabled": False, "queues": ["orders"]},
        },
    }
    current = Fleet({"shop": FleetApp(**fields)})  # type: ignore[arg-type]
    wanted = Fleet({"shop": FleetApp(**{**fields, **changes})})  # type: ignore[arg-type]
    found = plan(current, wanted, Prune.ALL).restarts
    assert sorted(found) == sorted(f"shop/{name}" for name in restarting)


def test_beat_is_taken_over_last_and_once_and_is_never_given_back():
    wanted = shop(follows_beat=True)
    planned = plan(Fleet(), wanted)
    assert planned.changes[-1].title == "take over the periodic tasks of shop from beat"
    following = applied(Fleet(), planned)
    assert following.apps["shop"].follows_beat
    assert not plan(following, wanted)
    assert not plan(following, shop(), Prune.ALL)


@pytest.mark.parametrize(
    ("workdir", "changed"),
    [("/srv/shop", {"workdir", "bundle"}), (f"{PLACE}/backend", {"workdir"}), (None, set())],
)
def test_shows_that_a_directory_of_the_machines_replaces_shipped_code(workdir, changed):
    current = shop(parameters={"bundle": "0123456789abcdef"})
    planned = plan(current, shop(parameters={"workdir": workdir} if workdir else {}))
    assert {name for each in planned.changes for name in each.parameters} == changed
    assert ('bundle: "0123456789abcdef" -> (default)' in planned.text()) == ("bundle" in changed)


@pytest.mark.parametrize(
    ("current", "wanted"),
    [
        (FleetApp(queues={"x": {}}, instances={"y": {}}), FleetApp(instances={"x": {}})),
        (FleetApp(instances={"x": {}}), FleetApp(queues={"x": {}})),
    ],
)
def test_a_name_of_another_kind_brings_no_deletion_forward(current, wanted):
    planned = plan(Fleet({"shop": current}), Fleet({"shop": wanted}), Prune.ALL)
    assert planned.changes[0].action == Action.CREATE


def test_only_the_apps_that_are_taken_over_follow_beat_afterwards():
    current = Fleet({"a": FleetApp(), "b": FleetApp(follows_beat=True), "c": FleetApp()})
    wanted = Fleet({"a": FleetApp({"pool": "solo"}), "c": FleetApp(follows_beat=True)})
    after = applied(current, plan(current, wanted)).apps
    assert [after[name].follows_beat for name in "abc"] == [False, True, True]


def test_what_is_reset_is_gone_afterwards():
    current = shop(instances={"w1": {"queues": ["orders"], "pool": "solo"}})
    after = applied(current, plan(current, shop(instances={"w1": {}})))
    assert after.apps["shop"].instances == {"w1": {}}


def test_the_url_of_an_option_is_masked_and_its_name_is_kept():
    assert masked_text("-E --to=redis://me:hush@db") == "-E --to=redis://me:********@db"


def test_the_url_in_an_option_is_masked():
    assert masked_text("--broker=redis://me:hush@db/0") == "--broker=redis://me:********@db/0"
