"""Prints how much time and memory the tasks of each name take."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from typing import NamedTuple

import click

from cyme.base.text.words import counted, listed
from cyme.cli import kinds
from cyme.cli.options import option
from cyme.cli.printing import table
from cyme.cli.session import CommandSession
from cyme.cli.text import figures
from cyme.cli.text.clean import one_line
from cyme.cli.text.columns import age, column, number
from cyme.cli.text.paint import Paint
from cyme.cli.text.tables import Column
from cyme.client.errors import ClientError
from cyme.client.replies.performance import (
    BarInfo,
    DistributionInfo,
    ExtremeInfo,
    MeasureInfo,
    NamePerformanceInfo,
    RankedNameInfo,
    RankingInfo,
    RegressionInfo,
    ReleaseSummaryInfo,
)
from cyme.client.replies.releases import ReleaseInfo

HOURS = {"hour": 1, "day": 24, "week": 168}

LAST = option(
    "--last",
    "The span that the figures of task names cover.",
    name="span",
    type=click.Choice(list(HOURS)),
    default="day",
    show_default=True,
)

REGRESSIONS_SHOWN_MAX = 10

_BAR_CHARS = 30
_FINE_S = 0.01


def _seconds(duration_s: float) -> str:
    return f"{duration_s * 1000:.1f}ms" if duration_s < _FINE_S else figures.seconds(duration_s)


NAMES: kinds.ResourceKind[RankedNameInfo] = kinds.ResourceKind(
    RankedNameInfo, "task names", "task", (), "name",
    (
        column("NAME", lambda it: it.name, flexible=True),
        column("APP", lambda it: it.app, flexible=True),
        number("RUNS", lambda it: it.runs),
        number("FAILED", lambda it: it.failed),
        number("TIME", lambda it: it.time_share, lambda share: f"{share:.0%}"),
        number("WAIT AT LEAST", lambda it: it.wait_s and it.wait_s.mean, _seconds, wide=True),
        number("RUN", lambda it: it.run_s and it.run_s.mean, _seconds),
        number("CPU", lambda it: it.cpu_s and it.cpu_s.mean, _seconds),
        number("ALL CPU", lambda it: it.cpu_s and it.cpu_s.total, _seconds, wide=True),
        number("PEAK", lambda it: it.peak_bytes and it.peak_bytes.largest, figures.size),
        number("KEEPS", lambda it: it.kept_bytes and it.kept_bytes.mean, figures.size),
        number("CHANGE", lambda it: it.change, lambda factor: f"{factor:.1f}x"),
    ),
)  # fmt: skip


def warn_of_missing(session: CommandSession, reply: RankingInfo | NamePerformanceInfo) -> None:
    if reply.missing:
        branches = listed(reply.missing)
        session.warn(f"The figures lack the part of {branches}: no answer.")


def regression_lines(regressions: list[RegressionInfo]) -> Iterator[str]:
    yield from (one_line(each.summary) for each in regressions[:REGRESSIONS_SHOWN_MAX])
    if more := len(regressions[REGRESSIONS_SHOWN_MAX:]):
        yield f"'cyme rank --by change' shows {more} more."


def warn_of_regressions(session: CommandSession, release: ReleaseInfo) -> None:
    """Name the tasks that a release has made clearly slower or larger."""
    with suppress(ClientError):  # the release is done, even if this request fails
        every = session.patient_client.performance.regressions(app=release.app).regressions
        own = [each for each in every if each.release == release.number]
        for line in regression_lines(own):
            session.warn(line)


def lines_of(session: CommandSession, name: NamePerformanceInfo, span: str) -> Iterator[str]:
    """Yield the description of one task name."""
    of_app = f" of the app {name.app}" if name.app else ""
    yield session.painted(f"task {one_line(name.name)}{of_app}, in the last {span}", Paint.BOLD)
    yield f"  {counted(name.runs, 'run')}, {name.failed} failed, {name.retried} retried"
    if name.regression:
        yield f"  {one_line(name.regression.summary)}"
    if name.change is not None:
        yield f"  A run takes {name.change:.1f} times as long as on the day before."
    if name.runs:
        yield from _figures(session, name)
    yield from _histogram(session, name)
    yield from _releases(session, name)
    yield from _extremes(session, "slowest runs", name.slowest, _seconds)
    yield from _extremes(session, "largest runs", name.largest, figures.size)
    if name.schedules:
        yield f"schedules: {', '.join(name.schedules)}"
    if name.has_limit:
        yield f"It has a limit: 'cyme get limits -a {name.app}' shows it."
    if others := [each for each in name.other_apps if each]:
        yield f"Other apps run this name too: {listed(others)}. Choose one with -a."


class _Measure(NamedTuple):
    label: str
    sums: MeasureInfo | None
    write: Callable[[float], str]
    has_total: bool = True  # memory has none, because no process ever had that sum

    @property
    def distribution(self) -> DistributionInfo | None:
        return self.sums if isinstance(self.sums, DistributionInfo) else None


def _figures(session: CommandSession, name: NamePerformanceInfo) -> Iterator[str]:
    measures = (
        _Measure("waiting", name.wait_s, _seconds),
        _Measure("running", name.run_s, _seconds),
        _Measure("processor", name.cpu_s, _seconds),
        _Measure("peak memory", name.peak_bytes, figures.size, has_total=False),
        _Measure("kept memory", name.kept_bytes, figures.size, has_total=False),
    )
    columns: Sequence[Column[_Measure]] = (
        column(" ", lambda it: it.label),
        number("MEDIAN", lambda it: it.distribution and it.write(it.distribution.median)),
        number("P95", lambda it: it.distribution and it.write(it.distribution.p95)),
        number("MEAN", lambda it: it.write(it.sums.mean) if it.sums else "unknown"),
        number("LARGEST", lambda it: it.sums and it.write(it.sums.largest)),
        number("TOTAL", lambda it: it.write(it.sums.total) if it.sums and it.has_total else None),
    )
    yield "figures"
    yield from table(session, columns, measures, indent="  ")
    if partial := name.partial_waits:
        yield f"  The waiting of {counted(partial, 'run')} lacks the time in the queue."
        yield "  Set task_send_sent_event = True in the programs that send tasks."


def _histogram(session: CommandSession, name: NamePerformanceInfo) -> Iterator[str]:
    bars = [each for each in name.histograms.run_s if each.runs]
    if len(bars) > 1:
        most = max(each.runs for each in bars)
        columns: list[Column[BarInfo]] = [
            number("FROM", lambda it: it.low, _seconds),
            number("TO", lambda it: it.high, _seconds),
            number("RUNS", lambda it: it.runs),
            column(" ", lambda it: "#" * max(1, round(_BAR_CHARS * it.runs / most))),
        ]
        yield "run times"
        yield from table(session, columns, bars, indent="  ")


def _releases(session: CommandSession, name: NamePerformanceInfo) -> Iterator[str]:
    if name.compared:
        columns: list[Column[ReleaseSummaryInfo]] = [
            column("RELEASE", lambda it: it.release or "before the first"),
            number("RUNS", lambda it: it.runs),
            number("FAILED", lambda it: it.failed),
            number("MEDIAN", lambda it: it.run_s and it.run_s.median, _seconds),
            number("P95", lambda it: it.run_s and it.run_s.p95, _seconds),
            number("CPU", lambda it: it.cpu_s and it.cpu_s.mean, _seconds),
            number("PEAK", lambda it: it.peak_bytes and it.peak_bytes.largest, figures.size),
            number("KEEPS", lambda it: it.kept_bytes and it.kept_bytes.mean, figures.size),
        ]
        yield "last releases"
        yield from table(session, columns, name.compared, indent="  ")


def _extremes(
    session: CommandSession, title: str, runs: Sequence[ExtremeInfo], write: Callable[[float], str]
) -> Iterator[str]:
    if runs:
        columns: list[Column[ExtremeInfo]] = [
            column("UUID", lambda it: it.uuid),
            number("VALUE", lambda it: it.value, write),
            age("AGE", lambda it: it.at),
        ]
        yield title
        yield from table(session, columns, runs, indent="  ", headers=False)
