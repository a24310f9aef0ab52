"""``cyme rank``: the task names by time, processor time, memory or change."""

from __future__ import annotations

import click

from cyme.cli import performance
from cyme.cli.options import LISTED, command, option
from cyme.cli.printing import form_of, print_rows
from cyme.cli.reading.history import read_missing_periods
from cyme.cli.reading.row_filter import RowFilter
from cyme.cli.session import CommandSession


@command(
    "rank",
    "Rank the names of tasks by their share of the workers' time, by processor time, by memory, or "
    "by change. RUN, CPU and KEEPS are the means of one run, and PEAK is the highest. CHANGE "
    "compares the run time with that of the day before.",
    """
    cyme rank                                   where the workers' time goes
    cyme rank --by change                       what got slower or larger
    cyme rank --by memory -a shop --last hour
    cyme describe task shop.export              one name in full
    """,
)
@LISTED
@option(
    "--by",
    "The order.",
    type=click.Choice(["time", "cpu", "memory", "change"]),
    default="time",
    show_default=True,
)
@performance.LAST
@option(
    "--limit N",
    "Show at most this many names.",
    type=click.IntRange(1, 2500),
    default=30,
    show_default=True,
)
def rank(session: CommandSession, by: str, span: str, limit: int) -> None:
    session.check_app()
    hours = performance.HOURS[span]
    ranking = session.patient_client.performance.ranking(
        by=by, hours=hours, app=session.app, limit=limit
    )
    names = ranking.names
    performance.warn_of_missing(session, ranking)
    nothing = f"No task has ended in the last {span}."
    if ranking.missing:
        nothing = f"The other branches have no figures of the last {span}."
    missing = read_missing_periods(session, RowFilter(since=hours * 3600.0))
    print_rows(session, performance.NAMES, names, nothing=nothing, missing=missing)
    if not form_of(session).is_table:
        return
    if more := ranking.count - len(names):
        session.info(f"--limit {ranking.count} shows {more} more.")
    regressions = [each.regression for each in names if each.regression]
    for line in performance.regression_lines(regressions):
        session.info(line)
