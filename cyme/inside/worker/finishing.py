"""Reports on the last tasks of a worker that has stopped to consume.

Such a worker answers no remote control. It lists its tasks in ``finishing-<pid>.json`` in the
directory of its instance instead, where the branch reads them.

Its event loop has ended, too, so nothing keeps its connection to the broker alive or renews it.
The events of these tasks therefore go over connections of their own.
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
from cyme.inside.private_connections import new_connection

logger = logging.getLogger(__name__)

#: How often the list is compared with the tasks, in seconds.
TASK_LIST_PERIOD_S = 0.5
#: A connection that was idle for longer may have been closed by the broker, in seconds.
CONNECTION_IDLE_S_MAX = 5.0
CONNECT_TIMEOUT_S = 4.0


class FinishingReport:
    """Keeps the list of tasks current, and sends the events that had to wait for the broker."""

    def __init__(self, worker: Any) -> None:
        self._path = own_file(f"finishing-{os.getpid()}.json") if has_branch() else None
        self._app = worker.app
        self._dispatcher = getattr(worker.consumer, "event_dispatcher", None)
        self._since = time.time()
        self._listed: list[dict[str, Any]] | None = None

    def start(self) -> None:
        self._list_tasks()
        threading.Thread(target=self._run, name="cyme-finishing", daemon=True).start()

    def send_events_at_once(self) -> None:
        """Send the events that the event loop had gathered, and each later one by itself."""
        if self._dispatcher is not None and self._dispatcher.enabled:
            self._dispatcher.producer = _ReconnectingProducer(self._app)
            self._dispatcher.buffer_group = frozenset()
            self._dispatcher.flush()

    def _run(self) -> None:
        while True:
            time.sleep(TASK_LIST_PERIOD_S)
            try:
                if getattr(self._dispatcher, "_outbound_buffer", None):
                    self._dispatcher.flush(groups=False)  # type: ignore[union-attr]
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
            {"uuid": each.id, "name": each.name, "began_at": each.time_start} for each in requests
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


class _ReconnectingProducer:
    """Publishes as kombu's ``Producer`` does, over a connection that has worked a moment ago."""

    def __init__(self, app: Any) -> None:
        self._app = app
        self._producer: Any = None
        self._used_at = -CONNECTION_IDLE_S_MAX
        self._paused_until = 0.0

    def publish(self, body: Any, **options: Any) -> None:
        producer, self._producer = self._producer, None
        if producer is None or time.monotonic() - self._used_at > CONNECTION_IDLE_S_MAX:
            if producer is not None:
                producer.connection.collect()
            producer = self._connect().Producer(auto_declare=False)
        producer.publish(body, **options)
        self._producer, self._used_at = producer, time.monotonic()

    def _connect(self) -> Any:
        began_at = time.monotonic()
        if began_at < self._paused_until:
            raise ConnectionError("the broker did not answer a moment ago")
        connection = new_connection(self._app, timeout_s=CONNECT_TIMEOUT_S)
        try:
            connection.ensure_connection(max_retries=1, interval_start=0, interval_step=0)
        except Exception:
            # Each waiting event would take as long again, while the tasks' ends wait behind it.
            now = time.monotonic()
            self._paused_until = now + (now - began_at)
            raise
        return connection
