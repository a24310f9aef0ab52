"""Compares the task events that have arrived with each worker's own count of started tasks.

Celery counts a task just before it sends ``task-started``. It reports that count in heartbeats and
in ``stats``, each time with the logical clock that also numbers its events. The *deficit* is the
count minus the starts that have arrived. It grows only if events are lost, or are still on their
way. So these laws keep a healthy worker free of blame:

* the deficit of the first report is excused, unless the worker began while this branch listened.
  All deficits are excused again after a gap that the branch itself has noticed;
* a deficit is a loss only if a later report finds it unchanged. That report proves that the worker
  has run meanwhile, and that the branch has read what came before;
* a worker is compared only once an answer to ``stats`` shows that it should send task events;
* a worker that cannot send events is not blamed. The times in which it ran tasks are named;
* events that wait in a worker's outbox are delayed. They are lost if that worker vanishes.
"""

from __future__ import annotations

from collections.abc import Container, Iterable, Iterator
from enum import Enum, auto
from math import inf
from typing import Final, NamedTuple

from msgspec import Struct

from cyme.models.inspection import OutboxReport, OwnCount
from cyme.models.task_events import SENT, STARTED, TaskEvent, WorkerEvent
from cyme.monitoring.heard_workers import WORKER_KEPT_S, WORKERS_MAX
from cyme.monitoring.missing_periods import IN_FLIGHT_S, Reason, Span
from cyme.worker_protocol.outbox import REFUSED

#: A deficit is a doubt after this many seconds, and can be confirmed after so many.
DOUBT_S: Final = 0.8
CONFIRM_S: Final = 3.0

#: A worker that has not reported for this many seconds will not make up for its deficit.
VANISHED_S: Final = 180.0

#: A gap stays open for this many seconds after a loss, and for so many without any event.
OPEN_S: Final = 30.0
SILENT_OPEN_S: Final = 600.0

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


class _Check(Struct, kw_only=True):
    """A reported count that waits for its events.

    Attributes:
        deficit: The count minus the starts that have arrived and that it may include.
        overtaken: At most so many of those starts came after the count.
        unordered: At most so many starts of the count have a later clock than the report.
        waiting: The events in the worker's outbox.
        is_early: Whether the count includes a time in which events may have been off.
        changed_at: When the report or the last of its starts arrived.
    """

    at: float
    clock: float
    deficit: int
    overtaken: float
    unordered: float
    waiting: int = 0
    is_early: bool = False
    excused: float = inf
    later_starts: int = 0
    changed_at: float = 0.0

    def take_start(self, clock: int, now: float) -> None:
        if clock <= self.clock:
            self.deficit -= 1
            self.changed_at = now
        else:
            self.later_starts += 1

    @property
    def overdue(self) -> int:
        """How many starts are missing at least."""
        return int(max(0, self.deficit - self.excused - min(self.unordered, self.later_starts)))


class _Gap(NamedTuple):
    since: float
    checked_at: float  # the time of the report that showed the last loss
    found_at: float  # when a later report confirmed that loss
    lost: int


class _Account(Struct):
    """One process of a worker.

    Attributes:
        losses: Where it puts the periods that it finds.
        starts: How many starts have arrived. It is never reset, because too many do no harm.
        heard_at: When any event last arrived.
        excused: The deficit that is no news. Each report can only lower it, except by a loss.
        is_behind: Whether the last confirmed report had overdue starts.
        delayed_at: An answer from this moment on shows that its ``delay`` is no brief one.
        copies_fail_at: The same for trouble with the copies of failed tasks.
        lost_at: The end of the last period in which events of it were lost.
    """

    losses: list[Span]
    starts: int = 0
    start_clock: int = 0
    start_at: float = -inf
    heard_at: float = -inf
    answered_at: float = -inf
    reported_at: float = -inf
    sends_events: bool = False
    is_mute: bool = False
    answer: OwnCount | None = None
    beat: tuple[int, int] = (0, 0)  # the count of the last heartbeat, and ``starts`` then
    is_compared: bool = False
    excused: float = inf
    balanced_at: float = -inf  # no start before this moment is missing without a period
    check: _Check | None = None
    is_behind: bool = False
    gap: _Gap | None = None
    delay: Span | None = None
    delayed_at: float = inf
    copies_fail_at: float = inf
    copies_dropped_at: float = -inf
    lost_at: float = -inf

    def take_start(self, clock: int, now: float) -> None:
        self.starts += 1
        self.start_clock = clock
        self.start_at = now
        self.sends_events = True
        if self.check is not None:
            self.check.take_start(clock, now)

    def take_heartbeat(self, event: WorkerEvent, count: int, now: float) -> None:
        earlier_count, earlier_starts = self.beat
        self.beat = count, self.starts
        if count < earlier_count or (event.is_start and not count):
            self.restart()
        if self.is_compared and self.answer is not None and not self.answer.has_silent_tasks:
            # Celery reads the count before the clock, so another thread may slip in between.
            check = _Check(
                at=now,
                clock=event.clock or inf,
                deficit=count - self.starts,
                overtaken=0 if self.starts == earlier_starts else inf,
                unordered=(event.active or 0) + 1,
            )
            self._take_report(check)

    def take_answer(self, answer: OwnCount, sends: Sends, listened_s: float, now: float) -> None:
        if self._goes_back(answer):
            if self._is_overtaken(answer, now):
                return
            self.restart()
        earlier = self.answer
        self.answer = answer
        self.is_mute = (self.is_mute or sends is Sends.NEVER) and not self.sends_events
        if self.is_mute:
            self._note_mute_runs(answer, earlier, listened_s, now)
        else:
            self._compare(answer, earlier, sends, listened_s, now)
        self.answered_at = now

    def _goes_back(self, answer: OwnCount) -> bool:
        earlier = self.answer
        if earlier is None:
            return False
        return answer.count < earlier.count or answer.uptime_s < earlier.uptime_s

    def _is_overtaken(self, answer: OwnCount, now: float) -> bool:
        """Return whether a survey and a diagnosis have handed in their answers out of order.

        A process that is older than the last answer is no new one.
        """
        age_s = now - self.answered_at
        return age_s < _ANSWER_S and answer.uptime_s > age_s + CONFIRM_S

    def _note_mute_runs(
        self, answer: OwnCount, earlier: OwnCount | None, listened_s: float, now: float
    ) -> None:
        if earlier is None:
            has_run = answer.count > 0
            since = now - min(answer.uptime_s, listened_s)
        else:
            has_run = answer.count > earlier.count
            since = self.answered_at
        if has_run:
            self.losses.append(Span(since, now, Reason.EVENTS_OFF.value))

    def _compare(
        self,
        answer: OwnCount,
        earlier: OwnCount | None,
        sends: Sends,
        listened_s: float,
        now: float,
    ) -> None:
        outbox = answer.outbox or _NO_OUTBOX
        before = (earlier and earlier.outbox) or _NO_OUTBOX
        check = self._check_of(answer, outbox, now)
        is_new = answer.uptime_s + IN_FLIGHT_S < listened_s
        has_events = self.sends_events or outbox.waiting_events or outbox.dropped_events
        if not self.is_compared and (has_events or sends is not Sends.UNKNOWN):
            self.is_compared = True
            self.balanced_at = now - answer.uptime_s if is_new else now
            self.excused = 0 if is_new else inf
            check.is_early = sends is not Sends.FROM_START
        if self.is_compared:
            since = min(self.balanced_at, self.answered_at if earlier else inf)
            if (earlier or is_new) and outbox.dropped_events > before.dropped_events:
                self._lose(0, since, max(since, self.answered_at), now)
            self._take_report(check)
            self._follow_delay(outbox, since, now)
        self._follow_copies(outbox, before, now)

    def _check_of(self, answer: OwnCount, outbox: OutboxReport, now: float) -> _Check:
        is_recent = now - self.start_at < _ANSWER_S
        return _Check(
            at=now,
            clock=answer.clock,
            deficit=answer.count - self.starts,
            overtaken=max(0, self.start_clock - answer.clock) if is_recent else 0,
            unordered=answer.unordered,
            waiting=outbox.waiting_events,
        )

    def restart(self) -> None:
        """Begin again, because another process has the same name and pid, as in containers."""
        self.give_up()
        self.excuse()
        self.sends_events = False
        self.is_mute = False
        self.answer = None
        self.gap = None

    def excuse(self) -> None:
        self.is_compared = False
        self.is_behind = False
        self.check = None

    def give_up(self) -> None:
        """Record the overdue events as lost."""
        if self.delay is not None:
            self._note_loss(self.delay.since, self.delay.until)
        if self.check is not None and self.check.overdue:
            since = self.balanced_at - IN_FLIGHT_S
            self._note_loss(since, self.check.at)
        self.check = None
        self._end_delay()

    def _take_report(self, check: _Check) -> None:
        now = check.at
        self.reported_at = now
        check.changed_at = now
        if (last := self.check) is not None:
            is_confirmed = now - last.changed_at >= CONFIRM_S and check.clock >= last.clock
            if is_confirmed or not last.overdue:
                self._settle(last, now)
        self.excused = min(self.excused, check.deficit + check.overtaken)
        if self.check is None:
            check.excused = self.excused
            self.check = check
            if not check.overdue:
                self._settle(check, now)
        if self.gap is not None and self._is_silent(self.gap, now):  # ends may be lost too
            self._note_loss(self.gap.since, now)

    def _settle(self, check: _Check, now: float) -> None:
        self.check = None
        self.is_behind = check.overdue > 0
        self.excused = min(self.excused, check.deficit + check.overtaken)
        if check.deficit <= check.excused:
            self.balanced_at = check.at
            if self.delay is not None and self.heard_at > self.delay.until:
                self._end_delay()
        if (lost := check.overdue - check.waiting) <= 0:
            return
        if self._were_events_off(check):
            self.losses.append(Span(self.balanced_at, check.at, Reason.EVENTS_OFF.value))
        else:
            self._lose(lost, self.balanced_at, check.at, now)
        overtaken = check.overtaken if check.overtaken < inf else 0
        self.excused = check.deficit - check.waiting + overtaken
        if not check.waiting:
            self.balanced_at = check.at

    def _were_events_off(self, check: _Check) -> bool:
        return check.is_early and self.heard_at > -inf

    def _lose(self, tasks: int, since: float, checked_at: float, now: float) -> None:
        if (gap := self._open_gap(now)) is not None:
            self.gap = _Gap(gap.since, checked_at, now, gap.lost + tasks)
        else:
            self.gap = _Gap(since - IN_FLIGHT_S, checked_at, now, tasks)
        self._note_loss(self.gap.since, now)

    def _note_loss(self, since: float, until: float) -> None:
        self.lost_at = max(self.lost_at, until)
        self.losses.append(Span(since, until, Reason.EVENTS_LOST.value))

    def _follow_delay(self, outbox: OutboxReport, since: float, now: float) -> None:
        if not (outbox.waiting_events and (outbox.events_trouble or self.is_behind)):
            self._end_delay()
            return
        since = since - IN_FLIGHT_S if self.delay is None else self.delay.since
        self.delay = Span(since, now, Reason.EVENTS_DELAYED.value)
        is_proven = outbox.events_trouble == REFUSED or self.is_behind
        self.delayed_at = min(self.delayed_at, now if is_proven else now + CONFIRM_S)

    def _end_delay(self) -> None:
        self.delay = None
        self.delayed_at = inf

    def _follow_copies(self, outbox: OutboxReport, before: OutboxReport, now: float) -> None:
        if outbox.dropped_copies > before.dropped_copies:
            self.copies_dropped_at = now
        proven_at = now if outbox.copies_trouble == REFUSED else now + CONFIRM_S
        self.copies_fail_at = min(self.copies_fail_at, proven_at) if outbox.copies_trouble else inf

    def _is_silent(self, gap: _Gap, now: float) -> bool:
        return self.heard_at < gap.checked_at and now - gap.found_at < SILENT_OPEN_S

    def _open_gap(self, now: float) -> _Gap | None:
        gap = self.gap
        return gap if gap and (now - gap.found_at < OPEN_S or self._is_silent(gap, now)) else None

    def overdue(self, for_s: float, now: float) -> int:
        """Return how many starts have been overdue for some seconds."""
        check = self.check
        if check is None or now - check.changed_at < for_s or self._were_events_off(check):
            return 0
        return check.overdue

    def shortfall(self, now: float) -> Shortfall:
        gap = self._open_gap(now)
        outbox = (self.answer and self.answer.outbox) or _NO_OUTBOX
        has_run = self.answer is not None and self.answer.count > 0
        beginnings = [each.since for each in (gap, self.delay) if each is not None]
        return Shortfall(
            since=min(beginnings) if gap or self.delayed_at <= self.answered_at else None,
            lost=gap.lost if gap else 0,
            is_silent=gap is not None and self.heard_at < gap.checked_at,
            only_beats=gap is not None and self.start_at < gap.since + IN_FLIGHT_S < self.heard_at,
            is_delayed=self.delayed_at <= self.answered_at,
            doubted=self.overdue(DOUBT_S, now) or (outbox.waiting_events if self.delay else 0),
            are_off=self.is_mute and not self.sends_events and has_run,
            cannot_copy=self.copies_fail_at <= self.answered_at,
            copies_dropped_at=self.copies_dropped_at,
            outbox=outbox,
        )


class Reconciliation:
    """The accounts of one broker's workers. ``now`` is always in seconds since 1970 UTC."""

    def __init__(self) -> None:
        self._accounts: dict[tuple[str, int | None], _Account] = {}
        self._losses: list[Span] = []
        self._since: float = inf  # the accounts have all starts after this moment

    def begin(self, now: float) -> None:
        """Excuse all deficits, after a gap of the branch. ``now`` is ``inf`` while that lasts."""
        self._since = now
        for account in self._accounts.values():
            account.excuse()

    def take(self, events: Iterable[TaskEvent | WorkerEvent], now: float) -> None:
        """Count events as they arrive, also those that the ledger will skip."""
        for event in events:
            if isinstance(event, WorkerEvent):
                if event.own_state is not None:  # a process of the pool may have sent it
                    continue
                account = self._account(event.node, event.pid, now)
                # The last heartbeat of a process may come after the first of its successor.
                if event.started is not None and event.online:
                    account.take_heartbeat(event, event.started, now)
            elif event.kind is STARTED:
                self._account(event.node, event.pid, now).take_start(event.clock, now)
            elif event.kind is not SENT and (known := self._accounts.get((event.node, event.pid))):
                known.heard_at = now

    def take_answer(self, node: str, answer: OwnCount, sends: Sends, now: float) -> None:
        """Compare a worker's answer to ``stats``. The branch must not be behind with its events."""
        account = self._accounts.get((node, answer.pid)) or self._open(node, answer.pid, now)
        account.take_answer(answer, sends, now - self._since, now)

    def distrust(self, nodes: Container[str], now: float) -> None:
        """Excuse node names whose events were off, or whose workers' counts would be mixed up."""
        self._since = max(self._since, now)
        for (name, _), account in self._accounts.items():
            if name in nodes:
                account.excuse()

    def note_ended(self, nodes: Container[str], now: float) -> None:
        """Record the events that waited in some workers as lost, because those have ended."""
        for (node, _), account in self._accounts.items():
            if account.delay is not None and node in nodes:
                account.delay = account.delay._replace(until=now)
                account.give_up()

    def _account(self, node: str, pid: int | None, now: float) -> _Account:
        account = self._accounts.get((node, pid)) or self._open(node, pid, now)
        account.heard_at = now
        return account

    def _open(self, node: str, pid: int | None, now: float) -> _Account:
        if len(self._accounts) >= 2 * WORKERS_MAX:
            by_age = sorted(map(_seen_at, self._accounts.values()))
            self._forget(min(now, by_age[len(by_age) // 10]))
        account = self._accounts[node, pid] = _Account(self._losses)
        return account

    def _forget(self, until: float) -> None:
        for key in [key for key, each in self._accounts.items() if _seen_at(each) <= until]:
            self._since = max(self._since, self._accounts.pop(key).start_at)

    def expire(self, now: float) -> None:
        """Give up on the workers that have vanished, and forget those that are long gone."""
        for account in self._accounts.values():
            if now - account.reported_at > VANISHED_S:
                account.give_up()
        self._forget(now - WORKER_KEPT_S)

    # --- results --------------------------------------------------------------------------------

    def pop_losses(self) -> list[Span]:
        """Return the periods that were found or have grown since the last call."""
        losses = self._losses[:]
        self._losses.clear()
        return losses

    def delays(self, now: float) -> Iterator[Span]:
        """Yield the periods whose events still wait in an outbox."""
        return (it.delay._replace(until=now) for it in self._accounts.values() if it.delay)

    def lacking_since(self, moment: float) -> set[str]:
        """Return the workers whose events wait, or were lost after a moment."""
        accounts = self._accounts.items()
        return {node for (node, _), it in accounts if it.delay or it.lost_at > moment}

    def has_overdue(self, for_s: float, now: float, *, since: float = -inf) -> bool:
        """Return whether the starts of some worker have been overdue for a number of seconds.

        Only the reports from the moment ``since`` on count.
        """
        accounts = (it for it in self._accounts.values() if it.check and it.check.at >= since)
        return any(each.overdue(for_s, now) for each in accounts)

    def shortfalls(self, now: float) -> dict[str, Shortfall]:
        """Return what is missing of the latest process of each worker that has answered."""
        answered = [(node, it) for (node, _), it in self._accounts.items() if it.answer]
        latest = dict(sorted(answered, key=lambda each: each[1].answered_at))
        return {node: each.shortfall(now) for node, each in latest.items()}


def _seen_at(account: _Account) -> float:
    return max(account.heard_at, account.answered_at)
