"""Use cases of running tasks: list those of each instance, and read their stacks."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from msgspec import Struct

from cyme.base.greenlets.gather import for_all
from cyme.brokers.interfaces import Inspections
from cyme.controller.application.interfaces import ReadStacks
from cyme.controller.interfaces import Supervision
from cyme.controller.statuses import InstanceStatuses
from cyme.controller.use_cases import Context, UseCases
from cyme.controller.workers import ASKABLE
from cyme.errors import Conflict, NotFound, Remedy
from cyme.models.access import Caller, Role, require
from cyme.models.inspection import HeldTask
from cyme.models.pools import pool_named
from cyme.models.records import Broker, Instance
from cyme.models.running_workers import Ability
from cyme.models.stacks import Thread
from cyme.models.tasks import TaskState
from cyme.peers.remote import remote
from cyme.watching.collecting.monitor import TaskMonitor
from cyme.watching.ledger.seen_workers import WorkerSeen, workers_seen
from cyme.watching.running_tasks.worker_tasks import WorkerTasks, worker_tasks
from cyme.watching.tasks.use_cases import TaskReports
from cyme.watching.workers.use_cases import Workers

#: Timeout for the workers' answers, its largest share of the total, and the total, in seconds.
INSPECT_S: Final = 1.2
INSPECT_PART: Final = 0.7
TASK_LIST_TIMEOUT_S: Final = 2.5

#: Limits: concurrent calls, workers in each call, and recent tasks whose events are examined.
AT_A_TIME: Final = 16
WORKERS_MAX: Final = 200
TASKS_MAX: Final = 10_000

#: Timeouts for reading a stack, and for the worker to name the task's process, in seconds.
STACK_S: Final = 5.0
INSPECT_REPLY_TIMEOUT_S: Final = 0.5


class TaskStack(Struct, frozen=True, kw_only=True):
    """The stack of a running task."""

    uuid: str
    name: str  # the task's name; empty if unknown
    instance: str
    pid: int
    threads: tuple[Thread, ...]  # the threads of that process; those that run tasks come first


class RunningTasks(UseCases):
    def __init__(
        self,
        context: Context,
        statuses: InstanceStatuses,
        task_reports: TaskReports,
        telemetry: TaskMonitor,
        supervisor: Supervision,
        inspections: Inspections,
        read_stacks: ReadStacks,
        workers: Workers,
    ) -> None:
        super().__init__(context)
        self._statuses = statuses
        self._task_reports = task_reports
        self._telemetry = telemetry
        self._supervisor = supervisor
        self._inspections = inspections
        self._read_stacks = read_stacks
        self._workers = workers

    def running(
        self,
        *,
        app: str | None = None,
        instance: str | None = None,
        timeout_s: float = TASK_LIST_TIMEOUT_S,
    ) -> list[WorkerTasks]:
        """Return the running and reserved tasks of all or some workers, sorted by instance."""
        if instance is not None:
            instances = [self._find.instance(instance, app)]
        else:
            instances = self._records.instances() if app is None else self._find.instances_of(app)
        by_broker: dict[Broker, list[str]] = {}
        for each in instances:
            by_broker.setdefault(self._find.broker_of(each), []).append(each.name)

        def ask(some: tuple[Broker, tuple[str, ...]]) -> Sequence[WorkerTasks]:
            broker, names = some
            return self._leaders.ask(
                broker, self.running_here, instances=names, timeout_s=timeout_s
            )

        asked = [
            (broker, tuple(names[start : start + WORKERS_MAX]))
            for broker, names in by_broker.items()
            for start in range(0, len(names), WORKERS_MAX)
        ]
        parts = for_all(asked, ask, at_once_max=AT_A_TIME, timeout_s=timeout_s)
        answers = {each.instance: each for part in parts.values() for each in part}
        return [
            answers.get(each.name, WorkerTasks(instance=each.name, app=each.app, answers=False))
            for each in instances
        ]

    @remote(writes=False)
    def running_here(
        self, instances: tuple[str, ...], *, timeout_s: float
    ) -> tuple[WorkerTasks, ...]:
        """Return the tasks of workers on one broker whose event leader is this branch."""
        records = [each for name in instances if (each := self._records.instance(name))]
        asked = {
            each.node: each for each in records if self._statuses.of(each).status.state in ASKABLE
        }
        if not asked:
            return ()
        broker = self._find.broker_of(next(iter(asked.values())))
        answer_s = min(INSPECT_S, INSPECT_PART * timeout_s)
        answers = self._inspections.inspect(broker, list(asked), timeout_s=answer_s).workers
        now = self._clock.wall()
        ledgers = list(self._telemetry.collecting.ledgers().values())
        tasks = [
            task for ledger in ledgers for task in ledger.recents.newest(lambda _: True, TASKS_MAX)
        ]
        seen = workers_seen(tasks, now)
        names = {task.name for answer in answers.values() for task in answer.active}
        usual = self._task_reports.usual_s(names)
        return tuple(
            worker_tasks(
                each.name,
                each.app,
                answers.get(node),
                tuple(seen.get(node, WorkerSeen()).tasks),
                usual,
                now - max((it.clocks.behind_s(node) for it in ledgers), key=abs, default=0.0),
            )
            for node, each in asked.items()
        )

    def stack(self, uuid: str, *, caller: Caller, timeout_s: float = STACK_S) -> TaskStack:
        """Return the stack of a running task.

        ``uuid`` may be the name of an instance instead, which selects any task that it runs.
        """
        require(caller, Role.OPERATOR, "read stacks")
        runner = uuid if self._records.instance(uuid) else self._runner_of(uuid)
        record = self._records.instance(runner)
        if record is None and "@" in runner:
            return self._reported_stack(runner, uuid, timeout_s)
        if record is None:
            raise NotFound.of("running task", uuid, Remedy("list-running"))
        return self._owners.ask(
            record,
            self.stack_here,
            uuid=uuid,
            instance=record.name,
            caller=caller,
            timeout_s=timeout_s,
        )

    @remote(writes=False)
    def stack_here(
        self, uuid: str, instance: str, *, caller: Caller, timeout_s: float
    ) -> TaskStack:
        require(caller, Role.OPERATOR, "read stacks")
        record = self._find.owned(instance)
        node = record.node
        broker = self._find.broker_of(record)
        answer = self._inspections.inspect(
            broker, [node], timeout_s=INSPECT_REPLY_TIMEOUT_S
        ).workers.get(node)
        pids = self._supervisor.status(instance).pids
        active = answer.active if answer is not None else ()
        task = next((each for each in active if uuid in {each.uuid, instance}), None)
        if not pids or (answer is not None and task is None):
            what = "a task at this moment" if uuid == instance else f"the task {uuid} any more"
            raise Conflict(f"{instance} does not run {what}.")
        # A solo worker runs tasks in the thread that answers, so it is silent during a task. Only
        # the worker's own processes are read, whichever pid it reports.
        pid = task.pid if task is not None and task.pid in pids else pids[0]
        threads = self._greenlets(record, broker, node, task)
        threads = threads or self._read_stacks(pid, timeout_s)
        return TaskStack(
            uuid=task.uuid if task is not None else "" if uuid == instance else uuid,
            name="" if task is None else task.name,
            instance=instance,
            pid=pid,
            threads=tuple(sorted(threads, key=lambda each: not each.runs_a_task)),
        )

    def _greenlets(
        self, instance: Instance, broker: Broker, node: str, task: HeldTask | None
    ) -> tuple[Thread, ...]:
        """Return the stack of a task in a greenlet pool, as the worker itself reports it."""
        runs_greenlets = pool_named(self._find.effective(instance).pool).runs_greenlets
        if task is None or not runs_greenlets:
            return ()
        frames = self._inspections.stack(broker, node, task.uuid, timeout_s=INSPECT_REPLY_TIMEOUT_S)
        return (Thread(name="greenlet", frames=tuple(frames)),) if frames else ()

    def _reported_stack(self, node: str, uuid: str, timeout_s: float) -> TaskStack:
        """Return the stack of a task on a worker whose processes no branch can read."""
        workers = self._workers
        advice = "Run 'py-spy dump' on that machine."
        if not any(each.node == node and each.can(Ability.STACKS) for each in workers.surveyed()):
            raise Conflict(
                f"The task runs on {node}, which Cyme does not know as an attached worker, so "
                f"Cyme cannot read its stack. {advice}"
            )
        broker = workers.watched_broker
        wait_s = timeout_s / 2
        answer = self._inspections.inspect(broker, [node], timeout_s=wait_s).workers.get(node)
        if answer is None:
            raise Conflict(f"{node} does not answer. Its task may block it. {advice}")
        task = next((each for each in answer.active if each.uuid == uuid), None)
        if task is None:
            raise Conflict(f"{node} does not run the task {uuid} any more.")
        if not (frames := self._inspections.stack(broker, node, uuid, timeout_s=wait_s)):
            raise Conflict(f"{node} has reported no stack of the task. {advice}")
        threads = (Thread(frames=tuple(frames)),)
        return TaskStack(
            uuid=uuid, name=task.name, instance=node, pid=task.pid or 0, threads=threads
        )

    def _runner_of(self, uuid: str) -> str:
        """Return the instance that has a task, or the node name of a worker that has none."""
        snapshot = self._task_reports.snapshot(uuid)
        if snapshot is not None and snapshot.instance:
            return snapshot.instance
        if snapshot is not None and snapshot.state == TaskState.STARTED:
            return snapshot.worker or ""
        for worker in self._workers.surveyed():
            if uuid in {task.uuid for task in worker.running}:
                return worker.node
        running = (each for each in self.running() if uuid in {task.uuid for task in each.tasks})
        return next((each.instance for each in running), "")
