"""Runs an application's own worker command, such as ``airflow celery worker``, in this process.

The command prepares whatever it needs, and then asks Celery for a worker. At that moment Cyme's own
``celery worker`` runs in its place, with the application that the command has chosen. The command's
options become Celery's ``CELERY_WORKER_*`` variables. So they count as settings of the application:
parameters take precedence over them, and they over Cyme's defaults.

This module imports the standard library, Celery and ``worker_protocol``, and runs on Python 3.8.
"""

# ruff: noqa: PLC0415 - little may be imported before a pool has patched the standard library

from __future__ import annotations

import os
import re
import runpy
import shlex
import shutil
import signal
import sys
import threading
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any, NoReturn

from cyme.worker_protocol.worker_command import COMMAND_VARIABLE

_PYTHON = re.compile(r"(python|pypy)[0-9.]*t?")
#: The first lines of a Python program. pip writes the second form where the path is long.
_OF_PYTHON = re.compile(rb"#![^\n]*(python|pypy)|#!/bin/sh\n'''exec'")

#: The branch decides which worker runs beat, or each instance would send every periodic task.
_IGNORED = frozenset({"beat", "detach"})


class UnusableCommand(Exception):
    """Cyme cannot supervise the worker of a command; the message explains why."""


def is_given() -> bool:
    return COMMAND_VARIABLE in os.environ


def run(start: Callable[[], Any]) -> NoReturn:
    """Run ``start`` inside the worker command, if there is one, and exit with the worker's status.

    Args:
        start: Runs Celery's command with ``sys.argv``.
    """
    if not is_given():
        sys.exit(start())
    statuses = []

    def start_inside() -> None:
        try:
            statuses.append(start())
        except SystemExit as exc:
            statuses.append(exc.code)

    try:
        call_as_worker(start_inside)
    except UnusableCommand as exc:
        sys.exit(str(exc))
    sys.exit(statuses[0])  # many commands would report success after any end of their worker


def call_as_worker(function: Callable[[], object]) -> None:
    """Run the worker command, and call a function where it would start its worker.

    The command then continues as after the end of that worker.

    Raises:
        UnusableCommand: It is no Python program, or it starts no worker.
    """
    words = shlex.split(os.environ[COMMAND_VARIABLE])
    program = _program(words)
    arrival = _Arrival(function)
    try:
        with arrival.awaited():
            program()
    except SystemExit as exc:
        if not arrival.has_happened:
            why = f": {exc.code}" if isinstance(exc.code, str) else f" (status {exc.code or 0})"
            raise UnusableCommand(f"The worker command ended before it started a worker{why}")  # noqa: B904 - the status is all
    if not arrival.has_happened:
        raise UnusableCommand("The worker command ended before it started a worker")


def refuse(pid: int, why: str) -> NoReturn:
    """End the process that runs the command, from any of its threads or children."""
    os.write(2, f"\nThe worker command {why}\n".encode())
    if os.getpid() != pid:
        os.kill(pid, signal.SIGKILL)
    os._exit(1)


def _program(words: Sequence[str]) -> Callable[[], object]:
    """Return a function that runs a command as its interpreter would."""
    name, *arguments = words
    has_interpreter = _PYTHON.fullmatch(Path(name).name)
    if has_interpreter:
        if "/" in name and Path(name).parent.resolve() != Path(sys.executable).parent.resolve():
            raise UnusableCommand(f"{name} is not the interpreter of the parameter python")
        while arguments[:1] == ["-u"]:  # the log of a worker has its own buffering
            del arguments[0]
        if len(arguments) > 1 and arguments[0] == "-m":
            return lambda: _run_module(arguments[1], arguments[2:])
        if not arguments or arguments[0].startswith("-"):
            raise UnusableCommand(
                "After python, the worker command needs a file, or -m and a module. Set the "
                "interpreter's options as variables in env"
            )
        name, *arguments = arguments
    path = name if has_interpreter or "/" in name else shutil.which(name) or name
    if not Path(path).is_file():
        raise UnusableCommand(
            f"The worker command {name} is neither beside {sys.executable}, nor on PATH, nor in "
            "the working directory"
        )
    with Path(path).open("rb") as file:
        if not (has_interpreter or path.endswith(".py") or _OF_PYTHON.match(file.read(512))):
            raise UnusableCommand(
                f"The worker command {path} is not a Python program, so Cyme cannot reach its "
                "worker. Name the Python program that it runs, and set its variables in env"
            )
    return lambda: _run_file(os.path.abspath(path), arguments)  # noqa: PTH100 - links must stay


def _run_module(name: str, arguments: Sequence[str]) -> None:
    sys.argv[1:] = arguments
    sys.path[0] = str(Path.cwd())
    runpy.run_module(name, run_name="__main__", alter_sys=True)


def _run_file(path: str, arguments: Sequence[str]) -> None:
    sys.argv[1:] = arguments
    sys.path[0] = str(Path(path).resolve().parent)
    runpy.run_path(path, run_name="__main__")


class _Arrival:
    """The moment at which the command asks Celery for a worker."""

    def __init__(self, function: Callable[[], object]) -> None:
        self.has_happened = False
        self._function = function
        self._pid = os.getpid()
        self._argv = sys.argv[1:]
        self._restore: Callable[[], None] = lambda: None

    @contextmanager
    def awaited(self) -> Iterator[None]:
        """Intercept Celery's commands, and the workers that are made without them."""
        from celery.bin.celery import celery
        from celery.worker import WorkController

        commands = dict(celery.commands)
        make_worker = WorkController.__init__
        parameters = {name: list(each.params) for name, each in commands.items()}

        def restore() -> None:
            WorkController.__init__ = make_worker
            for name, command in commands.items():
                vars(command).pop("parse_args", None)
                command.params[:] = parameters[name]  # each run adds the application's options

        def make(worker: Any, *arguments: Any, **options: Any) -> None:
            self._with_worker(worker, *arguments, **options)

        self._restore = restore
        commands["worker"].parse_args = self._with_command_line
        for name in ("beat", "events", "multi"):
            commands[name].parse_args = self._with_other_command
        WorkController.__init__ = make
        try:
            yield
        finally:
            if not self.has_happened:
                restore()

    def _with_command_line(self, context: Any, words: Sequence[Any]) -> NoReturn:
        options, settings, _ = context.command.make_parser(context).parse_args(list(words))
        self._arrive(context.obj.app, options, settings)
        context.exit()
        raise AssertionError

    def _with_other_command(self, context: Any, words: Sequence[Any]) -> Any:
        is_beside = os.getpid() != self._pid or not _is_main_thread()
        if is_beside:
            return type(context.command).parse_args(context.command, context, words)
        raise UnusableCommand(
            f"The worker command runs 'celery {context.info_name}', and not one worker"
        )

    def _with_worker(
        self, worker: Any, app: Any = None, hostname: Any = None, **given: Any
    ) -> None:
        import logging

        from celery.apps.worker import Worker

        app = app or worker.app
        if not {*type(worker).__mro__} <= {app.Worker, *Worker.__mro__}:
            app.Worker = app.subclass_with_self(type(worker), reverse="Worker")
        if isinstance(given.get("loglevel"), int):
            given["loglevel"] = logging.getLevelName(given["loglevel"])
        given.setdefault("pool", given.pop("pool_cls", None))
        self._arrive(app, {**given, "hostname": hostname}, ())
        raise SystemExit

    def _arrive(self, app: Any, options: Mapping[str, Any], settings: Sequence[str]) -> None:
        from celery.bin.celery import celery

        if os.getpid() != self._pid or not _is_main_thread():
            refuse(
                self._pid,
                "starts its worker in another process or thread, where Cyme cannot supervise it. "
                "Leave out its option for a daemon or for reloading, or set celery_app instead.",
            )
        self.has_happened = True
        _fork_pool_processes()
        self._restore()
        del os.environ[COMMAND_VARIABLE]  # a later load in this process finds all prepared
        for name, value in options.items():
            if name not in _IGNORED and (text := _as_variable(value)):
                os.environ[f"CELERY_WORKER_{name.upper()}"] = text
        if settings:
            app.config_from_cmdline([*map(str, settings)], namespace="worker")
        next(each for each in celery.params if each.name == "app").default = app
        sys.argv[1:] = self._argv
        self._function()


def _fork_pool_processes() -> None:
    """On macOS a pool spawns its processes, which would lack what the command has prepared."""
    import billiard

    from cyme.worker_protocol import linux

    if not linux.HAS_PROC:
        billiard.set_start_method("fork", force=True)


def _is_main_thread() -> bool:
    return threading.current_thread() is threading.main_thread()


def _as_variable(value: object) -> str:
    """Return an option as Celery reads it from a variable; empty if it is not set."""
    if isinstance(value, (list, tuple, set)):
        return ",".join(map(str, value))
    return str(value) if isinstance(value, (str, int, float)) else ""
