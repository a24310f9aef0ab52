"""What happens anywhere reaches whoever listens anywhere: once, in order, and bounded."""

import gevent
import pytest

from cyme.models.branches import BranchState
from cyme.store.journal import feed, remote, subscription
from cyme.store.journal.event import Cursor, Event, EventFilter
from cyme.values import replace
from tests.controller.town import Town
from tests.waiting import eventually

T = 5.0
ALL = EventFilter()


@pytest.fixture(autouse=True)
def soon(monkeypatch):
    for name in ("PRESENCE_POLL_S", "RETRY_S_FIRST", "RETRY_S_MAX", "ROTATION_PERIOD_S"):
        monkeypatch.setattr(remote, name, 0.02)


@pytest.fixture
def town():
    town = Town(3)
    yield town
    town.close()


class Listening:
    """Listens at a branch and remembers what it heard."""

    def __init__(self, town, wanted=ALL, *, at="b1", tasks=False):
        self._town = town
        self.feed = town[at].service.feed
        self.subscription = self.feed.subscribe(wanted, tasks=tasks)
        self._sentinels = self.feed.subscribe(EventFilter(kinds=("mark.set",)))
        self.events = []
        self.lost = 0

    @property
    def heard(self):
        """What was heard so far: the branch and the reason."""
        arrivals, lost = self.subscription.take()
        self.events += [event for _, event in arrivals if event.kind != "mark.set"]
        self.lost += lost
        return [f"{event.branch}: {event.reason}" for event in self.events]

    def hears(self, *reasons):
        """Check that this is heard, in whatever order, and nothing else."""
        awaited = set(self._town.houses)
        for house in self._town.houses.values():
            house.journal.record("mark.set", "all before it has come when this comes")

        def have_come():
            awaited.difference_update(event.branch for _, event in self._sentinels.take()[0])
            return not awaited

        eventually(have_come)
        assert sorted(self.heard) == sorted(reasons)

    def close(self):
        self.subscription.close()
        self._sentinels.close()


def record(town, branch, *reasons):
    for reason in reasons:
        town[branch].journal.record("instance.started", reason, app="shop", instance="w1")


def calls(town, name):
    return [branch for branch, call in town.asked if call == name]


def test_what_happens_on_any_branch_is_heard_once(town):
    record(town, "b2", "before anybody listened")
    town["b1"].clock.advance(60.0)
    town["b2"].clock.advance(60.0)
    first, second = Listening(town), Listening(town)
    for round_ in range(3):
        for branch in town.houses:
            record(town, branch, f"{round_}")
        reasons = [f"{branch}: {each}" for branch in town.houses for each in range(round_ + 1)]
        first.hears(*reasons)
        second.hears(*reasons)
    for branch in town.houses:
        of_branch = [event.reason for event in first.events if event.branch == branch]
        assert of_branch == ["0", "1", "2"]


def test_how_a_branch_sees_others_is_taken_from_here_alone(town):
    listening = Listening(town)
    for house in town.houses.values():
        house.journal.record("branch.failed", "branch 'b9' has failed", branch="b9")
        house.journal.record("branch.stalled", "this branch was unresponsive")
    listening.hears(
        "b1: branch 'b9' has failed",
        *(f"{each}: this branch was unresponsive" for each in town.houses),
    )


def test_nobody_is_asked_while_nobody_listens(town):
    record(town, "b2", "unheard")
    assert town.asked == []
    listening = Listening(town)
    eventually(lambda: set(calls(town, "events_here")) == {"b2", "b3"})
    position = listening.feed.position
    listening.close()
    gevent.sleep(0.05)
    town.asked.clear()
    record(town, "b2", "unheard")
    record(town, "b1", "unheard")
    assert town.asked == []
    assert listening.feed.position == position


def test_who_listens_as_soon_as_nobody_did_hears_all_branches(town):
    Listening(town).close()
    again = Listening(town)
    record(town, "b2", "at last")
    again.hears("b2: at last")


def test_nothing_is_lost_while_a_branch_cannot_be_asked_or_has_failed(town):
    listening = Listening(town)
    record(town, "b2", "1")
    listening.hears("b2: 1")
    town.cut.add("b2")
    record(town, "b2", "2", "3")
    asked = len(town.asked)
    eventually(lambda: town.asked[asked:].count(("b2", "events_here")) > 1)
    town.change("b2", state=BranchState.FAILED)
    eventually(lambda: listening.feed._pulling._pullers.branches == {"b3"})
    town.cut.clear()
    record(town, "b2", "4")
    town.change("b2", state=BranchState.ALIVE)
    record(town, "b2", "5")
    listening.hears("b2: 1", "b2: 2", "b2: 3", "b2: 4", "b2: 5")


def test_more_branches_than_calls_take_turns(town, monkeypatch):
    monkeypatch.setattr(remote, "WAITING_CALLS_MAX", 1)
    listening = Listening(town)
    eventually(lambda: len(calls(town, "events_here")) > 6)
    record(town, "b2", "one")
    record(town, "b3", "two")
    listening.hears("b2: one", "b3: two")


def test_only_what_is_wanted_is_heard(town):
    listening = Listening(town, EventFilter(kinds=("instance.*",), branches=("b2",)))
    record(town, "b1", "of another branch")
    town["b2"].journal.record("broker.lost", "of another kind")
    record(town, "b2", "wanted")
    listening.hears("b2: wanted")


def test_a_listener_that_does_not_look_loses_the_oldest_and_is_notified(town, monkeypatch):
    monkeypatch.setattr(subscription, "WAITING_MAX", 3)
    listening = Listening(town)
    record(town, "b1", *"abcde")
    assert listening.heard == ["b1: c", "b1: d", "b1: e"]
    assert listening.lost == 2
    record(town, "b1", "f")
    assert listening.heard[3:] == ["b1: f"]
    assert listening.lost == 2


def test_what_is_remembered_is_bounded_and_what_is_forgotten_is_counted(town):
    listening = Listening(town)
    record(town, "b1", *(f"{number}" for number in range(feed.REMEMBERED_MAX + 10)))
    following, forgotten = listening.feed.after(4, ALL)
    assert (len(following), forgotten) == (feed.REMEMBERED_MAX, 6)
    assert listening.feed.after(listening.feed.position, ALL) == ([], 0)
    last = listening.feed.after(listening.feed.position - 1, ALL)[0][0].event
    assert listening.feed.position_of("b1", last.cursor) == listening.feed.position
    assert listening.feed.position_of("b1", Cursor(1, 1)) is None


# --- the past ------------------------------------------------------------------------------------


def test_the_past_is_that_of_all_branches_in_order(town):
    for number, branch in enumerate(("b2", "b1", "b3", "b2")):
        for house in town.houses.values():
            house.clock.advance(1.0)
        record(town, branch, f"{number}")
    feed = town["b1"].service.feed
    past = feed.history(ALL, 10, timeout_s=T)
    reasons = [(event.branch, event.reason) for event in past.events]
    assert reasons == [("b2", "0"), ("b1", "1"), ("b3", "2"), ("b2", "3")]
    assert past.cursors.keys() == {"b1", "b2", "b3"}
    assert past.cursors["b2"] == past.events[-1].cursor
    assert feed.history(ALL, 2, timeout_s=T).events == past.events[-2:]
    assert feed.history(ALL, 0, timeout_s=T).events == ()
    town["b2"].clock._wall_s -= 100.0  # a clock that is set back changes no order
    record(town, "b2", "later")
    past = feed.history(EventFilter(branches=("b2",)), 10, timeout_s=T)
    assert [event.reason for event in past.events] == ["0", "3", "later"]


def test_the_past_of_a_branch_that_cannot_be_asked_is_left_out(town):
    for branch in town.houses:
        record(town, branch, "it happened")
    town.cut.add("b2")
    town.change("b3", state=BranchState.FAILED)
    town.asked.clear()
    past = town["b1"].service.feed.history(ALL, 10, timeout_s=T)
    assert [event.branch for event in past.events] == ["b1"]
    assert calls(town, "find_events_here") == ["b2"]


def test_what_one_branch_sends_another_fits_into_its_answers(town):
    def record_many():
        for _ in range(400):
            town["b2"].journal.record("a.b", "x" * 3_000, notes="y" * 500)

    record_many()
    past = town["b1"].service.feed.history(ALL, 1_000, timeout_s=T)
    assert 0 < len(past.events) < 400
    assert past.events[-1].seq == 400, "the latest of them"
    listening = Listening(town)
    town["b2"].clock.advance(1.0)
    record_many()
    eventually(lambda: len(listening.heard) >= 400)


# --- tasks ---------------------------------------------------------------------------------------


def of_task(number):
    return Event(seq=number, at=1.0, kind="task.started", reason="", branch="b1", app="shop")


def test_what_is_reported_of_tasks_reaches_those_who_want_it_and_is_not_kept(town):
    events = town["b1"].service.feed
    waiting = gevent.spawn(events.wait_until_tasks_are_wanted)
    events.put_task_events([of_task(1)])
    plain = Listening(town)
    eventually(lambda: events._tasks_wanted.linkcount() == 1)
    assert not events.wants_tasks
    curious = [Listening(town, EventFilter(apps=("shop",)), tasks=True) for _ in range(2)]
    waiting.join(T)
    assert waiting.successful()
    record(town, "b1", "it answers")
    events.put_task_events([of_task(2), of_task(3)])
    assert len(plain.heard) == 1
    for each in curious:
        assert len(each.heard) == 3
        assert [event.kind for event in each.events] == ["instance.started", *["task.started"] * 2]
    assert [arrival.event.seq for arrival in events.after(0, ALL)[0]] == [1]
    for each in curious:
        assert events.wants_tasks
        each.close()
    assert not events.wants_tasks


def test_what_is_of_no_task_does_not_come_as_one(town):
    curious = Listening(town, tasks=True)
    forged = replace(of_task(1), kind="token.created", branch="b2")
    town["b1"].service.feed.put_task_events([forged, of_task(2)], left_out=7)
    assert len(curious.heard) == 1
    assert curious.lost == 7
    assert curious.events[0].kind == "task.started"
