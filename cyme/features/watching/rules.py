"""Celery's remote control commands that a caller may send to a watched worker.

The list is fixed, and so are the arguments of each command: ``pool_restart`` with ``modules``, for
example, would import code.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, NamedTuple

from cyme.errors import InvalidRequest
from cyme.text.words import listed


class Command(NamedTuple):
    """The parameters of a command, each with the name of Celery's argument."""

    required: Mapping[str, str] = {}
    optional: Mapping[str, str] = {}


COMMANDS: Final[Mapping[str, Command]] = {
    "pool_grow": Command(optional={"n": "n"}),
    "pool_shrink": Command(optional={"n": "n"}),
    "pool_restart": Command(),
    "autoscale": Command({"max": "max", "min": "min"}),
    "add_consumer": Command({"queue": "queue"}),
    "cancel_consumer": Command({"queue": "queue"}),
    "rate_limit": Command({"task": "task_name", "rate": "rate_limit"}),
    "time_limit": Command({"task": "task_name"}, {"hard": "hard", "soft": "soft"}),
    "shutdown": Command(),
}


def arguments_of(command: str, given: Mapping[str, object]) -> dict[str, object]:
    """Return Celery's arguments for a command's parameters, or raise ``InvalidRequest``."""
    if command not in COMMANDS:
        raise InvalidRequest.of("command", f"must be one of {', '.join(COMMANDS)}")
    required, optional = COMMANDS[command]
    names = {**required, **optional}
    values = {name: value for name, value in given.items() if value is not None}
    if foreign := sorted(values.keys() - names.keys()):
        takes = listed(list(names)) or "no parameter"
        raise InvalidRequest.of(foreign[0], f"does not apply to {command}, which takes {takes}")
    if missing := [name for name in required if name not in values]:
        raise InvalidRequest.of(missing[0], f"is required for {command}")
    match values:
        # Celery would accept these limits, and then grow and shrink the pool for ever.
        case {"min": int(least), "max": int(most)} if least > most:
            raise InvalidRequest.of("min", "must not be more than max")
    return {names[name]: value for name, value in values.items()}
