"""The ranking of task names, their regressions, and the figures of one name."""

from __future__ import annotations

from heapq import nlargest
from typing import Annotated, Any, Literal

from msgspec import Meta, Struct, convert

from cyme.api.inputs import Flag, Name, whole
from cyme.api.operations import ApiRequest, Resource, operation
from cyme.api.performance.replies import NamePerformanceReply, RankingReply, RegressionsReply
from cyme.errors import InvalidRequest
from cyme.models.task_events import NAME_CHARS_MAX
from cyme.watching.performance.ranking import Criterion, RankedName, Regression
from cyme.watching.performance.spans import STEPS_S
from cyme.watching.performance.summaries import (
    DISTRIBUTED,
    MEASURES,
    Summary,
    Sums,
    Totals,
    bars_of,
)
from cyme.watching.tasks.performance import NAMES_MAX, NamePerformance

BARS_MAX = 24
EXTREMES_SHOWN_MAX = 5
REGRESSIONS_MAX = 100

_HOURS = f"one of {', '.join(map(str, STEPS_S))}"

Hours = Annotated[int, Meta(description=_HOURS)]
Members = dict[str, Any]


class RegressionParameters(Struct, kw_only=True):
    """The app whose tasks count; all by default."""

    app: Name | None = None


class RankingParameters(RegressionParameters, kw_only=True):
    """The span, the criterion of the order, and how many names."""

    hours: Hours = 24
    by: Annotated[
        Literal["time", "cpu", "memory", "change"], Meta(description="time, cpu, memory or change")
    ] = "time"
    limit: Annotated[int, whole(1, NAMES_MAX)] = 50


class NamePerformanceParameters(Struct, kw_only=True):
    """A task's name and the span. ``unmanaged`` selects the workers that belong to no app."""

    name: Annotated[
        str, Meta(min_length=1, max_length=NAME_CHARS_MAX, description="the name of a task")
    ]
    app: Name | None = None
    unmanaged: Flag = False
    hours: Hours = 24


class PerformanceResource(Resource):
    @operation(
        "Rank the names of tasks by time, processor time, memory or change",
        "GET /cluster/performance",
        takes=RankingParameters,
    )
    def rank_names(self, req: ApiRequest) -> RankingReply:
        by = Criterion(req.given["by"])
        app = req.given.get("app")
        ranking = self._service.performance.ranking(_hours(req), by, app)
        members = {
            "since": ranking.since,
            "count": len(ranking.names),
            "names": [_ranked(each) for each in ranking.names[: req.given["limit"]]],
            "missing": ranking.missing,
        }
        return convert(members, RankingReply, strict=False)

    @operation(
        "List the tasks that the present releases have made slower or larger",
        "GET /cluster/performance/regressions",
        takes=RegressionParameters,
    )
    def list_regressions(self, req: ApiRequest) -> RegressionsReply:
        regressions, missing = self._service.performance.regressions(req.given.get("app"))
        shown = [_regression(each) for each in regressions[:REGRESSIONS_MAX]]
        return convert({"regressions": shown, "missing": missing}, RegressionsReply, strict=False)

    @operation(
        "Show the time and the memory that the tasks of one name take",
        "GET /cluster/performance/task",
        takes=NamePerformanceParameters,
    )
    def show_name(self, req: ApiRequest) -> NamePerformanceReply:
        """Show the figures of a name. Without an app, take the one that ran it for the longest."""
        name = req.given["name"]
        hours = _hours(req)
        app = "" if req.given["unmanaged"] else req.given.get("app")
        report = self._service.performance.of_name(name, hours, app)
        members = _of_name(report) | self._references(report.row)
        return convert(members, NamePerformanceReply, strict=False)

    def _references(self, row: RankedName) -> Members:
        """Return the schedules and the limit of a name."""
        records = self._service.parts.records
        limits = self._service.limits.all(row.app) if records.app(row.app) else ()
        schedules = records.schedules_of(row.app)
        return {
            "schedules": sorted(each.name for each in schedules if each.task == row.name),
            "has_limit": any(each.task == row.name for each in limits),
        }


def _hours(req: ApiRequest) -> int:
    hours: int = req.given["hours"]
    if hours not in STEPS_S:
        raise InvalidRequest.of("hours", f"must be {_HOURS}")
    return hours


def _of_name(report: NamePerformance) -> Members:
    histograms = report.summary.histograms
    return {
        **_ranked(report.row),
        **_summary(report.summary),
        "since": report.since,
        "step_s": STEPS_S[report.step_hours],
        "step_hours": report.step_hours,
        "steps_since": report.steps_since,
        "steps": [{"at": at, **_summary(each)} for at, each in report.steps.items()],
        "histograms": {
            measure: [each._asdict() for each in bars_of(histograms.get(measure, {}), BARS_MAX)]
            for measure in DISTRIBUTED
        },
        "releases": [
            {
                "number": each.number,
                "at": each.created_at,
                "state": str(each.state),
                "doubts": each.doubts or (),
            }
            for each in reversed(report.releases)
        ],
        "compared": [
            {"release": number, **_summary(each)} for number, each in report.compared.items()
        ],
        "slowest": _extremes(report, "run_s"),
        "largest": _extremes(report, "peak_bytes"),
        "other_apps": [each or None for each in report.other_apps],
        "missing": report.missing,
    }


def _extremes(report: NamePerformance, measure: str) -> list[Members]:
    runs = (run for step in report.steps.values() for run in step.extremes.get(measure, ()))
    return [each._asdict() for each in nlargest(EXTREMES_SHOWN_MAX, runs)]


def _ranked(row: RankedName) -> Members:
    return {
        **_totals(row.totals),
        "app": row.app or None,
        "name": row.name,
        "time_share": _rounded(row.time_share),
        "change": _rounded(row.change),
        "regression": row.regression and _regression(row.regression),
    }


def _regression(regression: Regression) -> Members:
    return {
        "app": regression.app or None,
        "name": regression.name,
        "release": regression.release,
        "changes": [
            {"measure": measure, "before": _rounded(before), "after": _rounded(after)}
            for measure, before, after in regression.changes
        ],
        "summary": regression.summary,
    }


def _summary(summary: Summary) -> Members:
    members: Members = _totals(summary.totals) | {"partial_waits": summary.partial_waits}
    for measure in DISTRIBUTED:
        if members[measure] is not None:
            members[measure]["median"] = _rounded(summary.percentile(measure, 0.5))
            members[measure]["p95"] = _rounded(summary.percentile(measure, 0.95))
    return members


def _totals(totals: Totals) -> Members:
    counts = {"runs": totals.runs, "failed": totals.failed, "retried": totals.retried}
    return counts | {measure: _measure(getattr(totals, measure)) for measure in MEASURES}


def _measure(sums: Sums) -> Members | None:
    if not sums.samples:
        return None
    figures = {"total": sums.total, "mean": sums.mean, "largest": sums.largest}
    return {"samples": sums.samples} | {name: _rounded(each) for name, each in figures.items()}


def _rounded(figure: float | None) -> float | None:
    """Keep four digits. A fixed number of decimals would not suit microseconds and gigabytes."""
    return None if figure is None else float(f"{figure:.4g}")
