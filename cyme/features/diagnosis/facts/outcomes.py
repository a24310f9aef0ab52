"""Gathers the facts about tasks that failed, were not run, or were sent twice."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import islice
from typing import Final

from cyme.controller.use_cases import UseCases
from cyme.features.diagnosis.facts.question import Asked
from cyme.features.diagnosis.rules.doubled_runs import comes_every
from cyme.features.diagnosis.rules.failure_rates import fails_now_and_then, may_be_failing, tally_of
from cyme.features.diagnosis.rules.inputs import DoubledSchedule, FailingName, Tally, UnrunTask
from cyme.features.diagnosis.rules.seen import unrun
from cyme.features.schedules.application_runs import ApplicationRuns
from cyme.features.schedules.rules.timetable import recurrence
from cyme.monitoring.outcomes import Outcomes
from cyme.monitoring.recent_tasks import SeenTask
from cyme.monitoring.task_charts import ChartFilter
from cyme.monitoring.tasks import TaskMonitor
from cyme.reports.tasks import TaskReports
from cyme.text.masking import masked_text

#: The usual failure rates are computed over this many hours.
USUAL_HOURS: Final = 6

#: Timeout for the branches to report those rates, and how long they are cached, in seconds.
USUAL_S: Final = 0.7
KEPT_S: Final = 60.0

#: Maximum number of schedules that are checked for a second sender.
SCHEDULES_MAX: Final = 100


class OutcomeFactFinder(UseCases):
    _application_runs: ApplicationRuns
    _task_reports: TaskReports
    _telemetry: TaskMonitor

    def __post_init__(self) -> None:
        super().__post_init__()
        self._earlier: dict[str, tuple[float, Mapping[str, Tally]]] = {}

    def gather(
        self, asked: Asked, outcomes: Outcomes
    ) -> tuple[tuple[FailingName, ...], tuple[UnrunTask, ...]]:
        """Return the task names that failed recently, and the tasks that were not run."""
        now = self._clock.wall()
        concerns = _filter(asked)
        not_run = [each for each in unrun(outcomes, now) if concerns(each.instance, each.queue)]
        failing = [
            (name, stats, last)
            for name, stats in outcomes.by_name.items()
            if (last := stats.last) is not None
            and may_be_failing(stats, now)
            and concerns(last.worker.partition("@")[0], last.queue)
        ]
        is_needed = failing or any(each.followers for each in not_run)
        earlier = self._before(asked.key, outcomes) if is_needed else {}
        names = []
        for name, stats, last in failing:
            where = self._telemetry.locate(last.worker)
            names.append(
                FailingName(
                    name=name,
                    outcomes=stats,
                    earlier=earlier.get(name, Tally()),
                    uuid=last.uuid,
                    exception=self._masked(stats.exception, where.instance or ""),
                    instance=where.instance or last.worker,
                    app=where.app or "",
                    queue=last.queue,
                )
            )
        usual = {
            name
            for name in {each.name for each in not_run if each.followers} & outcomes.by_name.keys()
            if fails_now_and_then(outcomes.by_name[name], earlier.get(name, Tally()), now)
        }
        return tuple(names), tuple(
            replace(
                each,
                is_usual=each.name in usual,
                exception=self._masked(each.exception, each.instance),
            )
            for each in not_run
        )

    def doubled(
        self, asked: Asked, apps: Iterable[str], tasks: Sequence[SeenTask]
    ) -> Iterator[DoubledSchedule]:
        """Yield the schedules of some apps whose tasks another sender sends too."""
        now, concerns = self._clock.wall(), _filter(asked)
        by_name: dict[str, list[SeenTask]] = {}
        own = self._application_runs.chosen_ids()  # they look like those of a beat
        for task in tasks:
            if task.uuid not in own and concerns(task.worker.partition("@")[0], task.queue):
                by_name.setdefault(task.name, []).append(task)
        schedules = (each for app in sorted(apps) for each in self._records.schedules_of(app))
        heard = (each for each in schedules if each.is_enabled and each.task in by_name)
        for each in islice(heard, SCHEDULES_MAX):
            runs = recurrence(each)
            first = runs.after(now)
            second = None if first is None else runs.after(first)
            if first and second and comes_every(by_name[each.task], second - first, now):
                yield DoubledSchedule(
                    app=each.app, name=each.name, task=each.task, period_s=second - first
                )

    def _before(self, key: str, outcomes: Outcomes) -> Mapping[str, Tally]:
        """Return how the tasks of each name ended in the hours before ``outcomes`` begin."""
        now = self._clock.monotonic()
        self._earlier = {each: old for each, old in self._earlier.items() if now - old[0] < KEPT_S}
        if key in self._earlier:
            return self._earlier[key][1]
        parts = self._peers.ask_all(
            self._peers.present(),
            self._task_reports.task_names_here,
            timeout_s=USUAL_S,
            wanted=ChartFilter(hours=USUAL_HOURS),
        )
        totals: dict[str, Tally] = {}
        for row in (row for part in parts.values() for row in part):
            totals[row.name] = totals.get(row.name, Tally()) + Tally(
                row.ended - row.failed, row.failed
            )
        earlier = {}
        for name in totals.keys() & outcomes.by_name.keys():
            rest = totals[name] - tally_of(outcomes.by_name[name])
            # The history is written a little later than tasks end.
            earlier[name] = Tally(max(0, rest.succeeded), max(0, rest.failed))
        self._earlier[key] = now, totals | earlier
        return self._earlier[key][1]

    def _masked(self, text: str, instance: str) -> str:
        record = self._records.instance(instance)
        return masked_text(text, () if record is None else self._find.effective(record).secrets)


def _filter(asked: Asked) -> Callable[[str, str], bool]:
    """Return a predicate: whether a task's instance and queue concern the question."""

    def concerns(instance: str, queue: str) -> bool:
        if asked.queues is None:
            return True
        return queue in asked.queues if queue else asked.concerns(instance)

    return concerns
