"""Lets a task's screen find the lines that the task logs or prints.

In Celery's default format, only the lines of ``get_task_logger`` name their task. Here those of
other loggers get the same format while a task runs. An application that has chosen a format keeps
it. What a task writes in such a format, in several lines, or straight to the standard streams, is
also noted under its id in a file beside the log (``cyme.worker_protocol.task_logs``).

At the level INFO, Celery logs the result of each task. Viewers read the log, and a plain worker's
default level leaves that line out. So the line has no result unless the user has chosen otherwise.
"""

from __future__ import annotations

import json
import logging
import os
import sys
from contextlib import suppress
from functools import partial
from io import TextIOWrapper
from pathlib import Path
from typing import Any

from celery import current_task, signals
from celery.app.defaults import DEFAULT_PROCESS_LOG_FMT, DEFAULT_TASK_LOG_FMT
from celery.app.log import TaskFormatter
from celery.utils.log import ColorFormatter

from cyme.inside.worker.hooks import Hooks
from cyme.worker_protocol.other_user import FILES_VARIABLE
from cyme.worker_protocol.task_logs import (
    FILE,
    FILE_BYTES_MAX,
    NO_RESULTS_VARIABLE,
    OLDER_FILE,
    PIECE_CHARS_MAX,
)

#: Celery's logger for what a task prints. Its other lines name the task already.
_PRINTED = "celery.redirected"

#: Celery's logger for the end of a task.
_TRACER = "celery.app.trace"

#: How Celery begins the two lines that it logs for every task.
_ABOUT_TASK = "Task %(name)s[%(id)s]"


def install(hooks: Hooks) -> None:
    hooks.connect(signals.after_setup_logger, _on_setup)
    if os.environ.get(NO_RESULTS_VARIABLE):
        hooks.connect(signals.after_setup_logger, hide_results)
    log = getattr(hooks.worker, "options", {}).get("logfile")
    if not log:
        return
    notes = _Notes(hooks.app, Path(log).absolute())
    hooks.wrap(logging.FileHandler, "format", notes.on_format)
    # Libraries keep the stream or its ``write`` from their import, but all end in its buffer.
    for stream in (sys.__stdout__, sys.__stderr__):
        if isinstance(stream, TextIOWrapper):
            hooks.wrap(stream.buffer, "write", notes.on_write)
            # Otherwise text reaches the buffer later, perhaps during another task.
            hooks.after(partial(stream.reconfigure, write_through=True))


class _Notes:
    """Notes what tasks write to the worker's log. Other files of an application stay private."""

    def __init__(self, app: Any, log: Path) -> None:
        self._app = app
        self._log = str(log)
        # A worker with ``--uid`` may create no file beside its log.
        self._path = Path(os.environ.get(FILES_VARIABLE) or log.parent, FILE)

    def on_format(self, format_: Any, handler: Any, record: logging.LogRecord) -> Any:
        text = format_(handler, record)
        if handler.baseFilename != self._log:
            return text
        layout = getattr(handler.formatter, "_fmt", None)
        is_searched = layout in (DEFAULT_PROCESS_LOG_FMT, DEFAULT_TASK_LOG_FMT) and "\n" not in text
        if is_searched and isinstance(record.msg, str) and record.msg.startswith(_ABOUT_TASK):
            return text
        if (uuid := self._task_id()) and not (is_searched and f"[{uuid}]" in text):
            self._note(uuid, f"{text}\n")
        return text

    def on_write(self, write: Any, data: Any) -> Any:
        written = write(data)
        if data and (uuid := self._task_id()):
            self._note(uuid, bytes(data).decode(errors="replace"))
        return written

    def _task_id(self) -> str | None:
        task = self._app.current_worker_task  # not a task that this one calls as a function
        return task and task.request.id  # type: ignore[no-any-return]

    def _note(self, uuid: str, text: str) -> None:
        if len(text) > PIECE_CHARS_MAX:
            text = f"{text[:PIECE_CHARS_MAX]} ... (cut here)\n"
        # The file is opened each time, so that a fork and a rotation need no care.
        with suppress(OSError), self._path.open("ab", buffering=0) as file:
            file.write(f"{json.dumps(str(uuid))} {json.dumps(text)}\n".encode())
            # Another process may have rotated it already.
            if file.tell() > FILE_BYTES_MAX and self._path.stat().st_size > FILE_BYTES_MAX:
                self._path.replace(self._path.with_name(OLDER_FILE))


def hide_results(**_: object) -> None:
    """Celery does not call this for an application that sets up its own logging."""
    logging.getLogger(_TRACER).addFilter(_without_result)


def _without_result(record: logging.LogRecord) -> bool:
    if isinstance(record.args, dict) and "return_value" in record.args:
        record.args["return_value"] = "(result not logged)"  # also in ``record.data``
    return True


def _on_setup(logger: logging.Logger, format: str, **_: object) -> None:  # noqa: A002 - Celery's name
    for handler in logger.handlers if format == DEFAULT_PROCESS_LOG_FMT else ():
        if type(handler.formatter) is ColorFormatter:
            handler.setFormatter(_NamingFormatter(handler.formatter))


class _NamingFormatter(logging.Formatter):
    def __init__(self, plain: Any) -> None:
        super().__init__(DEFAULT_PROCESS_LOG_FMT)
        self._plain = plain
        self._of_task = TaskFormatter(DEFAULT_TASK_LOG_FMT, use_color=plain.use_color)

    def format(self, record: logging.LogRecord) -> str:
        is_own = record.name == _PRINTED or not record.name.startswith("celery.")
        return str((self._of_task if is_own and current_task else self._plain).format(record))
