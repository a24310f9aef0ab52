"""Reports on the last tasks of a worker that has stopped to consume.

Such a worker answers no remote control. It lists its tasks in ``finishing-<pid>.json`` in the
directory of its instance instead, where the branch reads them.
"""

from __future__ import annotations

import json
import logging
import os
import threading
import time
from contextlib import suppress
from typing import Any

from celery.worker import state

from cyme.inside.other_user import has_branch, own_file
from cyme.inside.worker.life.sleeping import sleep

logger = logging.getLogger(__name__)

#: How often the list is compared with the tasks, in seconds.
TASK_LIST_PERIOD_S = 0.5


class FinishingReport:
    """Keeps the list of tasks current."""

    def __init__(self) -> None:
        self._path = own_file(f"finishing-{os.getpid()}.json") if has_branch() else None
        self._since = time.time()
        self._listed: list[dict[str, Any]] | None = None

    def start(self) -> None:
        if self._path is None:
            return
        self._list_tasks()
        threading.Thread(target=self._run, name="cyme-finishing", daemon=True).start()

    def _run(self) -> None:
        while True:
            sleep(TASK_LIST_PERIOD_S)
            try:
                self._list_tasks()
            except RuntimeError:  # a task ended while the tasks were listed
                continue
            except Exception:  # the top of a thread; the tasks go on
                logger.exception("This worker cannot report on its last tasks")
                return

    def _list_tasks(self) -> None:
        # The pool also runs the tasks that it has received and not begun.
        handed = {each for each in state.reserved_requests if each._apply_result is not None}  # noqa: SLF001 - set by the pool
        requests = sorted({*state.active_requests, *handed}, key=lambda each: str(each.id))
        tasks = [
            {"uuid": each.id, "name": each.type, "began_at": each.time_start} for each in requests
        ]
        if self._path is None or tasks == self._listed:
            return
        new = self._path.with_suffix(".new")
        try:
            new.write_text(json.dumps({"since": self._since, "tasks": tasks}), encoding="utf-8")
            new.replace(self._path)
            self._listed = tasks
        except OSError:  # the disk is full; no list is better than an outdated one
            for path in (new, self._path):
                with suppress(OSError):
                    path.unlink()
