"""Prints how much time and memory the tasks of each name take."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress

import click

from cyme.cli import kinds
from cyme.cli.options import option
from cyme.cli.printing import table
from cyme.cli.session import Session
from cyme.cli.text import figures
from cyme.cli.text.clean import one_line
from cyme.cli.text.columns import age, column, number
from cyme.cli.text.paint import Paint
from cyme.cli.text.tables import Column, Row
from cyme.client.errors import ClientError
from cyme.text.words import counted, listed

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


#: The label and the format of each measure.
_MEASURES: Mapping[str, tuple[str, Callable[[float], str]]] = {
    "wait_s": ("waiting", _seconds),
    "run_s": ("running", _seconds),
    "cpu_s": ("processor", _seconds),
    "peak_bytes": ("peak memory", figures.size),
    "kept_bytes": ("kept memory", figures.size),
}


def _figure(measure: str, part: str, title: str, *, wide: bool = False) -> Column:
    _, write = _MEASURES[measure]
    return number(measure, title, lambda sums: write(sums[part]), wide=wide)


NAMES = kinds.ResourceKind("task names", "task", (), "name", (
    column("name", flexible=True),
    column("app", flexible=True),
    number("runs"),
    number("failed"),
    number("time_share", "TIME", lambda share: f"{share:.0%}"),
    _figure("wait_s", "mean", "WAIT AT LEAST", wide=True),
    _figure("run_s", "mean", "RUN"),
    _figure("cpu_s", "mean", "CPU"),
    _figure("cpu_s", "total", "ALL CPU", wide=True),
    _figure("peak_bytes", "largest", "PEAK"),
    _figure("kept_bytes", "mean", "KEEPS"),
    number("change", None, lambda factor: f"{factor:.1f}x"),
))  # fmt: skip


def warn_of_missing(session: Session, reply: Row) -> None:
    if reply["missing"]:
        branches = listed(reply["missing"])
        session.warn(f"The figures lack the part of {branches}: no answer, or an earlier Cyme.")


def regression_lines(regressions: list[Row]) -> Iterator[str]:
    yield from (one_line(each["summary"]) for each in regressions[:REGRESSIONS_SHOWN_MAX])
    if more := len(regressions[REGRESSIONS_SHOWN_MAX:]):
        yield f"'cyme rank --by change' shows {more} more."


def warn_of_regressions(session: Session, release: Row) -> None:
    """Name the tasks that a release has made clearly slower or larger."""
    with suppress(ClientError):  # an earlier branch has no such figures
        every = session.patient_client.performance.regressions(app=release["app"])["regressions"]
        own = [each for each in every if each["release"] == release["number"]]
        for line in regression_lines(own):
            session.warn(line)


def lines_of(session: Session, name: Row, span: str) -> Iterator[str]:
    """Yield the description of one task name."""
    of_app = f" of the app {name['app']}" if name["app"] else ""
    yield session.painted(f"task {one_line(name['name'])}{of_app}, in the last {span}", Paint.BOLD)
    yield f"  {counted(name['runs'], 'run')}, {name['failed']} failed, {name['retried']} retried"
    if name["regression"]:
        yield f"  {one_line(name['regression']['summary'])}"
    if name["change"] is not None:
        yield f"  A run takes {name['change']:.1f} times as long as on the day before."
    if name["runs"]:
        yield from _figures(session, name)
    yield from _histogram(session, name)
    yield from _releases(session, name)
    yield from _extremes(session, "slowest runs", name["slowest"], _seconds)
    yield from _extremes(session, "largest runs", name["largest"], figures.size)
    if name["schedules"]:
        yield f"schedules: {', '.join(name['schedules'])}"
    if name["has_limit"]:
        yield f"It has a limit: 'cyme get limits -a {name['app']}' shows it."
    if others := [each for each in name["other_apps"] if each]:
        yield f"Other apps run this name too: {listed(others)}. Choose one with -a."


def _figures(session: Session, name: Row) -> Iterator[str]:
    parts = ("median", "p95", "mean", "largest", "total")
    rows = []
    for measure, (label, write) in _MEASURES.items():
        sums = name[measure] or {}
        cells = {part: write(sums[part]) for part in parts if part in sums}
        if measure.endswith("_bytes"):
            cells.pop("total", None)  # no process ever had that sum
        rows.append({"label": label, **(cells or {"mean": "unknown"})})
    yield "figures"
    columns = [column("label", " "), *(number(part) for part in parts)]
    yield from table(session, columns, rows, indent="  ")
    if partial := name.get("partial_waits"):  # an older branch does not count them
        yield f"  The waiting of {counted(partial, 'run')} lacks the time in the queue."
        yield "  Set task_send_sent_event = True in the programs that send tasks."


def _histogram(session: Session, name: Row) -> Iterator[str]:
    bars = [each for each in name["histograms"]["run_s"] if each["runs"]]
    if len(bars) > 1:
        most = max(each["runs"] for each in bars)
        columns = [
            number("low", "FROM", _seconds),
            number("high", "TO", _seconds),
            number("runs"),
            column("runs", " ", lambda runs: "#" * max(1, round(_BAR_CHARS * runs / most))),
        ]
        yield "run times"
        yield from table(session, columns, bars, indent="  ")


def _releases(session: Session, name: Row) -> Iterator[str]:
    if name["compared"]:
        columns = [
            column("release", None, lambda number: str(number or "before the first")),
            number("runs"),
            number("failed"),
            _figure("run_s", "median", "MEDIAN"),
            _figure("run_s", "p95", "P95"),
            _figure("cpu_s", "mean", "CPU"),
            _figure("peak_bytes", "largest", "PEAK"),
            _figure("kept_bytes", "mean", "KEEPS"),
        ]
        yield "last releases"
        yield from table(session, columns, name["compared"], indent="  ")


def _extremes(
    session: Session, title: str, runs: list[Row], write: Callable[[float], str]
) -> Iterator[str]:
    if runs:
        columns = [column("uuid"), number("value", None, write), age("at")]
        yield title
        yield from table(session, columns, runs, indent="  ", headers=False)
