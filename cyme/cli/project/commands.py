"""Finds the commands of workers and of beat in all files of a project, the best evidence first."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cache, partial
from pathlib import Path, PurePosixPath
from typing import Final

from cyme.base.text.stages import Stage, stage_of
from cyme.cli.importing import procfile, texts
from cyme.cli.importing.files import Format, format_of, services_in
from cyme.cli.importing.services import UNKNOWN, Service, Sources, Unreadable
from cyme.cli.importing.workers import Process, processes_of
from cyme.cli.project.modules import Module, locate
from cyme.cli.project.tree import Tree
from cyme.client.packing import is_private
from cyme.controller.application.worker_commands import program_name
from cyme.models.bundles import PLACE
from cyme.models.command_lines import WORKER, app_name

PROCFILE: Final = "Procfile"

_RELOADER: Final = re.compile(r"watchmedo|watchfiles|autoreload")
_OF_WORKERS: Final = re.compile(r"(?i)celery|worker|entrypoint|readme")
#: A command has one of these. Most texts that mention Celery lack them.
_OF_COMMANDS: Final = ("-A", "--app", "CELERY_APP")
_APP_VARIABLE: Final = "CELERY_APP"
#: The programs in these files run inside the project's image, and have its variables.
_IN_IMAGE: Final = (Format.SUPERVISORD,)
_IMAGE_VARIABLE: Final = re.compile(
    r"""
    ^ [ \t]* (?: ENV [ ]+ )?     # one ENV may go on over several lines
    ( [A-Z]\w* ) =
    ["']? ( [\w.,:-]+ ) ["' \n]  # a plain value, without a path or a variable
    """,
    re.VERBOSE | re.MULTILINE,
)

_WORKER_OPTION: Final = re.compile(
    r"""
    (?<!\S)
    (?: -[cPQ] [ ]* | -- (?: concurrency | pool | queues | autoscale ) [ =]+ )
    [^\s"']+  # its value
    """,
    re.VERBOSE,
)

#: A line that seems to start a worker. Cyme only shows it, so this need not understand it.
_STARTS_WORKER: Final = re.compile(
    r"""
      (?<![\w.-]) celery ["']?,? \s+ (?: ["']? -\S+ \s+ (?: \S+ \s+ )? )* ["']? (?: worker | multi )
      ["',]* (?: \s+ ["']? (?: - | \$ | start\b ) | \s* ["'\]]* \s* $ )
    | \. (?: worker_main | Worker ) \(
    """,
    re.VERBOSE,
)
_SHOWN_CHARS_MAX: Final = 120
_SEARCHED_CHARS_MAX: Final = 400

_Locate = Callable[..., Module | None]


class ShippedSources(Sources):
    """Keeps the developer's ``.env`` from a line such as ``pipenv run celery``."""

    def text(self, path: Path) -> str:
        if not is_private(path):
            return super().text(path)
        self.notes.append(("", f"A line reads {path.name}, which counts only with --env-file."))
        return ""


@dataclass(slots=True, kw_only=True, eq=False)
class CommandFile:
    """``faults`` has the reason for each service without a command; the whole file has no name."""

    name: str
    format: Format
    sources: Sources
    services: Sequence[Service] = ()
    faults: dict[str, str] = field(default_factory=dict)
    commands: Sequence[Command] = ()


@dataclass(frozen=True, slots=True, kw_only=True, eq=False)
class Command:
    """A worker or a beat. ``module`` is None unless the project has the file of its ``-A``."""

    file: str
    format: Format
    stage: Stage
    process: Process
    celery_app: str  # or the application's own worker command
    module: Module | None

    @property
    def is_own(self) -> bool:
        return "worker_command" in self.process.parameters

    @property
    def is_worker(self) -> bool:
        return self.process.command.action == WORKER

    @property
    def app_name(self) -> str:
        return app_name(program_name(self.celery_app) if self.is_own else self.celery_app)

    @property
    def place(self) -> str:
        """Its file with its line or service, as ``--workers-from`` takes them."""
        return f"{self.file}:{self.process.service.name.removeprefix('line-')}"

    @property
    def queues(self) -> Sequence[str]:
        queues: Sequence[str] = self.process.parameters.get("queues", ())
        return queues


def command_files(
    tree: Tree, environ: Mapping[str, str], *, is_shipped: bool
) -> Iterator[CommandFile]:
    """Yield the files that may start a worker. A deploy does not read the developer's ``.env``."""
    find = cache(partial(locate, tree))
    defaults = _image_variables(tree)
    for name, text in tree.texts.items():
        if (format_ := _format_of(name, text)) is None:
            continue
        variables = {**defaults, **environ} if format_ is Format.TEXT else environ
        sources = ShippedSources(variables) if is_shipped else Sources(variables)
        file = CommandFile(name=name, format=format_, sources=sources)
        _read(file, tree.root / name, find, defaults.get(_APP_VARIABLE))
        yield file


def _format_of(name: str, text: str) -> Format | None:
    """Return how to read a file; None if it starts no worker."""
    if name.endswith(".py") and stage_of(name) is Stage.TEST:
        return None
    format_ = format_of(Path(name), text)
    if format_ is not Format.TEXT:
        return format_
    has_command = any(each in text for each in _OF_COMMANDS) and "celery" in text.lower()
    return format_ if has_command else None


def _image_variables(tree: Tree) -> dict[str, str]:
    """Return the variables of the Dockerfiles, which are the defaults of their scripts."""
    names = (
        it for it in tree.texts if "dockerfile" in it.lower() and stage_of(it) <= Stage.UNSTATED
    )
    return dict(pair for name in names for pair in _IMAGE_VARIABLE.findall(tree.texts[name]))


def ranked(files: Sequence[CommandFile], *, for_dev: bool) -> list[Command]:
    """Return all commands. A Procfile is written for this very purpose, so it comes first."""

    def rank(command: Command) -> tuple[object, ...]:
        path = PurePosixPath(command.file)
        is_for_dev = for_dev and command.file == f"{PROCFILE}.dev"
        is_procfile = path.name == PROCFILE and command.stage <= Stage.UNSTATED
        evidence = not is_for_dev, not is_procfile, command.stage, command.format
        is_named = command.format is not Format.TEXT or _OF_WORKERS.search(command.file)
        return *evidence, path.suffix == ".py", not is_named, len(path.parts), len(path.name), path

    return sorted((command for each in files for command in each.commands), key=rank)


def callers(tree: Tree, script: str) -> dict[str, str]:
    """Return the files that call a script with options of a worker, each with those options."""
    call = re.compile(rf"(?<![\w.-]){re.escape(PurePosixPath(script).name)} (.{{,200}})")
    names = (it for it in tree.texts if it != script and stage_of(it) <= Stage.UNSTATED)
    return {
        name: " ".join(options)
        for name in sorted(names, key=stage_of)
        for rest in call.findall(tree.texts[name])
        if (options := _WORKER_OPTION.findall(rest))
    }


def unread_commands(tree: Tree, files: Sequence[CommandFile]) -> dict[str, str]:
    """Return the first line that seems to start a worker, of each file that has yielded none."""
    read = {each.name for each in files if any(it.is_worker for it in each.commands)}
    names = (it for it in tree.texts if it not in read and stage_of(it) <= Stage.UNSTATED)
    found = {}
    for name in sorted(names, key=stage_of):
        for number, line in enumerate(map(str.strip, tree.texts[name].splitlines()), 1):
            if not line.startswith("#") and _STARTS_WORKER.search(line[:_SEARCHED_CHARS_MAX]):
                found[f"{name}:{number}"] = line[:_SHOWN_CHARS_MAX]
                break
    return found


def _read(file: CommandFile, path: Path, find: _Locate, app_of_image: str | None) -> None:
    """Read a file by its format. If that shows no worker, search it like any other text."""
    processes: list[Process] = []
    try:
        if file.format is Format.PROCFILE:
            file.services = [*procfile.lines(path, file.sources)]
        elif file.format is not Format.TEXT:
            file.services = services_in([path], file.sources)
    except Unreadable as exc:
        file.faults[""] = exc.detail
    # Of the lines of a Procfile with one name, the last counts.
    is_procfile = file.format is Format.PROCFILE
    for service in {it.name: it for it in file.services}.values() if is_procfile else file.services:
        if app_of_image and file.format in _IN_IMAGE:
            service.env.setdefault(_APP_VARIABLE, app_of_image)
        processes += _processes(service, file.sources, file.faults)
    commands = [_command(file.name, file.format, each, path, find) for each in processes]
    if not any(each.is_worker for each in commands):
        guessed = [_command(file.name, Format.TEXT, it, path, find) for it in _guess(file, path)]
        commands += guessed
        if not is_procfile and any(each.is_worker for each in guessed):
            file.faults = {name: each for name, each in file.faults.items() if not name}
    file.commands = [each for each in commands if not UNKNOWN.search(each.celery_app)]


def _guess(file: CommandFile, path: Path) -> list[Process]:
    try:
        services = [*texts.services(path, file.sources)]
    except Unreadable:
        return []
    return [process for each in services for process in _processes(each, file.sources, {})]


def _processes(service: Service, sources: Sources, faults: dict[str, str]) -> list[Process]:
    try:
        # The reading chooses the interpreter, so the service's own does not count.
        return processes_of(service, sources, {"python": PLACE})
    except Unreadable as exc:
        faults[service.name] = exc.detail
        return []


def _command(file: str, format_: Format, process: Process, path: Path, find: _Locate) -> Command:
    parameters = process.parameters
    service = process.service
    stage = stage_of(file)
    line = " ".join(word for each in service.commands for word in each)
    is_debugged = process.command.options.get("--loglevel") == "DEBUG" or _RELOADER.search(line)
    is_for_dev = is_debugged or not process.is_enabled
    if is_for_dev and stage is Stage.UNSTATED and format_ is not Format.PROCFILE:
        stage = Stage.DEVELOPMENT
    name = parameters.get("worker_command") or parameters["celery_app"]
    module = None
    if "worker_command" not in parameters:
        workdir = Path(parameters.get("workdir") or path.parent)
        is_stated = format_ <= Format.COMPOSE and workdir.is_dir()
        near = workdir if is_stated else path.parent
        # An image may have the whole project as one package.
        outside = name.removeprefix(f"{Path(service.workdir or '/').name}.")
        names = [name] if service.mounts is None else [name, outside]
        modules = (find(each, near, is_hint=stage >= Stage.DOCUMENTATION) for each in names)
        module = next(filter(None, modules), None)
    return Command(
        file=file,
        format=format_,
        stage=stage,
        process=process,
        celery_app=module.celery_app if module else name,
        module=module,
    )
