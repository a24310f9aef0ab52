"""A branch that loses a broker which the other branches reach."""

import pytest

from cyme.brokers.interfaces import BrokerView
from cyme.errors import FailureKind
from cyme.hosting.placement.lending import Lending
from cyme.models.access import Caller, Role
from cyme.models.inspection import Failure
from cyme.models.records import Broker, WorkerSpec
from cyme.watching.diagnosis.rules.findings import Cause
from cyme.watching.reachability.brokers import LEAD_AGAIN_AFTER_S
from tests.controller.town import create

BROKER = Broker("redis://db:6379/0")
SILENT = Failure("it does not answer", FailureKind.NO_CONNECTION)


def leaders(town):
    return {house.service.telemetry.collecting.choice.leader(BROKER) for house in town}


@pytest.fixture
def town(three):
    """Three branches with a worker each."""
    three["b1"].admin.apps.put("shop", {"broker": BROKER})
    three.gossip()
    for branch in three.houses:
        create(three, branch, f"on-{branch}")
        three[branch].controls.views = list
    three.gossip()
    return three


@pytest.fixture
def lost(town):
    """The event leader, which cannot connect to the broker."""
    [leader] = leaders(town)
    house = town[leader]
    house.inspections.failure = SILENT
    house.controls.views = lambda: [(BROKER, BrokerView(False, 0.0))]
    return house


def after(town, house, seconds):
    """Let time pass, and return who owns the instance of a branch."""
    house.service.contacts.check()
    house.clock.advance(seconds)
    house.service.hosting.lending.step(30.0)
    return town.owner(f"on-{house.peers.here}")


def test_the_diagnosis_asks_a_second_branch_before_it_blames_the_broker(town, lost):
    assert lost.service.diagnoses.why().findings[0].cause is Cause.BRANCH_CUT_OFF
    for house in town:
        house.inspections.failure = SILENT
    assert lost.service.diagnoses.why().findings[0].cause is Cause.BROKER_AWAY


def test_a_branch_that_is_cut_off_does_not_lead_until_it_connects(town, lost):
    lost.service.contacts.check()
    [leader] = leaders(town)
    assert leader != lost.peers.here
    assert lost.service.contacts.cut().startswith(f"branch {lost.peers.here} cannot reach")
    lost.inspections.failure = None
    lost.service.contacts.check()
    assert leaders(town) == {lost.peers.here}
    assert not lost.service.contacts.cut()


def test_a_report_of_a_cut_expires(town, lost):
    lost.service.contacts.check()
    for house in town:
        house.clock.advance(LEAD_AGAIN_AFTER_S)
    assert leaders(town) == {lost.peers.here}


@pytest.mark.parametrize("restarts", [False, True])
def test_instances_are_lent_and_return(town, lost, restarts):
    assert after(town, lost, 29) == lost.peers.here
    assert after(town, lost, 1) != lost.peers.here
    lost.inspections.failure = None
    if restarts:
        service = lost.service
        service.hosting.lending = Lending(
            service.context, service.contacts, service.hosting.draining
        )
    assert after(town, lost, 14) != lost.peers.here
    assert after(town, lost, 1) == lost.peers.here


def test_an_instance_that_has_moved_again_stays(town, lost):
    [third] = town.houses.keys() - {lost.peers.here, after(town, lost, 30)}
    lost.admin.hosting.moves.move(f"on-{lost.peers.here}", branch=third)
    lost.inspections.failure = None
    assert after(town, lost, 60) == third


def test_nothing_moves_in_an_outage_or_for_a_refused_login(town, lost):
    lost.inspections.failure = Failure("it refuses the login", FailureKind.WRONG_LOGIN)
    assert after(town, lost, 60) == lost.peers.here
    for house in town:
        house.inspections.failure = SILENT
    assert after(town, lost, 60) == lost.peers.here
    assert leaders(town) == {lost.peers.here}


def test_placement_avoids_a_branch_that_is_cut_off_from_the_broker(town, lost):
    def placed(broker):
        branches, spec = town["b1"].service.branches, WorkerSpec(broker=broker)
        return {branches.place(f"w{number}", spec, wanted=None) for number in range(30)}

    assert lost.peers.here in placed(BROKER)
    lost.service.contacts.check()
    assert placed(BROKER) == town.houses.keys() - {lost.peers.here}
    assert lost.peers.here in placed(Broker("redis://other:6379/0"))


def test_a_drain_sends_no_instance_to_a_branch_that_is_cut_off(town, lost):
    lost.service.contacts.check()
    house = next(each for each in town if each is not lost)
    own = house.records.instances_owned()
    assert (
        house.service.hosting.draining.move_to(
            [lost.peers.here], own, Caller(Role.OPERATOR, "test")
        )
        == []
    )
    lost.inspections.failure = None
    lost.service.contacts.check()
    assert (
        len(
            house.service.hosting.draining.move_to(
                [lost.peers.here], own, Caller(Role.OPERATOR, "test")
            )
        )
        == 1
    )
