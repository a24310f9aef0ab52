"""The addresses of known branches are kept, however the disk does at the moment."""

import logging

import gevent
import pytest

from cyme.base.greenlets.rate_limited_log import RateLimitedLog
from cyme.errors import StorageFull
from cyme.hosting.cluster import background
from cyme.hosting.cluster.background import KnownAddresses
from tests.support import FakeClock
from tests.waiting import eventually

ONE, OTHER = {"tcp://one:1": "b1"}, {"tcp://other:1": "b2"}


class Disk:
    """Keeps what it is given, unless it is full or slow."""

    def __init__(self):
        self.is_full = False
        self.write_s = 0.0
        self.tried = 0
        self.kept = []

    def keep(self, endpoints):
        self.tried += 1
        gevent.sleep(self.write_s)
        if self.is_full:
            raise StorageFull("There is no room.")
        self.kept.append(endpoints)


@pytest.fixture
def disk():
    return Disk()


@pytest.fixture
def memory(disk, monkeypatch):
    monkeypatch.setattr(background, "ADDRESS_SAVE_DELAY_S", 0.01)
    monkeypatch.setattr(background, "RETRY_S", 0.01)
    memory = KnownAddresses(disk.keep, RateLimitedLog(logging.getLogger(__name__), FakeClock()))
    memory.start()
    yield memory
    memory.stop(1.0)


def test_what_could_not_be_kept_is_kept_as_soon_as_there_is_room(disk, memory):
    disk.is_full = True
    memory.take(ONE)
    eventually(lambda: disk.tried > 1)
    disk.is_full = False
    eventually(lambda: disk.kept == [ONE])


def test_what_changed_while_it_was_kept_is_kept_next(disk, memory):
    disk.write_s = 0.05
    memory.take(ONE)
    eventually(lambda: disk.tried)
    memory.take(OTHER)
    eventually(lambda: disk.kept == [ONE, OTHER])


def test_an_end_in_the_middle_loses_nothing(disk, memory):
    disk.write_s = 60.0
    memory.take(ONE)
    eventually(lambda: disk.tried)
    disk.write_s = 0.0
    memory.stop(1.0)
    assert disk.kept == [ONE]


def test_a_disk_that_hangs_does_not_hold_up_the_end(disk, memory):
    disk.write_s = 60.0
    memory.take(ONE)
    with gevent.Timeout(5.0):
        memory.stop(0.01)
