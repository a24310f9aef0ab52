"""Compares the values of parameters, and masks their secrets.

URLs are masked as in the replies of a branch (``cyme.base.text.urls``), so that a masked reply can
be compared with the value in a file.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any

from cyme.base.text.urls import MASK, masked, normal, password_in
from cyme.models.fields import Kind
from cyme.models.records import parameters_of_kind

#: The parameters that are shown and compared key by key.
MAPS = parameters_of_kind(Kind.ENV, Kind.LABELS, Kind.LINKS)

#: The parameters that a branch hides from viewers.
_HIDDEN = frozenset({"args", "kwargs"})


class Outdated(str):
    """A masked value whose secret differs from the wanted one, as the branch has reported."""

    __slots__ = ()


def is_same(name: str, old: Any, new: Any) -> bool:
    """Return whether two values of a parameter are the same.

    ``old`` comes from a branch, so its secrets may be masked.
    """
    if isinstance(old, Outdated):
        return False
    if old == MASK and (new is not None or name in _HIDDEN):
        return True
    if name not in MAPS:  # in a map, an empty text is a value
        old = _without_blank(old)
        new = _without_blank(new)
    if isinstance(old, str) and isinstance(new, str):
        return _is_same_text(name, old, new)
    if name in MAPS and isinstance(old, Mapping) and isinstance(new, Mapping):
        return old.keys() == new.keys() and all(is_same(name, old[key], new[key]) for key in old)
    if name in {"queues", "unset_env"}:
        return list(old or ()) == list(new or ())
    return _canonical(old) == _canonical(new)


def _is_same_text(name: str, old: str, new: str) -> bool:
    if old == new:
        return True
    if name in {"broker", "result_backend"}:
        if masked(normal(old)) != masked(normal(new)):
            return False
        old_password = password_in(old)
        return old_password in {MASK, password_in(new)}
    return MASK in old and old == masked_text(new)


def _without_blank(value: Any) -> Any:
    """Return None for an empty text, which resets a parameter."""
    return None if isinstance(value, str) and not value.strip() else value


def _canonical(value: Any) -> str:
    """Return a canonical JSON form for comparison. Unlike in Python, True differs from 1."""
    return json.dumps(value, sort_keys=True)


def without_secrets(parameter: str, value: Any) -> Any:
    """Return a parameter's value without what a branch hides from viewers.

    Pipelines log a plan, and no name shows whether a variable or an argument is a secret.
    """
    match value:
        case Mapping():
            return {key: without_secrets(parameter, each) for key, each in value.items()}
        case list() | tuple():
            return [without_secrets(parameter, each) for each in value]
        case _ if parameter == "env" or parameter in _HIDDEN:
            return MASK
        case str() if "://" in value:
            return masked_text(value)
    return value


def masked_text(text: str) -> str:
    """Return options or settings with the passwords in their URLs masked."""
    return " ".join(_masked_word(word) for word in text.split(" "))


def _masked_word(word: str) -> str:
    if "://" not in word:
        return word
    name, equals, value = word.partition("=")
    if equals and "://" not in name:
        return f"{name}={masked(value)}"
    return masked(word)
