"""The methods of the client that find, retry and cancel the tasks of a cluster."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from datetime import datetime
from typing import Any, Unpack

from cyme.client.arguments import SearchedTasks, TaskFilters
from cyme.client.calls import Calls, list_of, object_of
from cyme.client.messages import path_of
from cyme.client.replies.apps import PeriodicTaskInfo
from cyme.client.replies.tasks import (
    ArgumentSearchInfo,
    CancelledInfo,
    ContinuedInfo,
    CorrectionInfo,
    FailuresInfo,
    MatchCountInfo,
    SeenTaskInfo,
    StackInfo,
    TaskDetailsInfo,
    TaskRetryInfo,
    WaitingMatchesInfo,
    WholeArgumentsInfo,
    WorkerTasksInfo,
    WorkflowInfo,
    WorkflowListInfo,
)

#: A cancel reads queues and waits for tasks to end, which may take this long, in seconds.
CANCEL_TIMEOUT_S = 100.0
#: Running a task again may load the application and read stored results, which takes this long.
CONTINUE_TIMEOUT_S = 110.0
#: A branch returns at most this many tasks, with a link to the next page.
TASKS_IN_A_PAGE_MAX = 500

_CURSOR = re.compile(r"[?&]cursor=([0-9]+)")


class TaskMethods:
    """A part of ``Client``."""

    _calls: Calls

    def tasks(
        self,
        *,
        app: str | None = None,
        queue: str | None = None,
        state: str | None = None,
        q: str | None = None,
        limit: int = 50,
        name: str | None = None,
        worker: str | None = None,
        release: str | None = None,
        since: float | datetime | None = None,
        until: float | datetime | None = None,
        group: str | None = None,
        failure: str | None = None,
    ) -> list[SeenTaskInfo]:
        """Return the tasks recorded from task events, newest first.

        A task must match every filter. ``q`` is its id, or a part of its name, arguments, result or
        exception. ``worker`` is a node name, and ``release`` is the release that its worker ran.
        ``since`` and ``until`` apply to the task's last event; a number is seconds ago.
        """
        filters = {each: value for each, value in locals().items() if each != "self"}
        return self._calls.read_all(SeenTaskInfo, "GET", "/cluster/tasks/", query=filters)

    def all_tasks(self, **filters: Unpack[TaskFilters]) -> list[SeenTaskInfo]:
        """Return tasks as ``tasks`` does, and read as many pages as ``limit`` needs.

        Raises ``Unavailable`` if a branch stays too slow, unless the client has ``on_partial``.
        """
        slow: set[str] = set()
        tasks = self._pages_of_tasks(filters, slow)
        if tasks and (filters.get("limit") or 0) > TASKS_IN_A_PAGE_MAX:
            # A task that has changed between two pages has moved to the top of the list.
            later = self._pages_of_tasks({**filters, "since": tasks[0]["at"]}, slow)
            moved = {each["uuid"] for each in later}
            tasks = [*later, *(each for each in tasks if each["uuid"] not in moved)]
        return [SeenTaskInfo(each) for each in tasks[: filters.get("limit")]]

    def _pages_of_tasks(self, filters: TaskFilters, slow: set[str]) -> list[Any]:
        limit = filters.get("limit") or 0
        query = {**filters, "limit": min(limit, TASKS_IN_A_PAGE_MAX) or None}
        tasks: list[Any] = []
        while True:
            reply = self._calls.page("/cluster/tasks/", query, slow)
            self._calls.check_whole(slow)
            tasks += list_of(reply)
            cursor = _CURSOR.search(reply.headers.get("link", ""))
            if cursor is None or len(tasks) >= limit:
                return tasks
            query["cursor"] = cursor[1]

    def waiting_tasks(
        self,
        *,
        app: str | None = None,
        queue: str | None = None,
        name: str | None = None,
        q: str | None = None,
        limit: int | None = None,
        redeliver: bool = False,
    ) -> WaitingMatchesInfo:
        """Return the matching ``tasks`` that wait in queues or at workers, and their ``count``.

        RabbitMQ's messages are read only with ``redeliver``, which marks them as redelivered.
        """
        query = {"app": app, "queue": queue, "name": name, "q": q, "limit": limit}
        return self._calls.read(
            WaitingMatchesInfo,
            "POST" if redeliver else "GET",
            "/cluster/tasks/waiting/",
            query=query,
            timeout_s=max(CANCEL_TIMEOUT_S, self._calls.timeout_s),
        )

    def sorted_tasks(self, sort: str, **filters: Unpack[TaskFilters]) -> list[SeenTaskInfo]:
        """Return the first tasks of the whole history in an order; at most 500.

        ``sort`` is ``at`` or ``runtime_s``, and a minus reverses it: ``-runtime_s``.
        """
        query = {**filters, "sort": sort}
        return self._calls.read_all(SeenTaskInfo, "GET", "/cluster/tasks/", query=query)

    def periodic_tasks(self) -> list[PeriodicTaskInfo]:
        """Return the periodic tasks that Celery's beat or another timer sends."""
        return self._calls.read_all(PeriodicTaskInfo, "GET", "/cluster/periodic-tasks/")

    def count_tasks(self, **filters: Unpack[TaskFilters]) -> MatchCountInfo:
        """Return the ``count`` of the matching tasks, and a ``note`` on those it may miss."""
        return self._calls.read(MatchCountInfo, "GET", "/cluster/tasks/count/", query=filters)

    def argument_search(
        self, *, app: str | None = None, **filters: Unpack[SearchedTasks]
    ) -> ArgumentSearchInfo:
        """Return what ``q`` cannot find: ``unrecorded_apps``, cut arguments and waiting tasks."""
        query = {"app": app, **filters}
        return self._calls.read(ArgumentSearchInfo, "GET", "/cluster/tasks/arguments/", query=query)

    def task(self, uuid: str) -> TaskDetailsInfo:
        """Return the details of a task and its ``attempts``, as recorded from its events."""
        return self._calls.read(TaskDetailsInfo, "GET", path_of("cluster", "tasks", uuid))

    def task_arguments(self, uuid: str) -> WholeArgumentsInfo:
        """Return the whole ``args`` and ``kwargs`` of a failed task, from its kept message."""
        path = path_of("cluster", "tasks", uuid, "arguments")
        return self._calls.read(WholeArgumentsInfo, "GET", path)

    def failures(self, **filters: Unpack[TaskFilters]) -> FailuresInfo:
        """Return the failed tasks as ``groups``, by exception and location in the code.

        The filters are those of ``tasks``. A group's ``id`` is the ``failure`` by which ``tasks``
        lists its tasks and ``retry_tasks`` runs them again.
        """
        return self._calls.read(FailuresInfo, "GET", "/cluster/failures/", query=filters)

    def retry(self, uuid: str, *, anew: bool = False, force: bool = False) -> list[TaskRetryInfo]:
        """Run a failed task again, or those of a group; return the same as ``retry_tasks``.

        If the failure was run again already, the answer has ``repeated`` and that ``rerun``. Raises
        ``Conflict`` if the message of the task was not kept, unless ``anew`` can send it.
        """
        reply = self._calls.ask(
            "POST",
            path_of("cluster", "tasks", uuid, "retry"),
            query={"anew": anew or None, "force": force or None},
            is_idempotent=False,
            timeout_s=max(CONTINUE_TIMEOUT_S, self._calls.timeout_s),
        )
        return [TaskRetryInfo(each) for each in object_of(reply).get("retries", ())]

    def correct(
        self,
        uuid: str,
        *,
        args: Sequence[Any] | None = None,
        kwargs: Mapping[str, Any] | None = None,
        queue: str | None = None,
        positions: Mapping[int, Any] | None = None,
        drop: Sequence[str] | None = None,
        force: bool = False,
    ) -> CorrectionInfo:
        """Run a failed task again, and change only the arguments that are named.

        ``args`` replace all positional arguments, and ``positions`` single ones, counted from 1.
        ``kwargs`` replace keyword arguments, and ``drop`` removes some. Without a kept message, it
        raises ``InvalidRequest`` if another argument is masked, cut or no JSON value.

        A second request sends nothing. It gets the first one's answer with ``is_repeated``, or
        ``Conflict`` if it has other changes.
        """
        given = {
            "args": args,
            "kwargs": kwargs,
            "queue": queue,
            "positions": positions or None,
            "drop": drop or None,
            "force": force or None,
        }
        return self._calls.read(
            CorrectionInfo,
            "POST",
            path_of("cluster", "tasks", uuid, "correct"),
            members={name: value for name, value in given.items() if value is not None},
            is_idempotent=False,
            timeout_s=max(CONTINUE_TIMEOUT_S, self._calls.timeout_s),
        )

    def retry_tasks(
        self,
        *,
        rate: float | None = None,
        dry_run: bool = False,
        anew: bool = False,
        force: bool = False,
        **filters: Unpack[TaskFilters],
    ) -> list[TaskRetryInfo]:
        """Run failed tasks again, or count them; return the progress for each broker.

        The filters are those of ``tasks``, and ``rate`` is in tasks per second. ``q`` searches
        arguments and results only with ``arguments=True``. The retry continues in the cluster;
        ``task_retries`` returns its progress. ``missing_periods`` returns the periods whose
        failures the history may lack.

        ``anew`` also sends the tasks without a kept message, from their recorded arguments.
        ``force`` also sends those that an earlier request may have sent before it was cut off, and
        by its id a task whose chord cannot continue now.
        """
        options = {"anew": anew or None, "force": force or None}
        query = {"rate": rate, "dry_run": dry_run, **options, **filters}
        return self._calls.read_all(
            TaskRetryInfo, "POST", "/cluster/tasks/retry/", query=query, is_idempotent=False
        )

    def workflows(
        self,
        *,
        state: str | None = None,
        app: str | None = None,
        queue: str | None = None,
        name: str | None = None,
        q: str | None = None,
        since: float | datetime | None = None,
        until: float | datetime | None = None,
        limit: int | None = None,
        cursor: str | None = None,
    ) -> WorkflowListInfo:
        """Return a page of ``workflows``, newest first, and the ``cursor`` of the next page.

        ``state`` is ``running``, ``failed`` or ``done``. The other filters are those of ``tasks``,
        and one task must match them. A page may be short, and may repeat a long workflow.
        """
        filters = {each: value for each, value in locals().items() if each != "self"}
        return WorkflowListInfo(object_of(self._calls.page("/cluster/workflows/", filters)))

    def workflow(self, uuid: str, *, members: int | None = None) -> WorkflowInfo:
        """Return the workflow of a task or a group, with at most ``members`` of each group."""
        path = path_of("cluster", "workflows", uuid)
        return self._calls.read(WorkflowInfo, "GET", path, query={"members": members})

    def continue_workflow(
        self, uuid: str, *, rate: float | None = None, dry_run: bool = False
    ) -> ContinuedInfo:
        """Run the failed tasks of a workflow again, so that the rest follows, or only check that.

        Raises ``Conflict``, and sends nothing, if a chord's callback could not run afterwards.
        """
        return self._calls.read(
            ContinuedInfo,
            "POST",
            path_of("cluster", "workflows", uuid, "continue"),
            query={"rate": rate, "dry_run": dry_run},
            is_idempotent=False,
            timeout_s=max(CONTINUE_TIMEOUT_S, self._calls.timeout_s),
        )

    def task_retries(self) -> list[TaskRetryInfo]:
        """Return the progress of retries of failed tasks, the latest first."""
        return self._calls.read_all(TaskRetryInfo, "GET", "/cluster/tasks/retry/")

    def stop_task_retries(self) -> list[TaskRetryInfo]:
        """Stop a retry that is under way. Tasks that it has not sent stay failed."""
        return self._calls.read_all(TaskRetryInfo, "DELETE", "/cluster/tasks/retry/")

    def cancel(
        self, uuid: str, *, app: str | None = None, terminate: bool = False
    ) -> CancelledInfo:
        """Cancel a task or a group, and return the result as ``cancel_matching`` does.

        Its ``outcome`` says what has become of the task, such as ``discarded`` or ``not-found``.
        With ``terminate`` a task that runs is ended. With ``app``, other apps keep their tasks of
        the same id.
        """
        path = path_of("cluster", "tasks", uuid, "cancel")
        query = {"app": app, "terminate": terminate}
        timeout_s = max(CANCEL_TIMEOUT_S, self._calls.timeout_s)
        return self._calls.read(
            CancelledInfo, "POST", path, query=query, is_idempotent=True, timeout_s=timeout_s
        )

    def cancel_matching(
        self,
        *,
        terminate: bool = False,
        dry_run: bool = False,
        selection: str | None = None,
        **filters: Unpack[TaskFilters],
    ) -> CancelledInfo:
        """Cancel the unfinished tasks that match the filters of ``tasks``, or count them.

        The result has the ``count`` of cancelled tasks and the number still ``running``. If
        ``is_complete`` is false, ``warnings`` lists the tasks that may still run.

        ``q`` searches arguments only with ``arguments=True``. With the ``selection`` of a dry run,
        only the tasks that it has counted are cancelled.
        """
        query = {"terminate": terminate, "dry_run": dry_run, "selection": selection, **filters}
        timeout_s = max(CANCEL_TIMEOUT_S, self._calls.timeout_s)
        return self._calls.read(
            CancelledInfo, "POST", "/cluster/tasks/cancel/", query=query, timeout_s=timeout_s
        )

    def cancel_tasks(
        self, *, terminate: bool = False, dry_run: bool = False, **filters: Unpack[TaskFilters]
    ) -> int:
        """Do the same as ``cancel_matching``, and return only the count."""
        return int(self.cancel_matching(terminate=terminate, dry_run=dry_run, **filters)["count"])

    def running_tasks(
        self, *, app: str | None = None, instance: str | None = None
    ) -> list[WorkerTasksInfo]:
        """Return the tasks that each worker is running, and those that it has reserved."""
        query = {"app": app, "instance": instance}
        return self._calls.read_all(WorkerTasksInfo, "GET", "/cluster/tasks/running/", query=query)

    def stack(self, uuid: str) -> StackInfo:
        """Return where in its code a running task is."""
        return self._calls.read(StackInfo, "GET", path_of("cluster", "tasks", uuid, "stack"))
