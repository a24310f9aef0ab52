"""Asks for the lease of one broker, and sends runs while it holds the lease.

A branch has one *candidate* for each way to reach a broker: a host name and a set of options. One
greenlet takes the lease, reads the moments, and sends runs until anything fails. Then it starts
again and trusts only the moments that the broker has. If the broker has lost them, the last holder
remembers them, and the other candidates give it time to take the lease again.

A candidate that does not get the lease leaves a request that names its apps. The holder reads it:

* If the candidate is in the same branch, both reach the same namespace. The holder sends the runs
  of that candidate's apps as well.
* If the request names an app that the holder does not send, the namespace is *shared*, usually with
  another cluster of the same name. The holder then keeps the lease only while it sends.
  ``rules.replicas`` keeps the two from sending an equal schedule twice.
"""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Callable, Collection, Iterator, Mapping
from typing import Final
from uuid import uuid4

import gevent
from gevent.event import Event as Signalled
from msgspec import Struct

from cyme.base.greenlets.rate_limited_log import RateLimitedLog
from cyme.brokers.schedules.interfaces import Lease, LeaseRequest
from cyme.errors import BrokerRefused, CymeError
from cyme.models.moments import MOMENTS_MAX
from cyme.models.records import AppName, Broker, Schedule
from cyme.store.journal.log import Journal
from cyme.watching.schedules.rules.timetable import LATE_S_MAX
from cyme.watching.schedules.run_sender import YIELD_S, RunSender, ScheduledApp, SenderParts
from cyme.watching.schedules.unsent import ScheduleTrouble

logger = logging.getLogger(__name__)

#: Seconds before a candidate asks again after the broker refused it. Brokers log each refusal.
RETRY_AFTER_REFUSAL_S: Final = 60.0

#: Seconds between renewals of the lease.
RENEW_PERIOD_S: Final = 1.0

#: A holder that loses the lease after this many seconds asks again almost at once. Usually only a
#: connection was closed, and runs are due.
STEADY_S: Final = 5.0
QUICK_RETRY_S: Final = 0.1

#: Seconds that the last holder has to take the lease again, from when the broker answers.
LAST_HOLDER_WAIT_S: Final = 8.0

#: Another candidate counts as the holder once it has had the lease for this many seconds. Before
#: that, it may only be reading the moments.
DISPLACED_S: Final = 1.0

#: A namespace is shared once others have asked for an app for this many seconds. Until then, a
#: candidate of this branch may turn out to have that app.
SHARED_AFTER_S: Final = 1.0

#: Seconds that a namespace stays shared after the last request.
SHARED_S: Final = 60.0

_HELD_ELSEWHERE: Final = (
    "a branch outside this cluster holds the lease and does not share it; upgrade that branch, or "
    "give one of the clusters another name"
)


class _Obstacle(Struct, frozen=True):
    """Why this candidate does not get the lease, and since when (seconds since 1970 UTC)."""

    reason: str
    since: float
    stops_all: bool  # whether it stops the other branches as well
    is_denial: bool  # whether another branch has the lease


class BrokerSchedules:
    """A candidate for the lease of one broker.

    Attributes:
        siblings: Returns all candidates of this branch.
        pause_s: Returns how long to wait before the lease is asked for again, in seconds.
        is_up_to_date: Returns whether this branch has synced with the cluster since it was away.
            Until then it leaves the lease to others.

    Attributes:
        is_held: Whether this candidate has the lease, or takes its turns at a shared one.
    """

    def __init__(
        self,
        broker: Broker,
        lease: Lease,
        parts: SenderParts,
        *,
        siblings: Callable[[], Collection[BrokerSchedules]],
        pause_s: Callable[[], float],
        is_up_to_date: Callable[[], bool],
        journal: Journal,
    ) -> None:
        self.broker = broker
        self.lease = lease
        self.parts = parts
        self.siblings = siblings
        self.pause_s = pause_s
        self.is_up_to_date = is_up_to_date
        self.journal = journal
        self.id = uuid4().hex
        self.is_held = False
        self.apps: Mapping[AppName, ScheduledApp] = {}
        #: The candidate of this branch that holds the lease and sends the runs of ``apps``.
        self.host: BrokerSchedules | None = None
        self._clock = self.parts.clock
        self._log = RateLimitedLog(logger, self.parts.clock)
        self._changed: deque[Schedule] = deque()
        self._woken = Signalled()
        self._obstacle: _Obstacle | None = None
        self._sender: RunSender | None = None  # the latest
        # The following times are readings of the monotonic clock.
        self._served_until = float("-inf")  # this branch counts as the last holder until then
        self._others_until = float("-inf")  # another holder may take the lease again until then
        self._shared_until = float("-inf")
        self._denied_at = float("-inf")
        self._wanted_since: dict[str, float] = {}  # apps that others ask for, by key
        self._greenlet: gevent.Greenlet | None = None

    def start(self) -> None:
        self._greenlet = gevent.spawn(self._run)

    def stop(self, timeout_s: float) -> None:
        """Release the lease, so that another branch can take it at once."""
        self.carry({})
        if self._greenlet is not None:
            self._greenlet.kill(timeout=timeout_s)
        self.is_held = False
        self.lease.close()

    def carry(self, apps: Mapping[AppName, ScheduledApp]) -> None:
        """Set the apps that reach their broker in this way."""
        if apps != self.apps:
            self.parts.unsent.forget_apps(self.apps.keys() - apps.keys())
            self.apps = apps
            (self.host or self).wake()

    def note(self, schedule: Schedule) -> None:
        """Apply a change of a schedule."""
        if self.host is not None:
            self.host.note(schedule)
        elif self.is_held:
            self._changed.append(schedule)
            self.wake()

    def wake(self) -> None:
        """Start the next step at once."""
        self._woken.set()

    def has_met_stranger(self, *, has_peers: bool) -> bool:
        """Return whether another cluster uses the lease. Both may take turns without a denial."""
        met_at = self._shared_until - SHARED_S
        if not has_peers:
            met_at = max(met_at, self._denied_at)
        return self._clock.monotonic() < met_at + 2 * SHARED_S

    def blocked(self, *, is_alone: bool, misses_others: bool) -> Iterator[ScheduleTrouble]:
        """Return the apps whose runs no branch can send.

        ``is_alone`` means that no other branch is present, and ``misses_others`` that one counts as
        failed. That one may still run behind a partition, and send the runs.
        """
        if self.is_held and self._sender is not None:
            yield from self._sender.paused()
        obstacle = self._obstacle
        if obstacle is None or self.host is not None or (obstacle.is_denial and misses_others):
            return
        if obstacle.stops_all or (is_alone and self._clock.wall() > obstacle.since + LATE_S_MAX):
            for app in self.apps:
                yield ScheduleTrouble(
                    app=app, schedule="", reason=obstacle.reason, since=obstacle.since
                )

    # --- asking for the lease ---------------------------------------------------------------------

    def _run(self) -> None:
        while True:
            began = self._clock.monotonic()
            pause_s = self.pause_s()
            turn_s = None
            try:
                if self.is_up_to_date():
                    turn_s = self._ask()
            except BrokerRefused as exc:
                self._log.warn("this branch cannot send scheduled runs", exc.detail)
                self._note_outage(began)
                self._note_obstacle(exc.detail, stops_all=True)
                pause_s = RETRY_AFTER_REFUSAL_S
            except CymeError as exc:
                self._log.warn("this branch does not send scheduled runs", exc.detail)
                is_first = self._obstacle is None or self._obstacle.is_denial
                if is_first and not self.is_held:
                    pause_s = QUICK_RETRY_S  # usually the broker has closed an idle connection
                self._note_outage(began)
                self._note_obstacle(exc.detail)
            except Exception:  # top level of a greenlet; the loop must continue
                logger.exception("sending scheduled runs failed")
            if turn_s is None:
                was_steady = self.is_held and self._clock.monotonic() > began + STEADY_S
                self.is_held = False
                turn_s = QUICK_RETRY_S if was_steady else pause_s
            self._wait(min(turn_s, pause_s))

    def _ask(self) -> float | None:
        """Ask for the lease and use it; return the seconds until the next turn at a shared one."""
        keys = frozenset(app.key for app in self.apps.values())
        moments = self.lease.take(LeaseRequest(self.id, keys))
        now = self._clock.monotonic()
        self._others_until = min(self._others_until, now + LAST_HOLDER_WAIT_S)  # an outage is over
        if moments is None:
            self._note_denial(now)
            return QUICK_RETRY_S if self._is_shared() and self.host is None else None
        self._obstacle = None
        was_holder = now < self._served_until
        if not moments.until and not was_holder and now < self._others_until:
            self.lease.close()
            return None
        self.is_held = True
        self.host = None
        self._served_until = float("inf")
        if not was_holder:
            self.journal.record(
                "schedules.taken",
                f"Cyme sends the scheduled runs on {self.broker.masked_url}",
            )
        self._sender = RunSender(self.lease, moments, self.parts, was_holder=was_holder)
        try:
            return self._hold(self._sender)
        finally:
            for guest in self._guests():
                guest.leave_host()

    def _note_outage(self, asked_at: float) -> None:
        """Keep the last holder's time from running out while it cannot reach the broker either."""
        if asked_at < self._others_until:
            self._others_until = float("inf")

    def _note_denial(self, now: float) -> None:
        if self.host is not None:
            return
        self._denied_at = now
        self._others_until = now + LAST_HOLDER_WAIT_S
        self._served_until = min(self._served_until, now + DISPLACED_S)
        if now >= self._served_until:
            self.is_held = False
            self.parts.unsent.forget_apps(self.apps)
        self._note_obstacle(_HELD_ELSEWHERE, is_denial=True)

    def _note_obstacle(
        self, reason: str, *, stops_all: bool = False, is_denial: bool = False
    ) -> None:
        reason = reason[:1].lower() + reason[1:].rstrip(".")
        before = self._obstacle
        since = self._clock.wall()
        if before is not None and is_denial == before.is_denial:
            since = before.since
        self._obstacle = _Obstacle(reason, since, stops_all, is_denial)

    # --- holding the lease ------------------------------------------------------------------------

    def _hold(self, sender: RunSender) -> float | None:
        """Send runs until the lease is lost, or released for the turn of another candidate."""
        self._changed.clear()
        if not self._is_shared():
            for sibling in self.siblings():
                if not sibling.is_held:
                    sibling.wake()  # it may reach the same namespace, and its runs are due
        served: Mapping[AppName, ScheduledApp] | None = None
        step_s = QUICK_RETRY_S  # short at first, to serve the siblings' requests quickly
        while True:
            apps = {
                name: app for each in (self, *self._guests()) for name, app in each.apps.items()
            }
            if apps != served and not sender.serve(served := apps):
                return None
            while self._changed:
                sender.put(self._changed.popleft())
            if not sender.send_due():
                return None
            has_new_guests = self._read_requests()
            next_at = sender.next_at
            left_s = SHARED_S if next_at is None else max(next_at - self._clock.wall(), YIELD_S)
            if has_new_guests:
                continue
            if self._is_shared():
                self.lease.release()
                return left_s
            self._wait(min(left_s, step_s, RENEW_PERIOD_S))
            step_s = min(2 * step_s, RENEW_PERIOD_S)

    def _read_requests(self) -> bool:
        """Serve the siblings that ask, sharing the namespace if needed; return if any is new."""
        requests = self.lease.requests()
        if not requests:
            return False
        asking = {request.candidate for request in requests} - {self.id}
        new = [
            each
            for each in self.siblings()
            if each.id in asking and each.host is not self and not each.is_held
        ]
        for guest in new:
            guest.join_host(self)
        now = self._clock.monotonic()
        served = {app.key for each in (self, *self._guests()) for app in each.apps.values()}
        unserved = {key for request in requests for key in request.apps} - served
        asked_since = self._wanted_since if len(self._wanted_since) < MOMENTS_MAX else {}
        self._wanted_since = {
            key: asked_since.get(key, now) for key in (asked_since.keys() | unserved) - served
        }
        if any(now >= self._wanted_since[key] + SHARED_AFTER_S for key in unserved):
            self._shared_until = now + SHARED_S
        return bool(new)

    def join_host(self, host: BrokerSchedules) -> None:
        """Let a sibling that has the lease send these runs too."""
        self.host = host
        self._obstacle = None

    def leave_host(self) -> None:
        self.host = None

    def _guests(self) -> list[BrokerSchedules]:
        return [each for each in self.siblings() if each.host is self]

    def _is_shared(self) -> bool:
        return self._clock.monotonic() < self._shared_until

    def _wait(self, timeout_s: float) -> None:
        self._woken.wait(timeout_s)
        self._woken.clear()
