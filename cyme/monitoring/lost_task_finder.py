"""Finds tasks whose worker has ended, in the ledgers of the brokers that this branch leads.

It asks the branch that started a worker whether the worker still runs. It asks only about tasks
that have had no event for a while, and most tasks end before that.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from typing import Final

from cyme.brokers.relay import EVENTS_PERIOD_S
from cyme.errors import CymeError
from cyme.greenlets.periodic_task import PeriodicTask
from cyme.models.branches import BranchState
from cyme.models.clock import Clock
from cyme.models.cluster import Members
from cyme.models.records import BranchId, Instance
from cyme.models.task_events import TaskEventKind
from cyme.models.tasks import TaskState
from cyme.models.workers import TaskHolders
from cyme.monitoring.collector import Collecting
from cyme.monitoring.local_workers import LocalWorkers
from cyme.monitoring.lost_tasks import end_of, is_left
from cyme.monitoring.seen_task import SeenTask
from cyme.monitoring.task_stats import TaskLedger
from cyme.monitoring.vitals import TaskSighting
from cyme.peers.peers import Peers
from cyme.peers.remote import remote
from cyme.runtime.timers import timer_s
from cyme.store.records import RecordStore

LOST_TASK_SEARCH_PERIOD_S: Final = timer_s(5.0)

#: A task's worker is not checked if the task had an event within this many seconds.
CHECK_AFTER_SILENCE_S: Final = 3.0

#: On a relayed broker, the last events of an ended worker may wait in files for this many seconds.
UNREAD_S: Final = EVENTS_PERIOD_S + 3.0

#: A branch that is more seconds behind concludes nothing, because a task's end may be unread.
LAG_S_MAX: Final = 0.1

CALL_TIMEOUT_S: Final = 2.0

_NOBODY: Final = TaskHolders(uptime_s=None)

#: Given an app and task names, returns the names of the tasks that are acknowledged late.
LateTasks = Callable[[str, frozenset[str]], Collection[str]]


class LostTasks(PeriodicTask):
    """Finds the tasks that a worker left behind when it ended."""

    def __init__(
        self,
        *,
        collecting: Collecting,
        records: RecordStore,
        members: Members,
        peers: Peers,
        clock: Clock,
        workers: LocalWorkers,
        late_tasks: LateTasks,
        find: Callable[..., Sequence[TaskSighting]],  # as ``KnownTasks.find``
    ) -> None:
        self.collecting = collecting
        self.records = records
        self.members = members
        self.peers = peers
        self.clock = clock
        self.workers = workers
        self.late_tasks = late_tasks
        self.find = find
        super().__init__(
            self.poll, period_s=LOST_TASK_SEARCH_PERIOD_S, what="looking for lost tasks"
        )
        #: When each task of a relayed broker was first found without its worker, by ledger and id.
        self._left_at: dict[str, dict[str, float]] = {}

    def poll(self) -> None:
        """Check once, and record the outcome of the tasks whose worker has ended."""
        listening = self.collecting.listening()
        self._left_at = {key: each for key, each in self._left_at.items() if key in listening}
        for key, ledger in self.collecting.ledgers().items():
            if key in self.collecting.listening():
                self._poll(key, ledger)

    def _poll(self, key: str, ledger: TaskLedger) -> None:
        now = self.clock.wall()
        quiet = [
            task for task in ledger.recents.held() if now - task.heard_at > CHECK_AFTER_SILENCE_S
        ]
        holders = self._holders({task.worker for task in quiet})
        listed = {uuid for each in holders.values() for uuid in each.listed}
        since = {
            node: None if each.uptime_s is None else now - each.uptime_s
            for node, each in holders.items()
        }
        left = [
            task
            for task in quiet
            if task.uuid not in listed
            and (
                is_left(task, since[task.worker], self._pids_of(task))
                if task.worker in since
                else ledger.has_left(task, now)
            )
        ]
        elsewhere: Collection[str] = ()
        if self.collecting.reads_files(key):
            left = self._without_unread_events(key, left)
            elsewhere = self._followed_elsewhere(left)
        late = self._late(left)
        if self.collecting.lag_s(key) > LAG_S_MAX:
            return
        for task in left:
            if now - task.heard_at <= CHECK_AFTER_SILENCE_S:
                continue  # it had an event during the calls; the next round checks it
            if task.heard_at < ledger.ends_missed_at or task.uuid in elsewhere or task.is_ignored:
                ledger.recents.forget(task.uuid)
            else:
                self.collecting.enter(key, end_of(task, now, acks_late=task.uuid in late))

    def _without_unread_events(self, key: str, left: Sequence[SeenTask]) -> list[SeenTask]:
        """Return the tasks whose worker ended so long ago that its last events have been read."""
        now = self.clock.monotonic()
        before = self._left_at.get(key, {})
        left_at = self._left_at[key] = {task.uuid: before.get(task.uuid, now) for task in left}
        return [task for task in left if now - left_at[task.uuid] >= UNREAD_S]

    def _followed_elsewhere(self, tasks: Sequence[SeenTask]) -> Collection[str]:
        """Return the tasks whose later events another branch took, while it was cut off."""
        since = {task.uuid: task.at for task in tasks}
        branches = self.peers.others() if since else ()
        uuids_by_branch = self.peers.ask_all(
            branches, self.tasks_with_news_here, timeout_s=CALL_TIMEOUT_S, since=since
        )
        return {uuid for each in uuids_by_branch.values() for uuid in each}

    @remote(writes=False)
    def tasks_with_news_here(
        self, since: Mapping[str, float], *, timeout_s: float
    ) -> tuple[str, ...]:
        """Return the tasks of which this branch has an event after given times."""
        seen = self.find(tuple(since), timeout_s=timeout_s)
        return tuple(
            each.uuid
            for each in seen
            if each.state == TaskState.SUCCESS or each.at > since[each.uuid]
        )

    def _late(self, tasks: Sequence[SeenTask]) -> Collection[str]:
        """Return the ids of the tasks that are acknowledged only when they are done."""
        by_app: dict[str, set[str]] = defaultdict(set)
        for task in tasks:
            if task.kind is TaskEventKind.STARTED and (app := self._app_of(task)):
                by_app[app].add(task.name)
        late = {app: self.late_tasks(app, frozenset(names)) for app, names in by_app.items()}
        return {task.uuid for task in tasks if task.name in late.get(self._app_of(task), ())}

    def _record_of(self, task: SeenTask) -> Instance | None:
        return self.records.instance_or_tombstone(task.worker.partition("@")[0])

    def _app_of(self, task: SeenTask) -> str:
        record = self._record_of(task)
        return record.app if record is not None else ""

    def _pids_of(self, task: SeenTask) -> Collection[int]:
        record = self._record_of(task)
        return self.members.pids(record) if record is not None else ()

    def _holders(self, nodes: set[str]) -> Mapping[str, TaskHolders]:
        """Return which tasks workers may have, by node name. Unknown workers are left out.

        The branch that started a worker is asked.
        """
        by_branch: dict[BranchId, list[str]] = defaultdict(list)
        holders_by_node: dict[str, TaskHolders] = {}
        for node in nodes:
            name, _, branch = node.rpartition("@")
            record = self.records.instance_or_tombstone(name)
            info = self.members.info(branch)
            if record is None or info is None:
                continue
            if info.state is BranchState.ALIVE:
                by_branch[info.id].append(name)
            elif not record.deleted and record.owner != info.id:
                # Another branch took it over, as its worker did not answer on its broker.
                holders_by_node[node] = _NOBODY
        for branch, names in by_branch.items():
            with suppress(CymeError):  # the next round asks again
                holders = self.peers.ask(
                    branch,
                    self.workers.task_holders_here,
                    instances=tuple(sorted(names)),
                    timeout_s=CALL_TIMEOUT_S,
                )
                holders_by_node |= {
                    f"{name}@{branch}": holders.get(name, _NOBODY) for name in names
                }
        return holders_by_node
