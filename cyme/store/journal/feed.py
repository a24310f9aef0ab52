"""The feed: one stream of the whole cluster's events, for all listeners on this branch.

Laws:

* While the feed has listeners, every recorded event reaches it once. Views of the cluster come only
  from this branch, because otherwise every branch would report the same change.
* The feed remembers recent events, so a listener that reconnects gets no gaps or duplicates.
* Other branches are polled only while the feed has listeners.
* All buffers are bounded. Events that do not fit are dropped and counted.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable
from itertools import takewhile

from gevent.event import Event as Signalled
from gevent.pool import Group

from cyme.base.clock import Clock
from cyme.peers.peers import Peers
from cyme.store.journal.event import Cursor, Event, EventFilter, Page
from cyme.store.journal.history import History, history_of
from cyme.store.journal.journal_calls import JournalCalls
from cyme.store.journal.log import Journal
from cyme.store.journal.remote import EventPulling
from cyme.store.journal.subscription import Arrival, Subscription

#: The number of recent events that are remembered for listeners that reconnect.
REMEMBERED_MAX = 4_096

#: The timeout for stopping the polls of other branches, in seconds.
STOP_TIMEOUT_S = 1.0

#: The most events in one history.
HISTORY_MAX = 1_000
#: The events of a branch that does not answer within this many seconds are left out.
ANSWER_TIMEOUT_S = 3.0


class Feed:
    """The events of the cluster, merged at this branch in the order of their arrival."""

    def __init__(self, journal: Journal, peers: Peers, clock: Clock) -> None:
        self._journal = journal
        self._peers = peers
        self.journal_calls = JournalCalls(journal, clock)  # what other branches ask this one
        self._clock = clock
        self.branch_id: str = peers.here
        self.position = 0
        self._remembered: deque[Arrival] = deque(maxlen=REMEMBERED_MAX)
        self._subscriptions: list[Subscription] = []
        self._holds = 0
        self._pulling: EventPulling | None = None
        self._leave_journal: Callable[[], None] = lambda: None
        self._ending = Group()
        self._tasks_wanted = Signalled()  # set while a subscription wants task events
        self._is_stopped = False

    # --- lifecycle ------------------------------------------------------------------------------

    def stop(self, timeout_s: float) -> None:
        """Stop the feed permanently, including the polls of other branches."""
        self._is_stopped = True
        self._end()
        self._ending.join(timeout_s)

    def hold(self) -> Callable[[], None]:
        """Keep the feed running until the returned function is called. Call that only once."""
        self._holds += 1
        if self._pulling is None and not self._is_stopped:
            self._leave_journal = self._journal.subscribe(self._arrive)
            self._pulling = EventPulling(self._peers, self.journal_calls, self._clock, self._arrive)
            self._pulling.start()
        return self._release

    def _release(self) -> None:
        self._holds -= 1
        if self._holds == 0:
            self._end()

    def _end(self) -> None:
        """End what ``hold`` began, without waiting."""
        if self._pulling is not None:
            self._leave_journal()
            self._pulling.discard_further_events()
            self._ending.spawn(self._pulling.stop, STOP_TIMEOUT_S)
            self._pulling = None
            self._remembered.clear()  # the history would have a gap from here on

    # --- listening ------------------------------------------------------------------------------

    def subscribe(
        self, wanted: EventFilter, *, tasks: bool = False, notify: Callable[[], None] = lambda: None
    ) -> Subscription:
        """Subscribe to the events from now on.

        Args:
            tasks: Whether to include the task events of workers.
            notify: Called when events are waiting. It must not block or raise.
        """
        release = self.hold()

        def close(subscription: Subscription) -> None:
            if subscription in self._subscriptions:
                self._subscriptions.remove(subscription)
                if not any(each.tasks for each in self._subscriptions):
                    self._tasks_wanted.clear()
                release()

        subscription = Subscription(wanted, tasks=tasks, notify=notify, close=close)
        self._subscriptions.append(subscription)
        if tasks:
            self._tasks_wanted.set()
        return subscription

    def position_of(self, branch: str, cursor: Cursor) -> int | None:
        """Return an event's position in the feed; None if the event is not remembered."""
        for position, event in reversed(self._remembered):
            if event.branch == branch and event.cursor == cursor:
                return position
        return None

    def after(self, position: int, wanted: EventFilter) -> tuple[list[Arrival], int]:
        """Return the matching events after a position, and how many later ones were forgotten."""
        backwards = takewhile(lambda each: each.position > position, reversed(self._remembered))
        following = [arrival for arrival in backwards if wanted.wants(arrival.event)]
        first = self.position - len(self._remembered) + 1
        return following[::-1], max(0, first - position - 1)

    def known(self) -> dict[str, Cursor]:
        """Return, for each branch, the cursor up to which its events have reached the feed."""
        others = {} if self._pulling is None else self._pulling.cursors
        return {**others, self.branch_id: self._journal.cursor}

    # --- history --------------------------------------------------------------------------------

    def history(self, wanted: EventFilter, limit: int, *, timeout_s: float) -> History:
        """Return the latest matching events of all reachable branches."""
        limit = min(limit, HISTORY_MAX)
        own = Page(tuple(self._journal.find(wanted, limit)), self._journal.cursor)
        pages = self._peers.ask_all(
            self._peers.others(),
            self.journal_calls.find_events_here,
            wanted=wanted,
            limit=limit,
            timeout_s=min(timeout_s, ANSWER_TIMEOUT_S),
        )
        return history_of({self._peers.here: own, **pages}, wanted, limit)

    # --- tasks ----------------------------------------------------------------------------------

    @property
    def wants_tasks(self) -> bool:
        """Whether any subscription wants task events."""
        return bool(self._tasks_wanted.is_set())

    def wait_until_tasks_are_wanted(self) -> None:
        self._tasks_wanted.wait()

    def put_task_events(self, events: Iterable[Event], *, left_out: int = 0) -> None:
        """Deliver task events to the subscriptions that want them.

        The events are not stored or replayed. Other kinds of events are ignored, because a branch
        may relay task events for the whole cluster, but other events only for itself.

        Args:
            left_out: How many more events were dropped. The subscriptions count them as lost.
        """
        wanting = [each for each in self._subscriptions if each.tasks]
        for event in events:
            if event.is_of_task:
                for subscription in wanting:
                    subscription.offer(Arrival(self.position, event))
        if left_out:
            for subscription in wanting:
                subscription.lose(left_out)

    # --- arrivals -------------------------------------------------------------------------------

    def _arrive(self, event: Event) -> None:
        self.position += 1
        arrival = Arrival(self.position, event)
        self._remembered.append(arrival)
        for subscription in tuple(self._subscriptions):
            subscription.offer(arrival)
