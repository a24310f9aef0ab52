"""Timeouts by the real clock, and leaving a real broker that hangs."""

import time

import gevent
import pytest

from cyme.brokers.connection.calls import (
    RunningTimeout,
)
from cyme.brokers.connection.connections import connection_to, leave, open_channel
from cyme.models.records import Broker

T = 5.0
LONG_S = 60.0


# --- time ---------------------------------------------------------------------------------------


def test_a_timeout_is_raised_after_its_time_and_ends_with_its_block():
    began = time.monotonic()
    with pytest.raises(RunningTimeout), RunningTimeout(0.2):
        gevent.sleep(10)
    assert 0.19 < time.monotonic() - began < 5
    with RunningTimeout(0.1):
        gevent.sleep(0.05)
    gevent.sleep(0.2)


def test_a_timeout_is_not_raised_as_the_process_stood_still():
    with RunningTimeout(0.5):
        stand_still(1.0)
        gevent.sleep(0.05)


def stand_still(seconds):
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        pass


# --- connections ------------------------------------------------------------------------------


@pytest.mark.parametrize("hangs", [True, False])
def test_a_broker_that_hangs_or_fails_is_left_all_the_same(proxy, hangs):
    connection = connection_to(Broker(proxy.url), "test")
    open_channel(connection)

    def farewell():
        if hangs:
            proxy.freeze()
            gevent.sleep(LONG_S)
        raise OSError("no")

    with gevent.Timeout(LONG_S / 2):
        leave(connection, 0.05 if hangs else T, farewell)
    assert not connection.connected
