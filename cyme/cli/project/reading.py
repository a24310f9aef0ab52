"""The one reading of a project, for ``cyme dev``, ``cyme deploy`` and ``cyme import``.

Laws:

* Each choice has its origin, and says whether it is a guess.
* Each candidate that is found and not taken is named, with the option that takes it.
* Production's commands come before those of development, of the docs and of tests.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum, auto
from functools import partial
from pathlib import Path
from typing import Final

from cyme.base.text.masking import masked_text, secrets_of
from cyme.base.text.stages import Stage, stage_of
from cyme.base.text.words import first_few
from cyme.cli.exits import BadUsage
from cyme.cli.importing.files import Format
from cyme.cli.importing.services import text_of
from cyme.cli.importing.workers import is_declarable
from cyme.cli.project.applications import Application, Applications
from cyme.cli.project.calls import queues_of_calls
from cyme.cli.project.commands import (
    PROCFILE,
    Command,
    CommandFile,
    callers,
    command_files,
    ranked,
    unread_commands,
)
from cyme.cli.project.modules import has_module
from cyme.cli.project.tree import Tree
from cyme.cli.project.workers import Workers, options_of, together, workers_of
from cyme.models.command_lines import WORKER
from cyme.models.parameters.schemes import SAFE_BROKER_SCHEMES
from cyme.values import replace
from cyme.worker_protocol.built_in_tasks import is_built_in

#: So many candidates of one kind get a line each. The others share one.
_LINES_MAX: Final = 3
_NAMES_MAX: Final = 8

STATE_THE_WORKERS: Final = "State yours in pyproject.toml; 'cyme import . --table' prints a start."

_SCHEMES: Final = "|".join(sorted({*SAFE_BROKER_SCHEMES, "sqs"}))
_URL: Final = re.compile(rf"""(?:{_SCHEMES})://[^\s"']*""")
#: A URL behind the word, or as the next argument of a call. That of a backend does not count.
_BROKER: Final = re.compile(
    rf"""
    (?: broker (?:_url)? \b | \s -b \s )
    (?: (?!backend) . ){{,80}}?
    (?: \n [^\n=:]{{,80}}? )?  # the next line, unless it is another setting
    \b ({_URL.pattern})
    """,
    re.VERBOSE | re.IGNORECASE,
)


class Purpose(Enum):
    """The command that reads. Each spells its options in its own way."""

    DEV = auto()
    DEPLOY = auto()
    IMPORT = auto()


@dataclass(frozen=True, slots=True)
class Request:
    """What the user has chosen. ``directory`` has the application, at any depth."""

    directory: Path
    environ: Mapping[str, str] = field(repr=False)
    purpose: Purpose
    celery_app: str | None = None
    worker_command: str | None = None
    workers_from: str | None = None  # a file, or a line or a service in it; empty for none
    workers: Workers | None = None  # those of ``[tool.cyme]``, which win over all commands


@dataclass(frozen=True, slots=True, kw_only=True)
class Reading:
    """What a project states.

    Attributes:
        directories: That of the application and those above it, which may have its environment.
        queues: Those that any command of the application names. A deploy adds those of calls,
            unless its one worker would take them unasked.
        queues_of_calls: Those that calls in the code name, each with such a file.
        brokers: The URL of a broker, by each file that names one.
        env_files: The files of variables, which count only if they are named.
        candidates: A sentence for each application and each worker that is not taken.
        unread: The lines that seem to start a worker and that Cyme cannot read, by their places.
    """

    tree: Tree
    application: Application
    directories: Sequence[Path]
    workers: Workers
    queues: Sequence[str]
    queues_of_calls: Mapping[str, str]
    brokers: Mapping[str, str] = field(repr=False)
    env_files: Sequence[Path]
    candidates: Sequence[str]
    unread: Mapping[str, str]

    def described(self, origin: str) -> str:
        """Return the application with its directory and its source."""
        application = self.application
        directory = self.tree.name_of(application.workdir)
        where = "" if directory == "." else f" in {directory}/"
        return f"{application.celery_app}{where} ({source(origin, is_guess=application.is_guess)})"

    def doubts_of_workers(self) -> Iterator[str]:
        """Yield a sentence for each worker command that Cyme cannot read, and then the cure."""
        for place, line in [*self.unread.items()][:_LINES_MAX]:
            yield f"Cyme cannot read the worker command in {place}: {line}"
        if self.unread:
            yield f"That worker may have other queues. {STATE_THE_WORKERS}"

    def has_module(self, name: str) -> bool:
        """Return whether the application's own code has a module of this name at its top."""
        path = filter(None, self.application.env.get("PYTHONPATH", "").split(":"))
        return any(has_module(each, name) for each in (self.application.workdir, *map(Path, path)))


def source(origin: str, *, is_guess: bool) -> str:
    """Return where a choice is from, in words."""
    return f"a guess from {origin}" if is_guess else f"from {origin}"


def doubt_of_tasks(tasks: Iterable[str]) -> str:
    """Return a warning if a loaded application has no task of its own; else empty."""
    if not all(map(is_built_in, tasks)):
        return ""
    return (
        "The application registers no task, so its workers discard every message. Name the "
        "modules with the tasks in Celery's setting 'imports', or call autodiscover_tasks()."
    )


def described_calls(files: Mapping[str, str]) -> str:
    """Return some queues with the files whose calls name them, in words."""
    noun = "queue" if len(files) == 1 else "queues"
    places = first_few([*dict.fromkeys(files.values())], 2)
    return f"the {noun} {first_few([*files], _NAMES_MAX)} of calls in {places}"


def read_project(tree: Tree, request: Request) -> Reading:
    """Read a project, or raise ``BadUsage`` if nothing shows which application to take."""
    is_shipped = request.purpose is Purpose.DEPLOY
    files = list(command_files(tree, request.environ, is_shipped=is_shipped))
    every = ranked(files, for_dev=request.purpose is Purpose.DEV)
    chosen = _chosen(every, request.workers_from)
    evidence = chosen if request.workers_from else [it for it in every if _fits(it, request)]
    application, rivals = _application(tree, evidence, request)
    own = [each for each in every if application.is_run_by(each)]
    usable = [each for each in chosen if _is_usable(each, application, request)]
    # A compose file may have a profile for each of its services.
    enabled = [each for each in usable if each.process.is_enabled]
    usable = enabled if any(each.is_worker for each in enabled) else usable
    stated = request.workers
    taken = [] if stated else together([each for each in usable if each.is_worker])
    directories = tree.upwards(application.workdir)
    procfile = _procfile(files, taken, [tree.name_of(each / PROCFILE) for each in directories])
    beats = [each for each in usable if each.process.command.runs_beat]
    workers = workers_of(taken, beats, procfile, tree.root, request.environ)
    candidates = [*_other_applications(rivals, tree, request)]
    if stated:
        workers = replace(workers, each=stated.each, is_stated=True, procfile_notes=())
    else:
        candidates += _other_workers(own, taken, request)
        candidates += _options_of_callers(tree, taken)
        candidates += _faults([each for each in files if each is not procfile], tree.root)
    is_open = not (stated or request.workers_from is not None or application.is_command)
    unread = unread_commands(tree, files) if is_open and (workers.is_guess or not taken) else {}
    secrets = secrets_of(request.environ)
    env_files = _env_files(directories)
    queues = [name for each in own if each.stage < Stage.TEST for name in each.queues]
    if stated:
        queues = [name for each in stated.each for name in each.queues]
    called = queues_of_calls(tree, application.workdir)
    if is_shipped and (workers.each or request.workers_from == ""):
        queues += called
    elif is_shipped and called:
        candidates.append(
            f"{described_calls(called)}, unless listed above; "
            "--workers-from '' takes such queues too"
        )
    return Reading(
        tree=tree,
        application=application,
        directories=directories,
        workers=replace(
            workers,
            release=workers.release and masked_text(workers.release, secrets),
            notes=[masked_text(each, secrets) for each in workers.notes],
            procfile_notes=[masked_text(each, secrets) for each in workers.procfile_notes],
        ),
        queues=[*filter(is_declarable, dict.fromkeys(queues))],
        queues_of_calls=called,
        brokers=_brokers(tree, env_files),
        env_files=env_files,
        candidates=[masked_text(each, secrets) for each in candidates],
        unread={place: masked_text(line, secrets) for place, line in unread.items()},
    )


# --- the choices ---------------------------------------------------------------------------------


def _chosen(commands: Sequence[Command], place: str | None) -> Sequence[Command]:
    if place is None:
        return commands
    chosen = [each for each in commands if place.removeprefix("./") in {each.file, each.place}]
    if place and not any(each.is_worker for each in chosen):
        files = [*dict.fromkeys(each.file for each in commands if each.is_worker)]
        known = f"These have one: {first_few(files, _NAMES_MAX)}" if files else "No file has one"
        raise BadUsage(f"--workers-from: {place} has no worker command. {known}.")
    return chosen


def _application(
    tree: Tree, commands: Sequence[Command], request: Request
) -> tuple[Application, list[Application]]:
    """Return the application, and the others. A name leaves no doubt, so it has no others."""
    applications = Applications(tree, request.directory, commands, request.environ)
    others: list[Application] = []
    if (command := request.worker_command) is not None:
        application = Application(
            celery_app=command,
            origin="--worker-command",
            workdir=request.directory,
            is_command=True,
        )
    elif request.celery_app is not None:
        application = replace(applications.named(request.celery_app), origin="-A", is_guess=False)
    else:
        best, others = applications.found()
        if len(best) != 1:
            raise BadUsage(_doubt(best, tree, request))
        application = best[0]
    return applications.completed(application), others


def _fits(command: Command, request: Request) -> bool:
    """A Procfile brings its variables and its broker, so that of a developer stays with ``dev``."""
    is_for_dev = command.format is Format.PROCFILE and command.stage is Stage.DEVELOPMENT
    return request.purpose is Purpose.DEV or not is_for_dev


def _is_usable(command: Command, application: Application, request: Request) -> bool:
    is_for_tests = command.stage is Stage.TEST and command.file != application.origin
    is_wanted = bool(request.workers_from) or (_fits(command, request) and not is_for_tests)
    return is_wanted and application.is_run_by(command)


def _procfile(
    files: Sequence[CommandFile], taken: Sequence[Command], usual: Sequence[str]
) -> CommandFile | None:
    """Return the Procfile with the workers, or else the nearest one, for its other lines."""
    procfiles = {each.name: each for each in files if each.format is Format.PROCFILE}
    names = [*(each.file for each in taken), *usual]
    return next((procfiles[each] for each in names if each in procfiles), None)


def _env_files(directories: Sequence[Path]) -> list[Path]:
    patterns = (".env*", ".envs/**/*")
    paths = (path for each in directories for pattern in patterns for path in each.glob(pattern))
    return sorted(filter(Path.is_file, paths))


def _brokers(tree: Tree, env_files: Sequence[Path]) -> dict[str, str]:
    texts = {name: it for name, it in tree.texts.items() if _may_configure(name)}
    texts |= {tree.name_of(each): text_of(each) for each in env_files}
    active = {
        name: re.sub(r"(?m)^[ \t]*#.*", "", text)
        for name, text in texts.items()
        if "://" in text and _URL.search(text)
    }
    return {name: found[1] for name, text in active.items() if (found := _BROKER.search(text))}


def _may_configure(name: str) -> bool:
    return stage_of(name.removesuffix(".py")) < Stage.DOCUMENTATION


# --- the candidates that are not taken -----------------------------------------------------------


def _option(application: Application, tree: Tree, request: Request) -> str:
    """Return the option that takes an application."""
    name = shlex.quote(application.celery_app)
    if request.purpose is Purpose.IMPORT:
        return f"--workers-from {shlex.quote(application.origin)}"
    if request.purpose is Purpose.DEV:
        return f"--worker-command {name}" if application.is_command else f"-A {name}"
    is_below = application.workdir != request.directory
    workdir = f" workdir={shlex.quote(tree.name_of(application.workdir))}" if is_below else ""
    return f"{'worker_command' if application.is_command else 'celery_app'}={name}{workdir}"


def _doubt(best: Sequence[Application], tree: Tree, request: Request) -> str:
    if best:
        choices = "; ".join(f"{_option(it, tree, request)} ({it.origin})" for it in best)
        return f"The project has {len(best)} Celery applications. Choose one: {choices}"
    if request.purpose is Purpose.IMPORT:
        return f"Cyme finds no Celery application in {request.directory}. Name the files to import."
    if request.purpose is Purpose.DEPLOY:
        return (
            "Cyme finds no Celery application. Name it with celery_app=MODULE, or its own command "
            "for a worker with worker_command=COMMAND."
        )
    return (
        f"Cyme finds no Celery application in {request.directory}. Change to the project's "
        "directory, or name the application as for Celery: cyme dev -A shop. If the application "
        "has its own command for a worker, give that with --worker-command."
    )


def _other_applications(
    others: Sequence[Application], tree: Tree, request: Request
) -> Iterator[str]:
    if request.purpose is Purpose.IMPORT:  # which needs a command
        others = [each for each in others if each.file != tree.root / each.origin]
    for each in others[:_LINES_MAX]:
        yield f"the application in {each.origin}; {_option(each, tree, request)} takes it"
    if rest := [each.celery_app for each in others[_LINES_MAX:]]:
        yield f"the applications {first_few(rest, _NAMES_MAX)}, which are chosen in the same way"


def _other_workers(
    commands: Sequence[Command], taken: Sequence[Command], request: Request
) -> Iterator[str]:
    """Name the workers that differ from the chosen ones. Equal commands share a line."""
    # The one worker of a developer consumes from the queues of all commands.
    options_in = partial(options_of, with_queues=request.purpose is not Purpose.DEV)
    used = {options_in(each) for each in taken}
    places: dict[str, list[str]] = {}
    for each in commands:
        is_new = options_in(each) not in used or not each.process.is_enabled
        if each.is_worker and is_new and each not in taken:
            places.setdefault(options_in(each), []).append(each.place)
    groups = list(places.items())
    for options, (first, *equal) in groups[:_LINES_MAX]:
        shown = re.sub(r"(-Q (?:[^,]+,){4}).+", r"\1...", options) or "default options"
        if request.purpose is not Purpose.DEV and "-Q " not in options:
            shown += " for the default queues"
        also = f" (also in {first_few(equal, 2)})" if equal else ""
        yield f"a worker with {shown}{also}; --workers-from {shlex.quote(first)} takes it"
    if rest := [each[0] for _, each in groups[_LINES_MAX:]]:
        yield f"the workers of {first_few(rest, _NAMES_MAX)}, which are chosen in the same way"


def _options_of_callers(tree: Tree, taken: Sequence[Command]) -> Iterator[str]:
    """Name the options that a script may pass on to its worker command."""
    for script in dict.fromkeys(each.file for each in taken if each.format is Format.TEXT):
        for name, options in [*callers(tree, script).items()][:_LINES_MAX]:
            yield f"the options {options}, with which {name} calls {script}"


def _faults(files: Sequence[CommandFile], root: Path) -> list[str]:
    """Name the services that look like workers, and that Cyme cannot read."""
    faults = []
    for file in (each for each in files if stage_of(each.name) <= Stage.UNSTATED):
        lines = {it.name: " ".join(map(" ".join, it.commands)).split() for it in file.services}
        for name, fault in file.faults.items():
            if not name or {"celery", WORKER} <= {*lines[name]}:
                where = f"the service {name}" if name else "the services"
                faults.append(f"{where} of {file.name}: {fault.replace(f'{root}/', '')}")
    return faults[:_LINES_MAX]
