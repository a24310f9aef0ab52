"""The workers and the broker of a relayed app are reached through the right branch."""

import gevent
import pytest

from cyme.brokers.keys import channel_name
from cyme.brokers.relay import BrokerClients, BrokerLate, LocalChannels
from cyme.controller import relay
from cyme.controller.application.launch_options import OWN_APP
from cyme.controller.application.launch_variables import BROKER_VARIABLE
from cyme.controller.relay import CHECK_PERIOD_S, BrokerRelay
from cyme.errors import BrokerUnavailable, DeadlineExceeded, WorkerStartFailed
from cyme.models.application import Application
from cyme.models.records import Broker
from tests.controller.town import TIMEOUT_S, put
from tests.doubles import double, spy, stub


@pytest.fixture
def town(three):
    """The app's worker is on b2. Each branch's interpreter answers with the branch's name."""
    three["b1"].admin.apps.put("shop", {"broker": Broker("sqs://key:hush@127.0.0.1:7000")})
    put(three)
    three.gossip()
    for name, house in three.houses.items():
        clients = double(BrokerClients)
        house.interpreter = stub(clients, "at_broker", return_value={"answer": name})
        house.channels = double(LocalChannels, **{"ask.return_value": {f"w1@{name}": ["pong"]}})
        parts = house.records, house.service.find, house.peers, house.clock, house.known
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


def test_a_broker_is_checked_once_a_period_until_it_is_back(town, broker):
    house = town["b2"]
    house.channels.ask.return_value = {}
    house.interpreter.side_effect = [{"unavailable": "no route"}, {"answer": []}]

    def is_blamed_after(seconds):
        gevent.idle()
        house.clock.advance(seconds)
        try:
            house.relay.ask_workers(broker, None, [("ping", {})], 5.0)
        except BrokerUnavailable:
            return True
        return False

    pauses = (0, CHECK_PERIOD_S, CHECK_PERIOD_S - 1, 1, 0)
    assert list(map(is_blamed_after, pauses)) == [False, False, True, True, False]


def test_the_branch_of_a_worker_has_more_time_than_the_worker(town, broker):
    forward = spy(town["b1"].members, "forward")
    town["b1"].relay.ask_workers(broker, None, [("ping", {})], 5.0)
    assert forward.call_args.kwargs == {"timeout_s": 5.0 + relay.DETOUR_S}


@pytest.mark.parametrize("silence", [{}, {"refused": ""}])
def test_a_late_answer_has_the_reason_of_the_last_failure(town, broker, silence):
    replies = [
        {"unavailable": "no route"},
        silence,
        {},
        {"answer": 1},
        {},
        DeadlineExceeded("Late."),
    ]
    town["b2"].interpreter.side_effect = replies

    def outcome():
        try:
            return town["b1"].relay.at_broker(broker, "depths", [], timeout_s=10.0)
        except BrokerUnavailable as exc:
            return type(exc)

    assert [outcome() for _ in replies][2:] == [BrokerUnavailable, 1, BrokerLate, BrokerLate]


def test_the_files_of_a_worker_are_reached_through_its_branch(town, broker, monkeypatch):
    files, here, place = town["b2"].channels, town["b1"].relay, (broker, "b2", "failed")
    files.names.return_value, files.read.return_value = ["old", "mid", "new"], {"old": b"task"}
    assert (here.names(*place), here.read(*place)) == (["old", "mid", "new"], {"old": b"task"})
    monkeypatch.setattr(relay, "FILE_BYTES_MAX", len("mid new"))
    assert here.names(*place) == ["new"], "a name that may be cut is left out"
    here.remove(*place, ["old"])
    files.remove.assert_called_once_with(channel_name(broker), "failed", ["old"])


def code_for(house, record):
    """Return the code whose interpreter reaches the broker of an app or an instance."""
    house.relay.at_broker_here(house.service.find.broker_of(record), "depths", "[]", timeout_s=30.0)
    return house.interpreter.call_args.args[0]


def test_an_app_without_an_application_reaches_its_broker_with_that_of_cyme(town, broker):
    source = code_for(town["b2"], town["b2"].records.app("shop")).source
    assert (source.celery_app, dict(source.env)[BROKER_VARIABLE]) == (OWN_APP, broker.url)


def test_the_broker_of_an_instance_is_reached_with_its_own_present_code(town):
    house, codes = town["b2"], []
    instance = house.admin.instances.put("blog", "w2", {"celery_app": "own"}, branch="b2").record
    for changed_at in (1, 2):
        files = (("own.py", changed_at),)
        house.code.there["own"] = Application(broker_url="sqs://k:s@127.0.0.1:7001", files=files)
        house.known.load_for(instance.spec)
        codes.append(code_for(house, instance))
    assert {(each.source.celery_app, each.source.env) for each in codes} == {("own", ())}
    assert codes[0].version != codes[1].version


def test_of_several_instances_the_one_with_a_broker_reaches_it(town):
    house = town["b2"]
    own = {"celery_app": "own", "broker": Broker("sqs://k:s@127.0.0.1:7001")}
    instance = house.admin.instances.put("shop", "w2", own, branch="b2").record
    assert code_for(house, instance).source.celery_app == "own"
