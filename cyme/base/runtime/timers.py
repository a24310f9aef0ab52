"""One factor for the timers of a branch, so that tests of real branches wait less.

A constant for how often a branch checks something, or how long it lets something settle, is
written ``timer_s(5.0)``. A timeout for an answer is a plain number, because a broker, a worker or
another branch answers no sooner in a test.
"""

from __future__ import annotations

#: Nothing in Cyme changes it. A test sets it before it imports the modules of a branch.
factor = 1.0


def timer_s(seconds: float) -> float:
    """Return a period or a delay, multiplied by the factor."""
    return seconds * factor
