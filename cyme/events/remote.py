"""Pulls the events of the other branches, while somebody listens here.

A branch is asked for what came after the last event that is known of it, and answers as soon as
there is something. So nothing is lost while it cannot be asked, or was restarted, as long as it
still has it, and nothing comes twice.

Laws:

* a branch is asked by one greenlet, which ends when the branch has gone and comes back with it;
* what is known of a branch outlives that greenlet: it goes on where it was;
* so many calls wait at other branches at a time; with more branches than that they take turns.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Set

import gevent
from gevent.lock import BoundedSemaphore

from cyme.errors import CymeError, NotSupported
from cyme.events.event import Cursor, Event, Page
from cyme.events.history import others_present
from cyme.greenlets.periodic_task import PeriodicTask
from cyme.models.clock import Clock
from cyme.models.cluster import Members
from cyme.models.records import BranchId

logger = logging.getLogger(__name__)

#: Calls that wait at other branches at a time; each occupies one of the connections to them.
WAITING_CALLS_MAX = 16

#: Another branch answers when something happened, and after so long when nothing did.
WAIT_S = 10.0

#: With more branches than calls, each is asked so often, in seconds, and answers at once.
TURN_S = 2.0

#: How long the answer may take beyond that.
ANSWER_S = 5.0

#: A branch that could not be asked is asked again after so long, then after twice as long.
RETRY_S_FIRST = 0.5
RETRY_S_MAX = 5.0

#: A branch that does not know the call (it runs an older Cyme) is asked again after so long.
NOT_SUPPORTED_RETRY_S = 60.0

#: Who is there is looked at so often, in seconds.
POLL_S = 1.0

#: What the first call asks for reaches back a little further than the moment from which on
#: events are wanted, for the time that the call takes.
MARGIN_S = 1.0


class Pullers:
    """Greenlets that pull from branches again and again, one for each branch.

    Args:
        pull: Pulls once, and returns how long to pause then, in seconds.
        what: What is pulled, as logs name it.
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
        greenlets, self._greenlets = self._greenlets, {}
        gevent.killall(greenlets.values(), timeout=timeout_s)

    def _pull_on(self, branch: BranchId) -> None:
        retry_s = RETRY_S_FIRST
        while True:
            try:
                pause_s = self._pull(branch)
                retry_s = RETRY_S_FIRST
            except NotSupported:
                pause_s = NOT_SUPPORTED_RETRY_S
            except CymeError as exc:
                logger.debug("cannot fetch %s of branch %s: %s", self._what, branch, exc)
                pause_s, retry_s = retry_s, min(2 * retry_s, RETRY_S_MAX)
            except Exception:  # the top of a greenlet; it must go on
                logger.exception("fetching %s of branch %s failed", self._what, branch)
                pause_s = RETRY_S_MAX
            gevent.sleep(pause_s)


class EventPulling(PeriodicTask):
    """Pulls what happens on other branches from its start on; it is started once.

    Attributes:
        cursors: What is known of every other branch.
        is_wanted: Whether what comes is passed on; it takes a moment to stop.
    """

    def __init__(
        self, *, members: Members, clock: Clock, branch_id: str, arrive: Callable[[Event], None]
    ) -> None:
        super().__init__(
            self._poll,
            period_s=POLL_S,
            what="choosing the branches to fetch events from",
            is_due=True,
        )
        self._members = members
        self._clock = clock
        self._branch_id = branch_id
        self._arrive = arrive
        self._places = BoundedSemaphore(WAITING_CALLS_MAX)
        self._pullers = Pullers(self._pull, "events")
        self._since = clock.monotonic()
        self.cursors: dict[str, Cursor] = {}
        self.is_wanted = True

    def stop(self, timeout_s: float) -> None:
        super().stop(timeout_s)
        self._pullers.stop(timeout_s)

    def _poll(self) -> None:
        self._pullers.pull_from(set(others_present(self._members, self._branch_id)))

    def _pull(self, branch: BranchId) -> float:
        are_many = len(self._pullers.branches) > WAITING_CALLS_MAX
        wait_s = 0.0 if are_many else WAIT_S
        with self._places:
            page = self._members.forward(
                branch,
                "events_here",
                {
                    "after": self.cursors.get(branch),
                    "age_s": self._clock.monotonic() - self._since + MARGIN_S,
                    "wait_s": wait_s,
                },
                timeout_s=wait_s + ANSWER_S,
            )
        assert isinstance(page, Page)
        self.cursors[branch] = page.cursor
        for event in page.events:
            if event.branch == branch and self.is_wanted:
                self._arrive(event)
        return TURN_S if are_many else 0.0
