"""Writes the two lines that Celery logs for each task straight to the worker's log.

Their way through ``logging`` costs a third as much as an empty task. It is needless if it ends in
one file with Celery's format, and nobody looks at the record.

Laws:

* the log gets the same text, at the same moment;
* the first lines of each second take the usual way, so a quiet worker has no shortcut;
* a filter, a second handler or another formatter gets every record from the moment it is added;
* a library that replaces a function of ``logging``, as Sentry does, gets every record from the
  next second on.
"""

from __future__ import annotations

import logging
import time
from inspect import signature
from logging.handlers import WatchedFileHandler
from types import FunctionType, MethodType
from typing import Any, NamedTuple

from celery.app import trace
from celery.app.defaults import DEFAULT_PROCESS_LOG_FMT
from celery.utils.log import ColorFormatter
from celery.worker import strategy

from cyme.inside.worker.hooks import Hooks
from cyme.inside.worker.task_logs import ABOUT_TASK, NamingFormatter

#: This many lines of a second take the usual way. The check for the others costs about one line.
USUAL_LINES = 10

#: The modules whose functions are known to leave these lines as they are.
_KNOWN = {"logging", "logging.handlers", ColorFormatter.__module__, NamingFormatter.__module__}


def shorten_log_lines(hooks: Hooks) -> None:
    receipts, results = DirectLines(strategy.logger), DirectLines(trace.logger)

    def log_receipt(template: str, *args: Any, **options: Any) -> None:
        if len(args) != 1 or not receipts.write(template, args[0]):
            strategy.logger.info(template, *args, stacklevel=2, **options)

    def log_result(info: Any, fmt: str, context: Any) -> None:
        if not results.write(fmt, context):
            info(fmt, context)

    def create_strategy(
        default: Any, task: Any, app: Any, consumer: Any, *more: Any, **options: Any
    ) -> Any:
        if not more:
            options.setdefault("info", log_receipt)
        return default(task, app, consumer, *more, **options)

    if "info" in signature(strategy.default).parameters:
        hooks.wrap(strategy, "default", create_strategy)
    hooks.wrap(trace, "info", log_result)


class _Layout(NamedTuple):
    """Where the lines of one second go, and their text before and after the milliseconds."""

    second: int
    handler: Any
    formatter: Any
    before: str
    after: str


class DirectLines:
    """The shortcut for the lines of level INFO of one logger. Any thread may call it."""

    def __init__(self, logger: logging.Logger) -> None:
        self._logger = logger
        self._second = self._count = 0
        self._layout: _Layout | None = None

    def write(self, template: str, values: Any) -> bool:
        """Write a line about a task; return False if the caller must log it in the usual way."""
        now, layout = time.time(), self._layout
        if layout is None or layout.second != int(now):
            self._count_line(int(now))
            return False
        second, handler, formatter, before, after = layout
        if _only_handler(self._logger) is not handler or handler.formatter is not formatter:
            return False
        try:
            text = template % values
            if "\n" in text or not template.startswith(ABOUT_TASK):  # ``task-logs`` must see it
                return False
            with handler.lock:
                handler.reopenIfNeeded()
                handler.stream.write(f"{before}{int((now - second) * 1000):03d}{after}{text}\n")
        except Exception:  # noqa: BLE001 - the usual way meets the same error, and reports it
            return False
        try:
            handler.flush()
        except Exception:  # noqa: BLE001 - the line stays in the buffer, and the next one reports it
            self._layout = None
        return True

    def _count_line(self, second: int) -> None:
        self._count = self._count + 1 if second == self._second else 1
        self._second = second
        if self._count == USUAL_LINES:
            self._layout = _layout_of(self._logger, second)


def _only_handler(logger: Any) -> Any:
    """Return the handler that gets a logger's lines unfiltered; None unless there is just one."""
    if logger.filters or logger.disabled or not logger.isEnabledFor(logging.INFO):
        return None
    found = None
    while logger:
        for handler in logger.handlers:
            if type(handler) is not logging.NullHandler and handler.level <= logging.INFO:
                if found or handler.filters:
                    return None
                found = handler
        logger = logger.propagate and logger.parent
    return found


def _layout_of(logger: logging.Logger, second: int) -> _Layout | None:
    """Return the layout of a second's lines; None if the application has changed their way."""
    handler = _only_handler(logger)
    if (
        type(handler) is not WatchedFileHandler
        or logging.getLogRecordFactory() is not logging.LogRecord
    ):
        return None
    formatter = handler.formatter
    if formatter is None or getattr(formatter, "_fmt", None) != DEFAULT_PROCESS_LOG_FMT:
        return None
    sample = logging.LogRecord(logger.name, logging.INFO, "", 0, "", None, None)
    way = (
        (logger, "info _log makeRecord handle filter callHandlers"),
        (handler, "handle filter emit format"),
        (logging.StreamHandler(), "emit"),
        (formatter, "format formatMessage formatTime"),
        (logging.Formatter(), "format"),
        (sample, "__init__ getMessage"),
    )
    if not all(
        _is_known(getattr(each, name, None)) for each, names in way for name in names.split()
    ):
        return None
    sample.created, sample.msecs = second, 0
    before = time.strftime("[%Y-%m-%d %H:%M:%S,", time.localtime(second))
    after = f": INFO/{sample.processName}] "
    is_same = formatter.format(sample) + handler.terminator == f"{before}000{after}\n"
    return _Layout(second, handler, formatter, before, after) if is_same else None


def _is_known(method: Any) -> bool:
    """Return whether no library has replaced a method. A replacement may copy ``__module__``."""
    function: Any = method.__func__ if type(method) is MethodType else None
    if _module_of(function) == Hooks.__module__:
        function = function.__wrapped__
    return _module_of(function) in _KNOWN


def _module_of(function: Any) -> str | None:
    return function.__globals__.get("__name__") if type(function) is FunctionType else None
