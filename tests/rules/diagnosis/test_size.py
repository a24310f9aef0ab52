"""A diagnosis costs the sum of the names, queues and findings, and gives way between them."""

import sys
from itertools import pairwise

from cyme.values import replace
from cyme.watching.diagnosis.rules.diagnose import diagnose
from cyme.watching.diagnosis.rules.effects import without_effects
from cyme.watching.diagnosis.rules.findings import Cause, Diagnosis, Finding
from cyme.watching.diagnosis.rules.inputs import NameFacts, QueueFacts
from cyme.watching.ledger.outcomes import NameOutcomes
from tests.rules.diagnosis.builders import NOW, facts, worker


class Steps:
    """Counts the calls and the steps of generators in a block."""

    count = 0

    def __enter__(self):
        sys.setprofile(self._note)
        return self

    def __exit__(self, *_):
        sys.setprofile(None)

    def _note(self, *_):
        self.count += 1


def fleet(size, *, queues, depth):
    names = tuple(
        NameFacts(
            name=f"job{n}", outcomes=NameOutcomes(first_at=NOW, arrivals=9), queue=f"q{n % queues}"
        )
        for n in range(size)
    )
    workers = (worker(f"w{n}", queues=(f"q{n}",)) for n in range(queues))
    of_queues = tuple(QueueFacts(name=f"q{n}", app="shop", depth=depth) for n in range(queues))
    return replace(facts(*workers, names=names), queues=of_queues)


def steps_of(work, value):
    with Steps() as steps:
        work(value)
    return steps.count


def test_the_names_behind_one_backlog_are_not_compared_in_pairs():
    small, large = (steps_of(diagnose, fleet(size, queues=1, depth=900)) for size in (100, 400))
    assert large < 4.4 * small


def test_findings_are_not_compared_in_pairs():
    def stuck(size):
        finding = Finding(cause=Cause.NO_PROGRESS, reason="It is stuck.")
        return Diagnosis(findings=tuple(replace(finding, queue=f"q{n}") for n in range(size)))

    assert steps_of(without_effects, stuck(80)) < 4.4 * steps_of(without_effects, stuck(20))


def test_a_turn_is_a_small_part_of_a_large_diagnosis():
    steps = Steps()
    turns = [0]
    large = fleet(400, queues=50, depth=0)
    with steps:
        diagnose(replace(large, give_way=lambda: turns.append(steps.count)))
    longest = max(later - earlier for earlier, later in pairwise([*turns, steps.count]))
    assert longest < steps.count / 10
