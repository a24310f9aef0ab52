"""Sorts the tasks of the whole history, on all branches."""

from __future__ import annotations

from cyme.controller.use_cases import Context, UseCases
from cyme.peers.remote import remote
from cyme.values import replace
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.collecting.monitor import TaskMonitor
from cyme.watching.listing.filters import CURED, LIMIT_MAX, TaskFilter
from cyme.watching.listing.merging import FoundTasks, found_tasks, latest_by_id
from cyme.watching.listing.orders import TaskOrder
from cyme.watching.tasks.use_cases import FIND_S, SELECTED_MAX, TASK_QUERY_TIMEOUT_S, TaskReports


class TaskSorting(UseCases):
    def __init__(self, context: Context, task_reports: TaskReports, telemetry: TaskMonitor) -> None:
        super().__init__(context)
        self._task_reports = task_reports
        self._telemetry = telemetry

    def first(self, wanted: TaskFilter, order: TaskOrder) -> list[TaskSnapshot]:
        """Return the first matching tasks of an order, up to the filter's limit."""
        if wanted.failure is not None or wanted.states == (CURED,):  # no column has these
            newest = self._task_reports.matching(replace(wanted, limit=SELECTED_MAX))
            return order.first(wanted.limit, newest)
        parts = self._peers.ask_all(
            self._members.ids(),
            self.first_tasks_here,
            timeout_s=FIND_S,
            wanted=wanted,
            order=order,
        )
        tasks = latest_by_id(task for part in parts.values() for task in part.tasks)
        first = order.first(wanted.limit, tasks.values())
        current = self._task_reports.up_to_date(first, wanted, TASK_QUERY_TIMEOUT_S)
        return order.first(wanted.limit, current)

    @remote(writes=False)
    def first_tasks_here(
        self, wanted: TaskFilter, order: TaskOrder, *, timeout_s: float
    ) -> FoundTasks:
        limit = min(max(0, wanted.limit), LIMIT_MAX)
        tasks = self._telemetry.known.first(wanted, order, limit, timeout_s=timeout_s)
        return found_tasks(tasks, is_whole=len(tasks) < limit)
