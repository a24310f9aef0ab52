"""The monitor of one broker, with one greenlet and one connection for remote control.

The greenlet polls the broker's workers. Other commands to them run between two polls, in order.

A broadcast reaches every worker on the broker, whichever it is meant for. So if many branches share
a broker, they make full polls less often, to spare the workers. A branch still checks the broker,
and asks again a worker that missed a poll, at the usual interval.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Any

import gevent
from gevent.lock import BoundedSemaphore
from msgspec import Struct

from cyme.base.clock import Clock
from cyme.base.greenlets.periodic_task import PeriodicTask
from cyme.base.runtime.timers import timer_s
from cyme.brokers.connection.latency import latency_of
from cyme.brokers.interfaces import BrokerView, Control, OwnWorkers, ReturnedTasks
from cyme.brokers.measures import BrokerMeasures
from cyme.errors import AWAIT_LOAD, BrokerUnavailable, DeadlineExceeded, FailureKind
from cyme.models.records import Broker
from cyme.models.releases.outages import Outages, begun, ended
from cyme.models.workers import Report
from cyme.store.journal.log import Journal
from cyme.values import replace

POLL_TIMEOUT_S = 2.0
URGENT_PERIOD_S = 0.1
URGENT_TIMEOUT_S = 0.4
LIMITS_EVERY_POLLS = 6

#: A broker that was up counts as lost after this many failed polls in a row, each on a new
#: connection. A single failure may be a broken connection or a busy machine.
ATTEMPTS = 3
#: The longest retry delay for a broker that is down, in seconds. The delay starts at one second.
RETRY_S_MAX = timer_s(10.0)

#: A broker counts as full for this many seconds after a refusal. Celery retries at least every 32.
FULL_FOR_S = 40.0

#: A call may wait this many seconds for its turn, in addition to its own timeout.
TURN_TIMEOUT_S = 2.0
YIELD_S = 0.001


class PollAnswer(Struct, frozen=True):
    """A node's report, None if it missed the poll. ``asked_at`` is in monotonic seconds."""

    asked_at: float
    report: Report | None


class PolledNodes(Struct, frozen=True):
    """The nodes that a broker's polls ask.

    Attributes:
        nodes: All of them, asked in every full poll.
        doubted: Nodes that missed a poll. They are asked at every interval, even if full polls are
            less frequent.
        urgent: Nodes whose answer is awaited. They are asked several times a second.
        limits_wanted: Whether the next full poll should ask for limits as well.
    """

    nodes: tuple[str, ...] = ()
    doubted: tuple[str, ...] = ()
    urgent: tuple[str, ...] = ()
    limits_wanted: bool = False


class BrokerMonitor:
    """One broker: its connection, its polling greenlet and its observed state."""

    def __init__(
        self,
        broker: Broker,
        control: Control,
        *,
        clock: Clock,
        journal: Journal,
        interval_s: float,
        stretch: Callable[[], float],
        on_status_update: Callable[[], None],
    ) -> None:
        self.broker = broker
        self.control = control
        self.clock = clock
        self.journal = journal
        self.interval_s = interval_s
        self.stretch = stretch
        self.on_status_update = on_status_update
        self._turn = BoundedSemaphore(1)
        self._polled = PolledNodes()
        #: The current observed state of the broker.
        self.view = BrokerView(None, self.clock.monotonic())
        self.outages: Outages = ()  # in monotonic seconds
        self._answered_at = self.clock.monotonic()
        self._answers: dict[str, PollAnswer] = {}
        #: When the next poll is due: of all nodes, of doubted nodes, and of urgent nodes.
        self._next_full = self._next_check = self._next_urgent = 0.0
        self._full_polls = self._polls = self._failures = self._failed_in_row = 0
        self._is_lost = False  # by the journal
        self._silent: set[str] = set()  # the nodes that missed their last poll
        self._next_refusal_check = self._full_until = 0.0
        self.used_at = self.clock.monotonic()
        self._polling = PeriodicTask(
            self._poll_if_due,
            period_s=self._left_s,
            what=f"watching broker {self.broker.masked_url}",
            is_due=True,
        )
        self.start = self._polling.start
        #: Wakes the greenlet to check whether a poll is due.
        self.wake = self._polling.wake

    @property
    def measures(self) -> BrokerMeasures:
        return BrokerMeasures(is_up=self.view.up, polls=self._polls, failures=self._failures)

    @property
    def is_in_call(self) -> bool:
        return bool(self._turn.locked())

    def stop(self) -> None:
        """Stop polling at once and close the connection."""
        self._polling.stop(POLL_TIMEOUT_S)
        self.control.close()

    def set_polled(self, polled: PolledNodes) -> None:
        """Set the nodes to poll. A change of the urgent nodes takes effect at once."""
        before = self._polled
        self._polled = polled
        self.used_at = self.clock.monotonic()
        if polled.limits_wanted:
            self._next_full = 0.0
        newly_wants_limits = polled.limits_wanted and not before.limits_wanted
        if polled.urgent != before.urgent or newly_wants_limits:
            self.wake()

    def clear_polled(self) -> None:
        """Poll no node any more, and drop the answers. This is no use of the broker."""
        self._polled = PolledNodes()
        self._answers = {}

    def poll_soon(self) -> None:
        """Poll all nodes as soon as earlier calls and any running poll have finished."""
        self._next_full = 0.0
        self.wake()

    def take_answers(self) -> Mapping[str, PollAnswer]:
        """Return the poll answers since the last call, by node."""
        answers = self._answers
        self._answers = {}
        return answers

    def call(self, method: str, *arguments: Any, timeout_s: float, **named: Any) -> object:
        """Call a ``Control`` method in turn. Raises ``DeadlineExceeded`` if no turn comes."""
        self.used_at = self.clock.monotonic()
        with self._in_turn(timeout_s + TURN_TIMEOUT_S):
            try:
                answer = getattr(self.control, method)(*arguments, timeout_s=timeout_s, **named)
            except BrokerUnavailable:
                if self.view.up:
                    self._next_check = 0.0  # a poll decides whether the broker is down
                    self.wake()
                raise
            self._is_up()
            return answer

    def return_tasks(self, own: OwnWorkers, *, timeout_s: float) -> Sequence[ReturnedTasks]:
        """Return the tasks of dead workers. Unlike a ``call``, this is no use of the broker."""
        with self._in_turn(timeout_s):
            return self.control.return_tasks(own, timeout_s=timeout_s)

    @contextmanager
    def _in_turn(self, timeout_s: float | None = None) -> Iterator[None]:
        if self._turn.linkcount():
            gevent.sleep(YIELD_S)  # so that a busy caller cannot starve the waiting ones
        if not self._turn.acquire(timeout=timeout_s):
            raise DeadlineExceeded(
                f"The broker {self.broker.masked_url} is too busy to answer in time; "
                "try again, or allow more time."
            )
        try:
            yield
        finally:
            self._turn.release()

    # --- the greenlet ---------------------------------------------------------------------------

    def _left_s(self) -> float:
        """Return the time until the next poll, in seconds."""
        due = min(self._next_full, self._next_check)
        if self._polled.urgent and self.view.up:
            due = min(due, self._next_urgent)
        return max(0.0, due - self.clock.monotonic())

    def _poll_if_due(self) -> None:
        now = self.clock.monotonic()
        polled = self._polled
        if now >= self._next_full:
            with_limits = polled.limits_wanted or self._full_polls % LIMITS_EVERY_POLLS == 0
            self._full_polls += 1
            self._next_full = now + self.interval_s * max(1.0, self.stretch())
            self._next_check = now + self.interval_s
            self._poll(polled.nodes, POLL_TIMEOUT_S, with_limits=with_limits)
        elif now >= self._next_check:
            self._next_check = now + self.interval_s
            self._poll(polled.doubted, POLL_TIMEOUT_S)
        elif polled.urgent and now >= self._next_urgent:
            self._poll(polled.urgent, URGENT_TIMEOUT_S)

    def _poll(self, nodes: tuple[str, ...], timeout_s: float, *, with_limits: bool = False) -> None:
        self._polls += 1
        try:
            with self._in_turn():
                self._check_refusals()
                asked_at = self.clock.monotonic()
                reports = self.control.poll(
                    nodes, with_limits=with_limits and bool(nodes), timeout_s=timeout_s
                )
        except BrokerUnavailable as exc:
            if nodes and exc.suggests(AWAIT_LOAD):  # nobody was asked, so nobody missed the poll
                self._poll((), timeout_s)
                return
            self._failures += 1
            self._failed_in_row += 1
            if self.view.up and self._failed_in_row < ATTEMPTS:
                self._next_full = 0.0
                return
            if exc.kind is FailureKind.SLOW:
                self._is_slow(exc)
            else:
                self._is_down(exc)
            retry_s = min(RETRY_S_MAX, max(1.0, self._failed_in_row - ATTEMPTS))
            self._next_full = self._next_check = self.clock.monotonic() + retry_s
        else:
            self._is_up()
            self._answered_at = asked_at
            self._failed_in_row = 0
            self._silent = self._silent.union(nodes).difference(reports)
            self.view = replace(
                self.view,
                is_full=asked_at < self._full_until,
                round_trip_s=latency_of(self.broker).round_trip_s,
            )
            # A worker that has moved to another broker meanwhile has not missed this poll.
            for node in set(nodes).intersection(self._polled.nodes):
                report = reports.get(node)
                late_s = 0.0 if report is None else report.late_s
                self._answers[node] = PollAnswer(asked_at - late_s, report)
        self._next_urgent = self.clock.monotonic() + URGENT_PERIOD_S
        self.on_status_update()

    def _check_refusals(self) -> None:
        """While workers stay silent, ask now and then whether the broker keeps them out."""
        now = self.clock.monotonic()
        self._silent.intersection_update(self._polled.nodes)
        if not self._silent:
            self._next_refusal_check = now + self.interval_s / 2
        elif now >= self._next_refusal_check:
            self._next_refusal_check = now + self.interval_s / 2
            if self.control.refuses_connections(timeout_s=POLL_TIMEOUT_S):
                self._full_until = now + FULL_FOR_S

    def _is_slow(self, exc: BrokerUnavailable) -> None:
        self.outages = begun(self.outages, self._answered_at)
        self.view = BrokerView(None, self.clock.monotonic(), exc.detail, fault=exc.reason)

    def _is_up(self) -> None:
        if self.view.up:
            return
        revived = bool(self.view.reason)  # it was down or slow
        self.outages = ended(self.outages, self.clock.monotonic())
        self.view = BrokerView(True, self.clock.monotonic(), revived=revived)
        if self._is_lost:
            self._is_lost = False
            self.journal.record("broker.revived", f"broker {self.broker.masked_url} answers again")
        self.on_status_update()

    def _is_down(self, exc: BrokerUnavailable) -> None:
        if self.view.up is False:
            return
        self.outages = begun(self.outages, self._answered_at)
        self.view = BrokerView(False, self.clock.monotonic(), exc.detail, fault=exc.reason)
        if not self._is_lost:
            self._is_lost = True
            self.journal.record("broker.lost", exc.detail)
        self.on_status_update()
