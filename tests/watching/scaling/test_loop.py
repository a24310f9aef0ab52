"""When the scaler looks at an app, and what it reports."""

from unittest.mock import call

import gevent
import pytest
from gevent.event import Event

from cyme.errors import BrokerUnavailable, DeadlineExceeded, Unavailable
from cyme.models.records import ReleaseState
from cyme.models.scaling import WorkerLoad
from cyme.peers.loop import AppLoop
from cyme.watching.scaling import loop
from cyme.watching.scaling.loop import ASKED_S, BUSY_PERIOD_S, IDLE_PERIOD_S
from tests.doubles import double, spy, stub
from tests.watching.scaling.test_facts import remember, unmanaged
from tests.watching.shop import NOW, RABBIT


@pytest.fixture
def scaler(shop):
    shop.load.workers["w1"] = WorkerLoad(queues=("orders",))
    stub(shop.load, "close")
    return shop.service.scaler


def status(scaler, **question):
    return scaler.status("shop", timeout_s=5.0, **question)


def test_a_policy_wakes_the_scaler_at_once_and_a_mark_or_its_app_in_time(shop, scaler):
    scaler.loop = double(AppLoop)
    scaler.start()
    shop.admin.apps.put("blog", {})
    shop.operator.scaling.put("shop", {"max": 3})
    shop.operator.scaling.pause("shop")
    shop.mark("w1", concurrency=2)
    shop.operator.queues.pause("shop", "mail")
    at_once, in_time = call("shop", at_once=True), call("shop", at_once=False)
    assert scaler.loop.watch.call_args_list == [at_once, at_once, in_time, call("shop")]


def test_an_app_without_a_policy_is_measured_for_a_while_after_a_question(shop, scaler):
    assert not scaler.loop.is_due("shop")
    status(scaler)
    for passed_s, is_due in ((1, True), (ASKED_S - 1, True), (1, False)):
        shop.clock.advance(passed_s)
        assert scaler.loop.is_due("shop") is is_due
    assert list(scaler.findings()) == []
    shop.operator.scaling.put("shop", {"max": 3})
    assert scaler.loop.is_due("shop")


def test_a_busy_app_is_looked_at_more_often(shop, scaler):
    shop.operator.scaling.put("shop", {"max": 1})
    assert scaler.loop.step("shop") == IDLE_PERIOD_S
    shop.load.queues["orders"] = 5
    shop.clock.advance(2)
    assert scaler.loop.step("shop") == BUSY_PERIOD_S


@pytest.mark.parametrize("end", ["on_standby", "on_done", "stop"])
def test_a_branch_that_stops_deciding_closes_its_connection(shop, scaler, end):
    status(scaler)
    if end == "stop":
        scaler.stop(1.0)
    else:
        getattr(scaler.loop, end)("shop")
    assert (shop.load.close.call_count, list(scaler.statuses_here())) == (1, [])


def test_the_connection_lasts_until_the_app_has_another_broker(shop, scaler):
    status(scaler)
    scaler.scale("shop")
    assert not shop.load.close.called
    shop.admin.instances.delete("w1")
    shop.admin.apps.put("shop", {"broker": RABBIT})
    scaler.scale("shop")
    assert shop.load.close.called


def test_a_repeated_question_gets_the_last_look_and_a_new_one_a_fresh_look(shop, scaler):
    status(scaler, wait_under_s=10.0)
    shop.clock.advance(1)
    assert status(scaler, wait_under_s=10.0).as_of == NOW
    assert status(scaler, wait_under_s=20.0).as_of == NOW + 1


def test_queues_that_were_asked_about_stay_measured_and_raise_no_alert(shop, scaler):
    shop.load.queues = {"mail": 3, "orders": 3}
    for queue in ("mail", "spare", "mail"):
        groups = status(scaler, queue=queue).groups
    assert {each.queues: "no worker answers" in each.obstacle for each in groups} == {
        ("orders",): False,
        ("mail",): True,
        ("spare",): False,
    }
    shop.load.failure = BrokerUnavailable("Away.")
    scaler.scale("shop")
    assert list(scaler.findings()) == []
    shop.operator.scaling.put_group("shop", ("orders",), {"max": 2})
    assert [each.observation for each in scaler.findings()] == ["its load is not known: Away."]
    shop.load.failure = None
    assert len(status(scaler).groups) == 3


def test_a_question_does_not_wait_for_a_slow_look_beyond_its_timeout(shop, scaler):
    shop.operator.scaling.put("shop", {"max": 3})
    shop.load.depths = lambda *_, **__: Event().wait()
    looking = gevent.spawn(scaler.loop.step, "shop")
    gevent.sleep(0)
    with pytest.raises(DeadlineExceeded):
        scaler.scaling_figures_here("shop", (), None, None, timeout_s=0.001)
    looking.kill()


def test_a_question_a_fenced_branch_and_an_outdated_look_add_no_worker(shop, scaler):
    shop.operator.scaling.put("shop", {"min": 3, "max": 3})
    assert [each.wanted for each in status(scaler).groups] == [3]
    shop.members.fenced = True
    scaler.scale("shop")
    with pytest.raises(Unavailable):
        scaler.check_scales_here("shop")
    shop.members.fenced = False
    shop.load.depths = lambda *_, **__: shop.operator.scaling.pause("shop") or {"orders": 0}
    scaler.scale("shop")
    assert shop.service.instances.names("shop") == ["w1"]


def test_an_app_without_a_queue_is_told_so_unless_it_is_paused(shop, scaler):
    shop.admin.apps.put("blog", {})
    shop.operator.scaling.put("blog", {"max": 3})
    scaler.scale("blog")
    assert "it has no queue" in scaler.status("blog", timeout_s=5.0).obstacle
    shop.operator.scaling.pause("blog")
    assert scaler.status("blog", timeout_s=5.0).obstacle == ""


@pytest.mark.parametrize("is_paused", [False, True])
@pytest.mark.parametrize(("state", "retirements"), [("first", 0), ("done", 1)])
def test_an_added_worker_without_a_policy_retires_once_but_not_in_a_release(
    shop, scaler, is_paused, state, retirements
):
    shop.operator.scaling.put_group("shop", ("mail",), {"min": 0, "max": 2})
    if is_paused:
        shop.operator.scaling.pause("shop")
    shop.load.workers["w1"] = WorkerLoad(queues=("orders",), active=1)
    shop.mark("w1", is_added=True)
    shop.release(state=ReleaseState(state))
    for _ in range(2):
        scaler.scale("shop")
    assert shop.kinds().count("scaling.down") == retirements


def test_a_temporary_instance_retires_at_its_end_without_a_policy(shop, scaler):
    shop.mark("w1", until=NOW)
    scaler.scale("shop")
    assert shop.last_event().kind == "scaling.down"


def test_a_group_that_nobody_asks_for_any_more_gives_up_its_share(shop, scaler):
    def waiting(**question):
        return {each.name: each.waiting for each in status(scaler, **question).groups}

    shop.load.queues["orders"] = 8
    remember(shop, ("orders",), "spot", slots=1)
    assert waiting(group="spot") == {"orders": 4, "spot": 4}
    shop.clock.advance(ASKED_S + 1)
    assert waiting() == {"orders": 8, "spot": 0}


def test_an_expired_policy_of_a_group_gives_it_no_report(shop, scaler):
    shop.operator.scaling.put("shop", {"max": 3})
    shop.operator.scaling.put_group("shop", ("mail",), {"max": 2}, until=NOW + 5)
    shop.clock.advance(5)
    assert [each.name for each in status(scaler).groups] == ["orders"]


def test_the_failures_of_an_idle_group_are_not_read(shop, scaler):
    shop.operator.scaling.put("shop", {"max": 3})
    reading = spy(shop.service.account_reports, "of_app")
    for _ in range(2):
        scaler.scale("shop")
    reading.assert_not_called()


@pytest.mark.parametrize("has_policy", [False, True])
def test_an_instance_without_queues_is_no_group(shop, scaler, has_policy):
    shop.put("w2", queues=())
    if has_policy:
        shop.operator.scaling.put("shop", {"max": 3})
    assert [each.queues for each in status(scaler).groups] == [("orders",)]


def test_the_worker_of_another_program_is_not_retired(shop, scaler):
    shop.operator.scaling.put_group("shop", ("mail",), {"min": 0, "max": 2})
    shop.service.running_workers.unsupervised = lambda: [unmanaged("plain")]
    scaler.scale("shop")
    assert {each.name: each.workers for each in status(scaler).groups} == {"orders": 2, "mail": 0}
    assert "scaling.down" not in shop.kinds()


def test_many_workers_are_asked_less_often_for_advice(shop, scaler, monkeypatch):
    monkeypatch.setattr(loop, "ADVISED_WORKERS", 0.5)
    scaler.status("shop", timeout_s=1.0)
    assert scaler.loop.step("shop") == 2 * IDLE_PERIOD_S
    shop.operator.scaling.put("shop", {"max": 1})
    assert scaler.loop.step("shop") == IDLE_PERIOD_S
