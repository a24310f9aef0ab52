import itertools

import gevent
import pytest

from cyme.store.journal import remote
from cyme.store.journal.event import EventFilter
from cyme.watching.collecting import task_feed
from cyme.watching.collecting.task_feed import (
    KEPT_MAX,
    PER_S_MAX,
    SUBSCRIPTION_LIFE_S,
    TaskFeed,
    TaskPage,
)
from cyme.watching.ledger.recent_tasks import RecentTasks
from cyme.watching.listing.filters import NOWHERE, WorkerLocation
from tests.controller.house import BROKER
from tests.controller.town import Town
from tests.support import FakeClock
from tests.waiting import eventually
from tests.watching.collecting.collecting import collector, gone, judge, judged, task_event

#: The place before all events.
NOTHING = (0, 0)


@pytest.fixture(autouse=True)
def quick(monkeypatch):
    for name, seconds in {
        "FEED_BATCH_WINDOW_S": 0.0,
        "WATCHER_POLL_S": 0.01,
        "FEED_LONG_POLL_S": 0.05,
    }.items():
        monkeypatch.setattr(task_feed, name, seconds)
    for name in ("RETRY_S_FIRST", "RETRY_S_MAX"):
        monkeypatch.setattr(remote, name, 0.01)


class Heard:
    """The feed of a branch that hears events."""

    def __init__(self):
        self.clock = FakeClock()
        locations = {"w1@b1": WorkerLocation("w1", "shop", "b1")}
        self.feed = TaskFeed(self.clock, lambda node: locations.get(node, NOWHERE), "b2")
        self.recents = RecentTasks()

    def hear(self, *events):
        for event in events:
            self.feed.put(self.recents.take(event), [event])

    def hear_of(self, *numbers):
        self.hear(*(task_event("received", f"u{number}", name="add") for number in numbers))

    def page(self, after=None, wait_s=0.0):
        return self.feed.page(after, wait_s=wait_s)


@pytest.fixture
def heard():
    return Heard()


def test_events_are_kept_for_nobody_while_nobody_asks(heard):
    heard.hear_of(0, 1)
    assert heard.page() == TaskPage(events=(), cursor=NOTHING)
    heard.hear_of(2, 3)
    assert [event.data["uuid"] for event in heard.page(NOTHING).events] == ["u2", "u3"]
    heard.clock.advance(SUBSCRIPTION_LIFE_S + 1)
    heard.hear_of(4, 5)
    assert heard.page((2, 0)).events == ()


def test_an_event_shows_whose_it_is_and_no_more_than_is_known(heard):
    heard.page()
    heard.hear(
        task_event("received", name="add", queue="q", retries=1),
        task_event("failed", after_s=1, exception="ValueError('x')"),
        task_event("started", "u2", node="celery@elsewhere"),
    )
    first, second, third = heard.page(NOTHING).events
    assert (first.kind, first.app, first.instance) == ("task.received", "shop", "w1")
    known = {"uuid": "u1", "name": "add", "queue": "q", "worker": "w1@b1", "retries": 1}
    assert first.data == known
    assert (second.kind, second.reason) == ("task.failed", "add failed: ValueError('x')")
    assert second.data == {**known, "exception": "ValueError('x')"}
    assert (third.app, third.instance, third.reason) == (None, None, "a task was started")
    assert [event.branch for event in (first, second, third)] == ["b1", "b1", "b2"]
    assert [event.seq for event in (first, second, third)] == [1, 2, 3]


def test_so_many_events_are_passed_on_a_second_and_the_others_counted(heard):
    heard.page()
    heard.hear_of(*range(PER_S_MAX + 30))
    first = heard.page(NOTHING)
    assert (len(first.events), first.left_out) == (PER_S_MAX, 30)
    heard.hear_of(*range(500, 505))
    assert heard.page(first.cursor).left_out == 5
    heard.clock.advance(1.0)
    heard.hear_of(1000)
    second = heard.page(first.cursor)
    assert (len(second.events), second.left_out) == (1, 5)
    assert heard.page(second.cursor).left_out == 0
    assert heard.page((9_999, 0)) == TaskPage(events=(), cursor=second.cursor), "of an earlier life"


def test_who_comes_too_late_learns_how_many_it_missed(heard):
    heard.page()
    for second in range(10):
        heard.hear_of(*range(second * PER_S_MAX, (second + 1) * PER_S_MAX))
        heard.clock.advance(1.0)
        heard.page()
    late = heard.page(NOTHING)
    assert (len(late.events), late.left_out) == (KEPT_MAX, 10 * PER_S_MAX - KEPT_MAX)


def test_who_waits_is_answered_as_soon_as_something_comes(heard):
    waiting = gevent.spawn(heard.page, wait_s=60.0)
    gevent.sleep(0)
    heard.hear_of(0)
    assert len(waiting.get(timeout=20.0).events) == 1


# --- across branches -----------------------------------------------------------------------------


@pytest.fixture
def town():
    town = Town(2)
    town["b1"].put("w1")
    with judged(town):
        yield town


def feed_of(house):
    return house.service.telemetry.task_feed


def send_until_seen(house, *seen):
    """Have the workers of a branch tell of tasks until all who watch have seen one."""
    number = itertools.count()

    def all_see():
        house.listeners.deliver(BROKER, task_event("received", f"u{next(number)}", name="add"))
        return all(seen)

    eventually(all_see)


def watched(house):
    """Watch the tasks at a branch, and return what comes as it comes."""
    came = []
    feed = house.service.feed

    def notify():
        came.extend(arrival.event for arrival in subscription.take()[0])

    subscription = feed.subscribe(EventFilter(kinds=("task.*",)), tasks=True, notify=notify)
    return came


def test_who_watches_any_branch_sees_what_the_collector_hears(town):
    listening, other = collector(town)
    seen = [watched(house) for house in town.houses.values()]
    for house in town.houses.values():
        house.service.telemetry.start()
    eventually(lambda: feed_of(listening).is_wanted)
    send_until_seen(listening, *seen)
    assert {event.kind for events in seen for event in events} == {"task.received"}
    assert not feed_of(other).is_wanted


def test_nobody_is_asked_while_nobody_watches(town):
    listening, other = collector(town)
    other.service.telemetry.start()
    assert "task_events_here" not in {call for _, call in town.asked}
    assert not feed_of(listening).is_wanted

    subscription = other.service.feed.subscribe(EventFilter(), tasks=True)
    eventually(lambda: feed_of(listening).is_wanted)
    subscription.close()
    eventually(lambda: not other.service.telemetry._pulling._pullers.branches)


def test_a_collector_that_does_not_answer_is_asked_again_and_left_when_another_takes_over(town):
    listening, other = collector(town)
    town.cut.add(str(listening.records.branch_id))
    came = watched(other)
    other.service.telemetry.start()
    eventually(lambda: len([1 for _, call in town.asked if call == "task_events_here"]) >= 2)
    gone(town, listening)
    judge(other)
    send_until_seen(other, came)


def test_a_fault_ends_no_pulling(house, monkeypatch):
    house.members.change("b2", state="failed")
    house.put("w1")
    judge(house)
    faults = [RuntimeError("odd")]
    page_really = feed_of(house).page

    def page(after, *, wait_s):
        if faults:
            raise faults.pop()
        return page_really(after, wait_s=wait_s)

    monkeypatch.setattr(feed_of(house), "page", page)
    came = watched(house)
    house.service.telemetry.start()
    send_until_seen(house, came)
