"""The same for several, some at a time, within the time that there is."""

import gevent
from gevent.event import Event

from cyme.base.greenlets.gather import for_all
from cyme.errors import Conflict
from tests.waiting import eventually

LONG_S = 60.0


def test_it_is_done_for_all_and_so_many_at_a_time():
    under_way = set()
    most = 0
    done = []

    def action(number):
        nonlocal most
        under_way.add(number)
        most = max(most, len(under_way))
        gevent.sleep(0)
        under_way.remove(number)
        done.append(number)

    for_all(range(10), action, at_once_max=3, timeout_s=LONG_S)
    assert sorted(done) == list(range(10))
    assert most == 3


def test_what_is_not_done_in_time_is_given_up_though_more_waits_than_fits():
    begun = []
    ended = []

    def action(number):
        begun.append(number)
        try:
            Event().wait(LONG_S)
        finally:
            ended.append(number)

    with gevent.Timeout(LONG_S / 2):
        for_all(range(10), action, at_once_max=3, timeout_s=0.01)
    eventually(lambda: sorted(ended) == begun)
    assert begun == [0, 1, 2]


def test_without_time_nothing_is_waited_for():
    with gevent.Timeout(LONG_S / 2):
        for_all(range(2), lambda _: Event().wait(LONG_S), at_once_max=1, timeout_s=-1.0)


def test_results_and_errors_are_returned_and_an_item_that_is_late_has_neither():
    def action(name):
        if name == "refused":
            raise Conflict("No.")
        return Event().wait(LONG_S) if name == "late" else name.upper()

    results = for_all(["quick", "refused", "late"], action, timeout_s=0.2)
    assert (results, results.failed_with(Conflict)) == ({"quick": "QUICK"}, {"refused"})
    assert list(results.errors) == ["refused"]
