"""Statistics of tasks and queues for the last hours."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from typing import Annotated

from msgspec import Meta, Struct

from cyme.api.inputs import Since, Texts, moment_meant
from cyme.api.operations import ApiRequest, Resource, operation
from cyme.api.replies import Figures, reply
from cyme.api.scopes.queue_apps import QueueApps
from cyme.api.service.service import Service
from cyme.errors import InvalidRequest
from cyme.watching.history.chart_figures import STEPS_MIN, ChartFilter
from cyme.watching.history.period_figures import MINUTES_RETENTION_S, minutes_of

_HOURS = f"one of {', '.join(map(str, STEPS_MIN))}"


class ChartParameters(Struct, kw_only=True):
    """How many hours, and which tasks."""

    hours: Annotated[int, Meta(description=_HOURS)] = 1
    app: Texts | None = None
    queue: Texts | None = None
    name: Texts | None = None


class TaskFiguresReply(Figures, frozen=True, kw_only=True):
    """Tasks that ended. ``run_s`` and ``wait_s`` are sums over ``runs`` and ``waits`` tasks."""

    ended: int
    failed: int
    retried: int
    runs: int
    run_s: float
    run_s_max: float
    waits: int
    wait_s: float
    wait_s_max: float


class NameFiguresReply(TaskFiguresReply, frozen=True, kw_only=True):
    """The statistics of the tasks of one name."""

    app: str
    name: str


class ChartPointReply(TaskFiguresReply, frozen=True, kw_only=True):
    """One step of a chart. A figure that was not measured is null."""

    at: datetime
    depth: int | None
    oldest_s: float | None


class RestartReply(Struct, frozen=True, kw_only=True):
    """The time and the reason of a worker's restart."""

    at: datetime
    app: str | None
    instance: str | None
    reason: str


class ChartReply(Struct, frozen=True, kw_only=True):
    """The steps of a chart, the oldest first. Steps without data are left out."""

    points: Sequence[ChartPointReply]
    restarts: Sequence[RestartReply]


class PeriodParameters(Struct, kw_only=True):
    """A period of at most four days. Without ``until`` it ends now."""

    since: Since
    until: Since | None = None


class QueuePeakReply(Struct, frozen=True, kw_only=True):
    """The most messages that waited in a queue, and when."""

    app: str
    name: str
    depth: int
    at: datetime


class PeriodReply(Struct, frozen=True, kw_only=True):
    """The figures of a period, in whole minutes. The branches in ``missing`` did not answer."""

    since: datetime
    until: datetime
    step_s: int
    points: Sequence[ChartPointReply]
    names: Sequence[NameFiguresReply]
    queues: Sequence[QueuePeakReply]
    missing: Sequence[str]


class TaskChartsResource(Resource):
    @operation(
        "Show the statistics of tasks and queues for a period",
        "GET /cluster/period",
        takes=PeriodParameters,
    )
    def show_period(self, req: ApiRequest) -> PeriodReply:
        now = self._service.events.now()
        since, until = (moment_meant(req.given.get(each), now) for each in ("since", "until"))
        since = since or 0.0
        until = now if until is None else min(now, until)
        if not 0 < until - since <= MINUTES_RETENTION_S:
            raise InvalidRequest.of(
                "since", "must be in the past, and up to four days before until"
            )
        minutes = minutes_of(since, until)
        figures, missing = self._service.task_charts.period(minutes, req.caller.app)
        return reply(
            PeriodReply,
            figures,
            since=minutes.first * 60,
            until=minutes.end * 60,
            step_s=minutes.step * 60,
            missing=missing,
        )

    @operation(
        "Show the statistics of tasks for the last hours",
        "GET /cluster/tasks/series",
        takes=ChartParameters,
    )
    def show_series(self, req: ApiRequest) -> ChartReply:
        chart_filter = _wanted(req, self._service)
        charts = self._service.task_charts
        return ChartReply(
            points=[reply(ChartPointReply, each) for each in charts.series(chart_filter)],
            restarts=[
                reply(RestartReply, each)
                for each in charts.restarts(chart_filter.hours, chart_filter.apps)
            ],
        )

    @operation(
        "List the names of tasks with their statistics for the last hours",
        "GET /cluster/tasks/names",
        takes=ChartParameters,
    )
    def list_names(self, req: ApiRequest) -> Sequence[NameFiguresReply]:
        """List the names of tasks that ended, those that failed most first."""
        return [
            reply(NameFiguresReply, each)
            for each in self._service.task_charts.names(_wanted(req, self._service))
        ]


def _wanted(req: ApiRequest, service: Service) -> ChartFilter:
    given = req.given
    if given["hours"] not in STEPS_MIN:
        raise InvalidRequest.of("hours", f"must be {_HOURS}")
    return ChartFilter(
        hours=given["hours"],
        apps=QueueApps(service, req).of_tasks(given.get("app") or None, given.get("queue")),
        queues=given.get("queue") or None,
        names=given.get("name") or None,
    )
