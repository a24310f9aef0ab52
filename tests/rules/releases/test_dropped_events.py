"""Dropped tasks fail no release, and do not pass as evidence either."""

from cyme.watching.history.missing_periods import Reason, Span
from cyme.watching.releases.rules.dropped_events import despite
from cyme.watching.releases.rules.errors import ErrorVerdict
from cyme.watching.releases.rules.task_comparison import Comparison

EVENTS, ROWS = Span(60, 70, Reason.EVENTS_DROPPED), Span(60, 70, Reason.ROWS_DROPPED)


def test_signs_that_missing_tasks_can_feign_become_a_doubt():
    signs = Comparison(fault="only retries", starved="gets no task", lagging=frozenset({"w1"}))
    left = despite(signs, [EVENTS], 100)
    assert left == Comparison(errors=ErrorVerdict(doubts=left.errors.doubts), has_gaps=True)
    assert "from 00:01:00 to 00:01:10 UTC" in left.errors.doubts[0]
    assert despite(signs, [ROWS], 100) == signs


def test_an_error_and_a_confirmed_hang_stand():
    faults = Comparison(fault="hangs", hung="w1", errors=ErrorVerdict(fault="KeyError"))
    left = despite(faults, [EVENTS], 100)
    assert (left.fault, left.errors.fault) == ("hangs", "KeyError")


def test_only_dropped_events_lengthen_a_trial_that_goes_well():
    assert despite(Comparison(), [EVENTS], 71).errors.is_open
    assert despite(Comparison(), [ROWS], 71) == Comparison()
