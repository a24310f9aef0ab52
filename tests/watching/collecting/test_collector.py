import gevent
import pytest

from cyme.brokers.keys import broker_key
from cyme.models.application import Application
from cyme.models.branches import BranchState
from cyme.models.records import Broker, BrokerOptions
from cyme.models.task_events import WorkerEvent
from cyme.watching.collecting import collector as collecting
from tests.controller.house import BROKER
from tests.controller.town import Town, put
from tests.launches import by_spec
from tests.support import WALL_S
from tests.waiting import eventually
from tests.watching.collecting.collecting import collector, gone, judge, judged, leave, task_event

BROKER_KEY = broker_key(BROKER)
OTHER = Broker("amqp://guest:guest@other//")


@pytest.fixture
def town():
    town = Town(3)
    town["b1"].declare("q")
    with judged(town):
        yield town


@pytest.fixture
def alone(house):
    """A branch that collects for all brokers, as the other one has failed."""
    house.members.change("b2", state=BranchState.FAILED)
    return house


def test_one_branch_alone_listens_to_a_broker_until_it_is_gone(town):
    listening, _ = collector(town)
    for house in town.houses.values():
        judge(house)
        assert house.service.telemetry.collecting.choice.leaders() == {listening.records.branch_id}
        assert (
            house.service.telemetry.collecting.choice.leader(BROKER) == listening.records.branch_id
        )
    assert listening.listeners.log == [("start", BROKER.url)]
    gone(town, listening)
    listening.listeners.listening.clear()
    judge(*(house for house in town.houses.values() if house is not listening))
    assert collector(town)[0] is not listening


def test_a_branch_with_instances_on_a_broker_listens_to_it(town):
    for branch in ("b1", "b2", "b3"):
        put(town, f"w-{branch}", branch=branch, broker=OTHER)
        town.gossip()
    town["b1"].give_away("w-b2", "b3")
    town.gossip()
    town["b1"].admin.instances.delete("w-b1")
    town.gossip()
    judge(*town.houses.values())
    assert OTHER.url in town["b3"].listeners.listening


def test_who_hands_on_listens_no_more_and_keeps_what_it_knows(town):
    first, other = collector(town)
    first.listeners.deliver(BROKER, task_event("started"))
    leave(town, first)
    ledgers = first.service.telemetry.collecting.ledgers()
    assert ledgers[BROKER_KEY].events == 1
    assert first.records.branch_id in other.service.telemetry.collecting.sources()
    assert first.listeners.log[-1] == ("stop", BROKER.url)
    assert not first.service.telemetry.collecting.listening()
    assert other.service.telemetry.collecting.listening() == {BROKER_KEY}

    town.change(first.records.branch_id, state=BranchState.ALIVE)
    judge(*town.houses.values())
    assert BROKER.url in first.listeners.listening
    assert first.service.telemetry.collecting.listening() == {BROKER_KEY}
    assert first.service.telemetry.collecting.ledgers() == ledgers


def test_how_busy_workers_are_is_reported_by_who_listens_to_them_alone(town):
    first, other = collector(town)

    def busy(house):
        return house.service.vitals.vitals_share_here(timeout_s=5.0).busy

    first.listeners.deliver(BROKER, WorkerEvent("w1@b1", WALL_S, True, active=7))
    assert busy(first) == {"w1@b1": 7}
    leave(town, first)
    other.listeners.deliver(BROKER, WorkerEvent("w1@b1", WALL_S, True, active=1))
    assert (busy(first), busy(other)) == ({}, {"w1@b1": 1})


def test_what_nobody_collects_any_more_is_forgotten_after_an_hour(town):
    first, other = collector(town)
    leave(town, first)
    first.clock.advance(collecting.LEDGER_RETENTION_S / 2)
    judge(first)
    assert first.service.telemetry.collecting.ledgers()
    for house in (first, other):
        house.clock.advance(collecting.LEDGER_RETENTION_S)
        judge(house)
    assert not first.service.telemetry.collecting.ledgers()
    assert first.records.branch_id not in other.service.telemetry.collecting.sources()


def test_brokers_that_come_and_go_leave_a_bounded_number_of_ledgers(alone, monkeypatch):
    monkeypatch.setattr(collecting, "LEDGERS_MAX", 3)
    urls = [f"redis://127.0.0.1:6379/{number}" for number in range(6)]
    for url in urls:
        alone.admin.apps.put("brief", {"broker": Broker(url)})
        judge(alone)
        alone.clock.advance(1.0)
    assert alone.service.telemetry.collecting.ledgers().keys() == set(urls[3:])


def test_workers_that_were_silent_for_an_hour_are_forgotten(town):
    first, _ = collector(town)
    first.listeners.deliver(BROKER, WorkerEvent("w1@b1", WALL_S, True))
    (ledger,) = first.service.telemetry.collecting.ledgers().values()
    assert ledger.workers(WALL_S)
    first.clock.advance(2 * 3600)
    judge(first)
    assert not ledger.workers(WALL_S)


def test_a_broker_that_is_reached_in_another_way_is_listened_to_in_that_way(town):
    first, _ = collector(town)
    first.listeners.deliver(BROKER, task_event("started"))
    anew = Broker(BROKER.url.replace("hush", "aaah"))
    town["b1"].admin.apps.put("shop", {"broker": anew})
    town.gossip()
    judge(*town.houses.values())
    eventually(lambda: list(first.listeners.listening) == [anew.url])
    (ledger,) = first.service.telemetry.collecting.ledgers().values()
    assert ledger.events == 1


def test_a_branch_listens_to_so_many_brokers_at_most(alone, monkeypatch):
    monkeypatch.setattr(collecting, "LISTENERS_MAX", 3)
    for number in range(9):
        alone.admin.apps.put(f"a{number}", {"broker": Broker(f"redis://r{number}:6379/0")})
    judge(alone)
    assert len(alone.listeners.listening) == 3


def test_what_a_listener_reports_itself_is_counted(town):
    first, _ = collector(town)
    sink = first.listeners.listening[BROKER.url]
    sink.on_shed(7)
    sink.on_unreadable(2)
    sink.on_lost("away")
    sink.on_lost("still away")
    sink.on_connected()
    sink.on_lost("away")
    totals = first.service.task_reports.task_totals_here(timeout_s=1.0)
    assert (totals.shed, totals.unreadable, totals.interruptions) == (7, 2, 2)


def test_a_broker_that_comes_into_use_is_listened_to_before_its_worker_has_started(
    alone, monkeypatch
):
    monkeypatch.setattr(collecting, "JUDGE_PERIOD_S", 60.0)
    alone.service.telemetry.start()
    for name, broker in (("w1", OTHER), ("w2", Broker("amqp://guest:guest@another//"))):
        alone.put(name, broker=broker)
        eventually(lambda url=broker.url: url in alone.listeners.listening, 5.0)  # type: ignore[misc]
    alone.service.telemetry.stop(1.0)
    assert not alone.listeners.listening


def test_events_are_heard_once_wherever_applications_send_them(alone):
    options = {
        "one": "{'sep': ':'}",
        "two": "{'visibility_timeout': 9}",
        "three": "{'global_keyprefix': 'x'}",
    }

    def lookup(spec):
        transport = options.get(spec.celery_app or "", "{}")
        return Application(broker_options=BrokerOptions(transport=transport))

    alone.find_application.answer_with(by_spec(lookup))
    broker = Broker("redis://127.0.0.1:6379/1")
    for name in options:
        alone.admin.apps.put(name, {"broker": broker, "celery_app": name})
    alone.listeners.log.clear()
    judge(alone)
    assert alone.listeners.log == [("start", broker.url)] * 2
    (ledger,) = alone.service.telemetry.collecting.ledgers().values()
    alone.listeners.deliver(broker, task_event("started"))
    assert ledger.events == 1


def test_the_broker_that_an_application_names_is_heard_while_its_next_release_is_read(alone):
    known = {"/srv/shop-1": Application(broker_url=OTHER.url)}
    alone.find_application.answer_with(by_spec(lambda spec: known.get(spec.workdir or "")))
    alone.admin.apps.put("mails", {"celery_app": "mails", "workdir": "/srv/shop-1"})
    judge(alone)
    alone.admin.apps.put("mails", {"workdir": "/srv/shop-2"})
    judge(alone)
    gevent.sleep(0.01)  # one that is left ends beside this
    assert OTHER.url in alone.listeners.listening
    known["/srv/shop-2"] = Application(broker_url=BROKER.url)
    judge(alone)
    eventually(lambda: OTHER.url not in alone.listeners.listening)
