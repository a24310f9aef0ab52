"""The choice of the size to which a group returns when its failures rise."""

from cyme.watching.accounts.evidence import Count
from cyme.watching.scaling.rules.failures import SHRINK_WAIT_S, Growth, Size, judged
from cyme.watching.scaling.rules.inputs import Outcome

SMALL, UNTRIED = Size(1, False, Count(0, 50)), Size(1, True, Count(0, 2))


def failing(at):
    return [Outcome(at, Count(20, 20))]


def test_a_size_that_ran_few_tasks_is_tried_before_a_smaller_one():
    first = judged(Growth(sizes=(SMALL, UNTRIED), changed_at=0.0), failing(1.0), 10.0)
    assert first.ceiling == UNTRIED
    assert judged(first, failing(11.0), 50.0) == first
    second = judged(first, failing(10.0 + SHRINK_WAIT_S), 50.0)
    assert second.ceiling == SMALL
    assert judged(second, failing(50.0 + SHRINK_WAIT_S), 90.0).ceiling is None


def test_a_size_that_has_failed_too_is_passed_over():
    bad = Size(4, True, Count(50, 50))
    assert judged(Growth(sizes=(SMALL, bad), changed_at=0.0), failing(1.0), 10.0).ceiling == SMALL
