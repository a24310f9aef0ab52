"""The fetcher's delayed take is not left to the loop's next timeout."""

import time
from types import SimpleNamespace

from kombu.transport import redis as kombu_redis
from kombu.utils.eventio import _poll

from cyme.inside.worker.fetching.loop import Loop
from tests.doubles import double


def test_a_timer_that_fires_early_is_set_again():
    timers = []
    timer = SimpleNamespace(call_after=lambda _seconds, call: timers.append(call))
    poller = double(kombu_redis.MultiChannelPoller, poller=double(_poll))
    loop = Loop(SimpleNamespace(hub=None, timer=timer), poller)
    due_at = time.monotonic() + 60
    loop.start(lambda: None)
    loop.wake_at(due_at)
    loop.wake_at(due_at)
    (fire,) = timers
    fire()  # gevent counts from the start of its loop's pass
    loop.wake_at(due_at)
    loop.stop()
    assert len(timers) == 2
