"""How everything does, gathered from all branches."""

import gevent
import pytest

from cyme.errors import BrokerUnavailable, Conflict, NotFound
from cyme.models.alerts import Alert, AlertKind
from cyme.models.branches import BranchState
from cyme.models.tasks import WaitingTask
from cyme.monitoring.vitals import InstanceVitals, QueueVitals
from tests.controller.house import BROKER
from tests.controller.town import create

ROW = QueueVitals(app="shop", name="mails", broker=BROKER.masked_url, depth=3)


@pytest.fixture
def town(three):
    """Three branches with a worker each; b2 watches a queue."""
    three["b1"].declare("mails")
    three.gossip()
    for number, (branch, house) in enumerate(three.houses.items(), start=1):
        create(three, branch, f"w{number}")
        vitals = InstanceVitals(name=f"w{number}", cpu=0.5, processes=2, uptime_s=7.0)
        house.supervisor.instance_vitals = [vitals]
    three.gossip()
    three["b2"].queue_monitor.queue_vitals = (ROW,)
    three.asked.clear()
    return three


def test_all_branches_that_are_there_report_in_one_call_each(town):
    vitals = town["b1"].service.vitals.cluster()
    assert sorted(town.asked) == [("b2", "vitals_share_here"), ("b3", "vitals_share_here")]
    assert sorted(vitals.instances) == ["w1", "w2", "w3"]
    assert vitals.instances["w3"].cpu == 0.5
    assert (vitals.queues, vitals.missing) == ((ROW,), ())
    assert vitals.branches["b2"].memory_bytes == 90_000_000
    town.change("b3", state=BranchState.FAILED)
    town["b1"].clock.advance(3.0)
    vitals = town["b1"].service.vitals.cluster()
    assert (sorted(vitals.branches), vitals.missing) == (["b1", "b2"], ())


def test_who_cannot_be_asked_or_is_late_is_named_and_left_out(town, monkeypatch):
    monkeypatch.setattr("cyme.reports.vitals.BRANCHES_TIMEOUT_S", 0.2)
    town.cut.add("b3")

    def slowly(branch, call, arguments):
        gevent.sleep(60.0 if branch == "b2" else 0.0)
        return town.carry(branch, call, arguments)

    town["b1"].members.answer = slowly
    with gevent.Timeout(20.0):
        vitals = town["b1"].service.vitals.cluster()
    assert vitals.missing == ("b2", "b3")
    assert (list(vitals.instances), vitals.queues) == (["w1"], ())


def test_it_is_gathered_once_for_all_who_ask_at_about_the_same_time(town):
    house = town["b1"]
    reported = [gevent.spawn(house.service.vitals.cluster) for _ in range(10)]
    gevent.joinall(reported, timeout=5.0)
    assert (len({id(each.value) for each in reported}), len(town.asked)) == (1, 2)
    house.clock.advance(2.1)
    house.service.vitals.cluster()
    assert len(town.asked) == 4


def test_slots_that_a_worker_did_not_report_are_those_that_it_was_started_with(town):
    house = town["b1"]
    house.put("w1", max_concurrency=4)
    for vitals, slots in (({"processes": 2}, 4), ({"processes": 1, "slots": 7}, 7), ({}, None)):
        house.supervisor.instance_vitals = [InstanceVitals(name="w1", **vitals)]
        assert house.service.vitals.cluster().instances["w1"].slots == slots
        house.clock.advance(3.0)


# --- one queue --------------------------------------------------------------------------------


@pytest.fixture
def leader(town):
    """The branch that watches the broker: the one whose depths are told, whoever is asked."""
    for number, house in enumerate(town.houses.values(), start=1):
        house.queue_monitor.depths["mails"] = number * 1000
    depths = {house.operator.vitals.queue("shop", "mails").depth for house in town}
    return town[f"b{depths.pop() // 1000}"] if len(depths) == 1 else None


def test_a_queue_is_purged_by_the_leader_unless_it_has_grown(town, leader):
    leader.queue_monitor.depths["mails"] = 111
    asked = next(each for each in town if each is not leader)
    with pytest.raises(Conflict):
        asked.operator.vitals.purge_queue("shop", "mails", expect=5)
    leader.queue_monitor.depths["mails"] = 110
    assert asked.operator.vitals.purge_queue("shop", "mails", expect=5) == 110
    event = leader.last_event()
    assert (event.kind, event.app) == ("queue.purged", "shop")
    assert (event.data["count"], event.data["by"]) == (110, "otto")


def test_only_queues_that_are_known_are_asked_after(town, leader):
    vitals = town["b1"].admin.vitals
    for app, queue in (("shop", "nothing"), ("nobody", "mails")):
        with pytest.raises(NotFound):
            vitals.queue(app, queue)
        with pytest.raises(NotFound):
            vitals.purge_queue(app, queue, expect=0)
    assert vitals.queue("shop", "dq.w2").name == "dq.w2"
    leader.queue_monitor.failure = BrokerUnavailable("The broker cannot be reached.")
    with pytest.raises(BrokerUnavailable):
        vitals.queue("shop", "mails")


# --- for metrics ------------------------------------------------------------------------------


def test_figures_are_of_what_is_ones_own_and_nobody_is_asked(town):
    town["b2"].supervisor.runs("w2")
    figures = town["b2"].service.vitals.figures()
    assert [(app, each.name) for app, each in figures.workers] == [("shop", "w2")]
    assert (figures.states, figures.members) == ({"running": 1}, {"alive": 3})
    assert (figures.queues, figures.alerts) == ((ROW,), {})
    assert (town.asked, town["b2"].queue_monitor.asked) == ([], 0)


def test_what_somebody_should_look_at_is_reported_once_the_newest_first(town):
    def alert(subject, since, branch):
        return Alert(
            id=f"{branch} {subject}",
            kind=AlertKind.QUEUE_DEEP,
            subject=subject,
            app="shop",
            reason="too many are waiting",
            since=since,
        )

    reported = {
        "b1": (alert("new", 9.0, "b1"), alert("both", 5.0, "b1")),
        "b2": (alert("both", 4.0, "b2"), alert("old", 1.0, "b2")),
    }
    for branch, alerts in reported.items():
        town[branch].alerts = tuple(alerts)
    seen = town["b1"].service.vitals.cluster().alerts
    assert [each.id for each in seen] == ["b1 new", "b2 both", "b2 old"]


@pytest.mark.parametrize("is_allowed", [True, False])
def test_only_operators_see_waiting_arguments_and_only_if_the_app_allows_it(house, is_allowed):
    house.declare("mails")
    house.admin.apps.put("shop", {"show_arguments": is_allowed})
    whole, bare = WaitingTask(uuid="u1", args="(4711,)", kwargs="{}"), WaitingTask(uuid="u1")
    house.queue_monitor.waiting = lambda *_, **__: [whole]
    assert house.viewer.vitals.waiting_tasks("shop", "mails", count=1) == (bare,)
    shown = house.operator.vitals.waiting_tasks("shop", "mails", count=1)
    assert shown == (whole if is_allowed else bare,)
