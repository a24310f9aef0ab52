"""Polls the queues of one broker in a separate greenlet.

A broker that hangs delays only the callers that ask for its queues.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Final

from gevent.event import Event as Signalled
from msgspec import Struct, field

from cyme.base.clock import Clock
from cyme.base.greenlets.cooperation import give_way
from cyme.base.greenlets.periodic_task import PeriodicTask
from cyme.base.runtime.timers import timer_s
from cyme.brokers.interfaces import QueueProbe, QueueStatus
from cyme.controller.leaders.queue_plan import BrokerQueues, Consumption
from cyme.errors import CymeError, DeadlineExceeded
from cyme.models.figures.vitals import QueueVitals
from cyme.models.records import Broker
from cyme.values import replace
from cyme.watching.queues.queue_history import QueueHistory

#: Seconds between two polls: while a client is interested, while workers are busy, and otherwise.
WANTED_PERIOD_S: Final = timer_s(5.0)
BUSY_PERIOD_S: Final = timer_s(10.0)
IDLE_PERIOD_S: Final = timer_s(30.0)

#: A request triggers a new poll unless the last one is younger than this many seconds.
FRESH_S: Final = 1.0

#: A client counts as interested for this many seconds after its request, unless all queues are
#: empty. RabbitMQ needs a command for each queue, and the periodic diagnosis is such a client.
INTERESTED_FOR_S: Final = 15.0

#: The timeout of a poll, in seconds.
QUEUE_POLL_TIMEOUT_S: Final = 4.0

#: Maximum number of polled queues per broker. Further queues are reported as not watched.
QUEUES_MAX: Final = 1_000

_TOO_MANY = (
    f"Cyme already watches {QUEUES_MAX} other queues of this broker; ask for this queue by name"
)
_NOT_YET = "it has not been checked yet"

_NOBODY = Consumption()


class _PolledQueue(Struct):
    """The last poll of a queue: its figures, its time, and the state of the consumers."""

    row: QueueVitals
    at: float = 0.0
    consumption: Consumption = _NOBODY
    history: QueueHistory = field(default_factory=QueueHistory)
    at_most: QueueHistory = field(default_factory=QueueHistory)  # as ``Consumption.at_most``


class BrokerQueuePoller(PeriodicTask):
    """The queues of one broker."""

    def __init__(
        self,
        broker: Broker,
        probe: QueueProbe,
        *,
        clock: Clock,
        consumption: Callable[[BrokerQueues], Mapping[str, Consumption]],
        reserved: Callable[[BrokerQueues], Mapping[str, int]],
    ) -> None:
        self.broker = broker
        self._masked_url = broker.masked_url
        self.probe = probe
        self.clock = clock
        self.consumption = consumption
        self.reserved = reserved
        super().__init__(
            self._poll_if_due,
            period_s=lambda: max(0.1, self._due_s()),
            what=f"looking at the queues of {self._masked_url}",
            is_due=True,
        )
        self._is_busy = False
        self._is_asked = False
        #: Set unless a request waits for its poll.
        self.looked = Signalled()
        self.looked.set()
        self.queues = BrokerQueues(queues={}, consumers={})
        self._known: dict[str, _PolledQueue] = {}
        self._wanted_at = -INTERESTED_FOR_S
        self._observed_at = -IDLE_PERIOD_S

    # --- lifecycle ------------------------------------------------------------------------------

    def stop(self, timeout_s: float) -> None:
        super().stop(timeout_s)
        self.probe.close()

    def plan(self, queues: BrokerQueues, *, is_busy: bool = False) -> None:
        """Set the queues, and whether workers are busy. New queues are polled soon."""
        if queues.queues.keys() - self.queues.queues.keys() or is_busy > self._is_busy:
            self.wake()
        self._is_busy = is_busy
        self.queues = queues
        for gone in self._known.keys() - queues.queues.keys():
            del self._known[gone]

    # --- results --------------------------------------------------------------------------------

    def want(self) -> None:
        """Poll now unless the last poll is fresh, and poll more often for a while."""
        now = self._wanted_at = self.clock.monotonic()
        has_new = any(name not in self._known for name in self._polled_names())
        if has_new or now - self._observed_at >= FRESH_S:
            self._is_asked = True
            self.looked.clear()
        self.wake()

    def rows(self) -> Iterable[QueueVitals]:
        """Return the results of the last poll, with a row for each app that knows a queue."""
        now = self.clock.monotonic()
        for number, (name, apps) in enumerate(self.queues.queues.items()):
            why = _NOT_YET if number < QUEUES_MAX else _TOO_MANY
            polled = self._known.get(name) or _PolledQueue(self._unseen(name, why))
            row = polled.row
            if row.depth and row.oldest_s is not None:  # add the time since the poll
                row = replace(row, oldest_s=row.oldest_s + now - polled.at)
            age_s = now - polled.at if name in self._known else None
            for app in apps:
                yield replace(row, app=app, age_s=age_s)

    def filled(self, names: Sequence[str], *, timeout_s: float) -> frozenset[str]:
        """Return the queues that have messages, except those that the last poll found empty."""
        empty = {name for name, each in self._known.items() if each.row.depth == 0}
        statuses = self.probe.poll([it for it in names if it not in empty], timeout_s=timeout_s)
        return frozenset(name for name, each in statuses.items() if each.depth)

    def depths(self, queue: str) -> Sequence[tuple[float, int]]:
        polled = self._known.get(queue)
        return () if polled is None else polled.history.depths(self.clock.monotonic())

    def _unseen(self, name: str, why: str) -> QueueVitals:
        url = self._masked_url
        is_per_app = self.broker.kind.is_per_app
        return QueueVitals(app="", name=name, broker=url, error=why, is_relayed=is_per_app)

    def ask(
        self, app: str, queues: Sequence[str], *, with_reserved: bool = True, timeout_s: float
    ) -> list[QueueVitals]:
        statuses = self._statuses(list(queues), timeout_s)
        if not all(queue in statuses for queue in queues):
            raise DeadlineExceeded(f"The broker did not answer within {timeout_s:g} s.")
        self._note(statuses, self.reserved(self.queues) if with_reserved else None)
        return [replace(self._known[queue].row, app=app, age_s=0.0) for queue in queues]

    def purge(self, queue: str, *, count_max: int, timeout_s: float) -> int:
        count = self.probe.purge(queue, count_max=count_max, timeout_s=timeout_s)
        self._observed_at = -IDLE_PERIOD_S
        self.wake()
        return count

    # --- polls ----------------------------------------------------------------------------------

    def _poll_if_due(self) -> None:
        """Poll all queues if a poll is due, and otherwise only the new ones."""
        is_asked = self._is_asked
        self._is_asked = False
        try:
            if is_asked or self._due_s() <= 0:
                self.poll()
            else:
                self._look_at([name for name in self._polled_names() if name not in self._known])
        finally:
            if not self._is_asked:
                self.looked.set()

    def _due_s(self) -> float:
        now = self.clock.monotonic()
        period_s = BUSY_PERIOD_S if self._is_busy else IDLE_PERIOD_S
        are_empty = all(each.row.depth == 0 for each in self._known.values())
        if now - self._wanted_at < INTERESTED_FOR_S and not are_empty:
            period_s = WANTED_PERIOD_S
        return self._observed_at + period_s - now

    def poll(self) -> None:
        """Poll all queues. A queue that cannot be read gets an error."""
        self._observed_at = self.clock.monotonic()
        self._look_at(self._polled_names())

    def _polled_names(self) -> list[str]:
        return list(self.queues.queues)[:QUEUES_MAX]

    def _look_at(self, names: list[str]) -> None:
        if not names:
            return
        error = f"the broker did not answer within {QUEUE_POLL_TIMEOUT_S:g} s"
        statuses: Mapping[str, QueueStatus] = {}
        try:
            statuses = self._statuses(names, QUEUE_POLL_TIMEOUT_S)
        except CymeError as exc:
            error = exc.detail
        give_way()
        reserved = self.reserved(self.queues) if statuses else None
        give_way()
        every = {name: statuses.get(name) or QueueStatus(error=error) for name in names}
        self._note(every, reserved)

    def _statuses(self, names: list[str], timeout_s: float) -> Mapping[str, QueueStatus]:
        """Ask the broker. It has no queue for a broadcast, whose tasks go straight to workers."""
        statuses = self.probe.poll(names, timeout_s=timeout_s)
        return {
            name: QueueStatus(depth=0)
            if status.error and name in self.queues.broadcasts
            else status
            for name, status in statuses.items()
        }

    def _note(
        self, statuses: Mapping[str, QueueStatus], reserved: Mapping[str, int] | None
    ) -> None:
        """Record a poll. Without ``reserved``, the counts of the previous poll stay."""
        consumption = self.consumption(self.queues)
        now = self.clock.monotonic()
        wall = self.clock.wall()
        for name, observed in statuses.items():
            row = replace(
                self._unseen(name, observed.error),
                is_missing=observed.is_missing,
                error_kind=observed.error_kind,
            )
            polled = self._known.setdefault(name, _PolledQueue(row))
            held = polled.row.reserved if reserved is None else reserved.get(name, 0)
            polled.at = now
            polled.row = row
            if observed.depth is None:
                continue
            counted = observed.consumers
            ours = consumption.get(name, _NOBODY)
            if counted not in {None, len(ours.nodes)}:
                # The broker's count differs, as with unmanaged consumers, so ``taken`` is unknown.
                ours = replace(ours, taken=None)
            taken = 0 if counted == 0 else ours.taken_since(polled.consumption)
            if ours.unassigned:
                most = ours.at_most().taken_since(polled.consumption.at_most())
                polled.at_most.note(now, observed.depth, most)
            polled.consumption = ours
            polled.history.note(now, observed.depth, taken)
            in_rate, out_rate = polled.history.rates()
            in_max, out_max = polled.at_most.rates() if ours.unassigned else (None, None)
            is_bounded = out_rate is None and out_max is not None
            sent_at = observed.oldest_at
            polled.row = replace(
                row,
                depth=observed.depth,
                depth_doubt=observed.depth_doubt,
                reserved=held,
                hidden=observed.hidden,
                is_growing=polled.history.is_growing(),
                consumers=len(ours.nodes) if counted is None else counted,
                oldest_s=polled.history.age_s(now) if sent_at is None else max(0.0, wall - sent_at),
                in_rate=in_rate,
                out_rate=out_rate,
                rates_max=(in_max or 0.0, out_max or 0.0) if is_bounded else None,
                error="",
            )
