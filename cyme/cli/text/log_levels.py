"""Finds the level in a line of a worker's log. The page does the same in ``log-lines.js``."""

from __future__ import annotations

import logging
import re

_LEVELS = logging.getLevelNamesMapping()
_NAME = r"(CRITICAL|FATAL|ERROR|WARNING|WARN|INFO|DEBUG)"

#: The level comes first or soon after a timestamp, or it is a field of JSON or logfmt.
_FORMS = (
    re.compile(rf"(?:\[|\[?\d{{4}}-\d\d-\d\d[T ].{{0,50}}?)?\b{_NAME}\b"),
    re.compile(rf'(?!\s).*?\b(?:level(?:name)?|severity)(?:": ?"|="?)(?ai:{_NAME})\b'),
)
#: Terminal colour codes (ECMA-48, SGR). Branches send the escape character as text.
_COLOURS = re.compile(r"\\x1b\[[\d;:]*m")
_TIMESTAMP = re.compile(r"\[?\d{4}-\d\d-\d\d[T ]")
#: A worker that crashes writes these without its logger.
_CRASHES = ("Traceback (most recent call last)", "Fatal Python error", "Error:")
_NOTE_OF_CYME = "-- cyme: "


class LevelFilter:
    """Chooses the records of one log that have at least a level, or whose level is unknown.

    Attributes:
        lines_before_records: The number of lines so far, or 0 once a record has been found.
    """

    def __init__(self, least: str) -> None:
        self._least = _LEVELS[least]
        self._level: int | None = None
        self.lines_before_records = 0

    def passes(self, line: str) -> bool:
        """Judge the next line. The lines of a traceback follow the record before them."""
        line = _COLOURS.sub("", line)
        if match := next(filter(None, (form.match(line) for form in _FORMS)), None):
            self._level = _LEVELS[match[1].upper()]
        elif _TIMESTAMP.match(line):
            self._level = self._least
        elif line.startswith(_CRASHES):
            self._level = max(self._level or 0, logging.ERROR)
        self.lines_before_records = self.lines_before_records + 1 if self._level is None else 0
        return (self._level or logging.INFO) >= self._least or line.startswith(_NOTE_OF_CYME)
