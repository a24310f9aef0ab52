"""Reads the runs that the checks need: the recent ones in memory, and a few from the history.

The number of queries has a bound, and each uses an index. So a large history costs no more.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from heapq import nlargest
from typing import Any, Final

from cyme.base.greenlets.cooperation import cooperatively
from cyme.models.tasks import TaskState
from cyme.watching.accounts.record import Account
from cyme.watching.attempts.seen_task import SeenTask
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.listing.filters import CURED, TaskFilter
from cyme.watching.performance.run_times import RunTimes
from cyme.watching.review.rules.inputs import Retried, Run
from cyme.watching.review.rules.mixed_queues import LONG_S
from cyme.watching.tasks.use_cases import TaskReports

#: The history is asked for this many runs of each of so many names with long runs or countdowns.
RUNS_MAX: Final = 40
NAMES_MAX: Final = 12

#: It is also asked for the tasks that ended right after the latest runs of the longest names.
FOLLOWED_NAMES_MAX: Final = 4
FOLLOWED_RUNS_MAX: Final = 3
FOLLOWERS_MAX: Final = 40
FOLLOWERS_S: Final = 5.0

#: The attempts of so many retried tasks are read, for each of so many names.
RETRIED_MAX: Final = 40
RETRIED_NAMES_MAX: Final = 5

#: The timeout of each query, in seconds.
QUERY_S: Final = 1.0

_UNKNOWN: Final = TaskState.UNKNOWN
_UNREPORTED: Final = frozenset({TaskState.LOST, _UNKNOWN})


class Samples:
    def __init__(self, task_reports: TaskReports) -> None:
        self._task_reports = task_reports

    def stored_runs(self, accounts: Sequence[tuple[RunTimes, Account]]) -> list[TaskSnapshot]:
        """Return the rare runs that matter, which a busy broker soon drops from memory."""
        times = cooperatively(accounts)
        rare = [(it, each) for it, each in times if it.longer_than(LONG_S) or _has_held(each)]
        tasks: list[TaskSnapshot] = []
        longest_first = nlargest(NAMES_MAX, rare, key=lambda pair: pair[0].typical_s)
        for rank, (run_times, account) in enumerate(longest_first):
            runs = self._search(account.app, names=(account.name,), limit=RUNS_MAX)
            tasks += runs
            if rank < FOLLOWED_NAMES_MAX and run_times.typical_s >= LONG_S:
                tasks += self._followers(account.app, runs)
        return tasks

    def _followers(self, app: str, long_runs: Iterable[TaskSnapshot]) -> list[TaskSnapshot]:
        ended = [(each.worker, each.ended_at) for each in long_runs if each.ended_at]
        tasks: list[TaskSnapshot] = []
        for worker, at in ended[:FOLLOWED_RUNS_MAX]:
            period = {"since": at, "until": at + FOLLOWERS_S}
            tasks += self._search(app, workers=(worker,), limit=FOLLOWERS_MAX, **period)
        return tasks

    def retried(self, accounts: Sequence[Account]) -> Mapping[tuple[str, str], list[Retried]]:
        """Return the latest retried tasks of some names, by app and name."""
        return {(it.app, it.name): self._retried(it) for it in accounts[:RETRIED_NAMES_MAX]}

    def _retried(self, account: Account) -> list[Retried]:
        tasks: list[TaskSnapshot] = []
        for state in (CURED, TaskState.FAILURE):
            names = (account.name,)
            tasks += self._search(account.app, names=names, states=(state,), limit=RETRIED_MAX)
        latest = nlargest(RETRIED_MAX, (it for it in tasks if it.retries), key=lambda it: it.at)
        # Only a lookup by id has the earlier attempts.
        whole = self._task_reports.snapshots([it.uuid for it in latest], timeout_s=QUERY_S)
        return [_attempts_of(whole[each.uuid]) for each in latest if each.uuid in whole]

    def _search(self, app: str, **criteria: Any) -> list[TaskSnapshot]:
        return self._task_reports.recent(TaskFilter(apps=(app,), **criteria), timeout_s=QUERY_S)


def _has_held(account: Account) -> bool:
    return any(each.work.held for each in account.periods)


def _attempts_of(task: TaskSnapshot) -> Retried:
    attempts = [(started_at, ended_at) for _, started_at, ended_at, _ in task.tries]
    if task.started_at is not None:
        attempts.append((task.started_at, task.at))
    left_out = max(0, task.retries + 1 - len(attempts))
    return Retried(attempts, has_failed=task.state == TaskState.FAILURE, left_out=left_out)


def run_of(task: SeenTask | TaskSnapshot) -> Run | None:
    """Return the run of a task that a worker has received."""
    if task.received_at is None:
        return None
    ready_at = task.due_at or task.sent_at or task.received_at
    has_eta = task.due_at is not None and task.due_at != task.sent_at
    state = task.state
    return Run(
        uuid=task.uuid,
        worker=task.worker,
        received_at=task.received_at,
        ready_at=ready_at,
        # Nothing shows how long a task has run whose end was not reported.
        started_at=None if state in _UNREPORTED else task.started_at,
        ended_at=None if state == _UNKNOWN else task.ended_at,
        queue=task.queue or "",
        is_first=not (task.retries or task.parent or has_eta),
        call=f"{task.args or ''}{task.kwargs or ''}",
        peak_bytes=task.usage.peak_bytes if isinstance(task, SeenTask) else task.peak_bytes,
    )
