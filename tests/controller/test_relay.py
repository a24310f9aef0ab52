"""The workers and the broker of a relayed app are reached through the right branch."""

from unittest.mock import Mock

import pytest

from cyme.brokers.relay import BrokerLate
from cyme.controller.relay import CHECK_PERIOD_S, BrokerRelay
from cyme.errors import BrokerUnavailable, WorkerStartFailed
from cyme.models.records import Broker
from tests.controller.town import TIMEOUT_S, put


@pytest.fixture
def town(three):
    """The app's worker is on b2. Each branch's interpreter answers with the branch's name."""
    three["b1"].admin.apps.put("shop", {"broker": Broker("sqs://key:hush@127.0.0.1:7000")})
    put(three)
    three.gossip()
    for name, house in three.houses.items():
        house.interpreter = Mock(return_value={"answer": name})
        house.channels = Mock(**{"ask.return_value": {f"w1@{name}": ["pong"]}})
        parts = house.records, house.service.find, house.peers, house.clock, house.known
        clients = Mock(at_broker=house.interpreter)
        house.relay = BrokerRelay(*parts, clients, house.channels, house.machine)
        house.peers.serve(house.relay)
    yield three
    for house in three:
        house.relay.stop(5.0)


@pytest.fixture
def broker(town):
    return town["b1"].service.find.broker_of(town["b1"].records.app("shop"))


@pytest.mark.parametrize(("nodes", "owner"), [(None, "b2"), (("w1@b3",), "b3")])
def test_a_worker_is_asked_through_its_own_branch(town, broker, nodes, owner):
    answers = town["b1"].relay.ask_workers(broker, nodes, [("ping", {})], 5.0)
    assert (answers, town[owner].channels.ask.call_args.args[1]) == (
        {f"w1@{owner}": ["pong"]},
        nodes,
    )


def test_all_branches_use_one_interpreter_that_has_the_code(town, broker):
    def answers():
        return {house.relay.at_broker(broker, "depths", [], timeout_s=10.0) for house in town}

    assert answers() == {"b2"}
    _, request = town["b2"].interpreter.call_args.args
    assert 0 < request["until"] - town["b2"].clock.monotonic() < 0.8 * TIMEOUT_S
    town["b2"].machine.lacks = lambda *_: "its directory is missing"
    assert answers() in ({"b1"}, {"b3"})


@pytest.mark.parametrize(
    ("reply", "error", "words"),
    [
        ({"unavailable": "no route"}, BrokerUnavailable, "no route"),
        (WorkerStartFailed("It does not load."), BrokerUnavailable, "does not load"),
        ({}, BrokerLate, "no answer"),
    ],
)
def test_a_failure_has_its_reason_and_no_password(town, broker, reply, error, words):
    town["b2"].interpreter.side_effect = [reply]
    with pytest.raises(error, match=words) as raised:
        town["b1"].relay.at_broker(broker, "depths", [], timeout_s=10.0)
    assert "hush" not in raised.value.detail


def test_the_broker_is_blamed_only_while_all_workers_are_silent(town, broker):
    house = town["b2"]
    house.interpreter.return_value = {"unavailable": "no route"}

    def poll(answers):
        house.channels.ask.return_value = answers
        house.relay._checks.join(30)
        house.clock.advance(0.6 * CHECK_PERIOD_S)
        return house.relay.ask_workers(broker, None, [("ping", {})], 5.0)

    assert [poll({}) for _ in range(3)] == [{}] * 3
    with pytest.raises(BrokerUnavailable, match="no route"):
        poll({})
    assert poll({"w1@b2": ["pong"]})
    house.interpreter.assert_called_once()
