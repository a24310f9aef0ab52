"""The scaler on fakes: what it adds, what it leaves alone, and who decides."""

from uuid import uuid4

import pytest

from cyme.errors import BrokerUnavailable, InvalidRequest, NotFound
from cyme.hosting.supervisor.desired_state import concerned
from cyme.models.branches import BranchInfo
from cyme.models.scaling import WorkerLoad
from cyme.watching.diagnosis.rules.findings import Cause
from tests.controller.house import BROKER, OPERATOR, House
from tests.watching.collecting.collecting import judge, task_event

CALL = {"caller": OPERATOR, "timeout_s": 5.0}


def look(house, seconds=2.0, times=1):
    for _ in range(times):
        house.clock.advance(seconds)
        house.service.scaler.scale("shop")


def names(house):
    return house.service.instances.names("shop")


def mark(house, name):
    return house.service.scaling.mark(house.service.find.instance(name))


def answer(house, *instances, **load):
    for name in instances or names(house):
        house.supervisor.runs(name)
        queues = () if mark(house, name).is_retiring else house.records.instance(name).queues
        house.load.workers[name] = WorkerLoad(**{"queues": queues, **load})


def flood(house, queue="orders"):
    """Fill a queue and keep all workers busy until the app has stopped growing."""
    house.load.queues[queue] = 10_000
    for _ in range(6):
        answer(house, active=4)
        look(house)


def calm(house, seconds=700):
    house.load.queues.clear()
    for _ in range(seconds // 10):
        answer(house)
        look(house, 10.0)


@pytest.fixture
def house():
    house = House(BranchInfo(id="b1", instances_max=100))
    yield house
    house.stop()


@pytest.fixture
def shop(house):
    house.declare("orders", "dead-letters")
    house.put("w1", queues=["orders"], arguments="-B --time-limit=9", env={"A": "b"})
    house.operator.scaling.put("shop", {"max": 3})
    return house


def test_workers_are_copies_and_the_instance_of_a_person_is_never_changed(shop):
    before = shop.records.instance("w1")
    shop.load.queues["dead-letters"] = 500
    flood(shop)
    assert names(shop) == ["shop-auto-1", "shop-auto-2", "w1"]
    copy = shop.records.instance("shop-auto-1")
    assert (copy.queues, copy.spec.env) == (("orders",), before.spec.env)
    assert copy.spec.arguments == "--time-limit 9"
    assert mark(shop, "w1").concurrency == mark(shop, "shop-auto-1").concurrency == 4
    (finding,) = shop.service.scaler.findings()
    assert finding.cause is Cause.SCALING_LIMITED
    assert "the app may have 3" in finding.reason
    calm(shop)
    assert shop.records.instances_of("shop") == [before]
    assert [each.name for each in shop.records.policies_of("shop")] == ["scaling"]
    assert not list(shop.service.scaler.findings())


def test_a_concurrency_that_somebody_set_is_a_limit_unless_the_policy_raises_it(shop):
    shop.put("w1", max_concurrency=2)
    flood(shop)
    assert mark(shop, "w1").concurrency is None
    shop.operator.scaling.put("shop", {"max_concurrency": 8})
    flood(shop)
    assert mark(shop, "w1").concurrency == 8


def test_a_paused_queue_and_a_disabled_app_get_no_workers(shop):
    shop.operator.queues.pause("shop", "orders")
    flood(shop)
    shop.operator.queues.resume("shop", "orders")
    shop.operator.apps.put("shop", {"is_enabled": False})
    flood(shop)
    assert names(shop) == ["w1"]


def test_a_stopped_instance_is_the_model_of_an_app_at_zero(shop):
    shop.put("w1", is_enabled=False)
    shop.operator.scaling.put("shop", {"min": 0})
    look(shop)
    assert names(shop) == ["w1"]
    shop.load.queues["orders"] = 1
    look(shop)
    copy = shop.records.instance("shop-auto-1")
    assert (copy.queues, copy.spec.is_enabled) == (("orders",), None)


def test_a_worker_starts_before_a_scheduled_run(shop):
    shop.put("w1", is_enabled=False)
    shop.operator.scaling.put("shop", {"min": 0})
    shop.operator.schedules.put("shop", "s", {"task": "t", "queue": "orders", "every_s": 3600.0})
    look(shop, 3550.0)
    assert names(shop) == ["w1"]
    look(shop, 30.0)
    assert "shop-auto-1" in names(shop)


def test_a_message_in_its_direct_queue_keeps_a_retiring_worker(shop):
    flood(shop)
    shop.operator.scaling.put("shop", {"max": 1})
    shop.load.queues = {"dq.shop-auto-1": 1}
    for _ in range(3):
        answer(shop)
        look(shop)
    assert names(shop) == ["shop-auto-1", "w1"]


def test_nothing_changes_while_the_broker_is_away(shop):
    flood(shop)
    shop.load.failure = BrokerUnavailable("It is away.")
    calm(shop)
    assert len(names(shop)) == 3
    assert shop.service.scaler.status("shop", timeout_s=1.0).is_blind
    shop.load.failure = None
    calm(shop, 500)
    assert len(names(shop)) == 3


def test_temporary_bounds_give_way_to_the_standing_ones(shop):
    shop.operator.scaling.put("shop", {"min": 3}, until=shop.clock.wall() + 1000)
    calm(shop, 990)
    assert len(names(shop)) == 3
    calm(shop, 40)
    assert names(shop) == ["w1"]
    assert shop.service.scaling.get("shop")[1].bounds.min == 1


def test_a_policy_for_an_hour_takes_its_workers_with_it_even_under_load(shop):
    shop.operator.scaling.delete("shop")
    shop.operator.scaling.put("shop", {"max": 3}, until=shop.clock.wall() + 3600)
    flood(shop)
    look(shop, 3600.0)
    look(shop, times=30)
    assert [mark(shop, each).is_retiring for each in names(shop)] == [True, True, False]
    calm(shop, 30)
    assert names(shop) == ["w1"]
    assert shop.records.policies_of("shop") == []


def test_the_workers_stay_as_ordinary_ones_when_scaling_is_turned_off(shop):
    flood(shop)
    shop.operator.scaling.delete("shop")
    calm(shop)
    assert len(names(shop)) == 3
    assert shop.records.policies_of("shop") == []
    with pytest.raises(NotFound, match="no scaling policy"):
        shop.operator.scaling.delete("shop")


def test_an_instance_that_a_person_creates_under_a_used_name_is_not_the_scalers(shop):
    flood(shop)
    shop.operator.instances.delete("shop-auto-1")
    shop.put("shop-auto-1", queues=["orders"])
    calm(shop)
    assert names(shop) == ["shop-auto-1", "w1"]


def test_a_temporary_instance_finishes_its_tasks_and_is_deleted(house):
    house.declare("orders")
    put = house.service.instances.put
    until = house.clock.wall() + 3600
    house.service.scaling.put_until(until, put, "shop", "extra", {"queues": ["orders"]}, **CALL)
    answer(house, active=1)
    look(house, 3599.0)
    assert not mark(house, "extra").is_retiring
    look(house, 100.0, times=3)
    assert mark(house, "extra").is_retiring
    assert concerned(house.records.policies_of("shop"), house.records) == {"extra"}
    answer(house)
    look(house, times=2)
    assert (names(house), house.records.policies_of("shop")) == ([], [])


def test_a_temporary_stop_ends_unless_the_instance_was_started_before(house):
    for name in ("w1", "w2"):
        stopped = house.put(name, is_enabled=False)
        house.operator.scaling.stop_until(stopped, house.clock.wall() + 3600)
    house.put("w2", is_enabled=True)
    look(house)
    house.put("w2", is_enabled=False)
    assert house.records.instance("w1").spec.is_enabled is False
    look(house, 3600.0)
    assert [each.spec.is_enabled for each in house.records.instances()] == [None, False]


def test_bounds_that_contradict_each_other_are_refused(shop):
    with pytest.raises(InvalidRequest, match="must not be over max"):
        shop.operator.scaling.put("shop", {"min": 4})
    assert shop.service.scaling.get("shop")[1].bounds.min == 1


def test_an_app_without_a_policy_is_measured_and_left_alone(shop):
    shop.operator.scaling.delete("shop")
    shop.service.scaler.status("shop", wait_under_s=10.0, timeout_s=1.0)
    flood(shop)
    (group,) = shop.service.scaler.status("shop", wait_under_s=10.0, timeout_s=1.0).groups
    assert group.wanted > 100
    assert (names(shop), shop.records.policies_of("shop")) == (["w1"], [])


def test_all_branches_agree_on_the_decider_and_on_its_successor(three):
    three["b1"].declare("orders")
    three["b1"].operator.scaling.put("shop", {"min": 3, "max": 3})
    three.gossip()
    (first,) = {house.service.scaler.loop.in_charge("shop") for house in three}
    others = [house for house in three if house is not three[first]]
    three[first].load.failure = BrokerUnavailable("It cannot be reached from here.")
    look(three[first])
    (second,) = {house.service.scaler.loop.in_charge("shop") for house in others}
    assert second != first
    look(three[second])
    three.gossip()
    assert {three.owner(each) for each in names(three["b1"])} == {"b1", "b2", "b3"}
    assert all(mark(house, each).is_added for house in three for each in names(house))
    assert {house.service.scaler.status("shop", timeout_s=1.0).branch for house in others} == {
        second
    }


def test_a_persons_mark_wins_over_a_concurrent_one_of_the_scaler(town):
    instance = town["b1"].put("extra")
    town.gossip()
    until, put = town["b1"].clock.wall() + 60, town["b1"].service.instances.put
    town["b1"].service.scaling.put_until(until, put, "shop", "extra", {}, **CALL)
    town["b2"].clock.advance(1.0)
    town["b2"].service.scaling_marks.change_for_scaler(instance, concurrency=4, timeout_s=1.0)
    town.gossip()
    assert {mark(house, "extra").until for house in town} == {until}


def test_the_scaler_does_not_bring_back_an_app_that_is_being_deleted(town):
    town["b1"].declare("orders")
    town["b1"].operator.scaling.put("shop", {"min": 2, "max": 2})
    town.gossip()
    town["b2"].operator.apps.delete("shop")
    look(town["b1"])
    assert town["b2"].records.app("shop") is None
    assert town["b2"].records.instances() == []


def test_an_app_scales_but_keeps_a_worker_while_its_limits_have_no_figures(shop):
    shop.put("w1", is_enabled=False)
    shop.operator.scaling.put("shop", {"min": 0})
    shop.service.limits.put("shop", "shop.call", {"at_once": 2}, **CALL)
    shop.load.queues["orders"] = 1
    look(shop)
    assert names(shop) == ["shop-auto-1", "w1"]
    shop.load.queues.clear()
    for _ in range(80):
        answer(shop, "shop-auto-1")
        look(shop, 10.0)
    assert not mark(shop, "shop-auto-1").is_retiring


@pytest.mark.parametrize(("of_app", "copied"), [("-B", "--no-color"), ("-EB", "-E")])
def test_an_added_worker_inherits_no_beat(shop, of_app, copied):
    shop.admin.apps.put("shop", {"arguments": of_app})
    shop.put("w1", arguments=None)
    flood(shop)
    assert shop.records.instance("shop-auto-1").spec.arguments == copied


def end_tasks(house, *, failed):
    """Report the events of 100 tasks."""
    for end in ["failed"] * failed + ["succeeded"] * (100 - failed):
        uuid = str(uuid4())
        receipt = task_event("received", uuid, name="pay", queue="orders")
        house.listeners.deliver(BROKER, receipt, task_event("started", uuid), task_event(end, uuid))


@pytest.mark.parametrize(
    ("dropped", "failed", "stays"),
    [("nothing", 80, False), ("nothing", 10, True), ("successes", 10, True), ("all", 10, True)],
)
def test_dropped_events_look_neither_like_failures_nor_like_calm(shop, dropped, failed, stays):
    judge(shop)
    sink = shop.listeners.listening[BROKER.url]
    end_tasks(shop, failed=10)
    flood(shop)
    sink.on_backlog(60.0 if dropped == "successes" else 0.0, 0.0)
    for _ in range(80 if stays else 2):  # longer than the calm time
        if dropped == "all":
            sink.on_shed(300)
        else:
            end_tasks(shop, failed=failed)
        answer(shop, active=4)
        look(shop, 10.0)
        working = [each for each in names(shop) if not mark(shop, each).is_retiring]
        assert (len(working) == 3) == stays
    assert (sink.ledger.shed == 0) == (dropped == "nothing")
