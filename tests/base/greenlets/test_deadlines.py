"""Work in several steps ends when its time is used up."""

import pytest

from cyme.base.greenlets.deadlines import Deadlines
from cyme.errors import DeadlineExceeded
from tests.support import FakeClock


def test_no_step_begins_at_the_deadline():
    clock = FakeClock()
    deadlines = Deadlines(clock)
    deadline = deadlines.after(5.0)
    clock.advance(4.0)
    assert deadlines.left_s(deadline) == 1.0
    clock.advance(1.0)
    with pytest.raises(DeadlineExceeded, match="timed out before it was complete"):
        deadlines.left_s(deadline)
