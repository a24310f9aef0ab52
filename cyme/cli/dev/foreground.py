"""The life of ``cyme dev`` in a terminal: its banner, its signals and its end."""

from __future__ import annotations

import os
import signal
import sys
import termios
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlsplit

from cyme.base.text.words import first_few, listed
from cyme.branch import registry
from cyme.cli import environment
from cyme.cli.dev.branch import STOP_TIMEOUT_S, DevBranch
from cyme.cli.dev.findings import Findings
from cyme.cli.dev.loop import DevLoop
from cyme.cli.dev.saves import Saves
from cyme.cli.dev.transcript import Transcript
from cyme.cli.exits import BadUsage
from cyme.cli.project.interpreters import Interpreter, as_stated, find_python
from cyme.cli.project.reading import Purpose, Reading, Request, read_project, source
from cyme.cli.project.table import FILE, read_for_dev
from cyme.cli.project.tree import search
from cyme.cli.project.variables import Variables, variables_in
from cyme.cli.project.workers import Workers
from cyme.cli.session import CommandSession
from cyme.client.client import Client
from cyme.values import replace

_ENDING: Final = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGQUIT)
_WITHOUT_ROOT_WARNING: Final = "ignore:You're running the worker with superuser privileges"
#: A stop that takes longer than this many seconds probably waits for a task.
_QUICK_STOP_S: Final = 3.0
_TABLE: Final = "[tool.cyme]"
_OF_APPLICATION: Final = frozenset({"celery_app", "worker_command"})


def run_dev(
    session: CommandSession,
    *,
    celery_app: str | None,
    python: str | None,
    port: int | None,
    queues: Sequence[str],
    debug: bool,
    worker_command: str | None = None,
    env_files: Sequence[str] = (),
    workers_from: str | None = None,
    sends_schedules: bool = True,
) -> None:
    """Run the project in the current directory until a signal ends the command."""
    environ = environment.whole()
    project = Path.cwd()
    terminal = _terminal() if debug else None
    files = [project / each for each in env_files or [".env"] if each]
    if missing := [each for each in env_files if each and not Path(each).is_file()]:
        raise BadUsage(f"--env-file: {missing[0]} is not a file.")
    saves = Saves(project, files)
    saves.look()
    while True:  # the worker inherits its variables, so new ones need a new branch
        request = Request(
            directory=project,
            environ={**environ, **variables_in(files, environ).values},
            purpose=Purpose.DEV,
            celery_app=celery_app,
            worker_command=worker_command,
            workers_from=workers_from,
        )
        table = read_for_dev(project / FILE)
        reading = read_project(search(project), _with_table(request, table))
        if not (celery_app or worker_command) and table.keys() & _OF_APPLICATION:
            reading = replace(reading, application=replace(reading.application, origin=_TABLE))
        inner = reading.application.workdir / ".env"
        if not env_files and inner not in files:
            files.append(inner)
            if inner.is_file():
                continue
        interpreter = find_python(reading.directories, python, environ)
        if python is None and "python" in table:
            interpreter = as_stated(interpreter, table["python"], project)
        port = _run_branch(
            session,
            reading,
            interpreter,
            files,
            saves,
            port,
            queues,
            terminal,
            sends_schedules=sends_schedules,
        )


def _with_table(request: Request, table: Mapping[str, Any]) -> Request:
    """Add the keys of ``[tool.cyme]`` that no option replaces."""
    if request.workers_from is None:
        request = replace(request, workers=table.get("workers"))
    if request.celery_app or request.worker_command:
        return request
    return replace(
        request,
        directory=request.directory / table.get("workdir", ""),
        **{name: table[name] for name in _OF_APPLICATION if name in table},
    )


def _run_branch(
    session: CommandSession,
    reading: Reading,
    interpreter: Interpreter,
    files: Sequence[Path],
    saves: Saves,
    port: int | None,
    queues: Sequence[str],
    terminal: str | None,
    *,
    sends_schedules: bool,
) -> int | None:
    """Run a branch until the variables in the files change, and return the port of its page."""
    environ = environment.whole()
    project = Path.cwd()
    application = reading.application
    read = variables_in(files, environ)
    variables = {**environ, **read.values, **application.env}
    is_root = os.geteuid() == 0
    signals: list[int] = []
    if is_root:  # the banner has this warning once, and Celery would repeat it at each save
        filters = (variables.get("PYTHONWARNINGS"), _WITHOUT_ROOT_WARNING)
        variables["PYTHONWARNINGS"] = ",".join(filter(None, filters))
    branch = DevBranch(project, _state_dir(session), variables)
    transcript = Transcript(session)
    with ExitStack() as stack:
        stack.enter_context(branch.reserved())
        stack.callback(transcript.close)
        stack.enter_context(_signals_interrupting())
        if terminal:
            stack.enter_context(_modes_restored())
        stack.callback(_stop, branch, transcript, signals, is_patient=not terminal)
        _show_sources(transcript, reading, interpreter, read)
        pool = {} if terminal else _pool(transcript, reading.workers, interpreter)
        other_env_files = [os.path.relpath(each) for each in reading.env_files if each not in files]
        for number, text in enumerate(_unused(reading, interpreter, other_env_files)):
            transcript.fact("" if number else "not used", text)
        if is_root:
            transcript.fact("mind", "tasks run as root, and every local user can send them")
        branch.renew_file(terminal)
        running = branch.start(port)
        transcript.fact("page", f"{running.url}/admin/")
        client = stack.enter_context(Client(str(running.url), token=running.token))
        DevLoop(
            client=client,
            branch=branch,
            transcript=transcript,
            findings=Findings(client, transcript, is_debugging=bool(terminal)),
            saves=saves,
            reading=reading,
            interpreter=interpreter,
            pool=pool,
            queues=[*reading.queues, *queues],
            other_env_files=other_env_files,
            terminal=terminal,
            sends_schedules=sends_schedules,
            shows_password=environment.is_terminal(sys.stdout),
            has_new_variables=lambda: variables_in(files, environ) != read,
        ).run()
    if signals:
        raise KeyboardInterrupt
    return urlsplit(str(running.url)).port


def _show_sources(
    transcript: Transcript, reading: Reading, interpreter: Interpreter, read: Variables
) -> None:
    for number, doubt in enumerate(reading.doubts_of_workers()):
        transcript.fact("" if number else "mind", doubt)
    transcript.fact("application", reading.described(reading.application.origin))
    transcript.fact("python", f"{interpreter.path} ({interpreter.origin})")
    if interpreter.doubt:
        transcript.fact("mind", interpreter.doubt)
    if read.summary:
        transcript.fact("variables", read.summary)
    for warning in read.warnings:
        transcript.fact("mind", warning)


def _pool(transcript: Transcript, workers: Workers, interpreter: Interpreter) -> dict[str, object]:
    """Return and show the options that the one worker takes from the project's workers."""
    pool = workers.pool
    differing = sorted({name for each in workers.each for name in each.pool} - pool.keys())
    name = str(pool.get("pool"))
    may_lack_it = name in {"gevent", "eventlet"} and not workers.is_procfile
    if may_lack_it and interpreter.fails_at(f"import {name}"):
        transcript.fact("mind", f"{workers.origin} has the pool {name}, which is not installed")
        return {}
    if pool:
        options = " ".join(f"{name}={each}" for name, each in pool.items())
        transcript.fact(
            "worker", f"{options} ({source(workers.origin, is_guess=workers.is_guess)})"
        )
    if differing:
        text = f"one worker serves all of {workers.origin}, without their {listed(differing)}"
        option = "" if workers.is_stated else f"; --workers-from {workers.each[0].place} takes one"
        transcript.fact("mind", text + option)
    return pool


def _unused(reading: Reading, interpreter: Interpreter, env_files: Sequence[str]) -> Iterator[str]:
    for path in interpreter.others:
        yield f"the project's environment; --python {os.path.relpath(path)} takes it"
    if env_files:
        yield f"the variables of {first_few(env_files, 4)}; --env-file takes a file"
    yield from reading.candidates
    yield from reading.workers.notes
    if "broker" in reading.workers.app_parameters:  # it may be that of production
        yield f"the broker of {reading.workers.origin}; CELERY_BROKER_URL chooses one"


def _terminal() -> str:
    if not environment.is_terminal(sys.stdin):
        raise BadUsage("--debug needs a terminal as standard input.")
    return os.ttyname(sys.stdin.fileno())


def _state_dir(session: CommandSession) -> Path:
    given = session.given.state_dir
    session.given.warn_of_unread()  # the command runs until Ctrl-C
    state = Path(given).absolute() if given else registry.state_dir(environment.whole())
    if state is None:
        raise BadUsage("This user has no home directory. Name a directory with --state-dir.")
    return state


def _stop(
    branch: DevBranch, transcript: Transcript, signals: list[int], *, is_patient: bool
) -> None:
    """Stop everything. Another signal ends the wait for tasks, and not the clearing up."""
    for number in _ENDING:
        signal.signal(number, lambda received, _frame: signals.append(received))
    explain_at = [time.monotonic() + _QUICK_STOP_S]

    def may_wait() -> bool:
        with suppress(OSError):  # the terminal may be closed
            transcript.follow()
            if explain_at and time.monotonic() > explain_at[0]:
                explain_at.clear()
                transcript.note(
                    f"The worker has {STOP_TIMEOUT_S:g} s to finish. Ctrl-C ends it now."
                )
        return is_patient and not signals

    branch.stop(may_wait)


@contextmanager
def _signals_interrupting() -> Iterator[None]:
    before = {number: signal.getsignal(number) for number in _ENDING}
    for number, handler in before.items():
        if number != signal.SIGHUP or handler is not signal.SIG_IGN:  # nohup ignores it
            signal.signal(number, signal.default_int_handler)
    try:
        yield
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)


@contextmanager
def _modes_restored() -> Iterator[None]:
    """Restore the terminal, whose echo a killed debugger leaves off."""
    modes = termios.tcgetattr(sys.stdin)
    try:
        yield
    finally:
        with suppress(termios.error, OSError):
            termios.tcsetattr(sys.stdin, termios.TCSANOW, modes)
            sys.stdout.write("\n")  # after the debugger's prompt
