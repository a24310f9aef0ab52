"""Completion of types and names. It is quick, and silent if the branch does not answer."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Any

import click

from cyme.cli.options import Decorator, given_in
from cyme.errors import CymeError

if TYPE_CHECKING:
    from cyme.cli.kinds import ResourceKind
    from cyme.cli.session import Session

#: A completion must feel immediate.
TIMEOUT_S = 0.5
_COUNT_MAX = 500

#: Only such names are offered. A shell may treat a completion as typed input, and the sender of a
#: task chooses its id.
_HARMLESS = re.compile(r"[A-Za-z0-9_][A-Za-z0-9_.:@+-]*", re.ASCII)


def names(ctx: click.Context, kind: str, incomplete: str) -> list[str]:
    """Return the names of a kind that start with ``incomplete``."""
    from cyme.cli.session import Session  # noqa: PLC0415 - only to complete names

    session = Session(replace(given_in(ctx), timeout_s=TIMEOUT_S, loglevel=None, logfile=None))
    try:
        found = [_name_of(each) for each in _all(session, kind)]
    except (CymeError, OSError, ValueError):
        return []
    finally:
        session.close()
    return [name for name in found if name.startswith(incomplete) and _HARMLESS.fullmatch(name)][
        :_COUNT_MAX
    ]


def typed_words(among: Sequence[ResourceKind], metavar: str = "TYPE [NAME]...") -> Decorator:
    """Return the argument ``words`` of a command: a type, then names (``split_types``)."""

    def complete(ctx: click.Context, parameter: click.Parameter, incomplete: str) -> list[Any]:
        words = list(ctx.params.get(parameter.name or "") or ())
        prefix, slash, rest = incomplete.partition("/")
        if not words and not slash:
            found = [each for kind in among for each in (kind.plural, kind.singular)]
            return sorted(name for name in found if name.startswith(incomplete))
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


def _all(session: Session, kind: str) -> Iterable[Any]:
    if kind == "context":
        from cyme.cli.contexts import read_config  # noqa: PLC0415 - rarely completed

        return read_config().contexts
    of_app = (session.app,) if session.app else ()
    paths: Mapping[str, Sequence[str]] = {
        "app": (),
        "branch": ("branches",),
        "instance": (*of_app, "instances"),
        "consumer": (*of_app, "instances"),
        "queue": (*of_app, "queues"),
        "schedule": (*(of_app or ("cluster",)), "schedules"),
        "limit": (*of_app, "limits") if of_app else ("cluster", "limits"),
        "task": ("cluster", "tasks"),
    }
    if kind == "token":
        from cyme.cli import kinds, reading  # noqa: PLC0415 - rarely completed

        return reading.rows_of(session, kinds.TOKENS, reading.Wanted())
    found: Iterable[Any] = session.get(*paths[kind]) if kind in paths else ()
    return found


def _name_of(found: Any) -> str:
    return str(found.get("uuid") or found["name"]) if isinstance(found, dict) else str(found)
