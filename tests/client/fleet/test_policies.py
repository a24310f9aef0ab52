"""Scaling policies in a plan: the order of their changes, and their result."""

from cyme.client.fleet import Fleet, FleetApp, Prune, applied, apply, observe, parse, plan, refusals

USUAL = {"wait_under": 30.0, "min": 1}


def shop(own, **groups):
    scaling = USUAL | own if own else {}
    return Fleet({"shop": FleetApp(schedules={}, scaling=scaling, group_scaling=groups)})


def titles(current, wanted):
    return [each.title for each in plan(current, wanted, Prune.ALL).changes]


def test_an_app_is_never_left_without_a_policy_on_the_way():
    assert titles(shop({"max": 1}), shop({}, a={"min": 3, "max": 4})) == [
        "create scaling shop/a",
        "delete scaling shop",
        "update scaling shop/a",
    ]


def test_a_group_that_is_as_wanted_is_not_written_on_the_way():
    same = {"min": 0, "max": 1}
    changes = titles(shop({"max": 1}, a={}, b=same), shop({}, a={"min": 2, "max": 2}, b=same))
    assert changes == ["update scaling shop/a", "delete scaling shop", "update scaling shop/a"]


def test_a_group_shrinks_before_its_app():
    current = shop({"min": 4, "max": 5}, a={"min": 4})
    wanted = shop({"min": 2, "max": 3}, a={"min": 2})
    assert titles(current, wanted) == ["update scaling shop/a", "update scaling shop"]


def test_a_change_shows_only_the_bounds_that_differ():
    [change] = plan(shop({"max": 2}), shop({"max": 3})).changes
    assert [(each.name, each.old, each.new) for each in change.fields] == [("max", 2, 3)]


def test_an_applied_plan_has_the_wanted_policies():
    wanted = shop({"max": 3}, b={"min": 1})
    wanted.apps["shop"].parameters["pool"] = "solo"
    for current in (shop({"max": 2}, a={"min": 1}), shop({"max": 3}, b={"min": 1})):
        assert applied(current, plan(current, wanted, Prune.ALL)) == wanted


def test_an_app_whose_last_policy_is_deleted_is_like_one_that_never_had_one():
    current = shop({"max": 2})
    assert applied(current, plan(current, shop({}), Prune.ALL)).apps["shop"].scaling is None


def test_a_temporary_policy_is_no_part_of_the_fleet(client):
    app = client.add("shop")
    app.scaling.group([app.queues.add("a").name]).set(max=2, until=60)
    fleet = observe(client)
    assert (fleet.apps["shop"].scaling, fleet.apps["shop"].group_scaling) == (None, {})


def test_a_policy_that_somebody_else_has_deleted_is_no_failure(client):
    app = client.add("shop")
    app.scaling.set(wait_under=30, max=2)
    planned = plan(observe(client), shop({}), Prune.ALL)
    app.scaling.delete()
    assert [each.title for each in apply(client, planned).done] == ["delete scaling shop"]


def test_the_policy_of_a_queue_that_was_refused_is_not_tried(client):
    text = "[apps.shop.queues.a]\nexchange_type='odd'\n[apps.shop.scaling.queues.a]\nmax=2"
    outcome = apply(client, plan(observe(client), parse(text, environ={})))
    assert [each.title for each in outcome.not_tried] == ["create scaling shop/a"]


def test_a_policy_does_not_keep_the_rest_from_being_tried(client):
    wanted = parse("[apps.shop]\npool='wild'\nscaling={max=2}", environ={})
    assert [each.key for each in refusals(client, plan(observe(client), wanted))] == ["pool"]
