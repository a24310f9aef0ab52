"""The entry of the file of limits that names the tasks which only one code of a release knows.

It is a limit without numbers that pauses one value for each name. So each name has its own line.
A worker of Cyme 0.7 takes it for the limit of a task that nobody sends.
"""

from __future__ import annotations

from collections.abc import Iterable

from cyme.worker_protocol.limits.definitions import Limit

TASK = "cyme.awaited"

#: The arguments of its paused values. A message of a ``REPORTED`` name counts against the release.
QUIET = "task"
REPORTED = "removed"


def awaited_limit(app: str, names: Iterable[str], reported: Iterable[str]) -> Limit:
    """Return the entry. Without any name, it makes the workers empty its lines."""
    arguments = {**dict.fromkeys(names, QUIET), **dict.fromkeys(reported, REPORTED)}
    paused_for = tuple(f"{argument}={name}" for name, argument in sorted(arguments.items()))
    return Limit(app, TASK, paused_for=paused_for)
