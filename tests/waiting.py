"""The one way in which tests wait, and what they measure time by."""

import cProfile
import time
from typing import TypeVar

import gevent

T = TypeVar("T")

#: The pause between two tries is a part of the time waited so far, within these bounds in seconds.
#: Frequent requests would take the processor from the processes that the test waits for.
POLL_S = 0.02
POLL_S_MAX = 0.3
POLL_PART = 0.2

#: A worker needs 2 s of processor time to start, and may get only a thirtieth of a core.
WORKER_START_S = 90.0


def eventually(predicate, timeout_s=30.0):
    """Return the predicate's first true value, or fail when ``timeout_s`` has passed."""
    began = time.monotonic()
    while True:
        value = predicate()
        if value:
            return value
        waited_s = time.monotonic() - began
        if waited_s > timeout_s:
            raise AssertionError(
                f"not within {timeout_s} s: {getattr(predicate, '__name__', predicate)!r}, "
                f"which last returned {value!r}"
            )
        time.sleep(min(max(POLL_S, POLL_PART * waited_s), POLL_S_MAX))


def fastest_s(act, attempts=5):
    """Return how long the quickest of some attempts took, in seconds.

    A promise about time is kept by what the code does; one attempt also tells what else the
    machine was doing.
    """

    def seconds_of(attempt):
        began = time.monotonic()
        act(attempt)
        return time.monotonic() - began

    return min(seconds_of(attempt) for attempt in range(attempts))


def millisecond():
    """Return how long this machine takes now for what a good one does in a millisecond.

    Limits of processor time are multiples of it: machines differ, and neighbours slow them down.
    The speed can halve between this call and the measured code, so a test without a second try
    uses ``calls_in``.
    """

    def seconds():
        began = time.process_time()
        _ = {f"w{number}": number for number in range(8000)}
        return time.process_time() - began

    return max(0.001, min(seconds() for _ in range(10)))


def calls_in(act):
    """Return how many functions an act calls, which measures its work alike on every machine."""
    profile = cProfile.Profile()
    profile.runcall(act)
    return sum(each.callcount for each in profile.getstats())


def replace_own_sleep(monkeypatch, instead):
    """Replace ``gevent.sleep`` for the calling greenlet. Any other one would spin without it."""
    own, sleep = gevent.getcurrent(), gevent.sleep

    def chosen(*args, **kwargs):
        return (instead if gevent.getcurrent() is own else sleep)(*args, **kwargs)

    monkeypatch.setattr(gevent, "sleep", chosen)
