"""The scaler on fakes, with policies of groups, pauses and releases."""

import pytest

from cyme.errors import Conflict, InvalidRequest, NotFound
from cyme.models.application import Application, Declaration
from cyme.models.branches import BranchInfo
from cyme.models.names import direct_queue, stand_in_name
from cyme.models.records import ReleaseState
from cyme.models.status import InstanceState, InstanceStatus
from cyme.values import replace
from tests.controller.house import House
from tests.watching.scaling.test_scaling import answer, calm, flood, look, mark, names

MAILS = ("mails",)


@pytest.fixture
def shop():
    house = House(BranchInfo(id="b1", instances_max=100))
    house.declare("mails", "orders", "sms")
    house.put("m1", queues=["mails"], env={"KIND": "mail"})
    house.put("o1", queues=["orders"])
    yield house
    house.stop()


def added(house):
    """Return the queues of each instance that the scaler has added."""
    return sorted(
        house.records.instance(it).queues for it in names(house) if mark(house, it).is_added
    )


def test_without_a_policy_of_the_app_only_the_group_scales_and_raises_an_alert(shop):
    shop.operator.scaling.put_group("shop", MAILS, {"max": 2, "max_concurrency": 3})
    shop.load.queues["orders"] = 10_000
    flood(shop, "mails")
    assert added(shop) == [MAILS]
    assert [mark(shop, each).concurrency for each in names(shop)] == [3, None, 3]
    (finding,) = shop.service.scaler.findings()
    assert "the group may have 2" in finding.reason
    assert "orders" not in finding.reason
    figures = {each.queues: each.wanted for each in shop.viewer.scaler.status("shop").groups}
    assert figures[MAILS] == 2 < figures["orders",]
    calm(shop)
    assert names(shop) == ["m1", "o1"]


def test_a_policy_for_queues_without_a_group_starts_one(shop):
    shop.put("m1", queues=["sms", "mails"])
    shop.declare("push")
    for queues in (MAILS, ("push",)):
        shop.operator.scaling.put_group("shop", queues, {"max": 1})
    look(shop)
    new = [shop.records.instance(each) for each in ("shop-auto-1", "shop-auto-2")]
    assert [(each.queues, bool(each.spec.env)) for each in new] == [
        (MAILS, True),
        (("push",), False),
    ]


def test_a_worker_for_one_queue_of_an_application_names_it(house_with_application):
    house = house_with_application
    house.operator.scaling.put_group("shop", MAILS, {"max": 1})
    house.operator.scaling.put_group("shop", ("mails", "orders"), {"max": 1})
    look(house)
    assert added(house) == [(), MAILS]


@pytest.fixture
def house_with_application():
    house = House(BranchInfo(id="b1", instances_max=100))
    queues = tuple(
        Declaration(name=each, exchange=each, exchange_type="direct", routing_key=each)
        for each in ("orders", "mails")
    )
    house.code.there["shop"] = Application(queues=queues, consumed=("orders", "mails"))
    house.admin.apps.put("shop", {"celery_app": "shop"})
    yield house
    house.stop()


def test_an_unknown_queue_and_minimums_over_the_maximum_are_refused(shop):
    scaling = shop.operator.scaling
    with pytest.raises(NotFound, match="did you mean"):
        scaling.put_group("shop", ("mials",), {"max": 2})
    scaling.put("shop", {"max": 4})
    scaling.put_group("shop", MAILS, {"min": 3})
    with pytest.raises(InvalidRequest, match="add up to 5"):
        scaling.put_group("shop", ("orders",), {"min": 2})
    with pytest.raises(InvalidRequest, match="the app may have 2"):
        scaling.put("shop", {"max": 2})
    with pytest.raises(Conflict, match="own max"):
        scaling.delete("shop", keeps_groups=True)


@pytest.mark.parametrize(("of_app", "left"), [({"max": 9}, 2), (None, 4)])
def test_the_workers_of_a_deleted_policy_follow_the_app_or_stay(shop, of_app, left):
    if of_app:
        shop.operator.scaling.put("shop", of_app)
    shop.operator.scaling.put_group("shop", MAILS, {"min": 3, "max": 3})
    look(shop)
    shop.operator.scaling.delete_group("shop", MAILS)
    calm(shop)
    assert (len(names(shop)), added(shop)) == (left, [])


def test_the_policy_of_the_app_goes_alone_or_with_all_others(shop):
    shop.operator.scaling.put("shop", {"min": 4, "max": 9})
    shop.operator.scaling.put_group("shop", MAILS, {"min": 2, "max": 2})
    look(shop)
    assert added(shop) == [MAILS, ("orders",)]
    shop.operator.scaling.delete("shop", keeps_groups=True)
    calm(shop)
    assert (len(names(shop)), added(shop)) == (4, [MAILS])
    shop.operator.scaling.delete("shop")
    assert (len(names(shop)), shop.records.policies_of("shop")) == (4, [])


@pytest.mark.long
@pytest.mark.parametrize("other", [None, "app", "group"])
def test_a_policy_of_a_group_for_an_hour_takes_its_workers_with_it(shop, other):
    scaling = shop.operator.scaling
    if other == "app":
        scaling.put("shop", {"max": 9})
    elif other:
        scaling.put_group("shop", ("orders",), {"max": 2})
    scaling.put_group("shop", MAILS, {"min": 3, "max": 3}, until=shop.clock.wall() + 3600)
    calm(shop, 3590)
    assert added(shop) == [MAILS, MAILS]
    calm(shop, 60)
    assert (names(shop), len(shop.records.policies_of("shop"))) == (["m1", "o1"], bool(other))


def test_a_policy_of_the_app_for_an_hour_leaves_the_workers_of_a_group(shop):
    shop.operator.scaling.put_group("shop", MAILS, {"min": 2, "max": 2})
    shop.operator.scaling.put("shop", {"min": 4, "max": 4}, until=shop.clock.wall() + 60)
    calm(shop, 120)
    assert (len(names(shop)), added(shop)) == (3, [MAILS])
    assert shop.records.policy("shop", "scaling") is None


def test_a_deleted_queue_takes_its_policy_and_its_added_workers_with_it(shop):
    shop.operator.scaling.put_group("shop", ("sms",), {"min": 0, "max": 2})
    with pytest.raises(Conflict, match="policy of sms"):
        shop.operator.queues.delete("shop", "sms")
    flood(shop, "sms")
    assert shop.operator.queues.delete("shop", "sms", force=True).groups == ("sms",)
    calm(shop, 30)
    assert (names(shop), shop.records.policies_of("shop")) == (["m1", "o1"], [])


def test_a_pause_removes_the_added_workers_and_is_named_while_others_run(shop):
    shop.operator.scaling.put_group("shop", MAILS, {"min": 2, "max": 3})
    flood(shop, "mails")
    shop.operator.scaling.pause("shop", until=shop.clock.wall() + 3600)
    calm(shop, 30)
    flood(shop, "mails")
    assert (names(shop), mark(shop, "m1").concurrency) == (["m1", "o1"], None)
    look(shop, 40.0)
    assert "is paused" in next(shop.service.scaler.findings()).reason
    shop.put("m1", is_enabled=False)
    look(shop)
    assert not list(shop.service.scaler.findings())
    look(shop, 3600.0)
    assert added(shop)
    assert "scaling.resumed" in [each.kind for each in shop.journal.recent(10)]


def test_a_worker_that_was_added_during_the_pause_and_stopped_goes_too(shop):
    shop.operator.scaling.put_group("shop", MAILS, {"min": 2, "max": 3})
    look(shop)
    shop.operator.scaling.pause("shop")
    late = shop.put("shop-auto-1", is_enabled=False)
    shop.operator.scaling_marks.change_for_scaler(late, is_retiring=False)
    look(shop, times=2)
    assert names(shop) == ["m1", "o1"]


def test_a_group_without_a_policy_does_not_hide_the_backlog_of_a_shared_queue(shop):
    shop.operator.scaling.put_group("shop", ("mails", "sms"), {"min": 0, "max": 1})
    flood(shop, "mails")
    assert added(shop) == [("mails", "sms")]


def test_a_pause_ends_with_the_last_policy(shop):
    shop.operator.scaling.put_group("shop", MAILS, {"max": 3})
    shop.operator.scaling.pause("shop")
    shop.operator.scaling.delete_group("shop", MAILS)
    assert shop.records.policies_of("shop") == []
    with pytest.raises(NotFound, match="no scaling policy"):
        shop.operator.scaling.pause("shop")


def report(house, state, restarts):
    status = InstanceStatus(state=state, reason="", restarts=restarts, since=house.clock.wall())
    house.supervisor.statuses["m1"] = status


def test_earlier_restarts_do_not_make_a_starting_worker_a_failing_one(shop):
    shop.operator.scaling.put_group("shop", MAILS, {"max": 3})
    report(shop, InstanceState.RUNNING, 5)
    look(shop)
    report(shop, InstanceState.STARTING, 6)
    look(shop)
    assert added(shop) == []
    report(shop, InstanceState.STARTING, 7)
    look(shop)
    assert added(shop) == [MAILS]


def test_a_worker_that_a_release_breaks_is_not_replaced_until_the_release_ends(shop):
    shop.operator.scaling.put("shop", {"min": 2, "max": 5})
    answer(shop)
    shop.admin.apps.put("shop", {"pool": "threads"})
    release = replace(shop.records.release("shop"), state=ReleaseState.FIRST, first="m1")
    shop.records.apply([release])
    report(shop, InstanceState.BACKOFF, 1)
    shop.load.queues["mails"] = 50
    look(shop, times=5)
    assert added(shop) == []
    shop.records.apply([replace(release, state=ReleaseState.DONE)])
    look(shop)
    assert added(shop) == [MAILS]


def test_the_next_branch_keeps_the_policy_of_a_group(three):
    three["b1"].declare("mails")
    three["b1"].operator.scaling.put_group("shop", MAILS, {"min": 2, "max": 2})
    three.gossip()
    for house in three:
        look(house)
        three.gossip()
    assert [added(house) for house in three] == [[MAILS, MAILS]] * 3


def test_the_stand_in_of_a_release_is_no_worker_of_the_scaler(shop):
    name = stand_in_name("m1")
    shop.records.apply(
        [replace(shop.put(name), queues=(direct_queue(name),), stamp=shop.records.next_stamp())]
    )
    shop.operator.scaling.put("shop", {"min": 3, "max": 3})
    look(shop)
    assert added(shop) == [MAILS]
    assert len(shop.viewer.scaler.status("shop").groups) == 2
