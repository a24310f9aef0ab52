"""Converts the values of an application to those that a Python literal can express."""

from __future__ import annotations

import math
import os
import traceback
from collections.abc import Callable
from pathlib import PurePath
from typing import Any


class NoLiteral(ValueError):
    """A value cannot be written as a Python literal."""


def refuse(value: Any) -> Any:
    raise NoLiteral(type(value).__name__)


def plain(value: Any, default: Callable[[Any], Any] = refuse) -> Any:
    """Return a value in a form that has a literal; ``default`` converts what has none."""
    if value is None or isinstance(value, bool):
        return value
    if isinstance(value, (str, PurePath)):
        return str.__str__(os.fspath(value))  # str() would return the name of an enum's member
    kinds: tuple[type[Any], ...] = (int, float, bytes)
    for kind in kinds:
        if isinstance(value, kind) and (kind is not float or math.isfinite(value)):
            return kind(value)
    if isinstance(value, dict):
        return {plain(key, default): plain(each, default) for key, each in value.items()}
    if isinstance(value, (list, tuple, set, frozenset)):
        return [plain(each, default) for each in value]
    return default(value)


def detail(read: Callable[[Any], Any], of: Any, unknown: Any) -> Any:
    """Read what no worker needs for its start, so that a fault in it does not fail the load."""
    try:
        return read(of)
    except Exception:  # noqa: BLE001 - the application's objects may raise anything
        traceback.print_exc()
        return unknown


def literal_entries(mapping: Any) -> tuple[dict[Any, Any], list[str]]:
    """Return the entries of a map that have literals, and the names of the others."""
    literals: dict[Any, Any] = {}
    left_out = []
    for key, value in dict(mapping or {}).items():
        try:
            literals[plain(key)] = plain(value)
        except NoLiteral:
            left_out.append(str(key))
    return literals, left_out


def number(value: Any, kind: type[Any] = int) -> Any:
    try:
        return None if value is None else plain(kind(value))
    except (TypeError, ValueError, OverflowError):
        return None
