"""``cyme events``: past and live events, with their reasons."""

from __future__ import annotations

from typing import Any

import click

from cyme.cli import kinds
from cyme.cli.following import EVENTS_FIRST, follow_events
from cyme.cli.moments import since
from cyme.cli.options import BRANCH, FOLLOW, INSTANCE, LISTED, command, option
from cyme.cli.printing import print_rows
from cyme.cli.reading.cluster import EVENTS_MAX
from cyme.cli.session import CommandSession

_LIMIT = 100


@command(
    "events",
    "Show what has happened and why, the newest last.",
    """
    cyme events                                 the last hundred
    cyme events -f                              and those to come, until Ctrl-C
    cyme events -f --tasks -a shop              Celery's task events too
    cyme events -k 'alert.*' --since 10m
    cyme events --limit 20 -o json
    """,
)
@FOLLOW
@option(
    "-k, --kind KINDS",
    "Show only these kinds, separated by commas; alert.* matches all kinds with that prefix.",
)
@option(
    "-i, --instance NAMES",
    "Show only events of these instances, separated by commas.",
    type=INSTANCE,
)
@option("--branch IDS", "Show only events of these branches.", type=BRANCH)
@since("events")
@option(
    "--limit N",
    "Show at most this many past events.  [default: 100, with --follow 10]",
    type=click.IntRange(0, EVENTS_MAX),
)
@option("--tasks", "Show Celery's task events too.")
@LISTED
def events(
    session: CommandSession, follow: bool, limit: int | None, tasks: bool, **filters: Any
) -> None:
    query: dict[str, Any] = {**filters, "app": session.given.app, "tasks": 1 if tasks else None}
    if follow:
        usual = EVENTS_FIRST if filters["since"] is None else None
        follow_events(session, {**query, "limit": usual if limit is None else limit})
        return
    past = session.client.event_infos(**query, limit=_LIMIT if limit is None else limit)
    print_rows(session, kinds.EVENTS, past)
