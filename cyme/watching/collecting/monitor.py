"""Task monitoring on one branch: its ledgers, and the exchange with other branches."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from typing import Final

from cyme.base.clock import Clock
from cyme.base.greenlets.part import Part
from cyme.base.greenlets.periodic_task import PeriodicTask
from cyme.brokers.keys import NamespaceOf, broker_key
from cyme.brokers.task_interfaces import ListenerOf
from cyme.errors import CymeError
from cyme.models.application import FindApplication
from cyme.models.figures.vitals import QueueVitals
from cyme.models.records import BranchId, Broker
from cyme.models.task_events import SENT, SentTask, WorkerEvent
from cyme.peers.peers import Peers
from cyme.peers.remote import remote
from cyme.store.journal.feed import Feed
from cyme.store.records import RecordStore
from cyme.watching.accounts.record import Accounts
from cyme.watching.accounts.run_counter import RunCounter
from cyme.watching.accounts.storage import ERRORS_FILE, AccountFile
from cyme.watching.attempts.seen_task import SeenTask
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.collecting.collector import Collecting
from cyme.watching.collecting.known import KnownTasks
from cyme.watching.collecting.locations import WorkerLocations
from cyme.watching.collecting.showing import ShownValues
from cyme.watching.collecting.task_feed import TaskFeed, TaskPulling
from cyme.watching.history.copying.copies import HistoryCopies
from cyme.watching.history.copying.loop import HistoryCopying
from cyme.watching.history.history import TaskHistory
from cyme.watching.history.missing_periods import Span, within
from cyme.watching.history.queries import HistoryQueries
from cyme.watching.history.writer import HistoryWriter
from cyme.watching.ledger.collected import Reported, TaskFollower
from cyme.watching.ledger.watched_apps import WatchedApps
from cyme.watching.performance.attached_runs import AttachedRuns
from cyme.watching.values.depths import ArgumentDepths

#: Maximum number of sent tasks that wait to be reported. The oldest are dropped first.
WAITING_MAX: Final = 2_000

#: Maximum number of sent tasks that one call reports.
BATCH_MAX: Final = 500

CALL_TIMEOUT_S: Final = 2.0


class SentTasks(PeriodicTask):
    """Reports the tasks that this branch has sent to the broker's event leader.

    It sends no event through the broker, because that would cost a second message for each task.
    """

    def __init__(self, enter: Callable[[SentTask, str], None], peers: Peers) -> None:
        super().__init__(self._report, period_s=None, what="reporting sent tasks")
        self._enter = enter
        self._peers = peers
        self._waiting: deque[tuple[BranchId, SentTask]] = deque(maxlen=WAITING_MAX)

    def note(self, sent: SentTask, leader: BranchId | None) -> None:
        """Queue a task for reporting, or record it at once if this branch leads. Never waits."""
        if leader == self._peers.here:
            self._enter(sent, leader)
        elif leader is not None and self.is_running:
            self._waiting.append((leader, sent))
            self.wake()

    @remote(writes=False)
    def note_sent_here(self, sent: tuple[SentTask, ...], *, by: str) -> None:
        for each in sent:
            self._enter(each, by)

    def _report(self) -> None:
        call = self.note_sent_here
        here = self._peers.here
        while self._waiting:
            batch = [self._waiting.popleft() for _ in range(min(BATCH_MAX, len(self._waiting)))]
            for leader in {leader for leader, _ in batch}:
                sent = tuple(task for to, task in batch if to == leader)
                with suppress(CymeError):  # the events of workers show the tasks later
                    self._peers.ask(leader, call, sent=sent, by=here, timeout_s=CALL_TIMEOUT_S)


class TaskMonitor:
    """Connects the parts that follow tasks. ``cyme.watching.tasks.use_cases`` asks the cluster.

    Args:
        feed: Receives the task events that clients of this branch watch.
        history: Writes the task history. With None, only recent tasks are kept, and the error
            record is not saved.
        watched_app: The app of the watched workers that announce none; None without a watch.
        watch_shows_arguments: Whether the apps that workers announce get ``show_arguments``.
    """

    def __init__(
        self,
        *,
        listener_of: ListenerOf,
        records: RecordStore,
        find_application: FindApplication,
        namespace_of: NamespaceOf,
        peers: Peers,
        clock: Clock,
        default_broker: Broker,
        feed: Feed,
        history: HistoryWriter | None = None,
        queues: Callable[[], Sequence[QueueVitals]] = tuple,
        watched_app: str | None = None,
        watch_shows_arguments: bool = False,
    ) -> None:
        self.watched_apps = WatchedApps(
            watched_app,
            records=records,
            find_application=find_application,
            namespace_of=namespace_of,
            default_broker=default_broker,
        )
        self._clock = clock
        self._locations = WorkerLocations(records, self.watched_apps, clock)
        self.locate = self._locations.locate
        self.values = ShownValues(
            records, self.watched_apps, self._locations, watch_shows_arguments=watch_shows_arguments
        )
        self.history: TaskHistory = TaskHistory(
            history,
            clock=clock,
            snapshot=self.snapshot,
            queues=queues,
            branch=records.branch_id,
            listening=lambda: self.collecting.spans(),  # noqa: PLW0108 - it is built later
            answered=lambda: self.copies.answered(),  # noqa: PLW0108 - likewise
        )
        self.queries = HistoryQueries(self.history)
        self.copying = HistoryCopying(self.history, peers, clock)
        self.copies: HistoryCopies = self.copying.copies
        self.accounts = Accounts()
        self.task_feed = TaskFeed(clock, self.locate, records.branch_id)
        self._followers: list[TaskFollower] = [self.task_feed.put]
        self._worker_followers: list[Callable[[Broker, WorkerEvent], None]] = []
        self.attached_runs = AttachedRuns()
        self.depths = ArgumentDepths(self.values.is_shown_for)
        self._runs = RunCounter(
            records, self.accounts, self.history, self.attached_runs, self.locate
        )
        self.collecting: Collecting = Collecting(
            listener_of=listener_of,
            records=records,
            find_application=find_application,
            namespace_of=namespace_of,
            peers=peers,
            clock=clock,
            default_broker=default_broker,
            record=self._record,
            record_ignored=self._runs.take_ignored,
            followers=self._followers,
            shows_arguments=self.values.is_shown_for,
            note_app=self.watched_apps.note_event,
            mask_of=self.values.mask_of_worker,
            note_depth=self._note_worker_event,
            history=self.history,
        )
        self.known = KnownTasks(
            self.history, self.queries, self.collecting, clock, self.locate, self.snapshot
        )
        self._sent = SentTasks(self.enter_sent, peers)
        self._pulling = TaskPulling(self.collecting, self.task_feed, peers, feed)
        self._parts: list[Part] = [
            self.history,
            self.copying,
            self.collecting,
            self._sent,
            self._pulling,
        ]
        if history is not None:
            path = history.path.with_name(ERRORS_FILE)
            self._parts.insert(0, AccountFile(self.accounts, path, clock, kept_s=history.kept_s))

    def remote_targets(self) -> Sequence[object]:
        """Return the parts that other branches call."""
        return self._sent, self._pulling, *self.copying.remote_targets(), self.collecting.handover

    def start(self) -> None:
        for part in self._parts:
            part.start()

    def stop(self, timeout_s: float) -> None:
        for part in reversed(self._parts):
            part.stop(timeout_s)

    def delays(self) -> list[Span]:
        """Return the periods whose events still wait in the outboxes of workers."""
        now = self._clock.wall()
        return [
            each._replace(broker=key)
            for key, ledger in self.collecting.ledgers().items()
            for each in within(ledger.reconciliation.delays(now), 0.0, now)
        ]

    def drops(self, since: float) -> list[Span]:
        """Return the periods after a moment in which this branch knows that it lacks something."""
        return sorted([*self.history.drops.since(since), *self.delays()])

    def follow(self, follower: TaskFollower) -> None:
        """Register a callback for every task event that this branch collects."""
        self._followers.append(follower)

    def follow_workers(self, follower: Callable[[Broker, WorkerEvent], None]) -> None:
        """Register a callback for every worker event that this branch collects."""
        self._worker_followers.append(follower)

    def _note_worker_event(self, broker: Broker, event: WorkerEvent) -> None:
        self.depths.note(broker, event)
        for follow in self._worker_followers:
            follow(broker, event)

    def _record(self, reported: Reported, now: float, is_biased: bool) -> None:
        """Enter tasks into the history, and the ends of their runs into the figures."""
        task, event = reported[0]
        if event.kind is SENT and not task.app:  # a sender announces no app
            task.app = self.watched_apps.of_queue(task.queue)
        for each in reported:
            self.history.note(*each)
        if event.kind is not SENT:
            self._runs.take(reported, now, is_biased=is_biased)

    def note_sent(
        self, broker: Broker, *, uuid: str, name: str, app: str, queue: str, url: str
    ) -> None:
        """Report to the event leader that this branch has sent a task. Never waits."""
        sent = SentTask(
            broker=broker_key(broker),
            uuid=uuid,
            name=name,
            app=app,
            queue=queue,
            url=url,
            at=self._clock.wall(),
        )
        self.note_all_sent(broker, [sent])

    def note_all_sent(self, broker: Broker, tasks: Iterable[SentTask]) -> None:
        """Report several tasks that were sent through one broker, like ``note_sent``."""
        leader = self.collecting.choice.leader(broker)
        for sent in tasks:
            self._sent.note(sent, leader)

    def enter_sent(self, sent: SentTask, by: str) -> None:
        self.collecting.enter(sent.broker, sent.as_event(self._locations.sender_on(by)))

    def snapshot(self, task: SeenTask) -> TaskSnapshot:
        where = self.locate(task.worker_id)
        return task.snapshot(app=where.app, instance=where.instance)
