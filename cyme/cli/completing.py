"""Completion of types and names. It is quick, and silent if the branch does not answer."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Sequence
from typing import TYPE_CHECKING, Any

import click

from cyme.cli.given import Given, given_in
from cyme.errors import CymeError

if TYPE_CHECKING:
    from cyme.cli.kinds import ResourceKind
    from cyme.cli.session import CommandSession
    from cyme.client import App, Client

#: A completion must feel immediate.
COMPLETION_TIMEOUT_S = 0.5
_COUNT_MAX = 500

#: Only such names are offered. A shell may treat a completion as typed input, and the sender of a
#: task chooses its id.
_HARMLESS = re.compile(r"[A-Za-z0-9_][A-Za-z0-9_.:@+-]*", re.ASCII)


def names(ctx: click.Context, kind: str, incomplete: str) -> list[str]:
    """Return the names of a kind that start with ``incomplete``."""
    from cyme.cli.session import CommandSession  # noqa: PLC0415 - only to complete names

    quick = {"timeout_s": COMPLETION_TIMEOUT_S, "loglevel": None, "logfile": None}
    session = CommandSession(Given(**given_in(ctx).values | quick))
    try:
        all_names = [str(each) for each in _all(session, kind)]
    except (CymeError, OSError, ValueError):
        return []
    finally:
        session.close()
    return [
        name for name in all_names if name.startswith(incomplete) and _HARMLESS.fullmatch(name)
    ][:_COUNT_MAX]


def typed_words(
    among: Sequence[ResourceKind[Any]], metavar: str = "TYPE [NAME]..."
) -> Callable[[Any], Any]:
    """Return the argument ``words`` of a command: a type, then names (``split_types``)."""

    def complete(ctx: click.Context, parameter: click.Parameter, incomplete: str) -> list[Any]:
        words = list(ctx.params.get(parameter.name or "") or ())
        prefix, slash, rest = incomplete.partition("/")
        if not words and not slash:
            type_names = [each for kind in among for each in (kind.plural, kind.singular)]
            return sorted(name for name in type_names if name.startswith(incomplete))
        word = words[0].partition("/")[0] if words else prefix
        kind = next((each for each in among if word in each.names), None)
        if kind is None:
            return []
        if slash:
            return [f"{prefix}/{name}" for name in names(ctx, kind.singular, rest)]
        return [name for name in names(ctx, kind.singular, incomplete) if name not in words[1:]]

    return click.argument(
        "words", nargs=-1, required=True, metavar=metavar, shell_complete=complete
    )


def _all(session: CommandSession, kind: str) -> Iterable[str]:
    if kind == "context":
        from cyme.client.contexts import read_config  # noqa: PLC0415 - rarely completed

        return read_config().contexts
    if kind == "token":
        from cyme.cli import kinds, reading  # noqa: PLC0415 - rarely completed
        from cyme.cli.reading.row_filter import RowFilter  # noqa: PLC0415 - as above

        return [row.name for row in reading.rows_of(session, kinds.TOKENS, RowFilter())]
    client = session.client
    if kind == "app":
        return client.apps.all_names()
    if kind == "branch":
        return client.branches
    if kind == "task":
        return [task.uuid for task in client.all_tasks()]
    return _of_app(client.apps.of(session.app), kind) if session.app else _of_cluster(client, kind)


def _of_app(app: App, kind: str) -> list[str]:
    match kind:
        case "instance" | "consumer":
            return app.instances.all_names()
        case "queue":
            return app.queues.all_names()
        case "schedule":
            return app.schedules.all_names()
        case "limit":
            return app.limits.all_names()
    return []


def _of_cluster(client: Client, kind: str) -> list[str]:
    match kind:
        case "instance" | "consumer":
            return client.instances.all_names()
        case "queue":
            return [queue.name for queue in client.all_queues()]
        case "schedule":
            return [schedule.name for schedule in client.all_schedules()]
        case "limit":
            return [limit.name for limit in client.all_limits()]
    return []
