"""Which brokers a branch checks with the help of others, and which it forgets."""

import pytest

from cyme.brokers.interfaces import BrokerView
from cyme.models.records import Broker
from cyme.watching.reachability.rules import FORGET_AFTER_S
from tests.controller.house import BROKER as LOOPBACK
from tests.doubles import stub
from tests.watching.reachability.test_cut_off import BROKER, lost, town  # noqa: F401 - fixtures

# ruff: noqa: F811 - the tests take the imported fixtures


def test_no_other_branch_is_asked_about_a_broker_on_this_machine(town, lost):
    town.asked.clear()
    assert lost.service.contacts.witnesses(LOOPBACK, timeout_s=1.0) == ()
    assert town.asked == []


@pytest.mark.parametrize(
    ("broker", "up"),
    [(BROKER, True), (LOOPBACK, False), (Broker("redis://unused:6379/0"), False)],
    ids=["it answers", "on this machine", "not in use"],
)
def test_only_a_lost_broker_that_branches_share_and_use_is_checked(town, lost, broker, up):
    lost.declare("orders", app="local")
    lost.put("here", app="local")
    lost.controls.views = lambda: [(broker, BrokerView(up, 0.0))]
    lost.service.contacts.check()
    assert lost.service.contacts.contacts == {}


def test_a_broker_that_is_back_is_no_longer_tried_and_is_forgotten_later(lost):
    contacts = lost.service.contacts
    contacts.check()
    lost.inspections.failure = None
    lost.controls.views = list
    contacts.check()
    lost.inspections.asked.clear()
    contacts.check()
    assert (lost.inspections.asked, list(contacts.contacts)) == ([], [BROKER])
    lost.clock.advance(FORGET_AFTER_S)
    contacts.check()
    assert contacts.contacts == {}


def test_a_lost_broker_that_is_no_longer_used_is_forgotten(lost):
    lost.service.contacts.check()
    stub(lost.service.telemetry.collecting.choice, "keys_in_use", return_value=set())
    lost.service.contacts.check()
    assert lost.service.contacts.contacts == {}
