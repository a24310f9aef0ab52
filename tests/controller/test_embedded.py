"""An app on an embedded broker stays on one machine."""

from pathlib import Path

import pytest

from cyme.brokers.embedded.directory import PORTS, Rendezvous, new_rendezvous
from cyme.errors import Conflict, OwnerUnreachable
from cyme.models.application import Application
from cyme.models.branches import BranchInfo
from cyme.models.placement import Resources
from cyme.models.records import BranchId, Broker
from tests.controller.house import House
from tests.controller.town import create
from tests.doubles import stub

HOSTS = {"b1": "m1", "b2": "m2", "b3": "m2"}


def embedded():
    return Broker(new_rendezvous(Path("valkey")).url(0))


@pytest.fixture
def house():
    def answer(_branch, call, _arguments):
        if call != "resources_here":
            raise OwnerUnreachable("Away.")
        return Resources()

    infos = (BranchInfo(id=BranchId(it), address=f"tcp://{HOSTS[it]}:7700") for it in HOSTS)
    house = House(*infos, default_broker=embedded())
    house.members.answer = answer  # type: ignore[assignment]
    house.code.there |= {"shop": Application(), "blog": Application(broker_url="redis://cache/0")}
    house.admin.apps.put("shop", {"celery_app": "shop"})
    yield house
    house.stop()


def places(house, name="shop"):
    app, place = house.records.app(name), house.service.branches.place
    return {place(f"new{number}", app.spec, wanted=None, app=app) for number in range(20)}


def test_every_embedded_broker_is_recognized():
    password = embedded().password
    assert all(Broker(Rendezvous(PORTS[at], password, "").url(0)).is_embedded for at in (0, -1))
    assert not Broker("redis://:hush@127.0.0.1:21000/0").is_embedded


def test_the_default_of_another_machine_gives_way_to_the_application(house):
    house.admin.apps.put("blog", {"broker": embedded()})
    assert house.admin.apps.put("blog", {"celery_app": "blog"}).record.spec.broker is None


def test_new_instances_follow_the_first(house):
    house.put()
    assert places(house) == {"b1"}
    house.give_away("w1")
    assert places(house) == {"b3"}
    with pytest.raises(Conflict, match="cyme set app shop broker=URL"):
        house.admin.instances.put("shop", "w2", {}, branch="b1")


def test_an_application_with_its_own_broker_runs_anywhere(house):
    house.admin.apps.put("blog", {"celery_app": "blog"})
    house.admin.instances.put("blog", "w1", {}, branch="b1")
    assert places(house, "blog") == {"b2", "b3"}


def test_no_instance_leaves_the_machine(house):
    for number in range(4):
        house.put(f"w{number}")
    with pytest.raises(Conflict, match="embedded broker of branch 'b1'"):
        house.admin.hosting.moves.move("w0", branch="b2")
    assert house.admin.hosting.draining.rebalance(dry_run=True) == []


def test_only_that_machine_sends_scales_and_starts_workers(house):
    house.put()
    stray, rules = house.put("w2"), house.service.context.embedded
    house.give_away("w1")
    assert [rules.reaches(each, "shop") for each in HOSTS] == [False, True, True]
    with pytest.raises(Conflict, match="only on that machine"):
        rules.check_machine(stray)
    house.members.answer = lambda *_: None
    assert house.service.scaler.loop.in_charge("shop") != "b1"


def test_another_machine_is_asked_about_its_own_embedded_broker(house, monkeypatch):
    diagnoses, keys = house.service.diagnoses, []

    def ask(_leaders, _broker, call, **arguments):
        keys.append(arguments["key"])
        return call(**arguments)

    monkeypatch.setattr(type(house.service.context.leaders), "ask", ask)
    house.admin.queues.put("shop", "mails")
    house.put()
    diagnoses.why()
    house.give_away("w1")
    diagnoses.why()
    assert ["127.0.0.1" in each for each in keys] == [True, False]
    own, foreign = (diagnoses.diagnosis_here(each, None, timeout_s=3) for each in keys)
    assert own.basis == foreign.basis
    assert foreign != diagnoses.diagnosis_here("redis://other:1/0", None, timeout_s=3)


@pytest.mark.parametrize("other", ["b2", "b3"])
def test_each_machine_reads_the_events_of_its_own_broker(house, monkeypatch, other):
    monkeypatch.setattr("cyme.peers.ranking._weight", lambda _key, branch: branch.encode())
    house.put()
    house.admin.instances.put("shop", "w2", {})
    house.give_away("w2", other)
    assert house.service.telemetry.collecting.choice.leaders() == {"b1"}


def host(house, name="shop"):
    return house.service.context.embedded.host(house.records.app(name))


def test_a_task_is_sent_from_the_machine_of_the_workers(house):
    house.put()
    rules, app = house.service.context.embedded, house.records.app("shop")
    rules.check_reached(app)
    house.give_away("w1")
    with pytest.raises(Conflict, match=r"branch 'b2'.*Send this request to that branch"):
        rules.check_reached(app)
    house.peers.ask = lambda branch, *_, **__: branch
    assert house.admin.applications.at(app, house.service.applications.load_here) == "b2"


def test_a_new_instance_goes_where_the_last_one_has_left_its_tasks(house):
    house.put()
    house.records.apply([house.service.context.writes.tombstone(house.give_away("w1"))])
    assert (host(house), places(house)) == ("b2", {"b2", "b3"})


def test_an_instance_of_a_deleted_branch_binds_no_app(house):
    house.put()
    house.give_away("w1", "b3")
    house.members.delete("b3")
    assert (host(house), places(house)) == ("b1", {"b1"})


@pytest.mark.parametrize(
    ("own", "bound"),
    [
        ({"env": {"OWN": "1"}}, "b2"),
        ({"celery_app": "unloaded"}, "b1"),
        ({"broker": Broker("redis://cache/0")}, "b1"),
    ],
)
def test_an_instance_binds_its_app_unless_it_may_have_another_broker(house, own, bound):
    house.admin.instances.put("shop", "w1", own, branch="b1")
    house.give_away("w1")
    assert host(house) == bound


def test_an_app_with_the_password_of_this_machine_is_bound_to_it(house):
    house.admin.apps.put("foreign", {"broker": embedded()})
    for app in ("own", "foreign"):
        house.put(app, app=app)
        house.give_away(app)
    assert (host(house, "own"), host(house, "foreign")) == ("b1", "b2")


def test_the_bond_is_a_doubt_only_in_a_cluster_of_several_machines(house):
    def is_doubted(app):
        return "only on that machine" in "".join(house.admin.applications.get(app).doubts)

    house.admin.apps.put("blog", {"celery_app": "blog"})
    assert (is_doubted("shop"), is_doubted("blog")) == (True, False)
    house.members.change("b1", address="tcp://m2:7701")
    assert not is_doubted("shop")


def test_only_an_unknown_application_on_several_machines_leaves_the_place_undecided(house):
    is_undecided, shop = house.service.context.embedded.is_undecided, house.records.app("shop")
    named = house.admin.apps.put("blog", {"celery_app": "blog", "broker": embedded()}).record
    assert (is_undecided(shop), is_undecided(named)) == (True, False)
    house.members.change("b1", address="tcp://m2:7701")
    assert not is_undecided(shop)


def test_a_branch_on_another_machine_refuses_an_instance_that_is_placed_on_it(house):
    house.put()
    house.give_away("w1")
    with pytest.raises(Conflict, match="only on that machine"):
        create({"b1": house}, "b1", "w2")


def test_a_bound_app_without_any_able_branch_is_refused_for_that_reason(house):
    house.put()
    with pytest.raises(Conflict, match="No available branch has the label"):
        house.put("w2", labels={"gpu": "1"})


def test_a_slow_application_leaves_half_of_the_time_to_the_write(house):
    load = stub(house.service.applications, "insist_on")
    load.side_effect = lambda _app, timeout_s: house.clock.advance(timeout_s)
    house.admin.instances.put("shop", "w1", {}, branch="b1", timeout_s=5.0)
    assert [each.args[1] for each in load.mock_calls] == [2.5, 1.25]


def test_a_drain_moves_an_instance_to_another_branch_on_its_machine(house):
    house.put()
    house.give_away("w1")
    assert [each.target for each in house.admin.hosting.draining.drain("b2", dry_run=True)] == [
        "b3"
    ]


@pytest.mark.parametrize("lack", [{"instances_max": 0}, {"labels": ()}])
def test_the_first_instance_goes_to_another_machine_if_this_one_cannot_run_it(house, lack):
    for branch in HOSTS:
        house.members.change(branch, labels=(("gpu", "yes"),))
    house.members.change("b1", **lack)
    app = house.admin.apps.put("shop", {"labels": {"gpu": "yes"}}).record
    house.known.load_for(app.spec)
    assert places(house) == {"b2", "b3"}


def test_a_branch_takes_no_instance_from_the_machine_of_its_broker(house):
    house.put("w1")
    house.put("w2")
    house.give_away("w1")
    with pytest.raises(Conflict, match="embedded broker of branch 'b2'"):
        house.admin.hosting.moves.take_here(house.give_away("w2"), context=())
