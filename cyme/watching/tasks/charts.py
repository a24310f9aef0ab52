"""Use cases that give the figures of tasks over time, from the histories of all branches."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import partial
from typing import Final, TypeVar

from cyme.controller.use_cases import Context, UseCases
from cyme.models.records import BranchId
from cyme.peers.remote import remote
from cyme.store.journal.event import Event, EventFilter
from cyme.store.journal.feed import Feed
from cyme.watching.collecting.monitor import TaskMonitor
from cyme.watching.history.chart_figures import (
    ChartFilter,
    ChartPoint,
    NameFigures,
    added_up,
    by_name,
)
from cyme.watching.history.period_figures import Minutes, PeriodFigures, together
from cyme.watching.tasks.use_cases import TASK_QUERY_TIMEOUT_S

#: The timeout for all branches to answer with the figures of a period, in seconds.
PERIOD_QUERY_TIMEOUT_S: Final = 10.0

#: The kinds of event that report a worker's restart.
RESTARTS: Final = ("instance.restarting",)
RESTARTS_MAX: Final = 500
HOUR_S: Final = 3600.0

T = TypeVar("T")


class TaskCharts(UseCases):
    def __init__(self, context: Context, feed: Feed, telemetry: TaskMonitor) -> None:
        super().__init__(context)
        self._feed = feed
        self._telemetry = telemetry

    def series(self, wanted: ChartFilter) -> tuple[ChartPoint, ...]:
        """Return the cluster's task and queue statistics for the last hours, as a series."""
        parts = self._ask_all(self.task_series_here, wanted)
        return added_up(point for part in parts for point in part)

    @remote(writes=False)
    def task_series_here(self, wanted: ChartFilter, *, timeout_s: float) -> tuple[ChartPoint, ...]:
        return self._telemetry.queries.chart(wanted, timeout_s=timeout_s)

    def names(self, wanted: ChartFilter) -> tuple[NameFigures, ...]:
        """Return the cluster's task statistics for the last hours, by task name."""
        parts = self._ask_all(self.task_names_here, wanted)
        return by_name(row for part in parts for row in part)

    @remote(writes=False)
    def task_names_here(self, wanted: ChartFilter, *, timeout_s: float) -> tuple[NameFigures, ...]:
        return self._telemetry.queries.names(wanted, timeout_s=timeout_s)

    def known_names(self) -> set[str]:
        """Return the names of the tasks that have run, as far as the histories keep figures."""
        call = self.known_names_here
        parts = self._peers.ask_all(self._members.ids(), call, timeout_s=TASK_QUERY_TIMEOUT_S)
        return set[str]().union(*parts.values())

    @remote(writes=False, since=(0, 8))
    def known_names_here(self, *, timeout_s: float) -> tuple[str, ...]:
        return tuple(self._telemetry.queries.known_names(timeout_s=timeout_s))

    def period(
        self, minutes: Minutes, app: str | None = None
    ) -> tuple[PeriodFigures, list[BranchId]]:
        """Return the figures of a period, and the branches whose part is missing."""
        everyone = self._telemetry.copies.needed()
        ask = partial(self._peers.ask_all, everyone, timeout_s=PERIOD_QUERY_TIMEOUT_S)
        if app is None:
            parts = ask(self.period_here, minutes=minutes)
        else:
            parts = ask(self.period_of_app_here, minutes=minutes, app=app)
        return together(parts.values()), [each for each in everyone if each not in parts]

    @remote(writes=False)
    def period_here(self, minutes: Minutes, *, timeout_s: float) -> PeriodFigures:
        return self._telemetry.queries.period(minutes, timeout_s=timeout_s)

    @remote(writes=False)
    def period_of_app_here(self, minutes: Minutes, app: str, *, timeout_s: float) -> PeriodFigures:
        return self._telemetry.queries.period(minutes, (app,), timeout_s=timeout_s)

    def restarts(self, hours: int, apps: tuple[str, ...] | None) -> tuple[Event, ...]:
        """Return the worker restarts of the last hours that are still in the journals."""
        event_filter = EventFilter(
            apps=apps or (), kinds=RESTARTS, since=self._clock.wall() - hours * HOUR_S
        )
        return self._feed.history(event_filter, RESTARTS_MAX, timeout_s=TASK_QUERY_TIMEOUT_S).events

    def _ask_all(self, perform: Callable[..., T], wanted: ChartFilter) -> Iterable[T]:
        everyone = self._members.ids()
        parts = self._peers.ask_all(
            everyone, perform, timeout_s=TASK_QUERY_TIMEOUT_S, wanted=wanted
        )
        return parts.values()
