"""Follows the events and the own counts of one process of a worker."""

from __future__ import annotations

from enum import Enum, auto
from math import inf
from typing import Final

from msgspec import Struct, field

from cyme.models.inspection import OutboxReport, OwnCount
from cyme.models.task_events import WorkerEvent
from cyme.watching.history.missing_periods import IN_FLIGHT_S
from cyme.watching.ledger.reconciliation.balance import CONFIRM_S, DOUBT_S, Balance, Report, Result
from cyme.watching.ledger.reconciliation.losses import Gap, Losses
from cyme.watching.ledger.reconciliation.outboxes import Copies, Delay, delay_after

#: An answer is processed within this many seconds, so no older event can have overtaken it.
_ANSWER_S: Final = 10.0

_NO_OUTBOX: Final = OutboxReport()


class Sends(Enum):
    """What is known about the task events of a worker, apart from those that have arrived."""

    FROM_START = auto()
    FROM_NOW = auto()  # the branch has just switched them on
    NEVER = auto()  # it refuses to switch them on, or the branch may not
    UNKNOWN = auto()


class Shortfall(Struct, frozen=True, kw_only=True):
    """What the branch lacks of one worker. Moments are seconds since 1970 UTC.

    Attributes:
        since: The beginning of its open gap; None if it has none.
        lost: How many tasks it has started in that gap without an event.
        is_silent: Whether no event at all has arrived since the last loss.
        only_beats: Whether only heartbeats have arrived in the gap.
        is_delayed: Whether events have been waiting in its outbox for a while.
        doubted: How many starts or events are overdue, and not yet known to be lost or delayed.
        are_off: Whether it has run tasks, and the branch cannot switch their events on.
        cannot_copy: Whether the broker keeps taking no copies of its failed tasks.
        copies_dropped_at: When it was last seen to have given up such a copy.
    """

    since: float | None = None
    lost: int = 0
    is_silent: bool = False
    only_beats: bool = False
    is_delayed: bool = False
    doubted: int = 0
    are_off: bool = False
    cannot_copy: bool = False
    copies_dropped_at: float = -inf
    outbox: OutboxReport = _NO_OUTBOX


class Arrivals(Struct):
    """The events that have arrived.

    Attributes:
        starts: How many starts. It is never reset, because too many do no harm.
        clock: The logical clock of the last start, which arrived at ``start_at``.
        heard_at: When any event last arrived.
        online_at: When it last came online without having run a task.
        beat: The count of the last heartbeat, and ``starts`` then.
        first_beat: The count of the first heartbeat of its process, and when that arrived.
    """

    starts: int = 0
    clock: int = 0
    start_at: float = -inf
    heard_at: float = -inf
    online_at: float = -inf
    beat: tuple[int, int] = (0, 0)
    first_beat: tuple[int, float] | None = None


class Answer(Struct, frozen=True):
    count: OwnCount
    at: float

    @property
    def outbox(self) -> OutboxReport:
        return self.count.outbox or _NO_OUTBOX


class CountedWorker(Struct):
    """One node name and pid.

    Attributes:
        sends_events: Whether a start of its process has arrived; False if it cannot send any.
        balance: None while it is not compared.
        reported_at: When it was last compared.
    """

    losses: Losses
    arrivals: Arrivals = field(default_factory=Arrivals)
    sends_events: bool | None = None
    answer: Answer | None = None
    balance: Balance | None = None
    reported_at: float = -inf
    delay: Delay | None = None
    copies: Copies = Copies()

    @property
    def pending(self) -> Report | None:
        return None if self.balance is None else self.balance.pending

    @property
    def seen_at(self) -> float:
        return max(self.arrivals.heard_at, self.answer.at if self.answer else -inf)

    # --- events ---------------------------------------------------------------------------------

    def take_start(self, clock: int, now: float) -> None:
        arrivals = self.arrivals
        arrivals.starts += 1
        arrivals.clock = clock
        arrivals.start_at = now
        self.sends_events = True
        if self.balance is not None and self.balance.pending is not None:
            self.balance.pending.take_start(clock, now)

    def take_heartbeat(self, event: WorkerEvent, count: int, now: float) -> None:
        starts = self.arrivals.starts
        earlier_count, earlier_starts = self.arrivals.beat
        if event.is_start and not count:
            self.arrivals.online_at = now
        if count < earlier_count or (event.is_start and not count):
            self._restart()
        self.arrivals.beat = count, starts
        self.arrivals.first_beat = self.arrivals.first_beat or (count, now)
        if self.balance and self.answer and not self.answer.count.has_silent_tasks:
            # Celery reads the count before the clock, so another thread may slip in between.
            report = Report(
                at=now,
                clock=event.clock or inf,
                deficit=count - starts,
                overtaken=0 if starts == earlier_starts else inf,
                unordered=(event.active or 0) + 1,
            )
            self._take_report(self.balance, report)

    # --- answers --------------------------------------------------------------------------------

    def take_answer(self, count: OwnCount, sends: Sends, listened_s: float, now: float) -> None:
        if (earlier := self.answer) is not None and _goes_back(count, earlier.count):
            if _is_overtaken(count, earlier, now):
                return
            self._restart()
        earlier = self.answer
        answer = self.answer = Answer(count, now)
        if sends is Sends.NEVER and self.sends_events is None:
            self.sends_events = False
        if self.sends_events is False:
            self._note_mute_runs(answer, earlier, listened_s)
        else:
            self._compare(answer, earlier, sends, listened_s)

    def _note_mute_runs(self, answer: Answer, earlier: Answer | None, listened_s: float) -> None:
        if answer.count.count > (earlier.count.count if earlier else 0):
            began_at = answer.at - min(answer.count.uptime_s, listened_s)
            self.losses.note_off(earlier.at if earlier else began_at, answer.at)

    def _compare(
        self, answer: Answer, earlier: Answer | None, sends: Sends, listened_s: float
    ) -> None:
        now = answer.at
        outbox = answer.outbox
        before = earlier.outbox if earlier else _NO_OUTBOX
        self.copies = self.copies.after(outbox, before, now)
        report = self._report_of(answer)
        uptime_s = answer.count.uptime_s
        is_new = min(uptime_s + IN_FLIGHT_S, now - self.arrivals.online_at) < listened_s
        if self.balance is None:
            has_events = self.sends_events or outbox.waiting_events or outbox.dropped_events
            if sends is Sends.UNKNOWN and not has_events:
                return
            began_at = now - min(uptime_s, listened_s)
            excused = 0 if is_new else self._earlier_starts(sends, began_at)
            self.balance = Balance(began_at if excused < inf else now, excused)
            self.balance.is_early = sends is not Sends.FROM_START
        balance = self.balance
        since = min(balance.balanced_at, earlier.at if earlier else inf)
        if (earlier or is_new) and outbox.dropped_events > before.dropped_events:
            checked_at = earlier.at if earlier else since
            self.losses.add(Gap(since, checked_at, now, 0), self.arrivals.heard_at)
        self._take_report(balance, report)
        self.delay = delay_after(self.delay, outbox, since, now, is_behind=balance.is_behind)

    def _earlier_starts(self, sends: Sends, since: float) -> float:
        """Return at most how many tasks an older worker had started before the branch listened.

        Its events may have been off for some seconds more, because it began while no watch ran.
        """
        count, beat_at = self.arrivals.first_beat or (0, -inf)
        return count if sends is Sends.FROM_NOW and beat_at >= since else inf

    def _report_of(self, answer: Answer) -> Report:
        count = answer.count
        is_recent = answer.at - self.arrivals.start_at < _ANSWER_S
        return Report(
            at=answer.at,
            clock=count.clock,
            deficit=count.count - self.arrivals.starts,
            overtaken=max(0, self.arrivals.clock - count.clock) if is_recent else 0,
            unordered=count.unordered,
            waiting=answer.outbox.waiting_events,
        )

    # --- results --------------------------------------------------------------------------------

    def _take_report(self, balance: Balance, report: Report) -> None:
        self.reported_at = report.at
        for result in balance.take(report):
            self._take_result(result, report.at)
        self.losses.extend_silence(self.arrivals.heard_at, report.at)

    def _take_result(self, result: Result, now: float) -> None:
        heard_at = self.arrivals.heard_at
        if result.is_balanced and self.delay is not None and heard_at > self.delay.span.until:
            self.delay = None
        if result.lost <= 0:
            return
        if self._were_events_off(result.report):
            self.losses.note_off(result.since, result.report.at)
        else:
            self.losses.add(Gap(result.since, result.report.at, now, result.lost), heard_at)

    def _were_events_off(self, report: Report) -> bool:
        return report.is_early and self.arrivals.heard_at > -inf

    def _restart(self) -> None:
        """Begin again, because another process has the same name and pid, as in containers."""
        self.give_up()
        self.note_unanswered_runs()
        self.balance = None
        self.sends_events = None
        self.answer = None
        self.losses.gap = None

    def give_up(self, ended_at: float | None = None) -> None:
        """Record the overdue events as lost. The delayed ones were so until ``ended_at``."""
        if self.delay is not None:
            self.losses.note_lost(self.delay.span.since, ended_at or self.delay.span.until)
            self.delay = None
        if self.balance is not None and (pending := self.balance.pending) is not None:
            if pending.overdue:
                self.losses.note_lost(self.balance.balanced_at - IN_FLIGHT_S, pending.at)
            self.balance.pending = None

    def note_unanswered_runs(self, last_count: int = 0) -> None:
        """Record the tasks of a process that has ended before its events were switched on."""
        arrivals = self.arrivals
        if arrivals.first_beat and self.answer is None and self.sends_events is None:
            count, since = arrivals.first_beat
            if max(arrivals.beat[0], last_count) > count:
                self.losses.note_off(since, arrivals.heard_at)
        arrivals.first_beat = None

    def note_early_runs(self) -> None:
        """Record the tasks from before its events were on, when no report can confirm them."""
        if self.balance and (report := self.pending) and report.overdue and report.is_early:
            self.losses.note_off(self.balance.balanced_at, report.at)

    def overdue(self, for_s: float, now: float) -> int:
        """Return how many starts have been overdue for some seconds."""
        report = self.pending
        if report is None or now - report.changed_at < for_s or self._were_events_off(report):
            return 0
        return report.overdue

    def shortfall(self, answer: Answer, now: float) -> Shortfall:
        heard_at = self.arrivals.heard_at
        start_at = self.arrivals.start_at
        gap = self.losses.open_gap(heard_at, now)
        delay = self.delay
        is_delayed = delay is not None and delay.proven_at <= answer.at
        beginnings = [each.since for each in (gap, delay.span if delay else None) if each]
        return Shortfall(
            since=min(beginnings) if gap or is_delayed else None,
            lost=gap.lost if gap else 0,
            is_silent=gap is not None and heard_at < gap.checked_at,
            only_beats=gap is not None and start_at < gap.since + IN_FLIGHT_S < heard_at,
            is_delayed=is_delayed,
            doubted=self.overdue(DOUBT_S, now) or (answer.outbox.waiting_events if delay else 0),
            are_off=self.sends_events is False and answer.count.count > 0,
            cannot_copy=self.copies.proven_at <= answer.at,
            copies_dropped_at=self.copies.dropped_at,
            outbox=answer.outbox,
        )


def _goes_back(count: OwnCount, earlier: OwnCount) -> bool:
    return count.count < earlier.count or count.uptime_s < earlier.uptime_s


def _is_overtaken(count: OwnCount, earlier: Answer, now: float) -> bool:
    """Return whether a survey and a diagnosis have handed in their answers out of order.

    A process that is older than the last answer is no new one.
    """
    age_s = now - earlier.at
    return age_s < _ANSWER_S and count.uptime_s > age_s + CONFIRM_S
