"""The module that ``cyme dev`` includes in its worker.

It writes one line for each task into the worker's log. Celery's own lines would not do, because an
application may format them in any way or send them elsewhere.
"""

from __future__ import annotations

import json
import logging
import os
import sys
import time
from functools import lru_cache
from pathlib import Path
from typing import Any

from celery import signals
from celery.utils.saferepr import saferepr

from cyme.worker_protocol.dev import FILE_VARIABLE, WRITER

ARGUMENTS_CHARS_MAX = 120
RESULT_CHARS_MAX = 120
LOG_DELAY_S = 0.2

#: The task's line replaces what these loggers report at the level INFO.
_CHATTY = ("celery.app.trace", "celery.worker", "celery.pool")

_NEEDS_DEBUG = "The debugger needs the terminal: start 'cyme dev --debug'."

_began: dict[str, float] = {}


def read_file() -> dict[str, Any]:
    """Return the content of the command's file; nothing outside of ``cyme dev``."""
    path = os.environ.get(FILE_VARIABLE)
    return dict(json.loads(Path(path).read_bytes())) if path else {}


def on_worker_init(sender: Any, **_: object) -> None:
    sender.quiet = True  # the command prints its own banner
    if terminal := read_file().get("terminal"):
        sender.redirect_stdouts = False  # a debugger's prompt must not go to the log
        descriptor = os.open(terminal, os.O_RDWR | os.O_NOCTTY)
        targets = [0, 1, 2]
    else:
        # The branch copies direct output to the log only every few seconds.
        descriptor = _open_log()
        targets = [1, 2]
    for target in targets:
        os.dup2(descriptor, target)
    os.close(descriptor)
    _prepare_process()
    if sender.app.conf.task_always_eager:  # settings for development often have it
        _log("WARNING", "cyme", "task_always_eager is set, so your program sends no task here.")


def on_process_init(**_: object) -> None:
    """Prepare a pool process that was spawned, as on macOS. A forked one is prepared already."""
    _prepare_process()


@lru_cache(maxsize=1)
def _prepare_process() -> None:
    # Not on import: the sender imports this module too, and may run tasks eagerly.
    signals.task_prerun.connect(on_prerun)
    signals.task_postrun.connect(on_postrun)
    for name in _CHATTY:
        logging.getLogger(name).setLevel(logging.WARNING)
    if read_file().get("terminal"):
        sys.addaudithook(_await_log)
    else:
        sys.addaudithook(_explain_debugger)
        if "PYTHONBREAKPOINT" not in os.environ and sys.breakpointhook is sys.__breakpointhook__:
            sys.breakpointhook = _skip_breakpoint
    sys.__stdout__.reconfigure(line_buffering=True)  # type: ignore[union-attr]


def _await_log(event: str, _arguments: object) -> None:
    """Let the command print the task's earlier lines before the debugger prints its prompt."""
    if event == "pdb.Pdb":
        time.sleep(LOG_DELAY_S)


def _skip_breakpoint(*_args: object, **_kwargs: object) -> None:
    """Let the task go on. Without a terminal, the debugger would fail it with ``BdbQuit``."""
    caller = sys._getframe(1)  # noqa: SLF001 - it is documented
    where = f"{os.path.relpath(caller.f_code.co_filename)}, line {caller.f_lineno}"
    _log("WARNING", "cyme", f"breakpoint() in {where} is skipped. {_NEEDS_DEBUG}")


def _explain_debugger(event: str, _arguments: object) -> None:
    if event == "pdb.Pdb" and "celery.contrib.rdb" not in sys.modules:  # that one uses a socket
        _log("WARNING", "cyme", _NEEDS_DEBUG)


def on_prerun(task_id: str, **_: object) -> None:
    _began[task_id] = time.monotonic()


def on_postrun(task_id: str, task: Any, retval: object, state: str | None, **_: object) -> None:
    now = time.monotonic()
    took_s = now - _began.pop(task_id, now)
    shown = str(retval) if state == "RETRY" else saferepr(retval, RESULT_CHARS_MAX)
    result = "" if retval is None else f": {shown}"
    call = f"{task.name}({_arguments(task.request)})"
    _log("INFO", WRITER, f"{state or 'ENDED'} {call} in {took_s:.3f} s{result}")


def _log(level: str, writer: str, text: str) -> None:
    """Append a line in Celery's usual format, whatever the application does with its loggers."""
    moment = time.strftime("%Y-%m-%d %H:%M:%S,000")
    line = f"[{moment}: {level}/{writer}] {' '.join(text.splitlines())}\n"
    with os.fdopen(_open_log(), "wb") as log:
        log.write(line.encode(errors="replace"))


def _arguments(request: Any) -> str:
    """Return the arguments as the sender describes them, because it may hide secrets there."""
    args = str(request.get("argsrepr") or saferepr(request.args or ()))
    kwargs = str(request.get("kwargsrepr") or saferepr(request.kwargs or {}))
    if args[:1] + args[-1:] in ("()", "[]"):
        args = args[1:-1].rstrip(",")
    text = ", ".join(each for each in (args, "" if kwargs == "{}" else f"**{kwargs}") if each)
    return text if len(text) <= ARGUMENTS_CHARS_MAX else f"{text[:ARGUMENTS_CHARS_MAX]}..."


def _open_log() -> int:
    path = Path(os.environ["CYME_WORKER"], "worker.log")
    return os.open(path, os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o600)


# The branch loads an application again only after a change of a file that the load has read. The
# command changes this file at each save, so that new modules count too.
read_file()

signals.worker_init.connect(on_worker_init)
signals.worker_process_init.connect(on_process_init)
