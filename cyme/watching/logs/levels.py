"""Finds the level in a line of a worker's log. The page does the same in ``log-lines.js``."""

from __future__ import annotations

import logging
import re

_LEVELS = logging.getLevelNamesMapping()
_NAME = r"(CRITICAL|FATAL|ERROR|WARNING|WARN|INFO|DEBUG)"

#: The level comes first or soon after a timestamp, or it is a field of JSON or logfmt.
_AT_START = re.compile(rf"(?:\[|\[?\d{{4}}-\d\d-\d\d[T ].{{0,50}}?)?\b{_NAME}\b")
_AS_FIELD = re.compile(rf'(?!\s).*?\b(?:level(?:name)?|severity)(?:": ?"|="?)(?ai:{_NAME})\b')
_TIMESTAMP = re.compile(r"\[?\d{4}-\d\d-\d\d[T ]")
#: A worker that crashes writes these without its logger.
_CRASHES = ("Traceback (most recent call last)", "Fatal Python error", "Error:")


class LevelFilter:
    """Chooses the records of one log that have at least a level, or whose level is unknown.

    Attributes:
        level: That of the last record; None before the first.
    """

    def __init__(self, least: str, level: int | None) -> None:
        self._least = _LEVELS[least]
        self.level = level

    def passes(self, line: str) -> bool:
        """Judge the next line. The lines of a traceback follow the record before them."""
        if match := _AT_START.match(line) or _AS_FIELD.match(line):
            self.level = _LEVELS[match[1].upper()]
        elif _TIMESTAMP.match(line):
            self.level = self._least
        elif line.startswith(_CRASHES):
            self.level = max(self.level or 0, logging.ERROR)
        return (self.level or logging.INFO) >= self._least
