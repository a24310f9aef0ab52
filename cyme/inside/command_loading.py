"""Loads an application through its worker command, in a program that must start no worker.

A real worker of the same command may be running. So the command gets none of its locks, and the
processes that it has started for its worker are ended.

This module imports the standard library, Celery and ``worker_command``, and runs on Python 3.8.
"""

from __future__ import annotations

import contextvars
import fcntl
import os
import re
import signal
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, TypeVar

from cyme.inside.worker_command import call_as_worker, refuse
from cyme.worker_protocol import system

T = TypeVar("T")

#: The audit events that start a program, each with the position of its command line.
_STARTS = {"subprocess.Popen": 1, "os.posix_spawn": 1, "os.exec": 1, "os.system": 0}
_OTHER_WORKERS = re.compile(
    r"(^|[\s/])celery\s(.*\s)?(worker|multi)(\s|$)|\b(pkill|killall)\s.*\bcelery"
)


def load_by_command(load: Callable[[], T]) -> tuple[T, list[str]]:
    """Return the result of ``load`` where the command asks for a worker, and what the command owns.

    Raises:
        UnusableCommand: It is no Python program, or it starts no worker.
    """
    owned: list[str] = []
    results: list[tuple[T, contextvars.Context]] = []
    failures: list[BaseException] = []
    watch = _Watch(owned)

    def load_inside() -> None:
        watch.is_on = False
        if _kill_descendants(os.getpid()):
            owned.append("a process that its command starts")
        try:
            results.append((load(), contextvars.copy_context()))
        except (Exception, SystemExit) as exc:  # noqa: BLE001 - the command might hide it
            failures.append(exc)

    sys.addaudithook(watch.note)
    try:
        with _locks_spared(owned, watch):
            call_as_worker(load_inside)
    except Exception:
        if not (results or failures):  # its cleanup may miss the processes
            raise
    finally:
        watch.is_on = False
    if failures:
        raise failures[0]
    loaded, context = results[0]
    for variable, value in context.items():  # such as Flask's application, which its tasks need
        variable.set(value)
    return loaded, owned


class _Watch:
    """Notes the pid files of a command, and refuses one that runs its worker as another program."""

    def __init__(self, owned: list[str]) -> None:
        self.is_on = True
        self._owned = owned
        self._pid = os.getpid()

    def note(self, event: str, arguments: tuple[Any, ...]) -> None:
        if self.is_on and event in _STARTS:
            self._check_start(event, arguments[_STARTS[event]])
        elif self.is_on and event == "open" and str(arguments[0]).endswith((".pid", ".lock")):  # noqa: SIM102 - one step a line
            if arguments[2] & os.O_ACCMODE != os.O_RDONLY:
                self._owned.append(f"the file {arguments[0]} of its command")

    def _check_start(self, event: str, command: Any) -> None:
        words = [command] if isinstance(command, (str, bytes, os.PathLike)) else command
        text = " ".join(map(os.fsdecode, words))
        is_replaced = event == "os.exec" and os.getpid() == self._pid
        if _is_itself(text) or is_replaced or _OTHER_WORKERS.search(text):
            refuse(
                self._pid,
                "runs or ends its worker with another program, which Cyme cannot supervise. "
                "Set celery_app instead, or leave out the command's option for reloading.",
            )


def _is_itself(line: str) -> bool:
    """Return whether a command line starts the running command again, as a reloader does."""
    program = Path(sys.argv[0])
    name = program.parent.name if program.stem == "__main__" else program.stem
    arguments = re.escape("".join(f" {each}" for each in sys.argv[1:]))
    pattern = rf"(^|[ /.]){re.escape(name)}(\.py|/__main__\.py)?{arguments}$"
    return re.search(pattern, line) is not None


@contextmanager
def _locks_spared(owned: list[str], watch: _Watch) -> Iterator[None]:
    """Grant the command each lock that it asks for without waiting, and take none of them.

    Such a lock keeps a second worker from starting. A lock that it waits for guards shared data.
    """
    originals = {name: getattr(fcntl, name) for name in ("flock", "lockf")}

    def spared(original: Callable[..., Any]) -> Callable[..., Any]:
        def lock(file: Any, operation: int, *more: Any) -> Any:
            if not (watch.is_on and operation & fcntl.LOCK_NB):
                return original(file, operation, *more)
            owned.append("a lock of its command")
            return None

        return lock

    vars(fcntl).update({name: spared(each) for name, each in originals.items()})
    try:
        yield
    finally:
        vars(fcntl).update(originals)


def _kill_descendants(pid: int) -> bool:
    """Kill the processes below one, and return whether there were any."""
    children = system.descendants([pid])
    for child in reversed(children):
        with suppress(OSError):
            os.kill(child.pid, signal.SIGKILL)
    return bool(children)
