"""Warns where a parameter of an instance hides the value of its app."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Any

from cyme.cli.parameters import json_or_text
from cyme.cli.rows import infos
from cyme.cli.session import CommandSession
from cyme.client.info import TypedInfo
from cyme.client.replies.workers import AppInfo, InstanceInfo
from cyme.models.variables import ALL_VARIABLES

#: These parameters have several parts, and an instance's value replaces all parts of its app's.
_REPLACED_WHOLE = ("arguments", "extra_config", "labels")
_PART = re.compile(r"(?<!\S)(-[\w-]+|\w+(?==))")


def env_hint(instance: InstanceInfo) -> str:
    """Return how an instance gets the variables of its app, if it gets none of them."""
    if tuple(instance.unset_env or ()) != ALL_VARIABLES:
        return ""
    command = f"cyme set instance {instance.name} unset_env="
    return f"it gets no variable of its app; '{command}' adds them"


def warn_of_overrides(session: CommandSession, app: AppInfo, members: Mapping[str, Any]) -> None:
    """Warn of instances that override a changed parameter; ``app`` is as before the change."""
    if session.given.nowait:
        return
    rows = infos(session.client.apps.of(app.name).instances.all())
    for member in members:
        if member == "env":
            _warn_of_variables(session, rows, app.env or {}, members["env"] or {})
        elif names := [row.name for row in rows if member in row.own]:
            session.warn(
                f"This does not apply to {', '.join(names)}, where {member} is set on the "
                f"instance; 'cyme set instance {' '.join(names)} {member}=' resets it."
            )


def _warn_of_variables(
    session: CommandSession,
    rows: list[InstanceInfo],
    before: Mapping[str, str],
    given: Mapping[str, str] | str,
) -> None:
    after = json_or_text(given) if isinstance(given, str) else given
    changed = {name for name in {*before, *after} if before.get(name) != after.get(name)}
    for row in rows:
        if hint := env_hint(row):
            session.warn(f"This does not apply to {row.name}: {hint}.")
        elif own := sorted(changed.intersection(row.own_env or ())):
            session.warn(f"The instance {row.name} keeps its own {', '.join(own)}.")


def warn_of_replaced(
    session: CommandSession, rows: Sequence[TypedInfo], members: Mapping[str, Any]
) -> None:
    """Warn if new parameters of instances leave out parts of their app's."""
    # Labels that are given one by one are a mapping, which includes the app's.
    given = [name for name in _REPLACED_WHOLE if isinstance(members.get(name), str)]
    instances = [row for row in rows if isinstance(row, InstanceInfo)]
    if not instances or not given or session.given.nowait:
        return
    for row in instances:
        app = session.client.apps.get(row.app).info
        for name in given:
            if lost := [part for part in _parts(app[name]) if part not in members[name]]:
                session.warn(
                    f"{name} of {row.name} replaces that of its app, which also has "
                    f"{', '.join(lost)}."
                )


def _parts(value: Mapping[str, str] | str | None) -> list[str]:
    """Return the names of the labels, options or settings in a parameter's value."""
    if isinstance(value, str):
        return _PART.findall(value)
    return list(value or ())
