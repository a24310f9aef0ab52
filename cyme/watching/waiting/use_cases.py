"""Lists the unfinished tasks of a queue: in the queue, in the lines of limits, and at workers.

The event leader of the queue's broker does the work. It reads the broker first, because tasks move
from there to workers. It changes no message unless an operator asks for a peek.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import ExitStack, suppress
from typing import Final, TypeVar

from cyme.base.greenlets.cooperation import cooperatively
from cyme.base.text.words import counted, first_few
from cyme.brokers.interfaces import Inspections
from cyme.brokers.surveys import LimitReader, Peek, QueueBrowser, WaitingLine
from cyme.controller.queues import Queues
from cyme.controller.statuses import InstanceStatuses
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import CymeError, Unavailable
from cyme.models.access import Caller, Role, require
from cyme.models.limits import TaskLimit
from cyme.models.records import Broker
from cyme.models.running_workers import RunningWorker
from cyme.models.tasks import TaskState, WaitingTask
from cyme.peers.remote import remote
from cyme.values import replace
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.cancelling.file import CancelledTasks
from cyme.watching.collecting.monitor import TaskMonitor
from cyme.watching.ledger.seen_workers import WorkerSeen, workers_seen
from cyme.watching.limits.use_cases import AppLimits
from cyme.watching.queues.monitor import QueueMonitor
from cyme.watching.waiting.rules import (
    Part,
    QueueContents,
    QueueTask,
    Stage,
    contents_of,
    part_at_broker,
    parts_at_worker,
)
from cyme.watching.workers.broker_plans import broker_plans
from cyme.watching.workers.use_cases import Workers

#: The time for the whole list, and for one of its steps, in seconds.
CONTENTS_TIMEOUT_S: Final = 20.0
STEP_S: Final = 4.0
#: The time for a list of only the queue itself, in seconds.
QUEUED_TIMEOUT_S: Final = 5.0
#: Workers have this many seconds to answer.
ANSWER_S: Final = 1.0

#: At most this many workers are asked. The tasks of the others are known from their events.
WORKERS_MAX: Final = 100
#: At most this many lines are read, of limits and of pauses each. The others are only counted.
LINES_MAX: Final = 20

_NO_AGE: Final = (
    "Celery puts no time into a message, so the age of some tasks is not known. "
    "Set task_send_sent_event in the senders to see it."
)

Task = TypeVar("Task", QueueTask, WaitingTask)


class QueueTasks(UseCases):
    def __init__(
        self,
        context: Context,
        queues: Queues,
        limits: AppLimits,
        statuses: InstanceStatuses,
        workers: Workers,
        telemetry: TaskMonitor,
        queue_monitor: QueueMonitor,
        cancelled: CancelledTasks,
        inspections: Inspections,
        browser: QueueBrowser,
        limit_reader: LimitReader,
    ) -> None:
        super().__init__(context)
        self._queues = queues
        self._limits = limits
        self._statuses = statuses
        self._workers = workers
        self._telemetry = telemetry
        self._queue_monitor = queue_monitor
        self._cancelled = cancelled
        self._inspections = inspections
        self._browser = browser
        self._limit_reader = limit_reader

    def contents(
        self, app: str, queue: str, *, count: int, may_take: bool = False, caller: Caller
    ) -> QueueContents:
        """Return the first ``count`` tasks of each stage.

        All roles but the viewer see their arguments if the app has ``show_arguments``.

        Args:
            may_take: Also list the messages of a broker that marks them as redelivered for it.
        """
        if may_take:
            require(caller, Role.OPERATOR, "peek at messages, which changes them")
        contents = self._leaders.ask(
            self._queues.broker_of(app, queue, STEP_S),
            self.queue_contents_here,
            app=app,
            queue=queue,
            count=count,
            may_take=may_take,
            timeout_s=CONTENTS_TIMEOUT_S,
        )
        return replace(contents, tasks=_shown_to(caller, contents.tasks))

    def queued(
        self, app: str, queue: str, *, count: int, caller: Caller
    ) -> tuple[WaitingTask, ...]:
        """Return only the tasks in the queue itself, and raise where ``contents`` has a note."""
        broker = self._queues.broker_of(app, queue, QUEUED_TIMEOUT_S)
        tasks = self._leaders.ask(
            broker,
            self.waiting_tasks_here,
            broker=broker,
            app=app,
            queue=queue,
            count=count,
            timeout_s=QUEUED_TIMEOUT_S,
        )
        return _shown_to(caller, tasks)

    @remote(writes=False)
    def waiting_tasks_here(
        self, broker: Broker, app: str, queue: str, count: int, *, timeout_s: float
    ) -> tuple[WaitingTask, ...]:
        broker = self._queues.with_options(broker, app, queue, timeout_s)
        tasks = self._queue_monitor.waiting(broker, queue, count=count, timeout_s=timeout_s)
        return self._masked(app, tasks)

    @remote(writes=False)
    def queue_contents_here(
        self, app: str, queue: str, count: int, may_take: bool
    ) -> QueueContents:
        broker = self._queues.broker_of(app, queue, STEP_S)
        notes: list[str] = []
        at_broker = self._at_broker(broker, app, queue, count, may_take, notes)
        contents = contents_of([*at_broker, *self._at_workers(broker, app, queue, notes)], count)
        tasks = [self._as_shown(app, each) for each in self._with_events(contents.tasks)]
        if any(not (each.worker or each.sent_at) for each in tasks):
            notes.append(_NO_AGE)
        is_unread = broker.kind.lends_messages and not may_take
        return replace(
            contents,
            tasks=tuple(tasks),
            needs_peek=is_unread and any(each.more for each in at_broker),
            notes=tuple(dict.fromkeys(notes)),
        )

    def _as_shown(self, app: str, task: QueueTask) -> QueueTask:
        # Its events may be from a time in which arguments were shown.
        if not self._telemetry.values.shows_arguments(app):
            task = replace(task, args=None, kwargs=None)
        return replace(task, is_cancelled=task.uuid in self._cancelled)

    # --- at the broker ---------------------------------------------------------------------------

    def _at_broker(
        self, broker: Broker, app: str, queue: str, count: int, may_take: bool, notes: list[str]
    ) -> list[Part]:
        figures = self._queue_monitor.look(broker, app, queue, timeout_s=STEP_S)
        depth = 0 if figures.is_missing else figures.depth
        if depth is None and figures.error:
            notes.append(f"The queue cannot be read: {figures.error}")
        if figures.depth_doubt:
            notes.append(f"The queue may have more messages: {figures.depth_doubt}.")
        places: list[tuple[Stage, str, int | None]] = [(Stage.QUEUED, queue, depth)]
        limits: Sequence[TaskLimit] = ()
        try:
            limits, lines = self._lines(broker, app, queue)
        except CymeError as exc:
            notes.append(f"The tasks that wait for a limit are not known. {exc.detail}")
            places += [(Stage.LIMITED, "", None), (Stage.PAUSED, "", None)]
        else:
            places += [(_stage_of(each), each.name, each.length) for each in lines]
        names = _worth_reading(places, count)
        peek = self._read(broker, app, limits, names, count, may_take)
        notes += peek.unreadable.values()
        shown = {name: self._masked(app, tasks) for name, tasks in peek.tasks.items()}
        return [
            part_at_broker(stage, length, shown.get(name), count) for stage, name, length in places
        ]

    def _masked(self, app: str, tasks: Sequence[WaitingTask]) -> tuple[WaitingTask, ...]:
        return tuple(self._telemetry.values.shown_waiting(app, each) for each in tasks)

    def _lines(
        self, broker: Broker, app: str, queue: str
    ) -> tuple[Sequence[TaskLimit], Sequence[WaitingLine]]:
        """Return the limits for which tasks of a queue wait, and their lines."""
        usages = self._limits.usage(app, timeout_s=STEP_S)
        limits = [self._limits.stored(app, each.task) for each in usages if queue in each.waiting]
        if not limits:
            return (), ()
        reader = self._limit_reader
        return limits, reader.lines_of_queue(broker, app, limits, queue, timeout_s=STEP_S)

    def _read(
        self,
        broker: Broker,
        app: str,
        limits: Sequence[TaskLimit],
        names: Sequence[str],
        count: int,
        may_take: bool,
    ) -> Peek:
        """Return the first tasks of queues and lines. One that was not read has no entry."""
        kind = broker.kind
        if not names or (kind.lends_messages and not may_take):
            return Peek({}, {})
        if kind.lends_messages:
            with ExitStack() as kept:
                if limits:  # a worker would delete a line that looks empty during the peek
                    kept.enter_context(
                        self._limit_reader.lines(broker, app, limits, timeout_s=STEP_S)
                    )
                return self._browser.peek(broker, names, count, timeout_s=STEP_S)
        if not kind.shows_messages:
            return Peek({}, dict.fromkeys(names, f"{kind.name} does not show a queue's messages."))
        read = self._queue_monitor.waiting
        return Peek({name: read(broker, name, count=count, timeout_s=STEP_S) for name in names}, {})

    # --- at workers ------------------------------------------------------------------------------

    def _at_workers(self, broker: Broker, app: str, queue: str, notes: list[str]) -> list[Part]:
        plan = next((each for each in broker_plans(self._context) if each.is_of(broker)), None)
        workers = {it.node: it for it in self._workers.on(broker) if _may_have(it, app, queue)}
        if plan is None or not workers:
            return []
        asked = sorted(workers)[:WORKERS_MAX]
        answers = {}
        if not self._workers.is_backed_off(broker):
            answers = dict(self._inspections.inspect(broker, asked, timeout_s=ANSWER_S).workers)
        if silent := sorted(workers.keys() - answers.keys()):
            notes.append(
                f"Only events show the tasks of {counted(len(silent), 'worker')} without an "
                f"answer: {first_few(silent, most=3)}."
            )
        if partial := sorted(node for node, each in answers.items() if each.missing):
            notes.append(
                f"Only events show some waiting tasks of {first_few(partial, most=3)}. A plain "
                "worker cannot list a task whose arguments are no JSON."
            )
        now = self._clock.wall()
        ledgers = self._telemetry.collecting.ledgers().values()
        seen = workers_seen((task for each in ledgers for task in each.recents.held()), now)
        parts = []
        for node, worker in cooperatively(sorted(workers.items())):
            behind_s = max((each.clocks.behind_s(node) for each in ledgers), key=abs, default=0.0)
            parts += parts_at_worker(
                worker,
                queue,
                plan.queues,
                answer=answers.get(node),
                seen=seen.get(node, WorkerSeen()).tasks,
                now=now - behind_s,
            )
        return parts

    # --- from events -----------------------------------------------------------------------------

    def _with_events(self, tasks: Sequence[QueueTask]) -> list[QueueTask]:
        """Add what only events show."""
        held = [each.uuid for each in tasks if each.worker]
        snapshots: Mapping[str, TaskSnapshot] = {}
        with suppress(Unavailable):  # the list is still right without these details
            found = self._telemetry.known.find(held, timeout_s=STEP_S) if held else ()
            snapshots = {each.uuid: each for each in found}
        return [
            _with_snapshot(it, snapshots.get(it.uuid)) if it.worker else self._with_age(it)
            for it in tasks
        ]

    def _with_age(self, task: QueueTask) -> QueueTask:
        """Add when a task at the broker was sent, if its events are still in memory."""
        seen = self._telemetry.known.seen(task.uuid)
        # In any other state, the events are those of an earlier message with this id.
        if task.sent_at or seen is None or seen.state != TaskState.PENDING:
            return task
        return replace(task, sent_at=seen.sent_at or seen.received_at)


def _shown_to(caller: Caller, tasks: tuple[Task, ...]) -> tuple[Task, ...]:
    if caller.role >= Role.SUPPORT:
        return tasks
    return tuple(replace(each, args=None, kwargs=None) for each in tasks)


def _may_have(worker: RunningWorker, app: str, queue: str) -> bool:
    """A worker may hold tasks of a queue that it has left, as during a pause."""
    return worker.app == app or queue in worker.queues


def _stage_of(line: WaitingLine) -> Stage:
    return Stage.PAUSED if line.is_paused else Stage.LIMITED


def _worth_reading(places: Sequence[tuple[Stage, str, int | None]], count: int) -> list[str]:
    """Return the names of as many queues and lines as fill the list of each stage."""
    names = []
    for stage in Stage:
        filled = [(name, length) for of, name, length in places if of is stage and name and length]
        found = 0
        for name, length in filled[:LINES_MAX]:
            if found < count:
                names.append(name)
                found += length
    return names


def _with_snapshot(task: QueueTask, seen: TaskSnapshot | None) -> QueueTask:
    if seen is None:
        return task
    return replace(
        task,
        sent_at=seen.sent_at or seen.received_at,
        eta=task.eta or (seen.due_at if task.stage is Stage.SCHEDULED else None),
        retries=seen.retries,
        args=seen.args,
        kwargs=seen.kwargs,
    )
