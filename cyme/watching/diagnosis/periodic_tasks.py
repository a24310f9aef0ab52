"""Finds the periodic tasks that something else sends, such as Celery's beat.

Beat tells no worker about its entries. So Cyme knows those of an application that it has loaded,
and the tasks that have come at even intervals. Steady traffic does that too, so the runs count only
where the application's ``beat_schedule`` leaves room for a task.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence, Set
from itertools import groupby, islice
from operator import itemgetter
from typing import Final

from msgspec import Struct

from cyme.base.greenlets.cooperation import cooperatively
from cyme.controller.use_cases import Context, UseCases
from cyme.values import replace
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.diagnosis.rules.timed import TASKS_MIN, even_gap_s
from cyme.watching.listing.filters import TaskFilter
from cyme.watching.listing.merging import PAGE_MAX
from cyme.watching.schedules.rules.timetable import is_run_id
from cyme.watching.tasks.performance import PerformanceReports
from cyme.watching.tasks.use_cases import TaskReports

#: The names of so many hours are looked at, and at most so many of them, the rarest first.
HOURS: Final = 24
NAMES_MAX: Final = 200

#: So many of a name's latest tasks are read, because an outage makes the very latest uneven.
TASKS_MAX: Final = 30

#: So many names are searched together. Each page of a search visits the index of all of them.
NAMES_AT_A_TIME: Final = 50

#: A task is late after this many of its intervals without an event.
LATE_PERIODS: Final = 2

_Name = tuple[str, str]  # of an app, and of its task
_Tasks = list[TaskSnapshot]


class PeriodicTask(Struct, frozen=True, kw_only=True):
    """A task that comes at intervals.

    Attributes:
        is_declared: Whether the application's ``beat_schedule`` has it.
    """

    app: str
    name: str
    every_s: float
    is_declared: bool
    is_late: bool
    last: TaskSnapshot | None


class PeriodicTasks(UseCases):
    def __init__(
        self, context: Context, task_reports: TaskReports, performance: PerformanceReports
    ) -> None:
        super().__init__(context)
        self._task_reports = task_reports
        self._performance = performance

    def all(self, *, timeout_s: float) -> list[PeriodicTask]:
        """Return the periodic tasks that no schedule of Cyme sends, by app and name."""
        deadline = self._deadlines.after(timeout_s)
        declared = self._declared()
        names = ((it.app, it.name) for it in self._performance.rarest_first(HOURS) if it.name)
        seen = [each for each in names if self._may_be_periodic(*each)][:NAMES_MAX]
        found = []
        for (app, name), tasks in self._latest({*declared, *seen}, deadline):
            if every_s := declared.get((app, name)) or period_of(tasks):
                last = next(iter(tasks), None)
                silent_s = self._clock.wall() - last.at if last else 0.0
                found.append(
                    PeriodicTask(
                        app=app,
                        name=name,
                        every_s=every_s,
                        is_declared=(app, name) in declared,
                        is_late=silent_s > LATE_PERIODS * every_s,
                        last=last,
                    )
                )
        return found

    def _latest(self, names: Set[_Name], deadline: float) -> Iterator[tuple[_Name, _Tasks]]:
        """Yield the latest tasks of some names, by app and name."""
        for app, own in groupby(sorted(names), key=itemgetter(0)):
            rest = (name for _, name in own)
            while some := list(islice(rest, NAMES_AT_A_TIME)):
                tasks = self._latest_of_app(app, some, deadline)
                yield from (((app, name), each) for name, each in cooperatively(tasks.items()))

    def _latest_of_app(self, app: str, names: Sequence[str], deadline: float) -> dict[str, _Tasks]:
        """Read the names together, because a search costs as much as a hundred of its rows."""
        latest: dict[str, _Tasks] = {name: [] for name in names}
        wanted = TaskFilter(apps=(app,), is_brief=True)
        while lacking := tuple(name for name in names if len(latest[name]) < TASKS_MAX):
            wanted = replace(wanted, names=lacking, limit=min(PAGE_MAX, TASKS_MAX * len(lacking)))
            page = self._task_reports.page(wanted, timeout_s=self._deadlines.left_s(deadline))
            for task in page.tasks:
                for name in latest.keys() & {task.name, task.shadow}:
                    if len(latest[name]) < TASKS_MAX:
                        latest[name].append(task)
            if page.cursor is None:
                break
            wanted = replace(wanted, cursor=page.cursor)
        return latest

    def _may_be_periodic(self, app: str, name: str) -> bool:
        record = self._records.app(app)
        application = None if record is None else self._find_application(None, record)
        if application is None or not application.is_beat_schedule_whole:
            return True
        # An entry that does not run every day has no declared period.
        return name in application.single_beat_tasks

    def _declared(self) -> dict[tuple[str, str], float]:
        """Return the period of each entry of beat that Cyme has not taken over."""
        periods_s: dict[tuple[str, str], float] = {}
        for app in self._records.apps():
            application = self._find_application(None, app)
            taken_over = {each.task for each in self._records.schedules_of(app.name)}
            for task, period_s in application.beat_periods_s if application else ():
                if task not in taken_over:
                    periods_s[app.name, task] = period_s
        return periods_s


def period_of(tasks: Sequence[TaskSnapshot]) -> float | None:
    """Return the latest even interval of some tasks, if a timer other than Cyme's sends them.

    Args:
        tasks: Those of one name, the newest first.
    """
    if any(is_run_id(each.uuid) for each in tasks[:TASKS_MIN]):
        return None  # Cyme has taken it over
    rows = (tasks[first : first + TASKS_MIN] for first in range(len(tasks)))
    period_s = next(filter(None, map(_even_period_s, rows)), None)
    return period_s and round(period_s, 1)


def _even_period_s(tasks: Sequence[TaskSnapshot]) -> float | None:
    if any(each.parent or each.due_at or is_run_id(each.uuid) for each in tasks):
        return None
    moments = (each.sent_at or each.received_at for each in tasks)
    period_s = even_gap_s(sorted(filter(None, moments)))
    # A backlog reaches its workers at an even pace too, but they are busy with it all the time.
    is_prompt = period_s and all(it.at - (it.received_at or it.at) < period_s / 2 for it in tasks)
    return period_s if is_prompt else None
