"""The calls by which other branches read the journal of this branch."""

from __future__ import annotations

import gevent
from gevent.event import Event as Signalled

from cyme.base.clock import Clock
from cyme.peers.remote import remote
from cyme.store.journal.event import Cursor, Event, EventFilter, Page
from cyme.store.journal.log import Journal, page_of

#: Delay after an event, in seconds, so that one answer includes the events that follow closely.
JOURNAL_BATCH_WINDOW_S = 0.02


class JournalCalls:
    def __init__(self, journal: Journal, clock: Clock) -> None:
        self._journal = journal
        self._clock = clock

    @remote(writes=False)
    def events_here(
        self, after: Cursor | None, *, age_s: float, wait_s: float, timeout_s: float
    ) -> Page:
        """Return this branch's events after a cursor, and wait up to ``wait_s`` for the first.

        Without a cursor, start ``age_s`` seconds ago. Events about this branch's view of other
        branches are left out.
        """
        if after is None:
            after = self._journal.before(self._clock.wall() - age_s)
        page = _without_views(self._journal.after(after))
        deadline = self._clock.monotonic() + min(wait_s, timeout_s)
        while not page.events and (left_s := deadline - self._clock.monotonic()) > 0:
            if not self._wait_for_event(left_s):
                break
            gevent.sleep(JOURNAL_BATCH_WINDOW_S)
            page = _without_views(self._journal.after(page.cursor))
        return page

    @remote(writes=False)
    def find_events_here(self, wanted: EventFilter, limit: int) -> Page:
        """Return the latest matching events of this branch, oldest first.

        Events about this branch's view of other branches are left out.
        """
        events = [event for event in self._journal.find(wanted, limit) if not event.is_view]
        return _shortened(events, self._journal.cursor)

    def _wait_for_event(self, wait_s: float) -> bool:
        happened = Signalled()
        leave = self._journal.subscribe(lambda _: happened.set())
        try:
            return bool(happened.wait(wait_s))
        finally:
            leave()


def _without_views(page: Page) -> Page:
    """Return a page without its branch's views of other branches."""
    return Page(tuple(event for event in page.events if not event.is_view), page.cursor)


def _shortened(events: list[Event], cursor: Cursor) -> Page:
    """Return the latest events that fit into one answer to another branch."""
    backwards = page_of(reversed(events), cursor)
    return Page(backwards.events[::-1], cursor)
