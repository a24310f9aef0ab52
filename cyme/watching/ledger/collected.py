"""Takes the events of one broker into its ledger, and knows since when it has missed none."""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Iterable, Sequence
from math import inf
from typing import Final

import gevent

from cyme.base.clock import Clock
from cyme.base.text.arguments import ArgumentMask
from cyme.models.inspection import OwnCount
from cyme.models.latest import Latest
from cyme.models.records import Broker
from cyme.models.task_events import REFUSALS, OwnState, TaskEvent, WorkerEvent, exception_class
from cyme.watching.attempts.seen_task import SeenTask, alike
from cyme.watching.history.history import TaskHistory
from cyme.watching.history.missing_periods import IN_FLIGHT_S, Outage, Reason, Span
from cyme.watching.ledger.recent_tasks import OPEN_MAX
from cyme.watching.ledger.reconciliation.worker import Sends
from cyme.watching.ledger.successes import (
    WAITING_MAX,
    Detail,
    Success,
    Successes,
    affordable_detail,
)
from cyme.watching.ledger.task_stats import TaskLedger
from cyme.watching.performance.runs import ENDS
from cyme.watching.values.event_gate import EventGate

logger = logging.getLogger(__name__)

#: A new leader holds at most this many events back. Then it takes them without the former one.
HELD_EVENTS_MAX: Final = 120_000

#: It skips the events that the former leader has taken for this many seconds.
SKIPPING_S: Final = 10.0

#: A listener notices within this many seconds that its broker hangs.
UNNOTICED_S: Final = 60.0

#: A worker's answer is compared with the events only if the branch is less behind, in seconds.
COMPARED_LAG_S_MAX: Final = 0.5

#: The last events of at most this many pairs of a node and a kind are remembered.
LAST_EVENTS_MAX: Final = 20_000

#: After an overload, so many of the tasks that waited for their ends enter the ledger at a time.
#: After a change of the leader, so many held events do, with a pause in seconds for other work.
RELEASED_MAX: Final = 1_000
RELEASE_PAUSE_S: Final = 0.001

#: While more events wait, a new task waits at most this many seconds for its end to be among them.
BURST_S_MAX: Final = 0.25

#: The look for vanished workers reads the departed ones too, so it has this pause, in seconds.
EXPIRY_PERIOD_S: Final = 30.0

#: A node, a kind of event, and the time of the last such event by the node's clock.
LastEvents = list[tuple[str, str, float]]

#: Called with a task and its new events, the latest last. It must neither wait nor raise.
TaskFollower = Callable[[SeenTask, Sequence[TaskEvent]], None]

#: Tasks that are ``alike``, each with its latest event. These events are of one kind.
Reported = Sequence[tuple[SeenTask, TaskEvent]]

#: Like a follower, but it gets only the last event of a ``Success``. It also gets the present time,
#: and whether successes are being dropped.
TaskRecorder = Callable[[Reported, float, bool], None]


class Collected:
    """The ``EventSink`` of a broker. It keeps one ledger for all listeners of the broker.

    Attributes:
        is_holding: Whether it holds task events back, because a former leader may take them.
        left_at: When this branch stopped listening (monotonic seconds); None while it listens.
        outage: Why no events arrive; None unless the listener has lost its connection.
        last_outage: The last time in which no events arrived, once they arrive again.
        unreadable_at: When the last unreadable event arrived.
    """

    def __init__(
        self,
        key: str,
        broker: Broker,
        clock: Clock,
        followers: Sequence[TaskFollower],
        shows_arguments: Callable[[str], bool],
        note_app: Callable[[str, str], None],
        mask_of: Callable[[str], ArgumentMask],
        note_depth: Callable[[Broker, WorkerEvent], None],
        record: TaskRecorder,
        record_ignored: Callable[[SeenTask, float], None],
        history: TaskHistory,
    ) -> None:
        self.key = key
        self.broker = broker
        self.clock = clock
        self.followers = followers
        self.shows_arguments = shows_arguments
        self.note_app = note_app
        self.mask_of = mask_of
        self.note_depth = note_depth
        self.record = record
        self.record_ignored = record_ignored
        self.history = history
        self.ledger = TaskLedger()
        self._gate = EventGate(self.mask_of)
        self.left_at: float | None = None
        self.outage: Outage | None = None
        self.last_outage: Span | None = None
        self.unreadable_at = -inf
        self._expired_at = -inf
        self._is_relieved = False
        self._since: float | None = None
        self._heard_until = 0.0  # later events may still wait at the broker
        self.is_holding = False
        self._held: list[TaskEvent] = []
        self._held_since = 0.0
        self._last: dict[tuple[str, str], float] = {}
        self._skipped: dict[tuple[str, str], float] = {}
        self._skips_until = 0.0
        self._adopted: Latest[str, SeenTask] = Latest(OPEN_MAX)
        #: The tasks that were unfinished at a drop. Each returns to the ledger at its next event.
        self._doubted: Latest[str, SeenTask] = Latest(OPEN_MAX)
        self._successes = Successes(self._knows)
        self._detail = Detail.ALL
        self._taken_until: float | None = None  # the time of the latest event
        self._backlog_s = 0.0
        self._has_backlog = False
        self._burst_began_at = inf

    def use(self, broker: Broker) -> None:
        """Name the broker as its newest listener reaches it."""
        self.broker = broker
        self._is_relieved = False

    def note_listening(self, is_listening: bool, now: float) -> None:
        if is_listening:
            self.left_at = None
        elif not self.left_at:
            self.left_at = now

    def take(self, events: Sequence[TaskEvent | WorkerEvent]) -> None:
        now = self.clock.wall()
        events = self._gate.passed(events)
        # The events may have waited for long, as behind a broker that hangs.
        sent_at = min(now, events[-1].at) if events else now
        self._heard_until = max(self._heard_until, sent_at)
        self.ledger.reconciliation.take(events, now)
        self._record_losses()
        if not self.is_holding and self.clock.monotonic() < self._skips_until:
            events = [each for each in events if not self._was_taken(each)]
        if self.is_holding or self._held:
            self._held += [each for each in events if isinstance(each, TaskEvent)]
            events = [each for each in events if isinstance(each, WorkerEvent)]
        self._take_now(events)
        if len(self._held) > HELD_EVENTS_MAX:
            self.release()

    def _take_now(self, events: Sequence[TaskEvent | WorkerEvent]) -> None:
        if len(self._last) > LAST_EVENTS_MAX:  # each process that sends tasks is a node
            self._last.clear()
        self._last |= {(it.node, it.kind): it.at for it in events if isinstance(it, TaskEvent)}
        # A branch that is behind lets new tasks wait for their ends, so that more are joined.
        released_max = len(events) + RELEASED_MAX if self._detail is Detail.ALL else 0
        now = self.clock.monotonic()
        is_last = not self._has_backlog or now - self._burst_began_at >= BURST_S_MAX
        self._burst_began_at = inf if is_last else min(self._burst_began_at, now)
        self.enter(self._successes.join(events, released_max, is_last=is_last))
        if events:
            self._taken_until = events[-1].at

    def enter(self, events: Iterable[list[Success] | TaskEvent | WorkerEvent]) -> None:
        """Add events that no other branch has taken."""
        now = self.clock.wall()
        ledger = self.ledger
        omits_rows = self._detail is Detail.COUNTS
        is_biased = self._detail is Detail.NOTHING
        for each in events:
            if isinstance(each, TaskEvent):
                self._enter_event(each, now, is_biased)
            elif isinstance(each, WorkerEvent):
                ledger.take(each, now)
                self.note_depth(self.broker, each)
                if each.ignored and not is_biased:
                    self._enter_ignored(each.ignored, now)
                if each.own_state is not None and not is_biased:
                    self._enter_own_state(each, each.own_state)
            elif is_biased:
                for success in each:
                    ledger.note_skipped(success, now)
            else:
                self._enter_successes(each, now, omits_rows)
        if is_biased:
            self._note_loss(Reason.EVENTS_DROPPED, now)
        elif omits_rows and self.history.has_unlisted:
            self._note_loss(Reason.ROWS_DROPPED, now)

    def revive(self, task: SeenTask) -> None:
        """Take back the conclusion that a task is lost."""
        self.ledger.revive(task, self.clock.wall())
        self.history.note(task)

    def _enter_ignored(self, uuid: str, now: float) -> None:
        task = self.ledger.recents.find(uuid)
        if task is not None and task.is_ignored:
            self.record_ignored(task, now)

    def _enter_own_state(self, event: WorkerEvent, reported: OwnState) -> None:
        self._take_back(reported.uuid)
        task = self.ledger.recents.find(reported.uuid)
        progress = ""
        # Without the receipt, the gate does not know the secrets of the task's arguments.
        if task and task.received_at is not None and self.shows_arguments(task.worker_id):
            progress = self._gate.progress_of(reported, task.worker_id)
        self.ledger.take_own_state(event, reported, progress)
        if task and not task.is_unlisted:
            self.history.note(task)

    def _take_back(self, uuid: str) -> None:
        for aside in (self._doubted, self._adopted):
            if uuid in aside:
                self.ledger.recents.adopt(aside.pop(uuid))
        # A busy ledger forgets a finished task before the history has written it.
        waiting = self.history.unwritten_task(uuid)
        if waiting and waiting.is_over and waiting.retries and not self.ledger.recents.find(uuid):
            self.ledger.recents.adopt(waiting)

    def _enter_successes(self, successes: Sequence[Success], now: float, omits_rows: bool) -> None:
        tasks = self.ledger.take_successes(successes, now)
        for task in tasks if omits_rows else ():
            # Without the row of one step, a workflow would seem stuck.
            task.is_unlisted = not (task.plan or task.group or task.outer_group)
        ends = {events[-1].uuid: events[-1] for events in successes}
        for some in alike(tasks):
            self.record([(task, ends[task.uuid]) for task in some], now, False)
        for follow in self.followers:
            for task, events in zip(tasks, successes, strict=True):
                follow(task, events)

    def _enter_event(self, event: TaskEvent, now: float, is_biased: bool) -> None:
        self._take_back(event.uuid)
        if task := self.ledger.take(event, now):
            self.record([(task, event)], now, is_biased)
            for follow in self.followers:
                follow(task, [event])
            if not task.name and self._ends_evicted_task(event):
                since = now - self.lag_s - IN_FLIGHT_S
                self.history.note_loss(Span(since, now, Reason.DROPPED.value, self.key))

    def _ends_evicted_task(self, unnamed: TaskEvent) -> bool:
        # A worker reports no receipt of a message that it refuses, so that never had a name.
        was_received = exception_class(unnamed.exception) not in REFUSALS
        return self.ledger.recents.has_overflowed and unnamed.kind in ENDS and was_received

    def _knows(self, uuid: str) -> bool:
        is_aside = uuid in self._adopted or uuid in self._doubted
        return is_aside or self.ledger.recents.find(uuid) is not None

    # --- the workers' own counts ----------------------------------------------------------------

    @property
    def is_up_to_date(self) -> bool:
        """Whether the events that workers sent a moment ago should have arrived."""
        # The files of a relayed broker wait for any branch, and their losses are counted.
        is_live = self.is_listening and self.broker.kind.carries_events
        return is_live and self._backlog_s < COMPARED_LAG_S_MAX

    def compare(self, node: str, count: OwnCount, sends: Sends) -> None:
        """Compare a count that a worker has just reported with its events."""
        if self.is_up_to_date:
            self.ledger.reconciliation.take_answer(node, count, sends, self.clock.wall())
            self._record_losses()

    def note_ended(self, workers: Collection[str]) -> None:
        """Stop waiting for the events that some workers have taken with them."""
        self.ledger.note_ended(workers, self.clock.wall())
        self._record_losses()

    def note_alarm(self, nodes: Collection[str], since: float) -> None:
        """Record that the events of some workers have been off until now, because of an alarm."""
        now = self.clock.wall()
        self.ledger.reconciliation.distrust(nodes, now)
        self.ledger.note_gap(now)
        self.history.note_loss(Span(since - IN_FLIGHT_S, now, Reason.BROKER_ALARM.value, self.key))

    def _record_losses(self) -> None:
        for found in self.ledger.reconciliation.pop_losses():
            loss = found._replace(broker=self.key)
            if loss.lacks_events:
                self.ledger.note_gap(max(loss.until, self.ledger.missed_at))
                self.history.note_loss(loss)
            else:  # that is usual at the start of a plain worker, so only the history names it
                self.history.note_span(loss)

    # --- overload -------------------------------------------------------------------------------

    @property
    def lag_s(self) -> float:
        """How long its oldest event has waited at most, in its listener's backlog or held here."""
        held_s = self.clock.monotonic() - self._held_since if self._held else 0.0
        return max(self._backlog_s, held_s)

    def on_backlog(self, lag_s: float, fill: float) -> None:
        self._backlog_s = lag_s
        self._has_backlog = fill > 0
        storable = Detail.COUNTS if self.history.is_crowded else Detail.ALL
        self._detail = min(affordable_detail(lag_s, fill), storable)

    def catch_up(self) -> None:
        """Enter some of the tasks that still wait after an overload, in case no event follows."""
        if self.clock.monotonic() - self._expired_at >= EXPIRY_PERIOD_S:
            self._expired_at = self.clock.monotonic()
            self.ledger.reconciliation.expire(self.clock.wall())
        self._record_losses()
        if not self.lag_s and not self.history.is_crowded:
            self._detail = Detail.ALL
            self.enter(self._successes.release(RELEASED_MAX))

    def on_shed(self, events: int, *, is_by_broker: bool = False) -> None:
        """Record a gap. It may have had the end of any task, so none stays listed as unfinished."""
        if self._is_relieved:
            return
        self.release()
        self.enter(self._successes.release(0))
        now = self.clock.wall()
        self.ledger.note_shed(events, now)
        self._note_loss(Reason.BROKER_DROPPED if is_by_broker else Reason.EVENTS_DROPPED, now)
        self._successes.note_gap()
        tasks = {**self._adopted, **{it.uuid: it for it in self.ledger.remove_open_tasks()}}
        self._adopted.clear()
        self._doubted.update(tasks)
        self.history.remove(list(tasks))

    def _note_loss(self, reason: Reason, now: float) -> None:
        since = min(now - self.lag_s, self._taken_until or now) - IN_FLIGHT_S
        self.history.note_loss(Span(since, now, reason.value, self.key))

    # --- the connection -------------------------------------------------------------------------

    def on_unreadable(self, messages: int) -> None:
        self.unreadable_at = self.clock.wall()
        self.ledger.note_unreadable(messages)

    def on_connected(self) -> None:
        if self.outage is not None:
            # Workers may have gone on meanwhile. The history shows this gap by itself.
            reason = Reason.NOT_RECORDED.value
            self.last_outage = Span(self.outage.since, self.clock.wall(), reason, self.key)
        self.outage = None
        self._heard_until = self.clock.wall()
        if self._since is None:
            self._since = self._heard_until
        self.ledger.note_connection(self._heard_until)
        logger.info("listening to the events of workers on %s", self.broker.masked_url)

    def on_lost(self, reason: str, *, is_refused: bool = False) -> None:
        """Record that the connection is lost. This is logged once until it is restored."""
        # A silent connection is noticed late, and workers send heartbeats while it works.
        heard_until = max(self._heard_until, self.clock.wall() - UNNOTICED_S)
        self.end_span(heard_until)
        self._adopted.clear()
        earlier = self.outage
        self.outage = Outage(earlier.since if earlier else self.clock.wall(), reason, is_refused)
        if earlier is None:
            self.ledger.note_interruption(heard_until)
            logger.warning(
                "cannot receive the events of workers on %s: %s", self.broker.masked_url, reason
            )

    # --- the times of listening -----------------------------------------------------------------

    @property
    def is_listening(self) -> bool:
        return self._since is not None

    def span(self, until: float) -> Span | None:
        if self._since is None or self.is_holding or self._held:
            return None
        return Span(self._since, until, broker=self.key)

    def end_span(self, until: float) -> None:
        self.enter(self._successes.release(WAITING_MAX))
        if span := self.span(until):
            self.history.note_span(span)
        self._since = None
        self.ledger.reconciliation.begin(inf)
        self._record_losses()

    # --- a change of the leader (``handover``) --------------------------------------------------

    def hold(self) -> None:
        self.is_holding = True
        self._held_since = self.clock.monotonic()
        self._adopted.clear()

    def release(self) -> None:
        """Take the held events in pieces. Other greenlets run meanwhile, and may call this too."""
        self.is_holding = False
        while self._held:
            self._take_now(self._held[:RELEASED_MAX])
            del self._held[:RELEASED_MAX]
            if self._held:
                gevent.sleep(RELEASE_PAUSE_S)

    def leave_rest_to_next(self) -> None:
        """Record that the next leader gets all further events, so that dropping them is no loss."""
        self._is_relieved = True

    def discard_held(self) -> None:
        self.is_holding = False
        self._held = []

    def last_events(self) -> LastEvents:
        return [(node, kind, at) for (node, kind), at in self._last.items()]

    def continue_after(self, last: LastEvents, until: float | None) -> None:
        """Skip the events of the former leader, which listened ``until``, and stop holding.

        That leader waits for this call, so the other held events are left to ``release``.
        """
        self._skipped = {(node, kind): at for node, kind, at in last}
        self._skips_until = self.clock.monotonic() + SKIPPING_S
        self._last |= self._skipped  # the next leader may have subscribed already
        if self._since is not None and until is not None:
            self._since = min(self._since, until)  # clocks that differ must not look like a gap
        self._held = [each for each in self._held if not self._was_taken(each)]
        self.is_holding = False

    def skip_taken_events(self) -> None:
        """Skip the events that were taken so far, because a second listener has some of them."""
        self._skipped = dict(self._last)
        self._skips_until = self.clock.monotonic() + SKIPPING_S

    def _was_taken(self, event: TaskEvent | WorkerEvent) -> bool:
        if isinstance(event, WorkerEvent):
            return False
        return event.at <= self._skipped.get((event.node, event.kind), float("-inf"))

    def unfinished(self) -> list[SeenTask]:
        """Return the open tasks, but none from before a gap: another branch may know its end."""
        missed_at = self.ledger.ends_missed_at
        heard = (it for it in self.ledger.recents if (it.heard_at or it.at) >= missed_at)
        return [it for it in (*self._adopted.values(), *heard) if not it.is_over]

    def adopt(self, tasks: Sequence[SeenTask]) -> None:
        """Keep unfinished tasks of the former leader. Each enters the ledger at its next event.

        Until then the diagnosis must not judge them, because the ledger lacks their workers' past.
        """
        for task in tasks:
            self._adopted[task.uuid] = task
            self._gate.note_adopted(task.uuid, task.args + task.kwargs)

    def forget(self, uuids: Sequence[str]) -> None:
        for uuid in uuids:
            self._adopted.pop(uuid, None)
            self.ledger.recents.forget(uuid)
