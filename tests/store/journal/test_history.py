"""Readers of past events get only those that they want, each once."""

import pytest

from cyme.models.branches import BranchInfo
from cyme.peers.peers import Peers
from cyme.store.journal.event import EventFilter, Page
from cyme.store.journal.feed import Feed
from cyme.store.journal.history import history_of
from cyme.store.journal.journal_calls import JournalCalls
from cyme.store.journal.log import Journal
from tests.support import FakeClock, FakeMembers

OF_SHOP = EventFilter(apps=("shop",))


@pytest.fixture
def journal():
    return Journal(FakeClock(), "b1")


def record(journal):
    return [journal.record("app.changed", "why", app=app) for app in ("shop", "bank")]


def test_a_listener_that_returns_gets_only_the_events_that_it_wants(journal):
    feed = Feed(journal, Peers(FakeMembers(BranchInfo(id="b1")), "b1"), FakeClock())
    feed.hold()
    of_shop, _ = record(journal)
    arrivals, _ = feed.after(0, OF_SHOP)
    feed.stop(5.0)
    assert [each.event for each in arrivals] == [of_shop]


def test_the_answer_of_a_branch_that_ignores_a_filter_is_filtered_here(journal):
    of_shop, of_bank = record(journal)
    pages = {"b1": Page((of_shop, of_bank), journal.cursor)}
    assert history_of(pages, OF_SHOP, 10).events == (of_shop,)


def test_a_branch_does_not_pass_on_its_view_of_others(journal):
    events = record(journal)
    journal.record("branch.failed", "it is silent", branch="b2")
    page = JournalCalls(journal, FakeClock()).find_events_here(EventFilter(), 10)
    assert list(page.events) == events


def test_a_long_poll_without_an_event_waits_only_once(journal):
    page = JournalCalls(journal, FakeClock()).events_here(None, age_s=0, wait_s=0.001, timeout_s=5)
    assert page == Page((), journal.cursor)


def test_an_event_that_was_saved_twice_is_restored_once(journal):
    first, second = record(journal)
    later = Journal(FakeClock(), "b1")
    later.restore([first, second, first])
    assert later.record("app.changed", "why").seq == 3
