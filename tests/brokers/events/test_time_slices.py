import time

import gevent
import pytest

from cyme.brokers.events.time_slices import TimeSlices


def worked_share(slices, listeners, for_s):
    """Return the part of the time that listeners work which always have something to do."""
    worked = [0.0]
    ends = time.perf_counter() + for_s

    def listen():
        while time.perf_counter() < ends:
            slices.wait()
            with slices.take() as until:
                began = time.perf_counter()
                while not slices.is_over(until):
                    pass
                worked[0] += time.perf_counter() - began
        slices.wait()  # the rest of the last slice belongs to it, however long that was

    began = time.perf_counter()
    gevent.joinall([gevent.spawn(listen) for _ in range(listeners)])
    return worked[0] / (time.perf_counter() - began)


@pytest.mark.parametrize("listeners", [1, 5])
def test_all_listeners_together_take_no_more_than_their_share(listeners):
    shares = [worked_share(TimeSlices(0.2), listeners, for_s=0.2) for _ in range(3)]
    assert max(shares) <= 0.2 * 1.1
    assert max(shares) > 0.2 / 4


def test_a_turn_that_took_longer_is_followed_by_a_longer_rest():
    now = [100.0]
    slices = TimeSlices(share_max=0.1, slice_s=1.0, now=lambda: now[0])
    with slices.take() as ends_at:
        assert ends_at == 101.0
        now[0] = 103.0
        assert slices.is_over(101.0)
    assert slices._free_at == pytest.approx(130.0)
