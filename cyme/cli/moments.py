"""Times on the command line: ``90s``, ``10m``, ``2h`` or ``1d`` ago, or ISO 8601.

A time without a zone is local time, which the command also uses for its output.
"""

from __future__ import annotations

from datetime import datetime

from cyme.base.text.durations import seconds_in
from cyme.cli.exits import BadUsage
from cyme.cli.options import Decorator, option, together

When = float | datetime | None


def when_in(text: str) -> float | datetime:
    """Return a number of seconds, ago or from now, or a moment with its time zone."""
    seconds = seconds_in(text)
    if seconds is not None:
        return seconds
    try:
        moment = datetime.fromisoformat(text)
        return moment if moment.tzinfo is not None else moment.astimezone()
    except (ValueError, OverflowError):
        raise BadUsage(
            f"{text!r} is not a time; use 90s, 10m, 2h, 1d, or 2030-01-31T12:00:00Z."
        ) from None


def _moment_in(text: str) -> datetime:
    moment = when_in(text)
    if isinstance(moment, float):
        raise BadUsage(f"{text!r} is not a time such as 2030-01-31T12:00:00Z.")
    return moment


def since(what: str, verb: str = "Show") -> Decorator:
    description = f"{verb} {what} newer than this: 90s, 10m, 2h, 1d, or 2030-01-31T12:00:00Z."
    return option("--since WHEN", description, type=when_in)


def until(what: str, verb: str = "Show") -> Decorator:
    return option("--until WHEN", f"{verb} {what} older than this.", type=when_in)


#: The options that time a sent task: ``countdown_s``, ``eta`` and ``expires``.
WHEN_IT_RUNS = together(
    option("--countdown SECONDS", "Wait this many seconds before it may run.", name="countdown_s"),
    option("--eta MOMENT", "Do not run it before this time.", type=_moment_in),
    option(
        "--expires WHEN", "Discard it after this long (90s, 10m), or at this time.", type=when_in
    ),
)
