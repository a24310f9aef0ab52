"""How many slots the queues of a group need, by arrival rate and run time.

The figures come from the depth of the queues and from the workers' own counters. They need no task
events, which may be switched off and are shed under load.

* Arrivals are the tasks that workers began, plus the growth of the backlog. Tasks that other
  consumers take from the same queues therefore do not count.
* The run time is the busy time of all slots divided by the tasks that began (Little's law).
* The arrivals keep ``arrival rate * run time`` slots busy.
* A new task waits for ``backlog * run time / slots``.
* The backlog that grows during a restart is no sign of more load, as far as the missing slots could
  have served it.
"""

from __future__ import annotations

import math
from collections.abc import Mapping
from typing import Final

from msgspec import Struct, field

from cyme.values import replace
from cyme.watching.scaling.rules.inputs import GroupLoad, Phase, Worker

#: Rates are averaged over this long, in seconds.
WINDOW_S: Final = 60.0

#: The scaler aims at this part of the bound, because more capacity takes time to start.
AIM_PART: Final = 0.5

#: The scaler sizes a group so that its slots are busy for this part of the time. It keeps workers
#: down to the second part; the gap between the two prevents flapping.
BUSY_PART: Final = 0.8
KEPT_BUSY_PART: Final = 0.6

#: A worker that begins this many tasks a second is limited by its main process or its connection,
#: even if some of its tasks have a rate limit.
QUICK_RATE: Final = 20.0

#: Slots that are busy for less than this part of the time do not cause a backlog.
IDLE_PART: Final = 0.5

#: After a restart, the workers have this long to work off the backlog that it caused, in seconds.
CATCH_UP_S: Final = 120.0

#: The slot time that a restart has cost counts this often, because the run time is an estimate.
LOST_FACTOR: Final = 2.0


class _Interval(Struct, frozen=True):
    """The time between two observations."""

    ended_at: float
    span_s: float
    begun: int
    arrived: int
    busy_s: float  # of all slots together


class Demand(Struct, frozen=True, kw_only=True):
    """The latest observation of a group, and the intervals before it."""

    at: float | None = None
    depth: int = 0
    reserved: int = 0
    active: int = 0
    slots: int = 0  # of the workers that run
    running: int = 0
    counters: Mapping[str, int] = field(default_factory=dict)
    intervals: tuple[_Interval, ...] = ()
    #: Since when no task has begun although tasks run; these take at least that long.
    stalled_at: float | None = None
    #: The tasks a second that one worker managed when quick tasks last made a backlog.
    worker_rate: float | None = None
    #: The workers that have run, and those of them that restart now.
    started: frozenset[str] = frozenset()
    restarting: frozenset[str] = frozenset()
    #: The rest of the backlog that grew during restarts, the slot time that these have cost, and
    #: when the last one was seen.
    piled: int = 0
    lost_s: float = 0.0
    lost_at: float = -math.inf

    @property
    def waiting(self) -> int:
        return self.depth + self.reserved

    @property
    def is_idle(self) -> bool:
        has_just_begun_one = any(each.begun for each in self.intervals[-1:])
        return not (self.waiting or self.active or has_just_begun_one)

    @property
    def arrival_rate(self) -> float:
        """Tasks a second. A short history counts as a whole window, so a burst is no trend."""
        span_s = sum(each.span_s for each in self.intervals)
        return max(0, sum(each.arrived for each in self.intervals)) / max(span_s, WINDOW_S)

    @property
    def runtime_s(self) -> float | None:
        """How long a task occupies a slot; None if no task has run lately."""
        busy_s = sum(each.busy_s for each in self.intervals)
        begun = sum(each.begun for each in self.intervals)
        if self.at is not None and self.stalled_at is not None and not begun:
            return self.at - self.stalled_at
        return busy_s / begun if begun else None

    @property
    def has_idle_slots(self) -> bool:
        """Whether slots were idle in the last two intervals, so that more would not help."""
        last = self.intervals[-2:]
        busy_s = sum(each.busy_s for each in last)
        span_s = sum(each.span_s for each in last)
        busy_slots = max(self.active, busy_s / (span_s or 1.0))
        return busy_slots < IDLE_PART * self.slots

    @property
    def wait_s(self) -> float | None:
        """How long a task that is sent now will wait; None if that is not known."""
        if not self.waiting:
            return 0.0
        if self.has_idle_slots:
            begun = sum(each.begun for each in self.intervals)
            span_s = sum(each.span_s for each in self.intervals)
            return self.waiting * span_s / begun if begun else None
        runtime_s = self.runtime_s
        if runtime_s is None or not self.slots:
            return None
        return self.waiting * runtime_s / self.slots

    def is_behind(self, wait_under_s: float) -> bool:
        """Return whether the backlog calls for more slots."""
        # The backlog of a restart is excused, as far as the missing slots could have served it.
        excused_s = min(self.piled * (self.runtime_s or 0.0), LOST_FACTOR * self.lost_s)
        wait_s = (self.wait_s or 0.0) - excused_s / max(1, self.slots)
        return not self.has_idle_slots and wait_s > AIM_PART * wait_under_s

    def slots_needed(self, wait_under_s: float, backlog: int) -> float:
        """Return the slots that keep up with the arrivals, and serve a backlog in time."""
        runtime_s = self.runtime_s or 0.0
        aim_s = AIM_PART * wait_under_s
        by_time = runtime_s * max(self.arrival_rate / BUSY_PART, backlog / aim_s)
        # However long tasks run, each needs only one slot.
        arriving_soon = self.arrival_rate * min(aim_s, WINDOW_S / 4)
        return min(by_time, self.active + backlog + arriving_soon)

    def slots_kept(self, wait_under_s: float) -> float:
        """Return the slots that serve the arrivals with room to spare."""
        runtime_s = self.runtime_s or 0.0
        busy = min(self.arrival_rate * runtime_s, self.active + self.arrival_rate * WINDOW_S)
        # A long task must find a free slot at once, which takes square-root staffing.
        spare = 2 * math.sqrt(busy) if runtime_s > AIM_PART * wait_under_s else 0.0
        return max(busy / KEPT_BUSY_PART, busy + spare)

    def workers_kept(self) -> float:
        """Return the same in workers, for tasks so quick that they occupy hardly any slot."""
        return self.arrival_rate / (self.worker_rate * KEPT_BUSY_PART) if self.worker_rate else 0.0


def observed(before: Demand, group: GroupLoad, now: float) -> Demand:
    """Return the demand after another observation of a group."""
    return _with_restarts(before, _with_load(before, group, now), group, now)


def _with_restarts(before: Demand, after: Demand, group: GroupLoad, now: float) -> Demand:
    workers = group.counted
    started = {
        each.name for each in workers if each.phase is Phase.RUNNING or each.name in before.started
    }
    restarting = frozenset(each.name for each in workers if _restarts(each, before))
    # A quick restart can fall between two observations. It resets the worker's counter.
    reset = {
        name for name, count in before.counters.items() if after.counters.get(name, count) < count
    }
    away = restarting | before.restarting | reset
    slots = sum(each.slots for each in workers if each.name in away)
    is_recent = before.piled and now - before.lost_at < CATCH_UP_S
    piled, lost_s = (before.piled, before.lost_s) if is_recent else (0, 0.0)
    if slots and before.at is not None:
        piled += max(0, after.waiting - before.waiting)
        lost_s += slots * (now - before.at)
    return replace(
        after,
        started=frozenset(started),
        restarting=restarting,
        piled=min(piled, after.waiting),
        lost_s=lost_s,
        lost_at=now if slots else before.lost_at,
    )


def _restarts(worker: Worker, before: Demand) -> bool:
    if worker.is_released:
        return worker.phase is not Phase.RUNNING
    return worker.phase is Phase.STARTING and worker.name in before.started


def _with_load(before: Demand, group: GroupLoad, now: float) -> Demand:
    running = [each for each in group.counted if each.phase is Phase.RUNNING]
    counters = {each.name: each.load.begun for each in group.workers if each.load is not None}
    names = {each.name for each in group.workers}
    # A starting worker has begun nothing, and a silent one keeps its count.
    of_starting = {each.name: 0 for each in group.workers if each.phase is Phase.STARTING}
    earlier = {name: count for name, count in before.counters.items() if name in names}
    after = replace(
        before,
        at=now,
        depth=group.depth,
        reserved=sum(each.reserved for each in running),
        active=sum(each.active for each in running),
        slots=sum(each.slots for each in running),
        running=len(running),
        counters=of_starting | earlier | counters,
    )
    if before.at is None or now <= before.at:
        return replace(after, stalled_at=now if after.active else None)
    begun = sum(_begun(before.counters.get(name), count) for name, count in counters.items())
    span_s = now - before.at
    busy_s = span_s * (before.active + after.active) / 2
    had_backlog = before.depth and after.depth
    if begun and had_backlog and after.active < after.slots:
        # The workers take messages as fast as they can, and still have idle slots.
        rate = max(begun, before.depth - after.depth) / span_s / max(1, after.running)
        if rate >= QUICK_RATE:
            after = replace(after, worker_rate=rate)
        is_throttled = any(each.load and each.load.is_throttled for each in running)
        if rate >= QUICK_RATE or not is_throttled:
            # Messages that others took meanwhile did not cost these slots any time.
            busy_s = begun * (before.slots + after.slots) / 2 / (rate * max(1, after.running))
    arrived = begun + after.waiting - before.waiting
    interval = _Interval(now, span_s, begun, arrived, busy_s)
    kept = (each for each in before.intervals if now - each.ended_at < WINDOW_S)
    stalled_at = now if begun or before.stalled_at is None else before.stalled_at
    return replace(
        after, intervals=(*kept, interval), stalled_at=stalled_at if after.active else None
    )


def _begun(before: int | None, count: int) -> int:
    """Return the growth of a worker's counter, which restarts with the worker."""
    if before is None:
        return 0
    return count - before if count >= before else count
