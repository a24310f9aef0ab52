"""After any faults, no branch that has caught up accepts a revoked token.

Every run of the simulator checks that. These have only the faults that take branches away.
"""

from random import Random

from cyme.values import replace
from cyme.watching.tokens.catch_up import CatchUp
from tests.simulation.clusters import formed, with_seeds
from tests.support.simulation import tokens
from tests.support.simulation.run import events_of, simulate

ABSENCES = ("crash", "power", "pause", "freeze", "leave", "split", "disk")


def run(seed):
    events = [each for each in events_of(seed, 3, kinds=ABSENCES) if each.kind in ABSENCES]
    return simulate(seed, 3, events=events)


@with_seeds(20, in_ci=300)
def test_no_revoked_token_is_accepted(seeds):
    runs = [run(seed) for seed in seeds]
    assert [(each.seed, each.violation) for each in runs if each.violation] == []
    assert sum(each.figures.revocations for each in runs) > 2 * len(runs)


class Credulous(CatchUp):
    """Lets any branch vouch, also one that was away itself."""

    def note(self, returned_at, answers):
        vouching = {branch: replace(it, has_caught_up=True) for branch, it in answers.items()}
        super().note(returned_at, vouching)


def test_the_simulator_finds_two_returning_branches_that_vouch_for_each_other(monkeypatch):
    monkeypatch.setattr(tokens, "CatchUp", Credulous)
    broken = next(found for seed in range(300) if (found := run(seed).violation))
    assert broken.rule == "no revoked token is accepted"


def test_machines_that_never_return_lock_nobody_out_and_a_late_one_accepts_nothing():
    world = formed(4)
    first, second, third, fourth = world.machines
    simulated = tokens.SimulatedTokens(world, Random(1), until=200.0)

    def after(action, *names):
        for name in names:
            action(name)
        world.run(25.0)
        return simulated.accepting()

    world.run(20.0)
    after(world.power_off, first)
    after(world.power_off, second)
    after(world.crash, third, fourth)
    assert after(world.start, third, fourth) == [third, fourth]
    after(world.crash, third, fourth)
    assert after(world.power_on, first) == []
    assert after(world.start, third, fourth) == [first, third, fourth]
    assert simulated.binding
