"""Pulls the events of the other branches while this branch has listeners.

Each branch is long-polled for the events after the last one that is known here. So no event is
repeated, and none is lost while a branch is unreachable or restarts, as long as it still has the
event.

Laws:

* One greenlet polls each branch. It ends when the branch is gone, and restarts when it returns.
* A branch's cursor outlives that greenlet, so polling resumes where it stopped.
* At most ``WAITING_CALLS_MAX`` polls wait at a time. With more branches, they take turns.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Set

import gevent
from gevent.lock import BoundedSemaphore

from cyme.base.clock import Clock
from cyme.base.greenlets.periodic_task import PeriodicTask
from cyme.errors import CymeError
from cyme.models.records import BranchId
from cyme.peers.peers import Peers
from cyme.store.journal.event import Cursor, Event
from cyme.store.journal.journal_calls import JournalCalls

logger = logging.getLogger(__name__)

#: The most concurrent long polls. Each occupies one of the connections to other branches.
WAITING_CALLS_MAX = 16

#: A long poll returns after this many seconds if there is no event.
EVENT_LONG_POLL_S = 10.0

#: With more branches than calls, each is polled with this period in seconds, and answers at once.
ROTATION_PERIOD_S = 2.0

#: The time allowed for an answer, in addition to the poll's wait.
EVENT_REPLY_MARGIN_S = 5.0

#: The first and the longest pause after a failed poll. The pause doubles each time.
RETRY_S_FIRST = 0.5
RETRY_S_MAX = 5.0

#: The period of the check for present branches, in seconds.
PRESENCE_POLL_S = 1.0

#: The first poll reaches this many seconds further back, to cover the duration of the call.
FIRST_POLL_MARGIN_S = 1.0


class Pullers:
    """Greenlets that pull from branches repeatedly, one for each branch.

    Args:
        pull: Pulls once, and returns how long to pause then, in seconds.
        what: The name of the pulled data, for the log.
    """

    def __init__(self, pull: Callable[[BranchId], float], what: str) -> None:
        self._pull = pull
        self._what = what
        self._greenlets: dict[BranchId, gevent.Greenlet] = {}

    @property
    def branches(self) -> Set[BranchId]:
        return self._greenlets.keys()

    def pull_from(self, branches: Set[BranchId]) -> None:
        """Pull from these branches from now on, and from no others."""
        for branch in self.branches - branches:
            self._greenlets.pop(branch).kill(block=False)
        for branch in branches - self.branches:
            self._greenlets[branch] = gevent.spawn(self._pull_on, branch)

    def stop(self, timeout_s: float) -> None:
        greenlets = self._greenlets
        self._greenlets = {}
        gevent.killall(greenlets.values(), timeout=timeout_s)

    def _pull_on(self, branch: BranchId) -> None:
        retry_s = RETRY_S_FIRST
        while True:
            try:
                pause_s = self._pull(branch)
                retry_s = RETRY_S_FIRST
            except CymeError as exc:
                logger.debug("cannot fetch %s of branch %s: %s", self._what, branch, exc)
                pause_s = retry_s
                retry_s = min(2 * retry_s, RETRY_S_MAX)
            except Exception:  # top of a greenlet; polling must continue
                logger.exception("fetching %s of branch %s failed", self._what, branch)
                pause_s = RETRY_S_MAX
            gevent.sleep(pause_s)


class EventPulling(PeriodicTask):
    """Pulls the events of other branches from the time of its creation. Start it only once.

    Attributes:
        cursors: The cursor of each other branch.
    """

    def __init__(
        self, peers: Peers, calls: JournalCalls, clock: Clock, arrive: Callable[[Event], None]
    ) -> None:
        super().__init__(
            self._poll,
            period_s=PRESENCE_POLL_S,
            what="choosing the branches to fetch events from",
            is_due=True,
        )
        self._peers = peers
        self._clock = clock
        self._calls = calls
        self._arrive = arrive
        self._slots = BoundedSemaphore(WAITING_CALLS_MAX)
        self._pullers = Pullers(self._pull, "events")
        self._since = clock.monotonic()
        self.cursors: dict[str, Cursor] = {}
        self._is_wanted = True

    def discard_further_events(self) -> None:
        """Pass no more events on. Call this before ``stop``, which takes a moment."""
        self._is_wanted = False

    def stop(self, timeout_s: float) -> None:
        super().stop(timeout_s)
        self._pullers.stop(timeout_s)

    def _poll(self) -> None:
        self._pullers.pull_from(set(self._peers.others()))

    def _pull(self, branch: BranchId) -> float:
        are_many = len(self._pullers.branches) > WAITING_CALLS_MAX
        wait_s = 0.0 if are_many else EVENT_LONG_POLL_S
        with self._slots:
            page = self._peers.ask(
                branch,
                self._calls.events_here,
                after=self.cursors.get(branch),
                age_s=self._clock.monotonic() - self._since + FIRST_POLL_MARGIN_S,
                wait_s=wait_s,
                timeout_s=wait_s + EVENT_REPLY_MARGIN_S,
            )
        self.cursors[branch] = page.cursor
        for event in page.events:
            if event.branch == branch and self._is_wanted:
                self._arrive(event)
        return ROTATION_PERIOD_S if are_many else 0.0
