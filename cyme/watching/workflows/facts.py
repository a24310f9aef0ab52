"""Gathers the tasks of a workflow from all branches, since any of them may have collected some."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import cache
from typing import Final

import gevent
import msgspec
from msgspec import Struct

from cyme.base.greenlets.gather import for_all
from cyme.controller.use_cases import Context, UseCases
from cyme.models.records import BranchId
from cyme.peers.remote import remote
from cyme.watching.attempts.workflows import Ties, WorkflowTask
from cyme.watching.collecting.monitor import TaskMonitor
from cyme.watching.listing.merging import BYTES_MAX
from cyme.watching.listing.positions import position_of
from cyme.watching.tasks.use_cases import YIELD_S
from cyme.watching.workflows.rules.shape import SUCCESS, plan_in

#: One call has at most this many ids of each kind, and returns at most this many tasks.
TIES_MAX: Final = 4_000
TASKS_MAX: Final = 1_500

#: The timeout for a branch to return one page of tasks, in seconds.
TASK_PAGE_S: Final = 2.0

_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(list[WorkflowTask]).decode


class WorkflowPage(Struct, frozen=True, kw_only=True):
    """Some tasks of one branch, packed like ``FoundTasks``.

    Attributes:
        cursor: The position after which more tasks follow; None if there are none.
    """

    packed: bytes
    cursor: int | None = None


class Gathered(Struct, frozen=True):
    """The tasks of a workflow. It is not whole if it is too large, or if a branch is silent."""

    tasks: dict[str, WorkflowTask]
    is_whole: bool


class _Leads:
    """The ids that tasks have named, and that the branches are still to be asked for."""

    def __init__(self, uuids: Sequence[str]) -> None:
        self._named: dict[str, set[str]] = {"uuids": set(), "roots": set(), "groups": set()}
        self._open: dict[str, list[str]] = {kind: [] for kind in self._named}
        for kind in self._named:
            self.add(kind, uuids)

    def add(self, kind: str, ids: Iterable[str]) -> None:
        new = set(ids) - self._named[kind] - {""}
        self._named[kind] |= new
        self._open[kind] += new

    def __iter__(self) -> Iterator[Ties]:
        while any(self._open.values()):
            some = {kind: tuple(ids[:TIES_MAX]) for kind, ids in self._open.items()}
            self._open = {kind: ids[TIES_MAX:] for kind, ids in self._open.items()}
            yield Ties(**some)


class WorkflowFacts(UseCases):
    def __init__(self, context: Context, telemetry: TaskMonitor) -> None:
        super().__init__(context)
        self._telemetry = telemetry

    def gather(
        self, uuid: str, *, limit: int, timeout_s: float, among: Iterable[BranchId] | None = None
    ) -> Gathered:
        """Return the tasks that are tied to a task or a group; none if it is unknown.

        Args:
            among: The branches to ask; None for all.
        """
        return self._gather([uuid], limit, timeout_s, among)

    def gather_each(
        self, keys: Sequence[str], *, timeout_s: float, among: Iterable[BranchId]
    ) -> dict[str, Gathered]:
        """Gather several workflows with the calls of one; none of them if not all are whole."""
        every = self._gather(keys, TASKS_MAX, timeout_s, among)

        def tasks_of(ties: Ties) -> list[WorkflowTask]:
            return list(filter(ties.matcher(), every.tasks.values()))

        return {key: self._follow([key], TASKS_MAX, tasks_of) for key in keys if every.is_whole}

    def with_roots(
        self, roots: Sequence[str], *, limit: int, timeout_s: float
    ) -> list[WorkflowTask]:
        """Return the tasks below some roots that the branches report in time."""
        deadline = self._deadlines.after(timeout_s)

        def of_branch(branch: BranchId) -> list[WorkflowTask]:
            tasks: list[WorkflowTask] = []
            for first in range(0, len(roots), TIES_MAX):
                ties = Ties(roots=tuple(roots[first : first + TIES_MAX]))
                tasks += self._tasks_of(branch, ties, limit - len(tasks), deadline)
            return tasks

        parts = for_all(set(self._telemetry.copies.needed()), of_branch, timeout_s=timeout_s)
        return [task for part in parts.values() for task in part]

    def _gather(
        self, uuids: Sequence[str], limit: int, timeout_s: float, among: Iterable[BranchId] | None
    ) -> Gathered:
        deadline = self._deadlines.after(timeout_s)
        asked = set(self._telemetry.copies.needed() if among is None else among)
        answering = set(asked)

        def tasks_of(ties: Ties) -> list[WorkflowTask]:
            parts = for_all(
                answering,
                lambda branch: self._tasks_of(branch, ties, limit, deadline),
                timeout_s=timeout_s,
            )
            answering.intersection_update(parts)  # a silent branch costs its timeout only once
            return [task for part in parts.values() for task in part]

        is_spread = len(asked) > 1 or self._telemetry.copies.has_several_volumes()
        gathered = self._follow(uuids, limit, tasks_of, is_spread=is_spread)
        return Gathered(gathered.tasks, gathered.is_whole and answering == asked)

    @staticmethod
    def _follow(
        uuids: Sequence[str],
        limit: int,
        tasks_of: Callable[[Ties], list[WorkflowTask]],
        *,
        is_spread: bool = False,
    ) -> Gathered:
        """Follow the ties from some ids until they lead to no further task."""
        by_id: dict[str, WorkflowTask] = {}
        leads = _Leads(uuids)
        read = cache(plan_in)
        for ties in leads:
            tasks = tasks_of(ties)
            for task in tasks:
                earlier, later = sorted((by_id.get(task.uuid, task), task), key=_time_of)
                by_id[task.uuid] = later if earlier is later else later.completed(earlier)
            if len(by_id) > limit:
                return Gathered(by_id, is_whole=False)
            named = {step[0] for plan in {task.plan for task in tasks} for step in read(plan)}
            # The error callback of a chord has the id of the unsent callback as its root.
            leads.add("roots", named.union(task.root or task.uuid for task in tasks))
            leads.add("groups", (each for task in tasks for each in (task.group, task.outer_group)))
            leads.add("uuids", named.union(task.root for task in tasks) - by_id.keys())
            # A branch that saw only a task's end does not know its ties.
            if is_spread:
                leads.add("uuids", (task.uuid for task in tasks if task.state != SUCCESS))
        return Gathered(by_id, is_whole=True)

    def _tasks_of(
        self, branch: BranchId, ties: Ties, limit: int, deadline: float
    ) -> list[WorkflowTask]:
        tasks: list[WorkflowTask] = []
        cursor: int | None = 0
        while cursor is not None and len(tasks) <= limit:
            page = self._peers.ask(
                branch,
                self.workflow_tasks_here,
                ties=ties,
                cursor=cursor,
                limit=limit + 1,
                timeout_s=min(TASK_PAGE_S, self._deadlines.left_s(deadline)),
            )
            tasks += _decode(page.packed)
            if (cursor := page.cursor) is not None:
                gevent.sleep(YIELD_S)
        return tasks

    @remote(writes=False)
    def workflow_tasks_here(
        self, ties: Ties, cursor: int, limit: int, *, timeout_s: float
    ) -> WorkflowPage:
        """Return the tasks after a position. One that changes meanwhile moves to a later page."""
        limit = min(max(1, limit), TASKS_MAX)
        tasks, last = self._telemetry.known.tied(ties, cursor, limit, timeout_s=timeout_s)
        while len(packed := _encode(tasks)) > BYTES_MAX:
            tasks = tasks[: len(tasks) // 2]
            last = position_of(tasks[-1].at, tasks[-1].uuid)
        return WorkflowPage(packed=packed, cursor=last)


def _time_of(task: WorkflowTask) -> float:
    return task.at
