"""Use cases that report which tasks are slow or large, and since when.

Any branch may have been the event leader, so all are asked for their summaries. A report names the
branches whose part is missing.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any, Final, TypeVar

import msgspec
from msgspec import Struct

from cyme.base.greenlets.gather import for_all
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import NotFound
from cyme.models.records import BranchId, Release
from cyme.peers.remote import remote
from cyme.values import replace
from cyme.watching.collecting.monitor import TaskMonitor
from cyme.watching.listing.merging import BYTES_MAX
from cyme.watching.performance import spans
from cyme.watching.performance.ranking import (
    Criterion,
    RankedName,
    Regression,
    TaskName,
    TotalsByName,
    ranked,
    regressions,
)
from cyme.watching.performance.run_times import RunTimes
from cyme.watching.performance.runs import Series
from cyme.watching.performance.spans import DAY_S, STEPS_S, Selection
from cyme.watching.performance.summaries import Summary, Totals, added_summaries, added_totals
from cyme.watching.performance.worker_releases import last_two

#: All branches have this many seconds for one selection.
READ_TIMEOUT_S: Final = 5.0

#: A branch reports the names that have run for the longest, at most this many.
NAMES_MAX: Final = 2_500

#: The histograms of at most this many names are read. For the others, the mean decides.
CHECKED_MAX: Final = 50

#: Only the last hours of a longer span are compared with the day before them.
COMPARED_HOURS_MAX: Final = 24

K = TypeVar("K")
V = TypeVar("V")

_Step = tuple[Series, int, Summary]
_TOTALS: Final = msgspec.msgpack.Decoder(list[tuple[str, str, Totals]])
_STEPS: Final = msgspec.msgpack.Decoder(list[_Step])


class Ranking(Struct, frozen=True, kw_only=True):
    since: int
    names: Sequence[RankedName]
    missing: Sequence[BranchId]


class NamePerformance(Struct, frozen=True, kw_only=True):
    """The runs of one name in a span.

    Attributes:
        steps: The summary of each step that has runs, by its beginning.
        step_hours: The shortest span that has all the runs. It begins at ``steps_since``.
        compared: The summaries of the last two releases that ran the name, the earlier first. They
            cover the whole week, and are empty unless both releases have runs.
        releases: The app's releases that began in the span.
        other_apps: The other apps that have run tasks of this name.
    """

    since: int
    step_hours: int
    steps_since: int
    row: RankedName
    summary: Summary
    steps: Mapping[int, Summary]
    compared: Mapping[int, Summary]
    releases: Sequence[Release]
    other_apps: Sequence[str]
    missing: Sequence[BranchId]


class PerformanceReports(UseCases):
    def __init__(self, context: Context, telemetry: TaskMonitor) -> None:
        super().__init__(context)
        self._telemetry = telemetry

    def ranking(self, hours: int, by: Criterion, app: str | None = None) -> Ranking:
        missing: set[BranchId] = set()
        selection = Selection(since=spans.start_of(hours, self._clock.wall()), app=app)
        names = self._ranked(selection, hours, by, missing)
        return Ranking(since=selection.since, names=names, missing=sorted(missing))

    def rarest_first(self, hours: int) -> list[TaskName]:
        """Return the names that have run in the last hours."""
        totals = self._totals(Selection(since=spans.start_of(hours, self._clock.wall())), set())
        return sorted(totals, key=lambda name: (totals[name].runs, name))

    def regressions(self, app: str | None = None) -> tuple[list[Regression], list[BranchId]]:
        """Return what the present releases have made slower or larger, and the missing branches."""
        missing: set[BranchId] = set()
        return self._of_releases(app, None, missing), sorted(missing)

    def of_name(self, name: str, hours: int, app: str | None = None) -> NamePerformance:
        """Return the figures of a name. Without an app, take the one that ran it for the longest.

        Raises:
            NotFound: No task of that name has ended within the week.
        """
        now = self._clock.wall()
        missing = set[BranchId]()
        week = Selection(since=spans.kept_since(now), name=name)
        in_week = self._totals(week, missing)
        apps = [key.app for key in sorted(in_week, key=lambda key: -in_week[key].run_s.total)]
        if not apps or (app is not None and app not in apps):
            hint = "None of that name has ended within a week."
            if missing:
                hint = (
                    f"It may be in the figures of {', '.join(sorted(missing))}, which are missing: "
                    "no answer."
                )
            raise NotFound.of("task", name, hint)
        app = apps[0] if app is None else app
        span = Selection(since=spans.start_of(hours, now), app=app, name=name)
        step_hours = self._shortest_span(span, hours, now, missing)
        in_span = self._steps(span, STEPS_S[step_hours], missing)
        idle = RankedName(app=app, name=name, totals=Totals())
        return NamePerformance(
            since=span.since,
            step_hours=step_hours,
            steps_since=spans.start_of(step_hours, now),
            row=next(iter(self._ranked(span, hours, Criterion.TIME, missing)), idle),
            summary=added_summaries([summary for _, _, summary in in_span]),
            steps=_added(((at, summary) for _, at, summary in in_span), added_summaries),
            compared=self._compared(replace(week, app=app), missing),
            releases=[
                each for each in self._records.releases_of(app) if each.created_at >= span.since
            ],
            other_apps=[each for each in apps if each != app],
            missing=sorted(missing),
        )

    def _shortest_span(
        self, span: Selection, hours: int, now: float, missing: set[BranchId]
    ) -> int:
        """Return the fewest hours that have all runs, so that a new task is more than one step."""
        for shorter in (each for each in STEPS_S if each < hours):
            if not self._totals(replace(span, until=spans.start_of(shorter, now)), missing):
                return shorter
        return hours

    def _ranked(
        self, selection: Selection, hours: int, by: Criterion, missing: set[BranchId]
    ) -> list[RankedName]:
        span = lately = self._totals(selection, missing)
        since = selection.since
        if hours > COMPARED_HOURS_MAX:
            since = spans.start_of(COMPARED_HOURS_MAX, self._clock.wall())
            lately = self._totals(replace(selection, since=since), missing)
        before = replace(selection, since=since - DAY_S, until=since)
        day_before = self._totals(before, missing)
        of_days = self._checked(
            regressions(day_before, lately, {}), before, replace(selection, since=since)
        )
        of_releases = self._of_releases(selection.app, selection.name, missing)
        changed = [*of_days, *of_releases]  # a release explains more than a day does
        return ranked(span, lately=lately, day_before=day_before, changed=changed, by=by)

    def _checked(
        self, found: Sequence[Regression], before: Selection, after: Selection
    ) -> list[Regression]:
        """Apply the definition of "slower". The totals lack the histograms that it needs."""

        def check(each: Regression) -> Regression | None:
            missing = set[BranchId]()
            old = self._run_times(replace(before, app=each.app, name=each.name), missing)
            new = self._run_times(replace(after, app=each.app, name=each.name), missing)
            return each.checked(old, new) if old.runs and new.runs else each

        suspects = [each for each in found if each.has_run_time][:CHECKED_MAX]
        checked = for_all(suspects, check, timeout_s=READ_TIMEOUT_S)
        return list(filter(None, (checked.get(each, each) for each in found)))

    def _run_times(self, selection: Selection, missing: set[BranchId]) -> RunTimes:
        steps = self._steps(selection, max(STEPS_S.values()), missing)
        return RunTimes.together(summary.run_times for _, _, summary in steps)

    def _of_releases(
        self, app: str | None, name: str | None, missing: set[BranchId]
    ) -> list[Regression]:
        apps = [each.name for each in self._records.apps()] if app is None else [app]
        pairs = {each: pair for each in apps if (pair := last_two(self._records.releases_of(each)))}
        if not pairs:
            return []
        earlier = {each: pair[0] for each, pair in pairs.items()}
        present = {each: pair[1] for each, pair in pairs.items()}
        week = Selection(since=spans.kept_since(self._clock.wall()), name=name)
        before = replace(week, releases=tuple(earlier.items()))
        after = replace(week, releases=tuple(present.items()))
        every = (it for each in present for it in self._records.releases_of(each))
        titles = {
            str(it.app): it.title for it in every if it.label and it.number == present[it.app]
        }
        found = regressions(self._totals(before, missing), self._totals(after, missing), present)
        found = self._checked(found, before, after)
        return [replace(each, title=titles.get(each.app, "")) for each in found]

    def _compared(self, week: Selection, missing: set[BranchId]) -> Mapping[int, Summary]:
        app = week.app or ""
        pair = last_two(self._records.releases_of(app))
        if pair is None:
            return {}
        both = replace(week, releases=tuple((app, each) for each in pair))
        steps = self._steps(both, max(STEPS_S.values()), missing)
        compared = _added(((series.release, each) for series, _, each in steps), added_summaries)
        return compared if len(compared) == len(pair) else {}

    # --- asking the branches --------------------------------------------------------------------

    def _totals(self, selection: Selection, missing: set[BranchId]) -> TotalsByName:
        rows = self._rows(self.name_totals_here, _TOTALS, missing, wanted=selection)
        return _added(((TaskName(app, name), totals) for app, name, totals in rows), added_totals)

    def _steps(self, selection: Selection, step_s: int, missing: set[BranchId]) -> list[_Step]:
        return list(
            self._rows(self.name_steps_here, _STEPS, missing, wanted=selection, step_s=step_s)
        )

    def _rows(
        self,
        call: Callable[..., bytes],
        decoder: msgspec.msgpack.Decoder[list[V]],
        missing: set[BranchId],
        **arguments: Any,
    ) -> Iterator[V]:
        """Yield the rows of all branches, and add those that give none to ``missing``."""
        everyone = self._telemetry.copies.needed()
        parts = self._peers.ask_all(everyone, call, timeout_s=READ_TIMEOUT_S, **arguments)
        for branch in everyone:
            try:
                yield from decoder.decode(parts[branch])
            except (KeyError, msgspec.DecodeError):
                missing.add(branch)

    # The rows travel packed, because the codec of calls takes too long for so many numbers.

    @remote(writes=False)
    def name_totals_here(self, wanted: Selection, *, timeout_s: float) -> bytes:
        rows = self._telemetry.queries.totals_by_name(wanted, NAMES_MAX, timeout_s=timeout_s)
        while len(packed := msgspec.msgpack.encode(rows)) > BYTES_MAX:
            rows = rows[: len(rows) * BYTES_MAX // len(packed) - 1]
        return packed

    @remote(writes=False)
    def name_steps_here(self, wanted: Selection, step_s: int, *, timeout_s: float) -> bytes:
        steps = self._telemetry.queries.summaries(wanted, max(1, step_s), timeout_s=timeout_s)
        return msgspec.msgpack.encode(steps)


def _added(parts: Iterable[tuple[K, V]], add: Callable[[list[V]], V]) -> dict[K, V]:
    """Return the sum of the parts of each key, in the order of the keys."""
    by_key: defaultdict[Any, list[V]] = defaultdict(list)
    for key, part in parts:
        by_key[key].append(part)
    return {key: add(same) if len(same) > 1 else same[0] for key, same in sorted(by_key.items())}
