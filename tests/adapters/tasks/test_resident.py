"""New code replaces the loaded code of an application only once it has loaded."""

import gevent
import pytest
from gevent.event import Event

from cyme.brokers.tasks.application import ApplicationTasks
from cyme.brokers.tasks.resident import ALONE_RETRY_S, ResidentApplication
from cyme.errors import AWAIT_LOAD, BrokerUnavailable, still_loading
from cyme.models.application import ApplicationSource
from tests.doubles import double

T = 60.0
SOURCE = ApplicationSource(celery_app="shop", python="python")
BROKEN = BrokerUnavailable("It has a syntax error.")
SLOW = still_loading("It could not be loaded")


class Resident(ResidentApplication):
    """Remembers its interpreters."""

    def __init__(self, clock):
        super().__init__(self.start, clock)
        self.started = []
        self.load = None

    def start(self, _source):
        self.started.append(double(ApplicationTasks, is_loaded=True))
        self.started[-1].load.side_effect = self.load
        return self.started[-1]

    def update(self, version, load=None, timeout_s=T):
        """Ask for a version. ``load`` is the error or the function of a new interpreter's load."""
        self.load = load
        return self.updated(SOURCE, version, timeout_s)


@pytest.fixture
def resident(clock):
    return Resident(clock)


def test_the_same_code_is_loaded_once(resident):
    assert resident.update("v1") is resident.update("v1")


def test_a_caller_that_takes_any_code_causes_no_load(resident):
    assert resident.update("v1") is resident.loaded(SOURCE, "v2", T)


@pytest.mark.parametrize("failure", [BROKEN, SLOW])
def test_the_earlier_code_stays_in_use_while_the_new_one_does_not_load(resident, failure):
    earlier = resident.update("v1")
    assert [resident.update("v2", failure) for _ in range(2)] == [earlier, earlier]
    assert len(resident.started) == 2


def test_broken_code_alone_is_tried_again_only_after_a_pause(resident, clock):
    for _ in range(2):
        with pytest.raises(BrokerUnavailable, match="syntax error"):
            resident.update("v1", BROKEN)
    assert len(resident.started) == 1
    clock.advance(ALONE_RETRY_S)
    assert resident.update("v1") is resident.started[1]


def test_a_slow_load_goes_on_for_the_next_caller(resident):
    with pytest.raises(BrokerUnavailable, match="could not be loaded"):
        resident.update("v1", SLOW)
    resident.started[0].load.side_effect = None
    assert [resident.update("v1")] == resident.started


def test_a_slow_load_ends_when_newer_code_is_wanted(resident):
    resident.update("v1")
    resident.update("v2", SLOW)
    assert resident.update("v3") is resident.started[2]
    resident.started[1].close.assert_called_once_with()


def test_no_second_load_begins_beside_the_first(resident):
    has_begun = Event()
    first = gevent.spawn(resident.update, "v1", lambda **_: has_begun.set() or Event().wait())
    has_begun.wait()
    try:
        with pytest.raises(BrokerUnavailable) as caught:
            resident.update("v1", timeout_s=0.001)
    finally:
        first.kill()
    assert (caught.value.suggests(AWAIT_LOAD), len(resident.started)) == (True, 1)
