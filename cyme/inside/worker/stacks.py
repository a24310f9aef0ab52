"""Reports the stack of a running task, where no branch can read it from outside.

A tool outside the process sees only the running greenlet, and none of the waiting tasks. And no
branch runs on the machine of an attached worker.
"""

from __future__ import annotations

import faulthandler
import gc
import os
import re
import select
import signal
import sys
import time
from collections.abc import Iterator
from traceback import walk_stack
from types import FrameType
from typing import Any

from celery.worker.state import active_requests

from cyme.inside.other_user import has_branch
from cyme.inside.worker.hooks import Hooks
from cyme.inside.worker.life.lifecycle import LifecycleEvent
from cyme.worker_protocol.commands import STACK_COMMAND

#: A process has this long to begin its dump, which has ended after this pause, in seconds.
DUMP_TIMEOUT_S = 1.0
DUMP_PAUSE_S = 0.05

#: A process without the handler ignores this signal.
_DUMP_SIGNAL = signal.SIGWINCH
_PIPE_BYTES = 65536
_DUMPED_CALL = re.compile(r'^  File "(.*)", line (\d+) in (.*)$', re.MULTILINE)

#: Celery's own file in which it calls every task; the task's id is there.
_TRACER = os.path.join("celery", "app", "trace.py")  # noqa: PTH118 - the end of one


def install(hooks: Hooks) -> None:
    if hooks.do_tasks_share_process or has_branch():
        hooks.add_command(STACK_COMMAND, stack_of)
    else:
        dumps = _Dumps()
        hooks.on(LifecycleEvent.FORKED, dumps.prepare_process)
        hooks.add_command(STACK_COMMAND, dumps.stack_of)


def stack_of(_state: Any, task_id: str) -> list[tuple[str, str, int]]:
    """Return the calls of a task in this process, the innermost first: function, file and line."""
    for innermost in _innermost_frames():
        calls = list(walk_stack(innermost))
        tracers = (frame for frame, _ in calls if frame.f_code.co_filename.endswith(_TRACER))
        if any(frame.f_locals.get("uuid") == task_id for frame in tracers):
            return [(frame.f_code.co_name, frame.f_code.co_filename, line) for frame, line in calls]
    return []


def _innermost_frames() -> Iterator[FrameType]:
    yield from sys._current_frames().values()  # noqa: SLF001 - it is documented
    if module := sys.modules.get("greenlet"):
        greenlets = (each for each in gc.get_objects() if issubclass(type(each), module.greenlet))
        yield from filter(None, (each.gr_frame for each in greenlets))


class _Dumps:
    """Has a process of the pool write its stack into a pipe, even while it is inside C code."""

    def __init__(self) -> None:
        self._reader, self._writer = os.pipe()
        os.set_blocking(self._writer, False)  # a full pipe must not stop a task

    def prepare_process(self) -> None:
        faulthandler.register(_DUMP_SIGNAL, self._writer, all_threads=False, chain=True)

    def stack_of(self, _state: Any, task_id: str) -> list[tuple[str, str, int]]:
        pid = next((each.worker_pid for each in tuple(active_requests) if each.id == task_id), None)
        if not pid:
            return []
        self._read(0.0)  # a late dump, or one for a resized terminal
        os.kill(pid, _DUMP_SIGNAL)
        calls = _DUMPED_CALL.findall(self._read(DUMP_TIMEOUT_S))
        return [(function, file, int(line)) for file, line, function in calls]

    def _read(self, wait_s: float) -> str:
        dump = b""
        deadline = time.monotonic() + DUMP_TIMEOUT_S
        while time.monotonic() < deadline and select.select([self._reader], (), (), wait_s)[0]:
            dump += os.read(self._reader, _PIPE_BYTES)
            wait_s = DUMP_PAUSE_S
        return dump.decode("unicode_escape", "replace")
