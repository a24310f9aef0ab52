"""How everything does, gathered from all branches."""

import gevent
import pytest

from cyme.brokers.keys import broker_key
from cyme.errors import BrokerUnavailable, Conflict, DeadlineExceeded, NotFound
from cyme.hosting.cluster.codec.calls import decode, encode
from cyme.models.alerts import Alert
from cyme.models.application import Application
from cyme.models.branches import BranchState
from cyme.models.broker import BrokerStorage
from cyme.models.catalogue import Cause
from cyme.models.figures.vitals import InstanceVitals, QueueVitals
from cyme.models.records import Broker, BrokerOptions
from cyme.values import replace
from tests.controller.house import BROKER
from tests.controller.town import create
from tests.doubles import stub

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
    monkeypatch.setattr("cyme.watching.vitals.use_cases.BRANCHES_TIMEOUT_S", 0.2)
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
            kind=Cause.QUEUE_DEEP,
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


def test_expired_vitals_are_gathered_again_once(town):
    vitals = town["b1"].service.vitals
    before = vitals.cluster()
    vitals.expire()
    after = vitals.cluster()
    town["b1"].clock.advance(1.0)
    assert before is not after
    assert vitals.cluster() is after


def alert_of(kind=Cause.QUEUE_DEEP, subject="mails", app="shop"):
    return Alert(id=f"{kind} {subject}", kind=kind, subject=subject, app=app, reason="", since=1.0)


def test_a_worker_is_as_busy_as_its_heartbeat_reports(unwatched):
    unwatched.supervisor.instance_vitals = [InstanceVitals(name=each) for each in ("w1", "w2")]
    unwatched.beats("w1@b1", active=3)
    unwatched.leaves("w2@b1")
    instances = unwatched.service.vitals.cluster().instances
    assert {name: each.busy for name, each in instances.items()} == {"w1": 3, "w2": None}


@pytest.mark.parametrize("error", [BrokerUnavailable, DeadlineExceeded])
def test_the_storage_of_a_silent_broker_is_a_note(house, error):
    house.declare()
    house.queue_monitor.failure = error("It is silent.")
    assert house.viewer.vitals.storage("shop") == BrokerStorage(note="It is silent.")


def test_the_leader_purges_at_the_named_broker_with_the_options_of_its_application(house):
    own = Broker("redis://shop/3", BrokerOptions(transport="{'global_keyprefix': 'shop:'}"))
    house.code.there["shop"] = Application(broker_url=own.url, broker_options=own.options)
    house.admin.apps.put("shop", {"celery_app": "shop"})
    house.declare("mails")
    purge = stub(house.queue_monitor, "purge", return_value=0)

    def purged_at(url, app="shop"):
        house.operator.vitals.purge_queue_here(Broker(url), app, "mails", 9)
        return purge.call_args.args[0]

    assert purged_at(own.url) == own
    assert purged_at(own.url, app="unheard") == Broker(own.url)
    for other in ("redis://shop/2", "redis://shop/4"):
        assert purged_at(other) == Broker(other)


def test_the_running_workers_of_a_broker_are_named(house):
    other = Broker("redis://127.0.0.1:7001/0")
    house.put("pending")
    for name, broker in (("w1", BROKER), ("w2", other)):
        house.put(name, broker=broker)
        house.supervisor.runs(name)
    assert list(house.service.vitals.nodes_running({broker_key(BROKER)})) == ["w1@b1"]


def test_a_worker_should_run_unless_its_instance_is_disabled_moved_or_deleted(town):
    town["b1"].put("w1", is_enabled=False)
    nodes = ("w1@b1", "w2@b1", "w2@b2", "w2@b3", "w9@b1", "celery@pod")
    assert list(filter(town["b1"].service.vitals.is_to_run, nodes)) == ["w2@b2", "celery@pod"]


def test_a_worker_of_an_instance_that_has_moved_away_is_not_in_the_metrics(house):
    house.put("w1")
    house.put("w2")
    house.supervisor.instance_vitals = [InstanceVitals(name="w1"), InstanceVitals(name="w2")]
    house.give_away("w2")
    workers = house.service.vitals.figures().workers
    assert [(app, each.name) for app, each in workers] == [("shop", "w1")]


def test_an_earlier_event_leader_reports_no_busy_workers(unwatched):
    unwatched.beats("a@h")
    vitals = unwatched.service.vitals
    assert vitals.vitals_share_here().busy == {"a@h": 0}
    stub(unwatched.service.telemetry.collecting, "listening", return_value={})
    assert vitals.vitals_share_here().busy == {}


def test_the_alerts_that_0_7_sends_in_other_fields_are_read(town):
    kinds = Cause.PARTITION, Cause.RELEASE_FAILED, Cause.EVENTS_MISSING
    latest, newer, since_0_6 = ((alert_of(each),) for each in kinds)
    vitals = town["b2"].service.vitals
    share = replace(
        vitals.vitals_share_here(),
        newer_alerts=newer,
        latest_alerts=latest,
        alerts_since_0_6=since_0_6,
    )
    stub(town["b1"].members, "answer", return_value=share)
    assert {each.kind for each in town["b1"].service.vitals.cluster().alerts} == set(kinds)


def test_a_kind_of_alert_of_a_later_version_is_read_as_text_and_comes_last(town):
    sent = (alert_of("not-invented-yet"), alert_of(Cause.ALERT_UNDELIVERED))
    town["b2"].alerts = decode(encode(sent), tuple[Alert, ...])
    kinds = [each.kind for each in town["b1"].service.vitals.cluster().alerts]
    assert kinds == ["alert-undelivered", "not-invented-yet"]
