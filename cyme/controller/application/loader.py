"""Loads applications and caches their settings: ``application.known.LoadedApplications``.

An application's interpreter loads it once for each change of its files, its interpreter or the
variables that Cyme adds, and after its broker has refused the login. The settings are stored beside
the workers, so a restarted branch knows them before it contacts any worker. The application's
output is stored there too.
"""

from __future__ import annotations

import ast
import logging
import os
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial
from hashlib import sha256
from pathlib import Path
from typing import Any, BinaryIO

import gevent
from gevent.util import wrap_errors

from cyme.base.greenlets.threads import in_thread
from cyme.base.text.masking import masked_text, secrets_of
from cyme.controller.application.locations import targets_of
from cyme.errors import UnusableBroker, WorkerStartFailed
from cyme.interpreter import homes
from cyme.interpreter.children import output_file
from cyme.interpreter.programs import Interpreter, are_unchanged
from cyme.models.application import Application, ApplicationSource, application_of
from cyme.models.bundles import bundle_in
from cyme.models.latest import Latest
from cyme.models.parameters import uncontrolled
from cyme.models.records import WorkerSpec
from cyme.store.files import replace_file
from cyme.worker_protocol.other_user import HOME_VARIABLE

logger = logging.getLogger(__name__)

_READER = "cyme.inside.programs.reader"

#: An application has this long to load, in seconds: some read models of gigabytes. Its interpreter
#: then exits, and has ``LAST_WORDS_S`` more to print its traceback.
LOAD_TIMEOUT_S = 600.0
LAST_WORDS_S = 5.0
KNOWN_MAX = 256
#: The loader remembers this many applications without stored settings. For further ones, it checks
#: the disk each time.
UNKNOWN_MAX = 10_000
#: At most this many files of settings are kept, and as many files of output.
FILES_MAX = 2_000
#: At most this many characters of an application's output are kept.
OUTPUT_CHARS_MAX = 65_536
REASON_CHARS_MAX = 500

#: Loads an application, and returns the answers of the reader.
Read = Callable[[], Mapping[str, Any]]


class ApplicationLoader:
    """Reads the settings of applications, and caches them in a directory."""

    def __init__(self, directory: Path, interpreter: Interpreter) -> None:
        self._directory = directory
        self._interpreter = interpreter
        self._known: Latest[ApplicationSource, Application] = Latest(KNOWN_MAX)
        #: Answers that are newer than the known ones, each with its serialized form.
        self._checked: Latest[ApplicationSource, tuple[Application, str]] = Latest(KNOWN_MAX)
        self._unknown: set[ApplicationSource] = set()
        #: Sources whose stored answers come from an earlier Cyme, and lack some fields.
        self._incomplete: set[ApplicationSource] = set()
        self._loading: dict[ApplicationSource, gevent.Greenlet] = {}
        #: For each URL whose login was refused, the sources that were loaded since.
        self._doubted: Latest[str | None, set[ApplicationSource]] = Latest(KNOWN_MAX)

    def known(self, source: ApplicationSource) -> Application | None:
        if source not in self._known and source not in self._unknown:
            if (kept := self._kept(source)) is not None:
                self._keep_in_mind(source, kept)
            elif len(self._unknown) < UNKNOWN_MAX:
                self._unknown.add(source)
        return self._known.get(source)

    def load(self, source: ApplicationSource) -> Application:
        application = self.check(source)
        self._use_checked(source)
        return application

    def adopt(self, source: ApplicationSource, read: Read) -> Application:
        """Do as ``load``, but take the answers from a program that loads the application anyway."""
        application = self._check_answers(source, read)
        self._use_checked(source)
        return application

    def read(self, source: ApplicationSource) -> Mapping[str, object]:
        """Load an application afresh, and return its answers for the ``adopt`` of any loader."""
        answers: dict[str, object] = {}

        def ask() -> Mapping[str, object]:
            began = time.monotonic()
            answers.update(self._ask(source), load_took_s=round(time.monotonic() - began, 1))
            return answers

        self._check_answers(source, ask)
        return answers

    def _use_checked(self, source: ApplicationSource) -> None:
        if (checked := self._checked.pop(source, None)) is not None:
            self._keep_in_mind(source, checked[0])
            self._incomplete.discard(source)
            self._write(source, ".said", checked[1])

    def check(self, source: ApplicationSource) -> Application:
        """Load an application. Concurrent callers share one load, and its failure."""
        if (loading := self._loading.get(source)) is None:
            loading = gevent.spawn(wrap_errors(WorkerStartFailed, self._load), source)
            self._loading[source] = loading
            loading.rawlink(partial(self._end, source))
        done: Application | BaseException = loading.get()
        if isinstance(done, WorkerStartFailed):
            raise done
        if isinstance(done, BaseException):
            raise WorkerStartFailed("the application is being reloaded on request")
        return done

    def break_off(self, source: ApplicationSource) -> None:
        """Cancel a load in progress; its waiting callers get an error."""
        if (loading := self._loading.pop(source, None)) is not None:
            loading.kill(block=False)

    def doubt_login(self, url: str | None) -> None:
        self._doubted[url] = set()

    def stop(self, timeout_s: float) -> None:
        gevent.killall(list(self._loading.values()), timeout=timeout_s)

    def _end(self, source: ApplicationSource, loading: gevent.Greenlet) -> None:
        if self._loading.get(source) is loading:
            del self._loading[source]

    def _load(self, source: ApplicationSource) -> Application:
        cached = self._checked[source][0] if source in self._checked else self.known(source)
        is_complete = source in self._checked or source not in self._incomplete
        cleared = self._doubted.get(cached.broker_url if cached else None, {source})
        is_trusted = is_complete and source in cleared
        if cached is not None and is_trusted and in_thread(lambda: are_unchanged(cached.files)):
            return cached
        application = self._check_answers(source, partial(self._ask, source))
        cleared.add(source)
        return application

    def _check_answers(self, source: ApplicationSource, read: Read) -> Application:
        try:
            answer = self._with_place(source, read)
            application = application_of(answer)
        except (KeyError, TypeError, ValueError) as exc:
            raise WorkerStartFailed(
                f"Cyme cannot read the settings that the application {source.celery_app!r} "
                f"reported: {exc}"
            ) from exc
        reason = (
            "" if application.is_broker_overridden else uncontrolled(application.broker_url or "")
        )
        if lack := answer.get("lack_of_transport"):
            is_built = bundle_in(source.python)  # nobody installs into such an environment by hand
            where = "with the project's dependencies" if is_built else f"for {source.python}"
            reason = reason or f"{lack}; correct its URL, or install its driver {where}"
        if reason:
            raise UnusableBroker(
                f"The application {source.celery_app!r} cannot use its broker: {reason}"
            )
        self._checked[source] = application, repr(dict(answer))
        return application

    def _with_place(self, source: ApplicationSource, read: Read) -> Mapping[str, object]:
        """Return the answers, with where the code is and how long it took to load."""
        workdir = self._interpreter.directory(source.workdir)
        targets = targets_of(
            WorkerSpec(workdir=source.workdir, python=source.python, env=source.env)
        )
        began = time.monotonic()
        data = read()
        took_s = round(time.monotonic() - began, 1)
        environment = str(Path(source.python).parent.parent)
        files = _as_named(_as_named(data["files"], workdir), environment)
        place = {"files": files, "targets": targets, "workdir": source.workdir}
        return {"load_took_s": took_s, **data, **place}

    def _ask(self, source: ApplicationSource) -> Mapping[str, object]:
        workdir = self._interpreter.directory(source.workdir)
        answer, output, status = _run_reader(self._interpreter, source)
        self._write(source, ".out", output[-OUTPUT_CHARS_MAX:])
        if status is None:
            raise WorkerStartFailed(
                f"The application {source.celery_app!r} did not load within {LOAD_TIMEOUT_S:.0f} "
                f"s; {self._file(source, '.out')} shows where it stopped"
            )
        data: Any = ast.literal_eval(answer) if answer else {"error": _last_line(output, status)}
        if not isinstance(data, Mapping):
            raise TypeError("it is not a map")
        if "lacks" in data and bundle_in(source.python):
            raise WorkerStartFailed(
                f"No module named {data['lacks']!r} is among the installed dependencies."
            )
        if "lacks" in data:
            raise WorkerStartFailed(
                f"{source.python!r} has no {data['lacks']}. Install it there (pip install celery), "
                "or set the parameter python to an interpreter that has it."
            )
        if "error" in data:
            secrets = secrets_of(self._interpreter.environment(dict(source.env)))
            reason = masked_text(str(data["error"]), secrets)[:REASON_CHARS_MAX]
            where = f" ({data['where']})" if data.get("where") else ""
            raise WorkerStartFailed(
                f"{reason.removesuffix('.')}{where}. Cyme loaded {source.celery_app!r} with "
                f"{source.python} in {workdir}{_about_user(source, reason)}. The full output is in "
                f"{self._file(source, '.out')}"
            )
        return data

    # --- stored settings ------------------------------------------------------------------------

    def _keep_in_mind(self, source: ApplicationSource, application: Application) -> None:
        self._known[source] = application
        self._unknown.discard(source)

    def _file(self, source: ApplicationSource, suffix: str) -> Path:
        name = sha256(repr((source, source.env, *source.options)).encode()).hexdigest()[:16]
        return self._directory / f"{source.celery_app.replace(os.sep, '_')[-200:]}-{name}{suffix}"

    def _kept(self, source: ApplicationSource) -> Application | None:
        try:
            answers = ast.literal_eval(self._file(source, ".said").read_text("utf-8"))
            if "routes" not in answers:
                self._incomplete.add(source)
            return application_of(answers)
        except FileNotFoundError:
            return None
        except (OSError, KeyError, TypeError, ValueError, SyntaxError):
            logger.warning(
                "the stored settings of %s are unreadable; loading the application again",
                source.celery_app,
            )
            return None

    def _write(self, source: ApplicationSource, suffix: str, text: str) -> None:
        """Store a text. Write errors are ignored, because the application can be loaded again."""
        with suppress(OSError):
            in_thread(lambda: _keep(self._file(source, suffix), text))


def stored_applications(directory: Path) -> Iterator[tuple[str, Application]]:
    """Yield the names and the settings that a loader has stored, the newest first."""
    with suppress(OSError):
        for file in sorted(directory.glob("*.said"), key=lambda each: -each.stat().st_mtime):
            with suppress(OSError, KeyError, TypeError, ValueError, SyntaxError):
                answers = ast.literal_eval(file.read_text("utf-8"))
                yield file.stem.rpartition("-")[0], application_of(answers)


def _keep(path: Path, text: str) -> None:
    """Write a file, and remove the oldest of its kind, because each deploy may add one."""
    path.parent.mkdir(mode=0o700, exist_ok=True)
    replace_file(path, text)  # private, as it may contain a broker's password
    kept = sorted(path.parent.glob(f"*{path.suffix}"), key=lambda each: each.stat().st_mtime)
    for old in kept[:-FILES_MAX]:
        old.unlink()


def _as_named(files: Sequence[tuple[str, int]], directory: str) -> list[tuple[str, int]]:
    """Return files by their paths through a directory, which may be a symbolic link.

    A deployment that points the link at another release then changes them.
    """
    real = os.path.realpath(directory) + os.sep
    return [
        (str(Path(directory, path.removeprefix(real))) if path.startswith(real) else path, moment)
        for path, moment in files
    ]


def _about_user(source: ApplicationSource, reason: str) -> str:
    """Name the user of a failed load, to whom a closed directory looks empty."""
    if not (home := dict(source.env).get(HOME_VARIABLE)):
        return ""
    user, _ = homes.user_of(home)
    cure = f". To let that user in, run as root: setfacl -R -m u:{user}:rwX PATH"
    return f", as the user {user}{cure if 'Permission denied' in reason else ''}"


def _last_line(output: str, status: int) -> str:
    lines = output.strip().splitlines()
    detail = f": {lines[-1]}" if lines else ""
    return f"Its interpreter ended with {status}{detail}"


def _run_reader(interpreter: Interpreter, source: ApplicationSource) -> tuple[str, str, int | None]:
    """Return the reader's standard output, standard error and exit status; None after a timeout.

    Raises:
        WorkerStartFailed: It cannot be executed.
    """
    began = time.monotonic()
    # Use files, because pipes stay open as long as any child of the program lives.
    with output_file() as answer, output_file() as output:
        reader = interpreter.start(
            source.python,
            ["--program", _READER, f"{LOAD_TIMEOUT_S}", source.celery_app, *source.arguments],
            variables=dict(source.env),
            workdir=source.workdir,
            output_fd=answer.fileno(),
            error_fd=output.fileno(),
        )
        try:
            status = reader.ended.wait(LOAD_TIMEOUT_S + LAST_WORDS_S)
            is_late = time.monotonic() - began >= LOAD_TIMEOUT_S
        finally:
            reader.end()
        return _all_of(answer), _all_of(output), None if is_late and status else status


def _all_of(file: BinaryIO) -> str:
    file.seek(0)
    return file.read().decode(errors="replace")
