"""The simulators of schedules and of tokens report each broken law."""

from random import Random

import pytest

from cyme.watching.schedules.rules.timetable import Timetable
from cyme.watching.tokens.catch_up import CatchUp
from cyme.watching.tokens.rules import TokenName
from tests.simulation.clusters import formed
from tests.support.simulation import schedules, tokens
from tests.support.simulation.network import split
from tests.support.simulation.schedules import LEASE_S, Simulation
from tests.support.simulation.tokens import SimulatedTokens
from tests.support.tests.worlds import breaks


def test_a_timetable_that_sends_nothing_is_reported(monkeypatch):
    monkeypatch.setattr(Timetable, "due", lambda *_: [])
    with breaks("none is late"):
        Simulation(0).run()


class Observed(Simulation):
    """Keeps the moment of each message with the message, and the moment of each fault."""

    def __init__(self, seed):
        super().__init__(seed)
        self.messages = []
        self.faults = []

    def _arrive(self, sent, now):
        self.messages.append((now, sent))
        super()._arrive(sent, now)

    def _fault(self, kind, now, lasts_s, branches, chance):
        self.faults.append((now, now + lasts_s))
        super()._fault(kind, now, lasts_s, branches, chance)

    def senders(self, begin, end):
        return {sent.branch.number for at, sent in self.messages if begin <= at < end}


@pytest.fixture
def runs_with(monkeypatch):
    """Return some runs with one fault of a kind."""

    def of(kind):
        monkeypatch.setattr(schedules, "_KINDS", (kind,))
        monkeypatch.setattr(schedules, "FAULTS_S", ((5.0, 25.0),))
        runs = [Observed(seed) for seed in range(6)]
        for each in runs:
            each.run()
        return runs

    return of


def test_a_holder_that_stands_still_keeps_the_lease_until_it_expires(runs_with):
    runs = runs_with("stand still")
    for run in runs:
        [(begin, end)] = run.faults
        [holder] = run.senders(0, begin)
        heard_at = max(at for at, _ in run.messages if at < begin)
        assert run.senders(begin, min(end, heard_at + LEASE_S)) == set()
        assert holder not in run.senders(begin, end)
    assert any(run.senders(begin, end - 1) for run in runs for begin, end in run.faults)


def test_a_stuck_message_does_not_arrive_before_its_time(runs_with):
    assert all(at >= sent.arrives_at for run in runs_with("stuck") for at, sent in run.messages)


def test_a_fault_of_the_broker_takes_no_branch_away(runs_with):
    runs = runs_with("broker")
    assert {sent.branch.away_until for run in runs for _, sent in run.messages} == {0.0}


def test_lists_of_tokens_that_differ_in_the_end_are_reported():
    world = formed(2)
    world.machines["b1"].disk.tokens = (TokenName("ann"),)
    world.pause("b1")
    simulated = SimulatedTokens(world, Random(0), until=0.0)
    world.run(1.0)
    with pytest.raises(AssertionError, match="all accept the same tokens: the lists differ"):
        simulated.all_accept_the_same_tokens()


def test_a_branch_that_never_catches_up_is_reported(monkeypatch):
    monkeypatch.setattr(CatchUp, "awaited", lambda _: ["b9"])
    world = formed(2)
    simulated = SimulatedTokens(world, Random(0), until=0.0)
    world.run(1.0)
    with pytest.raises(AssertionError, match="all accept the same tokens: b1 has not caught up"):
        simulated.all_accept_the_same_tokens()


@pytest.fixture
def busy_world(monkeypatch):
    """A world in which every period has a request for a token."""
    monkeypatch.setattr(tokens, "_FIRST_REQUEST_S", 0.0)
    monkeypatch.setattr(tokens, "_REQUEST_CHANCE", 1.0)
    return formed(2)


def test_requests_reach_every_name_and_revocations_become_binding(busy_world):
    simulated = SimulatedTokens(busy_world, Random(0), until=99.0)
    busy_world.run(15.0)
    assert {each.name for each in busy_world.machines["b1"].disk.tokens} == {"ann", "bob", "ci"}
    assert simulated.binding


def test_a_branch_with_a_full_disk_issues_no_token(busy_world):
    busy_world.machines["b1"].disk.full = True
    SimulatedTokens(busy_world, Random(0), until=99.0)
    busy_world.run(15.0)
    names = busy_world.machines["b2"].disk.tokens
    assert {token.issuer for each in names for token in each.tokens} == {"b2"}


def test_a_paused_branch_issues_no_token_and_delays_no_revocation_once_it_is_behind(busy_world):
    busy_world.machines["b2"].disk.tokens = (TokenName("dan"),)
    busy_world.machines["b1"].disk.tokens = (TokenName("dan"),)
    simulated = SimulatedTokens(busy_world, Random(0), until=99.0)
    busy_world.run(2.0)
    busy_world.pause("b1")
    paused = busy_world.machines["b1"].disk.tokens
    busy_world.run(20.0)
    assert busy_world.machines["b1"].disk.tokens == paused
    assert simulated.binding


def test_a_revocation_is_not_binding_while_a_branch_that_was_cut_off_is_down(
    busy_world, monkeypatch
):
    simulated = SimulatedTokens(busy_world, Random(0), until=99.0)
    busy_world.run(2.0)
    monkeypatch.setattr(tokens, "_REQUEST_CHANCE", 0.0)
    busy_world.network.walls.append(split(["b1"], ["b2"]))
    busy_world.run(20.0)
    busy_world.crash("b2")
    monkeypatch.setattr(tokens, "_REQUEST_CHANCE", 1.0)
    busy_world.run(15.0)
    accepted = valid_on(busy_world, "b2")
    assert accepted - valid_on(busy_world, "b1")
    assert not accepted & simulated.binding


def valid_on(world, machine):
    return {it.digest for name in world.machines[machine].disk.tokens for it in name.valid(0.0)}


def test_a_branch_that_has_not_joined_issues_no_token(busy_world):
    busy_world.crash("b1")
    busy_world.crash("b2")
    busy_world.add_machine("b3", "b3")
    SimulatedTokens(busy_world, Random(0), until=99.0)
    busy_world.run(0.9)
    busy_world.start("b3")
    busy_world.run(0.2)
    assert not busy_world.machines["b3"].life.node.joined
    assert busy_world.machines["b3"].disk.tokens == ()
