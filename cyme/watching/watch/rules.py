"""The commands that a caller may send to a watched worker, and when a group is stored.

The list of Celery's commands is fixed, and so are the arguments of each command: ``pool_restart``
with ``modules``, for example, would import code.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final, NamedTuple

from cyme.base.text.words import listed
from cyme.errors import InvalidRequest
from cyme.models.groups import GROUP_KEPT_S, GROUPS_MAX, LAST_WORKERS_MAX, Group
from cyme.models.running_workers import RunningWorker
from cyme.values import replace

#: Each write of a group reaches all branches. So new workers are stored at most this often, and an
#: unchanged group this often, in seconds.
NEW_WORKERS_PERIOD_S: Final = 60.0
UNCHANGED_PERIOD_S: Final = 3600.0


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


class GroupChanges(NamedTuple):
    stored: list[Group]
    forgotten: list[str]


def group_changes(
    stored: Mapping[str, Group],
    running: Mapping[str, Group],
    now: float,
    ended: Iterable[RunningWorker] = (),
) -> GroupChanges:
    """Return the writes that bring an app's stored groups up to date with its running ones."""
    at_zero = {name: group for name, group in stored.items() if name not in running}
    for worker in sorted(ended, key=lambda each: each.seen_at):
        if worker.group in at_zero:
            at_zero[worker.group] = _with_end(at_zero[worker.group], worker)
    empty = list(at_zero.values())
    empty.sort(key=lambda group: group.seen_at)
    expired = sum(now - group.seen_at > GROUP_KEPT_S for group in empty)
    surplus = len(empty) + len(running) - GROUPS_MAX
    forgotten = [group.name for group in empty[: max(expired, surplus)]]
    kept = [running[name] for name in sorted(running)[:GROUPS_MAX]]
    due = [group for group in kept if _is_due(stored.get(group.name), group)]
    due += [it for it in empty if it != stored[it.name] and it.name not in forgotten]
    return GroupChanges(due, forgotten)


def _with_end(group: Group, worker: RunningWorker) -> Group:
    """Record the last sign of a worker. The record of a running group is written only rarely."""
    if worker.seen_at <= group.seen_at:
        return group
    others = (each for each in group.last_workers if each != worker.node)
    nodes = (*others, worker.node)[-LAST_WORKERS_MAX:]
    return replace(group, seen_at=worker.seen_at, last_workers=nodes)


def _is_due(stored: Group | None, running: Group) -> bool:
    if stored is None:
        return True
    if replace(stored, last_workers=running.last_workers, seen_at=running.seen_at) != running:
        return True
    has_new_workers = stored.last_workers != running.last_workers
    period_s = NEW_WORKERS_PERIOD_S if has_new_workers else UNCHANGED_PERIOD_S
    return running.seen_at - stored.seen_at >= period_s
