"""Only a branch that can reach a broker leads it, through the names that share its login."""

import pytest

from cyme.base.greenlets.deadlines import Deadlines
from cyme.brokers.keys import broker_key
from cyme.controller.leaders.event_leaders import EventLeaders
from cyme.models.branches import BranchState
from cyme.models.records import Broker
from tests.controller.house import BROKER
from tests.rules import records

ONE, TWO = (Broker(f"amqp://guest:guest@{host}/shop") for host in ("n1", "n2"))


@pytest.fixture
def choice(house):
    return house.service.telemetry.collecting.choice


def use(house, *brokers):
    apps = [records.app(f"app{number}", broker=each) for number, each in enumerate(brokers)]
    house.records.commit(apps, 5)


def test_no_branch_leads_while_none_is_present(house, choice):
    use(house, BROKER)
    for branch in ("b1", "b2"):
        house.members.change(branch, state=BranchState.FAILED)
    assert choice.leaders() == set()


@pytest.mark.parametrize(
    ("first", "other", "namespace", "url"),
    [
        (ONE, TWO, ONE, f"{ONE.url};{TWO.url}"),
        (ONE, TWO, BROKER, ONE.url),
        (ONE, Broker("amqps://guest:guest@n2/shop"), ONE, ONE.url),
        (BROKER, Broker("redis://alias/0"), BROKER, BROKER.url),
    ],
    ids=["node", "other namespace", "other scheme", "no nodes"],
)
def test_a_url_lists_only_the_nodes_of_its_broker(house, choice, first, other, namespace, url):
    use(house, first, other)
    aliases = {broker_key(other): broker_key(namespace)}
    house.namespace_of.answer_with(lambda key: aliases.get(key, key))
    (_, broker), _ = choice.by_namespace()
    assert broker.url == url


def test_a_call_to_a_leader_means_only_the_brokers_that_it_leads(house):
    leaders = EventLeaders(house.peers, Deadlines(house.clock), {ONE: "b1", TWO: "b2"}.get)
    assert leaders.asked_about([ONE, TWO]) == [ONE]
