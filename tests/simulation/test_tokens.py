"""After any faults, no branch that has caught up accepts a revoked token.

Every run of the simulator checks that. These have only the faults that take branches away.
"""

from dataclasses import replace

from cyme.features.tokens.rules import CatchUp
from cyme.testing.simulation import tokens
from cyme.testing.simulation.run import events_of, simulate
from tests.simulation.clusters import with_seeds

ABSENCES = ("crash", "power", "pause", "freeze", "leave", "split", "disk")


def run(seed):
    events = [each for each in events_of(seed, 3, kinds=ABSENCES) if each.kind in ABSENCES]
    return simulate(seed, 3, events=events)


@with_seeds(20, rare=300)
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
