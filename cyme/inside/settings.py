"""Finds out which settings an application has made itself."""

from __future__ import annotations

from typing import Any


def in_namespace(conf: Any, name: str) -> str:
    """Return the name of a setting as an application with a namespace spells it."""
    prefix: str = conf.prefix or ""
    whole = name if name.startswith(prefix) else prefix + name
    return whole.upper() if prefix.isupper() else whole.lower()


def is_set(conf: Any, name: str) -> bool:
    """Return whether the application has a setting, also in a namespace or by its old name."""
    # Celery's own value_set_for may miss both.
    renamed = [rename(name) for rename in getattr(conf, "_keys", None) or ()]
    keys = (in_namespace(conf, name), name, *renamed)
    return any(key in each for each in conf.maps[:-1] for key in keys)  # the last has the defaults
