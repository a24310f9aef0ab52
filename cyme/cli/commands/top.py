"""``cyme top``: a live view of branches, instances and queues. Without a terminal, a snapshot."""

from __future__ import annotations

import sys

import click

from cyme.cli import environment
from cyme.cli.live.view import SORTS, View, poll, view_lines
from cyme.cli.options import command, option
from cyme.cli.session import CommandSession


@command(
    "top",
    "Show the queues with their depths and rates, live. Workers that Cyme runs are shown too, with "
    "their processor time, memory and slots. Without a terminal, the command prints all that once.",
    """
    cyme top                                    live: q quits, ? lists the keys
    cyme top -a shop --sort memory
    cyme top --once | head -20
    """,
)
@option(
    "-d, --delay SECONDS",
    "Seconds between two refreshes.",
    name="period_s",
    type=click.FloatRange(0.5, 3600),
    default=2.0,
    show_default=True,
)
@option(
    "-s, --sort",
    "Sort the workers that Cyme runs by this field.",
    type=click.Choice(list(SORTS)),
    default="cpu",
    show_default=True,
)
@option("--once", "Print it once and exit.")
def top(session: CommandSession, period_s: float, sort: str, once: bool) -> None:
    view = View(sort=sort)
    if once or not (environment.is_terminal(sys.stdin) and environment.is_terminal(sys.stdout)):
        lines = view_lines(poll(session), view, session.width, None, colour=session.colour)
        session.out_lines(lines)
        return
    from cyme.cli.live.screen import run  # noqa: PLC0415 - only on a terminal

    run(session, view, period_s)
