"""Sends the runs that are due, from when a lease is taken until it is released or lost."""

from __future__ import annotations

import dataclasses
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from itertools import groupby
from operator import attrgetter
from typing import Final

import gevent
from msgspec import Struct, field

from cyme.base.clock import Clock
from cyme.base.text.words import duration
from cyme.brokers.schedules.interfaces import Lease, Outgoing
from cyme.models.moments import CHECKPOINTS_MAX, Checkpoint, Moments, schedule_key
from cyme.models.prepared_tasks import PreparedTask, prepared_task_of
from cyme.models.records import AppName, Broker, Schedule
from cyme.values import replace
from cyme.watching.schedules.application_sender import ApplicationSender, HandedRun
from cyme.watching.schedules.rules.replicas import continued, fingerprint
from cyme.watching.schedules.rules.timetable import LATE_S_MAX, Key, Run, Timetable, key_of
from cyme.watching.schedules.unsent import ScheduleTrouble, UnsentRuns

#: Seconds after which the moments are advanced even if no run was due.
MOVE_S: Final = 60.0

#: Number of runs that are sent in one batch. Other greenlets run between batches.
SENT_MAX: Final = 200
YIELD_S: Final = 0.001

#: Yield to other greenlets after loading this many schedules or preparing this many runs.
BATCH: Final = 100

#: Maximum number of transactions for runs that are due together. It applies if the broker does not
#: report which run of a transaction a queue rejected.
TRANSACTIONS_MAX: Final = 16


@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class ScheduledApp:
    """An app that has schedules. Moments are seconds since 1970 UTC."""

    key: str  # the key of its moment
    broker: Broker
    updated_at: float = dataclasses.field(
        default=0.0, compare=False
    )  # its broker may have changed then
    moved_at: float = 0.0  # its broker is known to have changed at this time


class SenderParts(Struct, frozen=True, kw_only=True):
    """The parts that all senders of a branch share.

    Attributes:
        overlapping: Returns the ids of the runs whose previous run is known to be unfinished.
        on_sent: Called with the runs that were sent.
        align: Stores the rhythm that schedules have taken from their replicas.
        applications: Takes the committed runs that only their applications can send.
        sent_until: The moments that this branch has stored last, on any broker, by key.
    """

    schedules_of: Callable[[AppName], Iterable[Schedule]]
    overlapping: Callable[[Sequence[Run]], Collection[str]]
    on_sent: Callable[[Broker, Sequence[Run]], None]
    align: Callable[[Sequence[Schedule]], None]
    clock: Clock
    unsent: UnsentRuns
    applications: ApplicationSender
    sent_until: dict[str, float] = field(default_factory=dict)


class _Ready(Struct, frozen=True):
    """A run and its message."""

    run: Run
    task: PreparedTask


class RunSender:
    """Sends runs while the branch holds a lease.

    Args:
        moments: The moments that came with the lease.
        was_holder: Whether this branch had the lease last, so that its memory is up to date.
    """

    def __init__(
        self, lease: Lease, moments: Moments, parts: SenderParts, *, was_holder: bool
    ) -> None:
        self._lease = lease
        self._moments = moments
        self._parts = parts
        self._was_holder = was_holder
        self._timetable = Timetable(0.0)
        self._apps: Mapping[AppName, ScheduledApp] = {}
        self._starts: dict[AppName, float] = {}
        self._moved_at = parts.clock.wall()
        self._checkpointed: dict[Key, tuple[str, Schedule]] = {}  # with their fingerprints
        self._aligned: list[Schedule] = []  # these differ from their records

    @property
    def next_at(self) -> float | None:
        """When the next run is due; None if there is none."""
        return self._timetable.next_at

    def paused(self) -> list[ScheduleTrouble]:
        """Return the apps whose runs pause, because a clock that was ahead has sent them early."""
        now = self._parts.clock.wall()
        until = {name: self._moments.of(app.key) for name, app in self._apps.items()}
        ahead = {name for name, moment in until.items() if moment > now + LATE_S_MAX}
        return [
            ScheduleTrouble(
                app=name,
                schedule="",
                reason=(
                    f"a clock that was ahead has marked the runs of the next "
                    f"{duration(until[name] - now)} as sent; they resume after that"
                ),
                since=now,
                until=until[name],
            )
            for name in sorted(ahead and ahead & self._timetable.withheld(now))
        ]

    def serve(self, apps: Mapping[AppName, ScheduledApp]) -> bool:
        """Send the runs of these apps from now on; return whether the lease is still held."""
        self._parts.applications.recover(self._moments)
        before = self._apps
        self._apps = apps
        for name in before.keys() - apps.keys():
            del self._starts[name]
            for schedule in self._parts.schedules_of(name):
                self.put(schedule)
        added = {name: app for name, app in apps.items() if before.get(name) != app}
        self._starts |= {name: self._start_of(app) for name, app in added.items()}
        schedules = (each for name in added for each in self._parts.schedules_of(name))
        for number, schedule in enumerate(schedules, 1):
            self.put(schedule)
            if number % BATCH == 0:
                gevent.sleep(YIELD_S)
        starts = {app.key: self._starts[name] for name, app in added.items()}
        is_stored = all(self._moments.of(key) >= start for key, start in starts.items())
        return is_stored or self._commit((), starts, {})

    def put(self, schedule: Schedule) -> None:
        """Add or update a schedule."""
        app = self._apps.get(schedule.app)
        self._checkpointed.pop(key_of(schedule), None)
        if app is None or schedule.deleted or not schedule.is_enabled:
            self._timetable.put(replace(schedule, is_enabled=False))
            return
        key = schedule_key(app.key, schedule.name)
        ahead = max(self._moments.of(key), self._parts.sent_until.get(key, 0.0))
        sent_until = max(self._starts[schedule.app], ahead)
        mark = fingerprint(schedule)
        checkpoint = self._moments.checkpoint(mark, self._parts.clock.wall())
        aligned, sent_until = continued(schedule, app.key, sent_until, checkpoint)
        if why := self._timetable.put(aligned, sent_until):
            self._parts.unsent.unusable(schedule, why)
            return
        if aligned != schedule:
            self._aligned.append(aligned)
        if checkpoint or len(self._checkpointed) < CHECKPOINTS_MAX:
            self._checkpointed[key_of(schedule)] = mark, aligned
            # The next step stores a checkpoint that is missing or old.
            self._moved_at = min(self._moved_at, checkpoint.until if checkpoint else 0.0)

    def send_due(self) -> bool:
        """Send the runs that are due; return whether the lease is still held."""
        if self._aligned:
            self._parts.align(self._aligned)
            self._aligned = []
        now = self._parts.clock.wall()
        runs = [run for run in self._timetable.due(now) if run.schedule.app in self._apps]
        if not runs and now < self._moved_at + MOVE_S:
            return self._lease.renew()
        self._moved_at = now
        *first, last = _parts(runs)
        for part in first:
            if not self._send(part, part[-1].due):
                return False
            gevent.sleep(YIELD_S)
        return self._send(last, now)

    def _start_of(self, app: ScheduledApp) -> float:
        """Return the moment until which the runs of an app have been sent."""
        remembered = self._parts.sent_until.get(app.key, 0.0)
        sent_until = self._moments.of(app.key) or (remembered if self._was_holder else 0.0)
        if not sent_until:
            sent_until = max(self._parts.clock.wall() - LATE_S_MAX, app.updated_at)
        return max(sent_until, remembered, app.moved_at)

    def _send(self, runs: Sequence[Run], until: float) -> bool:
        """Send runs, and move the moments of all apps to ``until``."""
        ready: list[_Ready] = []
        handed: list[HandedRun] = []
        for number, run in enumerate(self._without_overlaps(runs), 1):
            if run.needs_application:
                app = self._apps[run.schedule.app]
                handed.append(HandedRun(run, app.broker, app.key))
            elif (task := self._message(run)) is not None:
                ready.append(_Ready(run, task))
            if number % BATCH == 0 and not self._lease.renew():  # renewing also yields
                return False
        *first, last = [ready] if self._lease.names_rejected_runs else _transactions(ready)
        for some in first:
            ahead = {self._schedule_key(each.run.schedule): each.run.due for each in some}
            reached = {key_of(each.run.schedule): each.run.due for each in some}
            if not self._commit(some, ahead, reached):
                return False
        self._parts.applications.expect(handed, until)
        moved = {app.key: until for app in self._apps.values()}
        return self._commit(last, moved, dict.fromkeys(self._checkpointed, until), handed)

    def _checkpoints(self, reached: Mapping[Key, float]) -> dict[str, Checkpoint]:
        return {
            mark: Checkpoint(reached[key], self._apps[it.app].key, it.created_at, it.since)
            for key, (mark, it) in self._checkpointed.items()
            if key in reached and it.app in self._apps
        }

    def _commit(
        self,
        ready: Sequence[_Ready],
        moved: Mapping[str, float],
        reached: Mapping[Key, float],
        handed: Sequence[HandedRun] = (),
    ) -> bool:
        """Commit runs, moments and checkpoints; return whether the lease is still held."""
        moments = self._moments.advanced(moved).with_checkpoints(self._checkpoints(reached))
        outgoing = [Outgoing(each.task, self._broker_of(each.run).options) for each in ready]
        refused = self._lease.send(outgoing, moments)
        if refused is None:
            return False
        self._parts.applications.hand_over(handed)
        self._moments = moments
        self._parts.sent_until.update({key: moments.of(key) for key in moved})
        sent: defaultdict[Broker, list[Run]] = defaultdict(list)
        for run, task in ((each.run, each.task) for each in ready):
            if task.id in refused:
                self._parts.unsent.refused(run, refused[task.id])
            else:
                self._parts.unsent.forget(run.schedule)
                sent[self._broker_of(run)].append(run)
        for broker, runs in sent.items():
            for begin in range(0, len(runs), BATCH):
                self._parts.on_sent(broker, runs[begin : begin + BATCH])
                if len(runs) > BATCH and not self._lease.renew():
                    return False
        return True

    def _broker_of(self, run: Run) -> Broker:
        return self._apps[run.schedule.app].broker

    def _schedule_key(self, schedule: Schedule) -> str:
        return schedule_key(self._apps[schedule.app].key, schedule.name)

    def _message(self, run: Run) -> PreparedTask | None:
        schedule = run.schedule
        why = "its application could not be asked how to send it"
        if schedule.message is not None:
            try:
                return prepared_task_of(schedule.message).as_run(
                    run.id,
                    schedule=f"{schedule.app}/{schedule.name}",
                    due=run.due,
                    expires_s=schedule.expires_s,
                    now=self._parts.clock.wall(),
                )
            except (TypeError, ValueError) as exc:  # a later version may use another format
                why = f"its message cannot be read: {exc}"
        self._parts.unsent.refused(run, why)
        return None

    def _without_overlaps(self, runs: Sequence[Run]) -> Sequence[Run]:
        """Leave out the runs that must not begin before their previous run has ended."""
        asked = [run for run in runs if run.schedule.overlap == "skip"]
        overlapping = self._parts.overlapping(asked) if asked else ()
        for run in asked:
            if run.id in overlapping:
                self._parts.unsent.skipped(run, "the previous run has not ended")
        return [run for run in runs if run.id not in overlapping] if overlapping else runs


def _parts(runs: Sequence[Run]) -> Iterable[list[Run]]:
    """Split runs into batches. Runs that are due at the same moment stay together."""
    part: list[Run] = []
    for _, together in groupby(runs, attrgetter("due")):
        if len(part) >= SENT_MAX:
            yield part
            part = []
        part += together
    yield part


def _transactions(ready: Sequence[_Ready]) -> list[list[_Ready]]:
    """Split runs so that a rejection can be traced: by run if they are few, else by destination."""
    if len(ready) <= TRANSACTIONS_MAX:
        return [[each] for each in ready] or [[]]
    numbers: dict[tuple[str, str], int] = {}
    groups: defaultdict[int, list[_Ready]] = defaultdict(list)
    for each in ready:
        number = numbers.setdefault((each.task.exchange, each.task.routing_key), len(numbers))
        groups[number % TRANSACTIONS_MAX].append(each)
    return list(groups.values())
