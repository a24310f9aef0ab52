"""The changes of a plan, and their descriptions for people."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Any

from cyme.base.text.urls import MASK
from cyme.client.fleet.notations import NOTATIONS
from cyme.client.fleet.values import without_secrets


class Action(StrEnum):
    """The action of a change."""

    CREATE = "create"
    UPDATE = "update"
    MOVE = "move"
    DELETE = "delete"
    TAKE_OVER = "take-over"  # the periodic tasks of an app, from Celery's beat


class Kind(StrEnum):
    """The kind of object that a change applies to."""

    APP = "app"
    LIMIT = "limit"  # before the workers to which it applies
    QUEUE = "queue"
    INSTANCE = "instance"
    SCHEDULE = "schedule"
    SCALING = "scaling"


class Prune(StrEnum):
    """Which objects are deleted if the fleet does not declare them."""

    NOTHING = "nothing"
    WITHIN = "within"  # the objects within the fleet's own apps
    ALL = "all"  # also whole apps


@dataclass(frozen=True, slots=True)
class FieldChange:
    """A parameter that changes. Its values may be secrets; None is the default."""

    name: str  # the parameter; ``env.NAME`` for a variable, ``labels.KEY`` for a label
    old: Any = field(repr=False)  # the current value, None if unset; it may be a secret
    new: Any = field(repr=False)

    @property
    def shown_old(self) -> str:
        """The old value, with secrets masked."""
        return shown(self.name, self.old)

    @property
    def shown_new(self) -> str:
        """The new value, with secrets masked."""
        new = shown(self.name, self.new)
        hides_it = self.old is not None and self.new is not None and new == self.shown_old
        return f"{new} (another secret)" if hides_it else new


@dataclass(frozen=True, slots=True)
class Line:
    """A line of the description of a change."""

    mark: str  # ``+`` for an addition, ``-`` for a deletion, ``~`` for a change
    text: str  # the rest of the line

    def __str__(self) -> str:
        return f"{self.mark} {self.text}"


@dataclass(frozen=True, slots=True)
class Change:
    """One change of a cluster: of one app, limit, queue, instance or schedule."""

    action: Action  # what the change does
    kind: Kind  # the kind of object
    app: str  # the name of the app
    name: str  # the name of the object; ``app`` for an app, ``APP/QUEUES`` for a group's scaling
    fields: tuple[FieldChange, ...] = ()
    parameters: Mapping[str, Any] = field(default_factory=dict, repr=False)
    #: The parameters that the plan found, for a deletion, a move or a scaling policy. With None,
    #: such a change is made whatever they are now.
    found: Mapping[str, Any] | None = field(default=None, repr=False, compare=False, kw_only=True)

    @property
    def title(self) -> str:
        """The action and its object: ``update instance shop/w1``."""
        if self.action == Action.TAKE_OVER:
            return f"take over the periodic tasks of {self.app} from beat"
        what = self.name if self.kind in (Kind.APP, Kind.SCALING) else f"{self.app}/{self.name}"
        return f"{self.action} {self.kind} {what}"

    def lines(self) -> Iterator[Line]:
        """Yield the lines of the description, without secrets."""
        sign = {Action.CREATE: "+", Action.DELETE: "-"}.get(self.action, "~")
        yield Line(sign, self.title)
        for each in self.fields:
            if self.action == Action.CREATE:
                yield Line("+", f"    {each.name} = {each.shown_new}")
            elif self.action != Action.DELETE:
                yield Line("~", f"    {each.name}: {each.shown_old} -> {each.shown_new}")


@dataclass(frozen=True, slots=True)
class Plan:
    """The changes in their order, and the instances that they restart, such as ``shop/w1``."""

    changes: tuple[Change, ...] = ()
    restarts: tuple[str, ...] = ()

    def __bool__(self) -> bool:
        return bool(self.changes)

    def count(self, action: Action) -> int:
        """Return the number of changes with an action."""
        return sum(change.action == action for change in self.changes)

    def lines(self) -> Iterator[Line]:
        """Yield the lines of the description, without secrets."""
        for change in self.changes:
            yield from change.lines()
        for name in self.restarts:
            yield Line("~", f"restart instance {name}")

    def text(self) -> str:
        """Return the description as a text; it is empty if nothing changes."""
        return "\n".join(str(line) for line in self.lines())

    def summary(self) -> str:
        """Return a summary in one sentence."""
        if not self:
            return "Nothing would change."
        words = {
            Action.CREATE: "to create",
            Action.UPDATE: "to change",
            Action.MOVE: "to move",
            Action.DELETE: "to delete",
            Action.TAKE_OVER: "to take over",
        }
        counted = [(self.count(action), word) for action, word in words.items()]
        counted.append((len(self.restarts), "to restart"))
        return ", ".join(f"{count} {word}" for count, word in counted if count) + "."


def shown(name: str, value: Any) -> str:
    """Return a parameter's value as it may be printed: without passwords and variables."""
    if value is None:
        return "(default)"
    parameter = name.partition(".")[0]
    if parameter == "env" and isinstance(value, str):
        return MASK
    if name in NOTATIONS:
        value = NOTATIONS[name].write(value)
    return json.dumps(without_secrets(parameter, value), ensure_ascii=False, sort_keys=True)
