"""Reports the states that tasks set with ``update_state``. Celery writes them only to the backend.

Only the main process has the outbox, so a state travels there through a pipe. The main process
sends the latest state of each task, so a task that reports in a tight loop causes no flood. Every
reader of the broker's events would get the ``meta``, so that follows the rule for deep arguments.
"""

from __future__ import annotations

import json
import time
from contextlib import suppress
from functools import partial
from typing import Any

from celery.app.task import Task
from celery.utils.saferepr import saferepr
from celery.worker.state import SOFTWARE_INFO

from cyme.inside.worker.hooks import Hooks
from cyme.inside.worker.life.lifecycle import LifecycleEvent
from cyme.inside.worker.life.pipe_reports import LinePipe, PipeReports
from cyme.worker_protocol.arguments import DEEP_UNTIL_FIELD
from cyme.worker_protocol.commands import OWN_STATE_EVENT

META_CHARS_MAX = 300


def install(hooks: Hooks) -> None:
    if not hooks.worker.task_events:
        return
    pipe = LinePipe()
    reports = PipeReports(pipe, _send)

    def start(consumer: Any) -> None:
        reports.start(consumer)  # an error belongs to the addition whose module is in its traceback

    hooks.on(LifecycleEvent.CONSUMING, start)
    hooks.on(LifecycleEvent.CONSUMER_STOPPED, reports.stop)
    hooks.wrap(Task, "update_state", partial(_update_state, pipe))


def _update_state(pipe: LinePipe, original: Any, task: Any, *args: Any, **kwargs: Any) -> Any:
    result = original(task, *args, **kwargs)
    given = {**dict(zip(("task_id", "state", "meta"), args)), **kwargs}  # noqa: B905 - Python 3.8
    uuid = task.request.id
    state = given.get("state")
    if uuid and isinstance(state, str) and given.get("task_id") in (None, uuid):
        with suppress(Exception):  # the application's ``repr`` must not fail its task
            meta = given.get("meta")
            text = "" if meta is None else saferepr(meta, META_CHARS_MAX)[: 2 * META_CHARS_MAX]
            pipe.write(json.dumps([uuid, time.time(), state[:META_CHARS_MAX], text]))
    return result


def _send(dispatcher: Any, lines: list[str]) -> None:
    latest = {}
    for line in lines:
        with suppress(ValueError, TypeError):  # a full pipe may have cut a long line
            uuid, at, state, meta = json.loads(line)
            latest[uuid] = at, state, meta
    is_asked = time.time() < SOFTWARE_INFO.get(DEEP_UNTIL_FIELD, 0.0)
    for uuid, (at, state, meta) in latest.items():
        shown = meta if is_asked else ""
        dispatcher.send(OWN_STATE_EVENT, uuid=uuid, timestamp=at, cyme_state=state, result=shown)
