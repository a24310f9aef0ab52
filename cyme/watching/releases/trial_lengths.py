"""Decides for how long a trial watches the tasks, and how far it looks back."""

from __future__ import annotations

from cyme.controller.use_cases import Context, UseCases
from cyme.models import releases
from cyme.watching.accounts.kinds import BURST_S
from cyme.watching.listing.filters import TaskFilter
from cyme.watching.releases.rules.task_sides import EARLIER_S
from cyme.watching.tasks.missing_periods import MissingPeriods
from cyme.watching.tasks.use_cases import TaskReports

#: An app is quiet if it had fewer tasks in ``EARLIER_S``. Its default watch is shorter, in seconds,
#: because the chance that another minute brings a task is below one in ten.
QUIET_TASKS = 6
QUIET_WATCH_S = 60.0

#: A comparison reads the accounts in detail from this many seconds before the release.
DETAILED_S = max(BURST_S.values())


class TrialLengths(UseCases):
    def __init__(
        self, context: Context, task_reports: TaskReports, missing_periods: MissingPeriods
    ) -> None:
        super().__init__(context)
        self._task_reports = task_reports
        self._missing_periods = missing_periods

    def default_watch_s(self, app: str) -> float:
        since = self._clock.wall() - EARLIER_S
        lately = TaskFilter(apps=(app,), since=since)
        tasks = self._task_reports.count(lately)
        is_quiet = tasks.is_exact and tasks.count < QUIET_TASKS
        is_quiet = is_quiet and not self._missing_periods.recent_drops(app, since=since)
        return QUIET_WATCH_S if is_quiet else releases.WATCH_S
