"""What holds of the decisions about an instance, whatever happens to it."""

import random

import pytest

from cyme.hosting.supervisor.rules import decide
from cyme.hosting.supervisor.rules.state import Decision, PendingEvent, Signal, Start
from cyme.models.status import InstanceState
from cyme.values import replace
from tests.rules.supervisor.walk import (
    ALIVE,
    CHANGED,
    DESIRED,
    KILLED,
    OK,
    PAUSED,
    PROCESS,
    REMOVED,
    UNWANTED,
    Walk,
    sees,
)

STEPS = 5_000


class RandomWalk(Walk):
    """Walks through random happenings, and asserts at each step what always holds."""

    def __init__(self, seed):
        super().__init__()
        self.chance = random.Random(seed)
        self.answers, self.up = 0.5, True
        self.states = set()

    def take(self, decision):
        before = self.memory
        if decision.memory.state is not before.state:
            self.states.add(decision.memory.state)
            assert decision.events, "each change of state is told"
            assert decision.events[0].reason
        return super().take(decision)

    def step(self):
        chance = self.chance
        self.now += chance.choice((0.5, 2.0, 20.0, 100.0))
        if chance.random() < 0.2:  # what is so stays so for a while
            desired = chance.choice((DESIRED, DESIRED, DESIRED, UNWANTED, REMOVED, CHANGED))
            self.desired = replace(desired, restarts_asked=int(self.now) // 5_000)
            self.up = chance.choice((True, True, True, False, None))
            self.answers = chance.choice((0.0, 0.5))
        before = self.memory
        observed = sees(
            chance.choice((ALIVE, ALIVE, PAUSED, KILLED)) if before.process else None,
            broker_up=self.up,
            report=OK if self.up and chance.random() < self.answers else None,
            asked_at=self.now,
            fenced="it waits for the others" if chance.random() < 0.1 else "",
        )
        actions = self.see(observed)
        self.check(before, observed, actions)
        if Start() in actions:
            self.take(self.outcome(before))
        self.rest(observed)

    def check(self, before, observed, actions):
        if observed.fenced:
            assert actions == ()
            assert (self.memory.starts, self.memory.process) == (before.starts, before.process)
        if Start() in actions:
            assert self.memory.process is None
            assert self.desired.runs
            assert observed.broker_up
        signals = [each for each in actions if isinstance(each, Signal)]
        assert before.process or all(each.process for each in signals)

    def outcome(self, before):
        """Return what starting a worker came to."""
        match self.chance.choice(("started", "started", "not started", "withheld")):
            case "started":
                process = replace(PROCESS, digest=self.desired.digest)
                return Decision(decide.started(self.memory, process, self.desired, self.now))
            case "not started":
                return decide.not_started(self.case(sees()), self.memory, "no room")
        event = PendingEvent("instance.withheld", "the action was not performed")
        return Decision(decide.withheld(before, self.memory), events=(event,))

    def rest(self, observed):
        """What is settled is not decided again by time alone, so that may change nothing."""
        process_status = replace(ALIVE, cpu_s=self.now) if self.memory.process else None
        same = replace(observed, process_status=process_status, asked_at=None, report=None)
        same = replace(same, leaving=(ALIVE,) * len(self.memory.leaving))
        settled = decide.decide(self.case(same), self.memory)
        if self.memory.is_settled and (settled.memory, settled.actions) == (self.memory, ()):
            later = replace(self.case(same), now=self.now + 1e6)
            assert decide.decide(later, self.memory) == settled


@pytest.mark.parametrize("seed", range(3))
def test_whatever_happens_the_laws_hold(seed):
    walk = RandomWalk(seed)
    for _ in range(STEPS):
        walk.step()
    assert walk.states == set(InstanceState), "the walk led everywhere"
