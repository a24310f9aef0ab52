"""Host names of one broker count as one place."""

import pytest

from cyme.brokers.keys import broker_key
from cyme.controller.leaders.namespaces import ASK_BROKERS_PERIOD_S, UNANSWERED_S, Namespaces
from cyme.models.branches import BranchState
from cyme.models.records import Broker
from tests.controller.house import BROKER
from tests.watching.collecting.collecting import judge, task_event

ONE, TWO, APART = (Broker(f"amqp://guest:guest@{host}/shop") for host in ("n1", "n2", "other"))
LOCAL = Broker("amqp://guest:guest@localhost/shop")


class Ground:
    """A branch alone, and brokers that say which place they are."""

    def __init__(self, house):
        self.house = house
        self.words = {ONE: "cluster", TWO: "cluster", LOCAL: "cluster", APART: "apart"}
        self.asked = []
        self.namespaces = Namespaces(
            identify=self.identify,
            records=house.records,
            find_application=house.find_application,
            clock=house.clock,
            default_broker=BROKER,
        )
        house.namespace_of.answer_with(self.namespaces.namespace_of)
        house.records.listen(self.namespaces._on_records)
        house.members.change("b2", state=BranchState.FAILED)

    def identify(self, brokers):
        self.asked.append(set(brokers))
        return {each: self.words[each] for each in brokers if each in self.words}

    def use(self, *brokers):
        for broker in brokers:
            self.house.admin.apps.put(broker.hostname, {"broker": broker})
        self.namespaces.look()

    def namespace(self, broker):
        return self.namespaces.namespace_of(broker_key(broker))


@pytest.fixture
def ground(house):
    return Ground(house)


def test_only_names_that_could_be_one_namespace_are_compared_and_seldom(ground):
    ground.use(ONE)
    assert ground.asked == []
    ground.use(TWO, APART)
    ground.namespaces.look()
    assert ground.asked == [{ONE, TWO, APART}]
    assert ground.namespace(TWO) == broker_key(ONE) != ground.namespace(APART)


def test_a_namespace_goes_by_a_local_name_since_other_machines_cannot_reach_that(ground):
    ground.words[early := Broker("amqp://guest:guest@amqp/shop")] = "cluster"
    ground.use(early, LOCAL)
    assert ground.namespace(early) == broker_key(LOCAL)


def test_a_node_that_is_down_stays_in_its_position_until_it_reports_otherwise(ground):
    ground.use(ONE, TWO)
    for down in (ONE, TWO):
        del ground.words[down]
        ground.house.clock.advance(ASK_BROKERS_PERIOD_S)
        ground.namespaces.look()
        assert ground.namespace(TWO) == broker_key(ONE)
    ground.words |= {ONE: "cluster", TWO: "on its own"}
    ground.house.clock.advance(UNANSWERED_S)
    ground.namespaces.look()
    assert ground.namespace(TWO) == broker_key(TWO)


def test_one_listener_with_all_names_counts_the_events_of_a_namespace(ground):
    house, both = ground.house, Broker(f"{ONE.url};{TWO.url}")
    ground.use(ONE, TWO)
    judge(house)
    assert [url for url in house.listeners.listening if "shop" in url] == [both.url]
    house.listeners.deliver(both, task_event("started"))
    ledgers = house.service.telemetry.collecting.ledgers()
    assert sum(each.events for each in ledgers.values()) == 1
    assert ledgers[broker_key(TWO)] is ledgers[broker_key(ONE)]


def test_a_silent_name_stays_with_its_own_namespace(ground):
    ground.words |= {LOCAL: "apart"}
    ground.use(ONE, TWO, APART, LOCAL)
    del ground.words[TWO], ground.words[APART]
    ground.house.clock.advance(ASK_BROKERS_PERIOD_S)
    ground.namespaces.look()
    assert ground.namespace(TWO) == ground.namespace(ONE) != ground.namespace(APART)
    assert ground.namespace(APART) == ground.namespace(LOCAL)
