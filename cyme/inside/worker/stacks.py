"""Reports the stack of a task that runs in a greenlet.

A tool that reads the process from outside sees only the running greenlet, and none of the waiting
tasks.
"""

from __future__ import annotations

import gc
import os
from typing import Any

from cyme.inside.worker.hooks import Hooks
from cyme.worker_protocol.commands import STACK_COMMAND

#: Celery's own file in which it calls every task; the task's id is there.
_TRACER = os.path.join("celery", "app", "trace.py")  # noqa: PTH118 - the end of one


def install(hooks: Hooks) -> None:
    hooks.add_command(STACK_COMMAND, stack_of)


def stack_of(state: Any, task_id: str) -> list[tuple[str, str, int]]:  # noqa: ARG001 - as Celery calls it
    """Return the calls of a task, the innermost first: function, file and line."""
    from greenlet import greenlet  # noqa: PLC0415 - workers without greenlets may lack it

    for each in gc.get_objects():
        if issubclass(type(each), greenlet) and each.gr_frame is not None:
            frames = []
            frame = each.gr_frame
            while frame is not None:
                frames.append(frame)
                frame = frame.f_back
            if any(
                frame.f_code.co_filename.endswith(_TRACER) and frame.f_locals.get("uuid") == task_id
                for frame in frames
            ):
                return [
                    (frame.f_code.co_name, frame.f_code.co_filename, frame.f_lineno)
                    for frame in frames
                ]
    return []
