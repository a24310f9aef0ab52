"""Task monitoring on one branch: its ledgers, and the exchange with other branches."""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Callable, Collection, Iterable, Sequence, Set
from contextlib import suppress
from heapq import nlargest, nsmallest
from itertools import chain
from operator import itemgetter
from typing import Final

from cyme.brokers.keys import NamespaceOf, broker_key
from cyme.brokers.task_interfaces import ListenerOf
from cyme.errors import CymeError, Unavailable
from cyme.events.feed import Feed
from cyme.greenlets.part import Part
from cyme.greenlets.periodic_task import PeriodicTask
from cyme.models.application import FindApplication
from cyme.models.clock import Clock
from cyme.models.names import node_of
from cyme.models.records import BranchId, Broker, WorkerSpec
from cyme.models.records.tombstones import is_old
from cyme.models.task_events import SENT, SentTask
from cyme.models.tasks import WaitingTask
from cyme.monitoring.accounts.record import Accounts
from cyme.monitoring.accounts.run_counter import RunCounter
from cyme.monitoring.accounts.storage import ERRORS_FILE, AccountFile
from cyme.monitoring.collected import Reported, TaskFollower
from cyme.monitoring.collector import Collecting
from cyme.monitoring.history.copying.copies import HistoryCopies
from cyme.monitoring.history.copying.duty import HistoryCopying
from cyme.monitoring.history.history import TaskHistory
from cyme.monitoring.history.queries import HistoryQueries
from cyme.monitoring.history.writer import HistoryWriter
from cyme.monitoring.listing.filters import TaskCount, TaskFilter, WorkerLocation, matcher
from cyme.monitoring.listing.merging import completed, is_outdated, lacks_beginning
from cyme.monitoring.listing.orders import TaskOrder
from cyme.monitoring.missing_periods import Span, within
from cyme.monitoring.performance.attached_runs import AttachedRuns
from cyme.monitoring.positions import first_position, position_of
from cyme.monitoring.seen_task import SeenTask
from cyme.monitoring.task_feed import TaskFeed, TaskPulling
from cyme.monitoring.values.depths import ArgumentDepths
from cyme.monitoring.vitals import QueueVitals, TaskSighting
from cyme.monitoring.watched_apps import WatchedApps
from cyme.monitoring.workflows import Lead, Leads, Tally, Ties, WorkflowTask, key_of, workflow_task
from cyme.peers.peers import Peers
from cyme.peers.remote import remote
from cyme.store.records import RecordStore
from cyme.text.arguments import VALUE_CHARS_MAX, ArgumentMask, Unmasked, keys_in
from cyme.text.values import cut
from cyme.values import replace

#: Maximum number of sent tasks that wait to be reported. The oldest are dropped first.
WAITING_MAX: Final = 2_000

#: Maximum number of sent tasks that one call reports.
BATCH_MAX: Final = 500

CALL_TIMEOUT_S: Final = 2.0

#: A search joins at most this many unwritten tasks with their rows. The next write joins all.
JOINED_MAX: Final = 250

#: The name of a branch in the node name of a task's sender. The second is no valid name of an
#: instance, and is used if an instance has the first.
_SENDER: Final = "cyme"
_OTHER_SENDER: Final = "cyme:branch"


def _position(task: SeenTask | TaskSighting) -> int:
    return position_of(task.at, task.uuid)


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
    """The tasks that this branch knows. ``cyme.features.tasks.use_cases`` asks the whole cluster.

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
        self._watch_shows_arguments = watch_shows_arguments
        self.watched_apps = WatchedApps(
            watched_app,
            records=records,
            find_application=find_application,
            namespace_of=namespace_of,
            default_broker=default_broker,
        )
        self._records = records
        self._clock = clock
        self.history: TaskHistory = TaskHistory(
            history,
            clock=clock,
            sighting=self.sighting,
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
        self.attached_runs = AttachedRuns()
        self.depths = ArgumentDepths(self._shows_arguments)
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
            shows_arguments=self._shows_arguments,
            note_app=self.watched_apps.note_event,
            mask_of=self._mask_of_worker,
            note_depth=self.depths.note,
            history=self.history,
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

    def _record(self, reported: Reported, now: float, is_biased: bool) -> None:
        """Enter tasks into the history, and the ends of their runs into the figures."""
        task, event = reported[0]
        if event.kind is SENT and not task.app:  # a sender announces no app
            task.app = self.watched_apps.of_queue(task.queue)
        for each in reported:
            self.history.note(*each)
        if event.kind is not SENT:
            self._runs.take(reported, now, is_biased=is_biased)

    def _shows_arguments(self, worker: str) -> bool:
        where = self.locate(worker)
        return self.shows_arguments(where.app, where.instance)

    def shows_arguments(self, app: str | None, instance: str | None = None) -> bool:
        """Return whether the arguments and results of some tasks may be shown."""
        specs = self._specs_of(app, instance)
        if app and not specs:
            # The first tasks of an announced app come before the watch has written its record.
            return self._watch_shows_arguments and app in self.watched_apps
        flags = (spec.show_arguments for spec in specs)
        return next((each for each in flags if each is not None), False)

    def mask_of(self, app: str | None, instance: str | None = None) -> ArgumentMask:
        """Return what an app and its instance hide in the arguments and results of tasks."""
        keys = (key for spec in self._specs_of(app, instance) for key in keys_in(spec.masked_keys))
        return ArgumentMask(tuple(keys), self._records.secrets.of(app or ""))

    def shown_arguments(self, apps: Collection[str], texts: Unmasked | None) -> tuple[str, str]:
        """Return the arguments of a message as the history of each of some apps would have them."""
        if texts is None or not apps or not all(map(self.shows_arguments, apps)):
            return "", ""
        masks = [self.mask_of(app) for app in apps]
        keys = tuple(key for each in masks for key in each.keys)
        secrets = {secret for each in masks for secret in each.secrets}
        shown = ArgumentMask(keys, secrets).opened(texts)
        return shown.args, shown.kwargs

    def shown_waiting(self, app: str, task: WaitingTask) -> WaitingTask:
        """Return a task in a queue with the arguments that an operator may read."""
        args, kwargs = self.shown_arguments([app], task.unmasked)
        return replace(task, args=args or None, kwargs=kwargs or None, unmasked=None)

    def shown_answer(self, node: str, args: object, kwargs: object) -> dict[str, object]:
        """Return the arguments in a worker's answer, values or texts, as they are shown."""
        if not self._shows_arguments(node):
            return {"args": None, "kwargs": None}
        mask = self._mask_of_worker(node)
        if isinstance(args, str) and isinstance(kwargs, str):
            shown = mask.opened(Unmasked(cut(args, VALUE_CHARS_MAX), cut(kwargs, VALUE_CHARS_MAX)))
            return {"args": shown.args, "kwargs": shown.kwargs}
        return {"args": mask.opened_json(args), "kwargs": mask.opened_json(kwargs)}

    def _specs_of(self, app: str | None, instance: str | None) -> list[WorkerSpec]:
        records = (self._records.instance(instance or ""), self._records.app(app or ""))
        return [each.spec for each in records if each is not None]

    def _mask_of_worker(self, worker: str) -> ArgumentMask:
        where = self.locate(worker)
        mask = self.mask_of(where.app, where.instance)
        if where.instance is not None or where.app != self.watched_apps.own:
            return mask
        # It may be a sender, which announces no app. So the keys of every app apply.
        keys = (key for app in self._records.apps() for key in keys_in(app.spec.masked_keys))
        return replace(mask, keys=tuple(keys))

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
        name = _SENDER if self._records.instance_or_tombstone(_SENDER) is None else _OTHER_SENDER
        self.collecting.enter(sent.broker, sent.as_event(f"{name}@{by}"))

    def search(self, wanted: TaskFilter, limit: int, *, timeout_s: float) -> list[TaskSighting]:
        """Return the matching tasks that this branch knows, the newest first."""
        in_memory = self._newer_than_written()
        matches = matcher(wanted, self.locate)
        joined = self._joined(in_memory.values(), timeout_s=timeout_s)
        others = (task for task in in_memory.values() if task.uuid not in joined)
        latest = map(self.sighting, nlargest(limit, filter(matches, others), _position))
        written = self._written(wanted, limit, in_memory.keys(), timeout_s=timeout_s)
        return nlargest(limit, [*latest, *filter(matches, joined.values()), *written], _position)

    def first(
        self, wanted: TaskFilter, order: TaskOrder, limit: int, *, timeout_s: float
    ) -> list[TaskSighting]:
        """Return the first matching tasks of an order that this branch knows."""
        in_memory = self._newer_than_written()
        matching = filter(matcher(wanted, self.locate), in_memory.values())
        latest = [self.sighting(task) for task in nsmallest(limit, matching, order.key)]
        # The rows of the tasks in memory are outdated, and must not take the places of others.
        most = limit + min(limit, len(in_memory))
        written = self.queries.first(wanted, order, most, timeout_s=timeout_s)
        return order.first(limit, [*latest, *(it for it in written if it.uuid not in in_memory)])

    def _joined(self, tasks: Iterable[SeenTask], *, timeout_s: float) -> dict[str, TaskSighting]:
        """Return the tasks whose first events only the history may have, completed from it."""
        partial_tasks = nlargest(JOINED_MAX, filter(lacks_beginning, tasks), _position)
        joined = {task.uuid: self.sighting(task) for task in partial_tasks}
        with suppress(Unavailable):
            for row in self.queries.find(list(joined), timeout_s=timeout_s):
                task = completed(joined[row.uuid], row)
                # Only a lookup by id has these.
                joined[row.uuid] = replace(
                    task, traceback=None, plan=None, outer_group=None, tries=()
                )
        return joined

    def counts(self, filters: Sequence[TaskFilter], *, timeout_s: float) -> list[TaskCount]:
        """Count the tasks that ``search`` finds with each filter."""
        in_memory = self._newer_than_written()
        in_state: dict[str, list[SeenTask]] = {}
        for task in in_memory.values():
            in_state.setdefault(task.state, []).append(task)
        latest = []
        for wanted in filters:
            tasks = chain(*(in_state.get(each, ()) for each in set(wanted.states or in_state)))
            latest.append(TaskCount(sum(map(matcher(wanted, self.locate), tasks))))
        written = self.queries.counts(filters, list(in_memory), timeout_s=timeout_s)
        return [one + other for one, other in zip(latest, written, strict=True)]

    def tied(
        self, ties: Ties, cursor: int, limit: int, *, timeout_s: float
    ) -> tuple[list[WorkflowTask], int | None]:
        """Return the tasks of some ties after a position, and the last position if more follow.

        A task may come twice: as it was written, and then as it is now.
        """
        latest = filter(ties.matcher(), self._newer_than_written().values())
        placed = ((_position(task), task) for task in latest)
        first = nsmallest(limit, (each for each in placed if each[0] > cursor), itemgetter(0))
        in_memory = [(position, self._in_workflow(task)) for position, task in first]
        written = self.queries.tied(ties, cursor, limit, timeout_s=timeout_s)
        page = sorted([*written, *in_memory], key=itemgetter(0))[:limit]
        return [task for _, task in page], page[-1][0] if len(page) == limit else None

    def leads(self, wanted: TaskFilter, *, only_open: bool, timeout_s: float) -> Leads:
        """Return the newest matching task of each key of a workflow, up to the filter's limit."""
        in_memory = self._newer_than_written().values()
        roots = {task.root for task in in_memory}
        written = self.queries.leads(wanted, only_open=only_open, timeout_s=timeout_s)
        newest = {each.key: each.position for each in written.leads}
        for task in filter(matcher(wanted, self.locate), in_memory):
            if key := key_of(task) or (task.uuid if task.uuid in roots else None):
                newest[key] = max(_position(task), newest.get(key, 0))
        leads = nlargest(wanted.limit, (Lead(position, key) for key, position in newest.items()))
        cut = leads[-1].position if len(leads) < len(newest) else 0
        return Leads(leads=tuple(leads), cursor=max(cut, written.cursor or 0) or None)

    def tally(self, ties: Ties, *, timeout_s: float) -> list[Tally]:
        """Count the tasks of some ties by their states. A state may come twice."""
        in_memory = sorted(
            filter(ties.matcher(), self._newer_than_written().values()), key=_position
        )
        counts = Counter(task.state for task in in_memory)
        latest = {task.state: task for task in in_memory}
        return [
            *(Tally(state, counts[state], it.at, it.exception) for state, it in latest.items()),
            *self.queries.tally(ties, [task.uuid for task in in_memory], timeout_s=timeout_s),
        ]

    def _in_workflow(self, task: SeenTask) -> WorkflowTask:
        where = self.locate(task.worker_id)
        return workflow_task(task, where.app, where.instance)

    def _newer_than_written(self) -> dict[str, SeenTask]:
        ledgers = self.collecting.ledgers().values()
        heard = chain.from_iterable(ledger.recents for ledger in ledgers)
        if self.history.is_well:  # the file has the current state of the other tasks
            waiting = (task for task in heard if task.waits_again)
            heard = chain(self.history.unwritten(), waiting)
        return {task.uuid: task for task in heard}

    def _written(
        self, wanted: TaskFilter, limit: int, outdated_ids: Set[str], *, timeout_s: float
    ) -> list[TaskSighting]:
        """Return the written tasks, except those in ``outdated_ids``, whose rows are outdated."""
        sightings: list[TaskSighting] = []
        deadline = self._clock.monotonic() + timeout_s
        while True:
            written = self.queries.search(wanted, limit, timeout_s=timeout_s)
            sightings += [task for task in written if task.uuid not in outdated_ids]
            timeout_s = deadline - self._clock.monotonic()
            if len(written) < limit or len(sightings) >= limit or timeout_s <= 0:
                return sightings
            last = written[-1]
            wanted = replace(wanted, cursor=position_of(last.at, last.uuid))

    def find(self, uuids: Sequence[str], *, timeout_s: float) -> list[TaskSighting]:
        """Return the full records of tasks. Tasks that this branch does not know are left out.

        Raises:
            Unavailable: None is in memory, and the history did not answer in time.
        """
        try:
            sightings = {task.uuid: task for task in self.queries.find(uuids, timeout_s=timeout_s)}
        except Unavailable:
            if not any(map(self.seen, uuids)):
                raise
            sightings = {}
        for ledger in self.collecting.ledgers().values():
            for seen in filter(None, map(ledger.recents.find, uuids)):
                latest = self.sighting(seen)
                written = sightings.get(seen.uuid)
                # On a tie the written record wins, because it has more fields. Its time is rounded,
                # so compare positions.
                is_newer = not written or first_position(written.at) < first_position(latest.at)
                if is_newer or (written and is_outdated(written, latest)):
                    sightings[seen.uuid] = completed(latest, written or latest)
        return list(sightings.values())

    def seen(self, uuid: str) -> SeenTask | None:
        """Return a recent task from memory. Never waits."""
        tasks = (ledger.recents.find(uuid) for ledger in self.collecting.ledgers().values())
        return next((task for task in tasks if task is not None), None)

    def sighting(self, task: SeenTask) -> TaskSighting:
        where = self.locate(task.worker_id)
        return task.sighting(app=where.app, instance=where.instance)

    def locate(self, worker: str) -> WorkerLocation:
        """Return the instance, app and branch of a worker, by its id or else its node name."""
        name, _, branch = node_of(worker).partition("@")
        instance = self._records.instance_or_tombstone(name)
        if instance is None or is_old(instance, self._clock.wall()):
            if name in {_SENDER, _OTHER_SENDER}:
                return WorkerLocation(branch=branch)
            return WorkerLocation(app=self.watched_apps.of_worker(worker))
        return WorkerLocation(instance=instance.name, app=instance.app, branch=branch)
