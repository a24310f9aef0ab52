"""Keeps one worker running on the saved code of a project.

Laws:

* A save stops the worker before the new code is loaded, so old code does not run on unnoticed.
  Tasks wait in their queues while the code does not load.
* A start or a reload waits for one load: the worker's fork server loads beside the settings reader.
* Celery needs over two seconds to end even an idle worker. So the next worker is a new instance and
  does not wait for that, unless the app's restart order is ``stop-first``.
* A save interrupts every wait, and the worker's lines appear during every wait.
"""

from __future__ import annotations

import re
import shlex
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from concurrent import futures
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final, TypeVar
from urllib.parse import quote

from cyme.base.text.urls import with_password
from cyme.base.text.words import does, first_few
from cyme.cli.dev.branch import DevBranch
from cyme.cli.dev.findings import Findings
from cyme.cli.dev.saves import Saves
from cyme.cli.dev.transcript import Transcript
from cyme.cli.exits import CommandFailed, error_text
from cyme.cli.project.interpreters import Interpreter, installer
from cyme.cli.project.reading import Reading, described_calls, doubt_of_tasks
from cyme.cli.rows import infos
from cyme.cli.text.paint import Paint
from cyme.client import App, Client
from cyme.client.errors import ClientError, ConnectionFailed
from cyme.client.replies.releases import ApplicationInfo, SettingInfo
from cyme.models.command_lines import free_name
from cyme.models.names import RESERVED_APP_NAMES
from cyme.store.files import replace_file
from cyme.worker_protocol.dev import MODULE

TICK_S: Final = 0.05
#: The command asks for the worker's state this often while it starts, and afterwards, in seconds.
STARTING_POLL_S: Final = 0.1
RUNNING_POLL_S: Final = 1.0
#: The command explains a wait for the worker that takes longer than this, in seconds.
EXPLAIN_AFTER_S: Final = 3.0
#: It says this often that a worker is still starting, in seconds.
REMINDER_S: Final = 15.0
#: The time for an interrupted request to end, in seconds.
INTERRUPTED_S: Final = 20.0

#: The pool grows to this size unless the application sets one. A task may wait for another.
PROCESSES_MAX: Final = 4

#: Celery adds this periodic task by itself.
_CLEANUP: Final = "celery.backend_cleanup"
_EMBEDDED: Final = "embedded. Set it in the terminal of your web process:"
_MOVED_BROKER: Final = (
    "Remove that variable from your shell. If the application reads it from .env itself, "
    "add --env-file ''."
)
_GROWING: Final = f"up to {PROCESSES_MAX}, where 'celery worker' has one for each core"
_ADVICE_FOR_A_BRANCH: Final = ", and --start-timeout raises the limit"
_FULL_OUTPUT: Final = re.compile(r" Cyme loaded .* The full output is in (.*)", re.DOTALL)
_OUTPUT_LINES_MAX: Final = 100
_MISSING: Final = re.compile(r"No module named '(\w+)|has no (celery)\b")
_MISSING_PROGRAM: Final = re.compile(r"The worker command ([\w-]+) is neither beside")

T = TypeVar("T")


class _Saved(Exception):
    """A file was saved; the message names it."""


@dataclass(eq=False, repr=False, kw_only=True)
class DevLoop:
    """Runs the worker of an application.

    Attributes:
        pool: The parameters and the options of the worker's pool.
        queues: Queues to consume from besides those of the application.
        other_env_files: The project's files of variables that the command does not read.
        terminal: The path of the terminal in which tasks run; None without ``--debug``.
        shows_password: Whether the output goes to a person, and not into a log.
    """

    client: Client
    branch: DevBranch
    transcript: Transcript
    findings: Findings
    saves: Saves
    reading: Reading
    interpreter: Interpreter
    pool: Mapping[str, object]
    queues: Sequence[str]
    other_env_files: Sequence[str]
    terminal: str | None
    sends_schedules: bool
    shows_password: bool
    has_new_variables: Callable[[], bool]

    _facts: dict[str, str] = field(default_factory=dict)
    _request: futures.Future[Any] | None = None
    _count: int = 0  # of instances so far
    _needs_instance: bool = True  # whether the next worker is that of a new instance
    _is_expected: bool = False  # whether a worker should run
    _has_process: bool = False
    _is_running: bool = False
    _pid: int | None = None  # of the latest worker that ran
    _reason: str = ""
    _began: float = 0.0
    _poll_at: float = 0.0
    _explain_at: float = 0.0
    _remind_at: float = 0.0

    @property
    def app(self) -> str:
        return free_name(self.reading.application.name, [*RESERVED_APP_NAMES])

    @property
    def _model(self) -> App:
        return self.client.apps.of(self.app)

    @property
    def _instance(self) -> str:
        return f"dev-{self._count}"

    def run(self) -> None:
        """Run until a save changes the variables, or until an exception such as Ctrl-C."""
        self._began = time.monotonic()
        self.client.apps.write(self.app, self._parameters())
        while True:
            try:
                self._start()
                self._wait_until(lambda: False)
            except _Saved as saved:
                self.transcript.note(f"{saved} changed; reloading")
                if self.has_new_variables():
                    return
                self._stop()

    def _parameters(self) -> Mapping[str, object]:
        application = self.reading.application
        limits = [f"{name}={each}" for name, each in self.pool.items() if name.startswith("-")]
        pool = {name: each for name, each in self.pool.items() if not name.startswith("-")}
        if "max_concurrency" not in pool:
            pool.pop("min_concurrency", None)
        return {
            "worker_command" if application.is_command else "celery_app": application.celery_app,
            "workdir": str(application.workdir),
            "python": self.interpreter.path,
            "show_arguments": True,
            "preload": True,
            "arguments": " ".join([f"--include={MODULE} --without-mingle -E", *limits]),
            # A debugger needs the terminal for itself, and the main thread.
            **({"pool": "solo", "max_concurrency": 1} if self.terminal else pool),
        }

    def _stop(self) -> None:
        self._began = time.monotonic()
        self._is_expected = False
        self._is_running = False
        self._disable()
        # The next request would share the load that this one waits for.
        while self._request and not self._request.done():
            self.branch.end_loads()
            futures.wait([self._request], STARTING_POLL_S)
            if time.monotonic() > self._began + INTERRUPTED_S:
                break
        self.branch.renew_file(self.terminal)

    def _disable(self) -> None:
        # The next code may lack the instance's queues, and the branch would refuse them.
        self._put_instance({"is_enabled": False, "queues": []})

    def _start(self) -> None:
        if self._needs_instance:
            self._next_instance()
        self._put_instance({"is_enabled": True})  # its worker loads while the settings are read
        application = self._load()
        if application.error:  # the two loads may have been in each other's way
            self._disable()
            application = self._load()
        if application.error:
            self._show_failure(application.error)
            return
        self._needs_instance = application.restart_order == "start-first"
        settings = {each.name: each for each in application.settings}
        self._show_broker(settings["broker_url"])
        if doubt := doubt_of_tasks(application.tasks):
            self.transcript.note(doubt, Paint.BAD)
        own = [each.name for each in application.queues]
        if (limits := _limits(settings))["max_concurrency"]:
            self._show("concurrency", _GROWING)
        try:
            self._consume(own, self.queues, limits)
        except ConnectionFailed:
            raise
        except ClientError as exc:
            self._disable()
            self.transcript.note(f"The worker cannot start: {error_text(exc)}", Paint.BAD)
            return
        self._has_process = False
        self._poll_at = 0.0
        self._is_expected = True
        self._explain_at = time.monotonic() + EXPLAIN_AFTER_S
        self._remind_at = time.monotonic() + REMINDER_S
        self._wait_until(lambda: self._has_process)  # its fork server has the sender loaded too
        if not self.sends_schedules:
            self._show("schedules", "not sent (from --no-schedules)")
        elif error := self._send_schedules(own):
            reason = " ".join(error.split())  # a database's error may have several lines
            self.transcript.note(f"Periodic tasks are not sent: {reason}", Paint.BUSY)
        self._show_other_queues([*own, *self.queues])

    def _next_instance(self) -> None:
        if self._count:  # its worker still finishes its tasks
            self._model.instances.delete(self._instance, nowait=True)
        self._count = self._count + 1
        self._needs_instance = False
        self.transcript.add(self.branch.log_of(self._instance))

    def _load(self) -> ApplicationInfo:
        """Return the application's settings. The branch ends a load that takes too long."""
        while True:
            application = self._awaited(self._model.application)
            if not application.is_loading:
                return application
            self.transcript.note("The application is still loading.", Paint.BUSY)

    def _consume(
        self, own: Sequence[str], others: Sequence[str], limits: Mapping[str, int | None]
    ) -> None:
        """Run the worker on the application's own queues and on others."""
        queues = list(dict.fromkeys([*own, *others]))
        for name in queues[len(own) :]:
            self._model.queues.add(name)
        self._put_instance({"is_enabled": True, "queues": queues, **limits})
        self._show("queues", ", ".join(queues))

    def _send_schedules(self, own: Sequence[str]) -> str:
        """Let the branch send the entries of beat; return why it cannot, or nothing."""
        try:
            taken = self._awaited(self._model.schedules.take_over)
            schedules = infos(self._awaited(lambda: self.client.all_schedules(runs=False)))
            consumed = [*own, *self.queues]
            named = {each.queue for each in schedules if each.queue}
            if more := sorted(named.difference(consumed)):
                self.queues = [*self.queues, *more]
                self._consume(own, self.queues, {})
        except ClientError as exc:
            return error_text(exc)
        names = [each.name for each in schedules if each.task != _CLEANUP]
        if names or "schedules" in self._facts:
            self._show("schedules", ", ".join(names) or "none")
        for each in taken:
            if each.done == "refused" and each.entry != _CLEANUP:
                self.transcript.note(f"{each.entry} is not sent: {each.why}", Paint.BUSY)
            elif each.done == "stops":
                self.transcript.note(f"{each.entry} runs only in beat", Paint.BUSY)
        return ""

    def _put_instance(self, parameters: Mapping[str, object]) -> None:
        self._model.instances.write(self._instance, parameters)

    # --- waiting ----------------------------------------------------------------------------------

    def _awaited(self, call: Callable[[], T]) -> T:
        """Make a request that may wait for a load of the application."""
        request: futures.Future[T] = futures.Future()

        def ask() -> None:
            try:
                request.set_result(call())
            except Exception as exc:  # noqa: BLE001 - the top of a thread
                request.set_exception(exc)

        self._request = request
        threading.Thread(target=ask, daemon=True).start()
        self._wait_until(request.done)
        return request.result()

    def _wait_until(self, is_over: Callable[[], bool]) -> None:
        while not is_over():
            self.branch.check()
            if self._is_expected and time.monotonic() >= self._poll_at:
                self._observe()
            if self._is_expected and self._is_running and not self._reason:
                self.findings.follow()
            else:
                self.findings.pause()
            self.transcript.follow()
            if saved := self.saves.look():
                raise _Saved(saved)
            time.sleep(TICK_S)

    def _observe(self) -> None:
        """Report that the worker runs, or why it does not."""
        worker = self._model.instances.get(self._instance).info
        now = time.monotonic()
        state = worker.state
        pid = next(iter(worker.pids), None)
        self._has_process = pid is not None and state in {"starting", "running"}
        if state == "running" and (pid != self._pid or self._reason):
            took = "again" if self._is_running else f"after {now - self._began:.1f} s"
            self.transcript.note(f"The worker is ready {took}.")
            self._pid = pid
            self._is_running = True
            self._reason = ""
        elif state == "starting" and not self._is_running and now > self._remind_at:
            self.transcript.note("The worker is still starting.", Paint.BUSY)
            self._remind_at = now + REMINDER_S
        elif state not in {"running", "starting"} and now > self._explain_at:
            if state == "backoff" and self._facts["broker"] == _EMBEDDED:
                self._check_embedded_client()
            if worker.reason != self._reason:
                reason = worker.reason.replace(_ADVICE_FOR_A_BRANCH, "")
                self.transcript.note(f"The worker is not ready: {reason}", Paint.BUSY)
            self._reason = worker.reason
        is_starting = not self._is_running and not self._reason
        self._poll_at = now + (STARTING_POLL_S if is_starting else RUNNING_POLL_S)

    def _check_embedded_client(self) -> None:
        if self.interpreter.fails_at("import redis"):  # Kombu's error does not name the package
            raise CommandFailed(
                f"The embedded broker needs a package that {self.interpreter.path} lacks. Install "
                "it there: pip install 'celery[redis]'"
            )

    # --- output -----------------------------------------------------------------------------------

    def _show(self, label: str, text: str) -> bool:
        """Write a line of the banner if it is new, and return whether it is."""
        is_new = self._facts.get(label) != text
        self._facts[label] = text
        if is_new:
            self.transcript.fact(label, text)
        return is_new

    def _show_broker(self, setting: SettingInfo) -> None:
        if setting.doubt:
            self._show("broker", f"{setting.doubt} {_MOVED_BROKER}")
        elif setting.origin != "default":
            self._show("broker", f"{setting.value} (the application's)")
        elif self._show("broker", _EMBEDDED):
            broker = self.client.apps.get(self.app).broker
            assert broker is not None
            url = with_password(broker.url, quote(broker.password or "", safe=""))
            line = f"export CELERY_BROKER_URL={url}"
            file = self.branch.home / "broker.env"
            replace_file(file, f"{line}\n")
            self.transcript.fact("", line if self.shows_password else f". {shlex.quote(str(file))}")
            if names := [*self.reading.brokers]:
                self.transcript.fact(
                    "mind",
                    f"the application has no broker, but {does(names, 'name')} one; "
                    "CELERY_BROKER_URL in your shell or in .env chooses that",
                )

    def _show_other_queues(self, consumed: Sequence[str]) -> None:
        called = self.reading.queues_of_calls
        if others := {name: file for name, file in called.items() if name not in consumed}:
            option = f"-Q {shlex.quote(','.join(others))}"
            self._show("not used", f"{described_calls(others)}; {option} takes those tasks")

    def _show_failure(self, error: str) -> None:
        if output := _FULL_OUTPUT.search(error):
            with suppress(OSError):
                lines = Path(output[1]).read_text(errors="replace").splitlines()
                self.transcript.show(lines[-_OUTPUT_LINES_MAX:])
        error = _FULL_OUTPUT.sub("", error).replace("set the parameter python", "set --python")
        reason = " ".join(error.split())  # an error of validation has several lines
        self.transcript.note(f"The application does not load: {reason}", Paint.BAD)
        self.transcript.note(f"Tasks wait in their queues. {self._remedy(error)}")

    def _remedy(self, error: str) -> str:
        """Return the step that helps. A save brings neither an environment nor a package."""
        missing = _MISSING.search(error)
        module = "".join(missing.groups("")) if missing else ""
        program = _MISSING_PROGRAM.search(error)
        if not program and (not module or self.reading.has_module(module)):
            return f"Save a file to try again.{'' if module else self._on_env_files()}"
        command = installer(self.reading.directories)
        how = f" with: {command}" if command else ""
        if self.interpreter.is_guess:
            return (
                "Cyme finds no environment of the project. End this command, and name one with "
                f"--python, or create it{how}"
            )
        if program:
            return f"Install {program[1]} and save a file. --python names another environment."
        return (
            f"{self.interpreter.path} lacks {module}. Correct the import, or install the package "
            "there and save a file. --python names another environment."
        )

    def _on_env_files(self) -> str:
        if not self.other_env_files:
            return ""
        names = first_few(self.other_env_files, 2)
        return f" If it lacks the variables of {names}, start again with --env-file."


def _limits(settings: Mapping[str, SettingInfo]) -> Mapping[str, int | None]:
    is_free = settings["worker_concurrency"].origin == "default"
    grows = is_free and settings["worker_pool"].value != "solo"
    return {"max_concurrency": PROCESSES_MAX if grows else None}
