"""Names the task in the lines that it logs or prints, so that its screen can show them.

Celery does that only for ``get_task_logger``. Here the lines of other loggers get the same format
while a task runs. An application that has chosen a format or a formatter keeps it.
"""

from __future__ import annotations

import logging
from typing import Any

from celery import current_task, signals
from celery.app.defaults import DEFAULT_PROCESS_LOG_FMT, DEFAULT_TASK_LOG_FMT
from celery.app.log import TaskFormatter
from celery.utils.log import ColorFormatter

from cyme.inside.worker.hooks import Hooks

#: Celery's logger for what a task prints. Its other lines name the task already.
_PRINTED = "celery.redirected"


def install(hooks: Hooks) -> None:
    hooks.connect(signals.after_setup_logger, _on_setup)


def _on_setup(logger: logging.Logger, format: str, **_: object) -> None:  # noqa: A002 - Celery's name
    for handler in logger.handlers if format == DEFAULT_PROCESS_LOG_FMT else ():
        if type(handler.formatter) is ColorFormatter:
            handler.setFormatter(_Naming(handler.formatter))


class _Naming(logging.Formatter):
    def __init__(self, plain: Any) -> None:
        super().__init__(DEFAULT_PROCESS_LOG_FMT)
        self._plain = plain
        self._of_task = TaskFormatter(DEFAULT_TASK_LOG_FMT, use_color=plain.use_color)

    def format(self, record: logging.LogRecord) -> str:
        is_own = record.name == _PRINTED or not record.name.startswith("celery.")
        return str((self._of_task if is_own and current_task else self._plain).format(record))
