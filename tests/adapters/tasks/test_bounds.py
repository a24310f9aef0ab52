"""What the gateway remembers and holds open is bounded."""

import gevent
import pytest

from cyme.brokers.tasks import waiters as waiters_module
from cyme.brokers.tasks.connection_cache import CONNECTIONS_MAX, ConnectionCache
from cyme.brokers.tasks.waiters import ResultWaiter, ResultWaiters
from cyme.errors import BrokerUnavailable, Overloaded
from cyme.models.tasks import TaskOutcome, TaskState

SUCCESS = TaskOutcome(state=TaskState.SUCCESS, result=1)
RETRY = TaskOutcome(state=TaskState.RETRY)


class Thing:
    def __init__(self, key):
        self.key = key
        self.is_idle = True
        self.stopped = False

    def stop(self):
        gevent.sleep(0.001)  # others run meanwhile
        self.stopped = True


@pytest.fixture
def cache():
    return ConnectionCache()


@pytest.fixture
def things(cache):
    return [cache.get(Thing, str(number)) for number in range(CONNECTIONS_MAX)]


def test_the_idle_thing_that_was_longest_not_asked_for_makes_room(cache, things):
    things[0].is_idle = False
    assert cache.get(Thing, "1") is things[1]
    asking = [gevent.spawn(cache.get, Thing, "new") for _ in range(3)]
    gevent.joinall(asking, raise_error=True, timeout=5)
    assert {each.value for each in asking} == {cache.get(Thing, "new")}, "it is made once"
    assert [thing.key for thing in things if thing.stopped] == ["2"]
    assert cache.get(Thing, "0") is things[0]


def test_nothing_is_stopped_that_is_in_use(cache, things):
    for thing in things:
        thing.is_idle = False
    with pytest.raises(Overloaded):
        cache.get(Thing, "new")
    assert not any(thing.stopped for thing in things)
    cache.clear()
    assert all(thing.stopped for thing in things)


def test_who_waits_for_the_end_waits_on_until_it_has_come():
    waiter = ResultWaiter("a", until_final=True)
    waiter.fail(BrokerUnavailable("away"))
    with pytest.raises(BrokerUnavailable):
        waiter.result()
    waiter.notify(RETRY)
    assert waiter.result() == RETRY
    assert not waiter.over.is_set()
    waiter.notify(SUCCESS)
    assert waiter.over.is_set()
    waiter.notify(RETRY)
    waiter.fail(BrokerUnavailable("away"))
    assert waiter.result() == SUCCESS


def test_not_more_wait_than_there_is_room_for(monkeypatch):
    monkeypatch.setattr(waiters_module, "WAITERS_MAX", 2)
    waiters = ResultWaiters()
    with waiters.added(ResultWaiter("a", True)), waiters.added(ResultWaiter("a", True)):
        with pytest.raises(Overloaded), waiters.added(ResultWaiter("b", True)):
            pass
        assert (waiters.tasks(), len(waiters)) == (["a"], 2)
    assert (waiters.tasks(), len(waiters)) == ([], 0)
