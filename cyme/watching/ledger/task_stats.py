"""The ledger: statistics from the events of a broker's workers, in bounded memory.

Laws:

* no count is ever negative, even if events are reordered, duplicated or missing.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from math import inf
from typing import Final, NamedTuple

from msgspec import structs

from cyme.models.figures.vitals import TaskTotals
from cyme.models.latest import Latest
from cyme.models.names import node_of
from cyme.models.releases.outages import Outages, begun, ended
from cyme.models.task_events import (
    CONCLUDED,
    FAILED,
    RECEIVED,
    REFUSALS,
    SENT,
    STARTED,
    SUCCEEDED,
    OwnState,
    TaskEvent,
    TaskEventKind,
    WorkerEvent,
    exception_class,
)
from cyme.values import replace
from cyme.watching.attempts.heard import Notice, Topic
from cyme.watching.attempts.plain_broadcasts import PlainBroadcasts
from cyme.watching.attempts.seen_task import SeenTask, alike
from cyme.watching.attempts.worker_clocks import WorkerClocks
from cyme.watching.ledger.heard_workers import WORKERS_MAX, WorkerRecord, WorkerRecords
from cyme.watching.ledger.outcomes import Outcomes
from cyme.watching.ledger.recent_tasks import RecentTasks
from cyme.watching.ledger.reconciliation.workers import Reconciliation
from cyme.watching.ledger.successes import Success
from cyme.watching.ledger.task_metrics import QUEUES_MAX, TaskMetrics
from cyme.watching.ledger.throughput import STEP_S, STEPS, TaskSeries

SENDS_MAX: Final = 10_000
OWN_EVENTS_MAX: Final = 1_000

#: A broker counts as busy for this many seconds after a retry.
_RETRIED_S: Final = 60.0


class Send(NamedTuple):
    """A worker sends tasks to a queue. ``release`` is empty unless the worker names one."""

    queue: str
    node: str
    release: str


class TaskLedger:
    """The statistics of one broker's events. ``now`` is always in seconds since 1970 UTC.

    Attributes:
        shed: An estimate of the events that were dropped because there were too many.
        missed_at: The last time that events may have been missed, in seconds since 1970 UTC.
        ends_missed_at: The same for the events of the tasks in ``recents``.
        back_at: When the last interruption ended; ``inf`` during one, and ``-inf`` without any.
        outages: The interruptions.
        stored: By id, the open tasks that only the history has, as after a restart.
        destinations: The queues that workers send tasks to. Each has the first such worker, and
            the time of the latest notice.
        purged_at: When this branch last purged each queue.
        sends: When each worker first named each of those queues.
        own_events: The events that tasks have sent themselves, by node, task name and type.
    """

    def __init__(self) -> None:
        self.events = 0
        self.shed = 0
        self.unreadable = 0
        self.interruptions = 0
        self.missed_at = self.ends_missed_at = self.back_at = -inf
        self.outages: Outages = ()
        self.recents = RecentTasks()
        self.stored: dict[str, SeenTask] = {}
        self.outcomes = Outcomes()
        self.metrics = TaskMetrics()
        self.destinations: Latest[str, tuple[str, float]] = Latest(QUEUES_MAX)
        self.sends: Latest[Send, float] = Latest(SENDS_MAX)
        self.own_events: Latest[tuple[str, str, str], int] = Latest(OWN_EVENTS_MAX)
        self.purged_at: Latest[str, float] = Latest(QUEUES_MAX)
        self.clocks = WorkerClocks(WORKERS_MAX)
        self.broadcasts = PlainBroadcasts(self.clocks, WORKERS_MAX)
        self.reconciliation = Reconciliation()
        self._series = TaskSeries()
        self._began_at = inf
        self._workers = WorkerRecords()
        #: The queue of each worker that has only one. A plain worker reports no queue with a task.
        self._only_queues: Latest[str, str] = Latest(WORKERS_MAX)
        self._acks_late: Latest[str, Mapping[str, bool]] = Latest(WORKERS_MAX)

    # --- recording ------------------------------------------------------------------------------

    def note_gap(self, now: float) -> None:
        """Record that events may have been missed until now."""
        self.missed_at = self.ends_missed_at = now

    def note_shed(self, events: int, now: float) -> None:
        self.shed += events
        self.note_gap(now)
        self.reconciliation.begin(now)

    def note_skipped(self, events: Success, now: float) -> None:
        """Record that a whole task was dropped. That leaves no doubt about any other task."""
        self.shed += len(events)
        self.missed_at = now
        self._worker(events[-1], now)

    def note_unreadable(self, messages: int) -> None:
        self.unreadable += messages

    def note_interruption(self, heard_until: float) -> None:
        self.outages = begun(self.outages, heard_until)
        self.interruptions += 1
        self.back_at = inf

    def note_connection(self, now: float) -> None:
        self._began_at = min(self._began_at, now)
        self.back_at = min(self.back_at, now)
        self.outages = ended(self.outages, now)
        self.note_gap(now)
        self.reconciliation.begin(now)

    def note_ended(self, workers: Collection[str], now: float) -> None:
        """Record that some workers have lost their connections, which no event shows.

        Args:
            workers: Their ids. A node name stands for its latest worker.
        """
        records = [each for each in map(self._workers.find, workers) if each is not None]
        followed = {each.id for each in records if each.is_followed}
        self.reconciliation.note_ended({node_of(it) for it in workers if it not in followed}, now)
        for each in records:
            each.disconnected_at = now

    def note_queues(self, worker_id: str, queues: Sequence[str]) -> None:
        """Record the queues that a worker has just named in an answer."""
        self._only_queues[worker_id] = queues[0] if len(queues) == 1 else ""

    def note_acknowledgements(self, worker_id: str, acks_late: Mapping[str, bool]) -> None:
        """Record which tasks a worker acknowledges late, by its own answer."""
        self._acks_late[worker_id] = acks_late

    def take(self, event: TaskEvent | WorkerEvent, now: float) -> SeenTask | None:
        """Record an event.

        Returns:
            The updated task; None for a worker event or a duplicate.
        """
        self.events += 1
        self.metrics.count_overdue(now)
        if isinstance(event, WorkerEvent):
            self.clocks.note_worker(event, now)
            self._take_worker(event, now)
            return None
        event = self._completed(event)
        task = self.recents.take(event)
        if task is not None:
            task.uncounted += (event,)
            if event.kind is RECEIVED and not task.queue:
                task.queue = self._only_queues.get(event.worker_id, "")
            if task.queue or event.kind is SENT:
                self.metrics.count([task])
            elif len(task.uncounted) == 1:
                self.metrics.await_queue([task], now)
            self._series.note(event.kind, now)
            self.outcomes.take(task, event.kind, now, task.run_of(event))
            if event.kind is not SENT and event.kind not in CONCLUDED:
                task.heard_at = now
                self.clocks.note(event.node, event.at, now)
                self._record_heard(task, event, now).record_finishing(event, now)
            elif event.kind in CONCLUDED and (worker := self._workers.find(task.active_on)):
                self._record_concluded(task, worker)
            self._record_activity(task)
        return task

    def _completed(self, event: TaskEvent) -> TaskEvent:
        """Add to an event what only the earlier events and answers of its worker show."""
        if release := event.statement.release or self._release_of(event):
            event = structs.replace(event, release=release)
        if event.kind is RECEIVED:
            return self.broadcasts.marked(event, self.recents.find(event.uuid))
        return event

    def _release_of(self, event: TaskEvent) -> str:
        """Return the release in the heartbeats of a worker that states none with its tasks."""
        worker = self._workers.find(event.worker_id)
        return "" if worker is None else worker.release

    def take_successes(self, successes: Sequence[Success], now: float) -> list[SeenTask]:
        """Record all events of new tasks, with the same result as ``take`` for each."""
        self.events += sum(map(len, successes))
        self.metrics.count_overdue(now)
        tasks = [self.recents.take_success(events, now) for events in successes]
        for task in tasks:
            if not task.queue:
                task.queue = self._only_queues.get(task.worker_id, "")
        self._series.note(SUCCEEDED, now, len(tasks))
        for some in alike(tasks):
            first = some[0]
            self.clocks.note(first.worker, first.at, now)
            worker = self._record_heard(first, first.uncounted[-1], now)
            worker.begun += len(some)
            for task in some:
                task.release = worker.release
            if first.queue:
                self.metrics.count(some)
            else:
                self.metrics.await_queue(some, now)
            self.outcomes.take_successes(some, now)
        return tasks

    def take_own_state(self, event: WorkerEvent, reported: OwnState, progress: str) -> None:
        """Record a state that a task has reported itself. ``progress`` is masked."""
        notice = Notice(Topic.STATE, event.node, event.at, state=reported.state, progress=progress)
        task = self.recents.take_notice(reported.uuid, notice)
        if reported.event_type:
            key = event.node, task.name if task else "", reported.event_type
            self.own_events[key] = self.own_events.get(key, 0) + 1

    def remove_open_tasks(self) -> list[SeenTask]:
        """Remove and return the unfinished tasks, because their ends may have been dropped."""
        tasks = self.recents.remove_open()
        for task in tasks:
            self._record_inactive(task)
        return tasks

    def _worker(self, event: TaskEvent | WorkerEvent, now: float) -> WorkerRecord:
        worker = self._workers.sender_of(event, now)
        if len(self._workers) > WORKERS_MAX:
            self._forget_workers(self._workers.least_needed(now))
        return worker

    def _forget_workers(self, workers: Sequence[WorkerRecord]) -> None:
        self._workers.forget(workers)
        known = self._workers.nodes()
        self.metrics.counters.forget({each.node for each in workers} - known, known=known)

    def _take_worker(self, event: WorkerEvent, now: float) -> None:
        if queue := event.sends_to:
            self.destinations[queue] = self.destinations.get(queue, (event.node,))[0], now
            sender = self._workers.find(event.worker_id)
            send = Send(queue, event.node, sender.release if sender else event.statement.release)
            self.sends[send] = self.sends.get(send, now)
            return
        if event.own_state is not None:  # ``take_own_state`` gets it after the gate for secrets
            return
        if event.tombstones:
            return
        if event.ignored:
            notice = Notice(Topic.IGNORED, event.node, event.at)
            if task := self.recents.take_notice(event.ignored, notice):
                self._record_activity(task)
            return
        if event.is_start:  # in a container, another process may have that pid, and other queues
            self._only_queues.pop(event.worker_id, None)
            if known := self._workers.find(event.worker_id):
                known.record_start(now)
        self._worker(event, now).record_event(event, now)

    def _record_heard(self, task: SeenTask, event: TaskEvent, now: float) -> WorkerRecord:
        """Record that a worker has reported a task, and return the worker."""
        worker = self._worker(event, now)
        worker.online = worker.sends_events = True
        if event.kind is FAILED:
            worker.record_failure(self.metrics.error_label(event.exception))
        if not worker.has_consumed:
            is_refused = exception_class(event.exception) in REFUSALS
            # The record of a task may have a start that only the former leader has heard.
            worker.has_consumed = is_refused or task.is_joined or event.kind in {RECEIVED, STARTED}
        return worker

    def _record_concluded(self, task: SeenTask, worker: WorkerRecord) -> None:
        if task.has_died or not task.exception:
            worker.has_lost_task = True
        elif worker.beats:  # its heartbeats have stopped counting the task
            task.active_on = ""

    def revive(self, task: SeenTask, now: float) -> None:
        """Record that a task which seemed lost still runs."""
        task.revive()
        self.recents.adopt(task)
        self.outcomes.take(task, TaskEventKind.LOST, now)
        task.active_on = task.worker_id  # the heartbeats of its worker count it already

    def _record_activity(self, task: SeenTask) -> None:
        """Update the workers' counts of active tasks, until their next heartbeats report them."""
        active_on = task.worker_id if task.kind is STARTED and not task.is_ignored else ""
        if active_on == task.active_on:
            return
        self._record_inactive(task)
        if active_on and (worker := self._workers.find(active_on)):
            task.active_on = active_on
            worker.active += 1
            worker.begun += 1

    def _record_inactive(self, task: SeenTask) -> None:
        had_it = self._workers.find(task.active_on)
        if had_it is not None:
            had_it.active = max(0, had_it.active - 1)
        task.active_on = ""

    def forget(self, now: float) -> None:
        """Forget the workers that have long been silent, and their counters."""
        old = self._workers.long_silent(now)
        if not old:
            return
        self._forget_workers(old)
        self.metrics.free_labels()

    # --- results --------------------------------------------------------------------------------

    def worker(self, worker_id: str) -> WorkerRecord | None:
        """Return a worker by its id. A node name finds the latest worker that has it."""
        return self._workers.find(worker_id)

    def acks_late(self, worker_id: str, name: str) -> bool | None:
        """Return whether a task is acknowledged late; None if that is not known.

        For a worker that has never answered, all others that have the task must agree.
        """
        if name in (own := self._acks_late.get(worker_id, {})):
            return own[name]
        answers = {each[name] for each in self._acks_late.values() if name in each}
        return answers.pop() if len(answers) == 1 else None

    def stored_tasks(self) -> list[SeenTask]:
        """Return the ``stored`` tasks that have had no event since they were read."""
        return [task for uuid, task in self.stored.items() if not self.recents.find(uuid)]

    def lost_tasks(self) -> list[SeenTask]:
        """Return the recent tasks that count as lost."""
        names = self.outcomes.by_name.values()
        tasks = (self.recents.find(uuid) for each in names for uuid in each.casualties)
        return [each for each in tasks if each is not None and each.kind is TaskEventKind.LOST]

    def totals(self, now: float) -> TaskTotals:
        """Return the task totals of the last ten minutes."""
        counted_s = min(max(0.0, now - self._began_at), STEPS * STEP_S)
        return replace(
            self._series.totals(now, counted_s),
            events=self.events,
            shed=self.shed,
            unreadable=self.unreadable,
            interruptions=self.interruptions,
        )

    def is_busy(self, now: float) -> bool:
        """Return whether a task is running, or one succeeded or failed in the last minute.

        A retry with an exception counts as a failure after ``outcomes.RETRIES_MIN`` retries.
        """
        retried = (now - each.failed_at < _RETRIED_S for each in self.outcomes.by_name.values())
        return self._workers.run_tasks() or self._series.has_recent_endings(now) or any(retried)

    def workers(self, now: float) -> list[WorkerRecord]:
        """Return the workers that sent an event within the last hour."""
        return self._workers.heard(now)

    def present_workers(self, now: float, since: float | None = None) -> list[WorkerRecord]:
        """Return the same without the departed workers, which may be most of them.

        With ``since``, those that were seen from that moment on stay.
        """
        return self._workers.present(now, since)
