"""Reads the type and the names of objects from a command line, as in ``instance/w1``."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from cyme.base.text.words import did_you_mean
from cyme.cli.exits import BadUsage
from cyme.cli.kinds import (
    ALERT_TARGETS,
    AUDIT,
    CONSUMERS,
    CONTEXTS,
    INSTANCES,
    KINDS,
    POLICIES,
    QUEUES,
    RELEASES,
    ResourceKind,
)

_BY_NAME: Mapping[str, ResourceKind[Any]] = {
    name: kind for kind in KINDS for name in kind.names
} | {"workers": INSTANCES}
#: The types that may prefix a queue's name. ``a/b`` is a queue's name, not the app ``b``.
_BEFORE_QUEUES = {*QUEUES.names, *(each for kind in KINDS for each in (kind.plural, kind.singular))}
# ``audit/logins`` was a queue's name before these types came.
_BEFORE_QUEUES -= {
    "worker",
    "workers",
    *AUDIT.names,
    *ALERT_TARGETS.names,
    *CONTEXTS.names,
    *POLICIES.names,
}


def kind_named(word: str) -> ResourceKind[Any]:
    kind = _BY_NAME.get(word.lower())
    if kind is None:
        type_names = [name for each in KINDS for name in (each.plural, each.singular)]
        raise BadUsage(
            f"There is no type {word!r}.{did_you_mean(word, type_names)} "
            f"There are {', '.join(each.plural for each in KINDS)}."
        )
    return kind


def has_type(queue: str) -> bool:
    """Return whether a word has a type prefix. A queue's own name may contain a slash."""
    first, slash, _ = queue.partition("/")
    return bool(slash) and first.lower() in _BEFORE_QUEUES


def split_types(
    words: Sequence[str], among: Sequence[ResourceKind[Any]]
) -> tuple[ResourceKind[Any], list[str]]:
    """Return the kind and the names in ``instance w1 w2`` or ``instance/w1 instance/w2``."""
    first, _, name = words[0].partition("/")
    kind = kind_named(first)
    if kind not in among:
        raise BadUsage(
            f"This command does not apply to {kind.plural}, only to "
            f"{', '.join(each.plural for each in among)}."
        )
    names = [name] if name else []
    for word in words[1:]:
        other, slash, rest = word.partition("/")
        if kind in {QUEUES, CONSUMERS, RELEASES} and not has_type(word):
            slash = ""
        if not slash and "/" in words[0]:
            raise BadUsage(f"{word!r} has no type, but {words[0]!r} has one.")
        if slash and other.lower() not in _BY_NAME:
            raise BadUsage(
                f"{word!r} is not a name. If {other!r} is the app, write "
                f"'{words[0]} {rest} -a {other}'."
            )
        if slash and kind_named(other) is not kind:
            raise BadUsage(
                f"{word!r} is of another type than {words[0]!r}; use one command for each type."
            )
        names.append(rest if slash else word)
    return kind, names
