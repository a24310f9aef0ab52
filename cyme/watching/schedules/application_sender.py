"""Passes committed runs to the applications that must send them.

Laws:

* a run is handed over at most once, and only by the branch whose commit moved the moment past it;
* each app has its own greenlet, so an application that loads or hangs delays no other;
* if several runs of a schedule have waited longer than ``LATE_S_MAX``, only the latest is sent.
"""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from typing import Final, Protocol

from gevent.pool import Group
from msgspec import Struct

from cyme.base.clock import Clock
from cyme.errors import CymeError
from cyme.models.moments import Moments
from cyme.models.prepared_tasks import Sending
from cyme.models.records import Broker
from cyme.watching.schedules.rules.timetable import LATE_S_MAX, Run, key_of
from cyme.watching.schedules.unsent import UnsentRuns

logger = logging.getLogger(__name__)

#: Maximum number of runs that wait for one application. An app may have as many schedules.
WAITING_MAX: Final = 10_000


class Applications(Protocol):
    """The applications of all apps, wherever their code is."""

    def send(self, run: Run) -> Sending:
        """Send a run once. Returns in bounded time, or raises ``CymeError``."""

    def keep_loaded(self, apps: Iterable[str]) -> None:
        """Keep these apps' applications loaded if they will have to send runs. Never waits."""


class HandedRun(Struct, frozen=True):
    """A run that its application sends."""

    run: Run
    broker: Broker
    key: str  # the key of its app's moment


class ApplicationSender:
    """Sends runs through their applications, in the order in which they were due.

    Attributes:
        send: See ``Applications.send``.
        on_sent: Called with a run that was published under its own id.
    """

    def __init__(
        self,
        *,
        send: Callable[[Run], Sending],
        on_sent: Callable[[Broker, Sequence[Run]], None],
        unsent: UnsentRuns,
        clock: Clock,
    ) -> None:
        self.send = send
        self.on_sent = on_sent
        self.unsent = unsent
        self.clock = clock
        self._waiting: dict[str, deque[HandedRun]] = {}
        self._unconfirmed: dict[str, tuple[float, list[HandedRun]]] = {}
        self._greenlets = Group()

    def expect(self, runs: Sequence[HandedRun], until: float) -> None:
        """Remember runs before their commit, because the broker's answer may get lost."""
        for each in runs:
            self._unconfirmed.pop(each.key, None)
        # A reading of this branch's clock identifies the commit as its own. A due time does not,
        # because all branches compute the same one.
        if all(each.run.due != until for each in runs):
            for each in runs:
                self._unconfirmed.setdefault(each.key, (until, []))[1].append(each)

    def recover(self, moments: Moments) -> None:
        """Hand over the expected runs whose commit the moments of a new lease confirm."""
        for key, (until, runs) in list(self._unconfirmed.items()):
            if moments.of(key) == until:
                self.hand_over(runs)
            elif moments.of(key) > until:  # another holder continued from an unknown moment
                del self._unconfirmed[key]

    def hand_over(self, runs: Sequence[HandedRun]) -> None:
        """Queue committed runs for sending. Never waits."""
        for each in runs:
            self._unconfirmed.pop(each.key, None)
            app = each.run.schedule.app
            if app not in self._waiting:
                self._waiting[app] = deque()
                self._greenlets.spawn(self._work, app)
            if len(self._waiting[app]) < WAITING_MAX:
                self._waiting[app].append(each)
            else:
                self.unsent.refused(each.run, "too many runs wait for the application")

    def stop(self, timeout_s: float) -> None:
        """Wait for the runs that were handed over, since no other branch will send them."""
        self._greenlets.join(timeout=timeout_s)
        for waiting in self._waiting.values():
            for each in waiting:
                self.unsent.refused(each.run, "Cyme stopped before the application sent it")
        self._greenlets.kill(block=False)

    def _work(self, app: str) -> None:
        waiting = self._waiting[app]
        try:
            while waiting:
                batch = list(waiting)
                latest = {key_of(each.run.schedule): each for each in batch}
                for each in batch:
                    is_late = each.run.due < self.clock.wall() - LATE_S_MAX
                    if is_late and latest[key_of(each.run.schedule)] is not each:
                        self.unsent.skipped(each.run, "the application was not ready in time")
                    else:
                        self._send_one(each)
                    waiting.popleft()
        finally:
            del self._waiting[app]

    def _send_one(self, handed: HandedRun) -> None:
        run = handed.run
        try:
            sending = self.send(run)
        except CymeError as exc:
            sending = Sending(why=exc.detail[:1].lower() + exc.detail[1:].rstrip("."))
        except Exception:  # top level of a greenlet; the next run must still be sent
            logger.exception("handing a run to its application failed")
            sending = Sending(why="internal error in Cyme; its log has the traceback")
        if not sending.id and not sending.is_declined:
            self.unsent.refused(run, sending.why)
            return
        self.unsent.forget(run.schedule)
        if sending.is_declined:
            self.unsent.skipped(run, sending.why)
        elif sending.id == run.id:
            self.on_sent(handed.broker, [run])
