"""Chooses the workers of an application from the project's commands.

A line of a Procfile keeps its variables and its broker. Any other command is written for a
container or a certain machine, so its worker takes only the options that mean the same everywhere.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path, PurePosixPath
from typing import Any, Final

from cyme.base.text.repeated_options import overridden
from cyme.base.text.stages import Stage
from cyme.base.text.words import first_few, listed
from cyme.cli.importing.files import Format
from cyme.cli.importing.services import UNKNOWN, Service
from cyme.cli.importing.workers import Process
from cyme.cli.project.commands import Command, CommandFile
from cyme.errors import InvalidRequest
from cyme.models.bundles import PLACE
from cyme.models.command_lines import arguments_of
from cyme.models.parameters import check_command
from cyme.models.worker_options import BEAT
from cyme.values import replace

#: Among the queues of a worker, this stands for all queues of the application.
ALL_QUEUES: Final = "*"

_DEFAULT_QUEUES: Final = ("celery",)
_APPLICATION: Final = ("celery_app", "worker_command")
_KEPT: Final = ("pool", "min_concurrency", "max_concurrency", "max_memory", "stop_timeout")
_LOCAL: Final = ("broker", "result_backend", "extra_config")
_OF_BEAT: Final = (BEAT, "-s", "--scheduler")
_OF_POOL: Final = re.compile(
    r"""
      pool
    | (min | max) _concurrency
    | -- .* (time-limit | per-child | prefetch-multiplier)
    """,
    re.VERBOSE,
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Worker:
    """A worker command, with the parameters of its instance."""

    origin: str
    place: str  # as ``--workers-from`` takes it
    parameters: Mapping[str, Any] = field(repr=False)
    queues: Sequence[str]
    pool: Mapping[str, object]  # the parameters and the options of its pool


@dataclass(frozen=True, slots=True, kw_only=True)
class Workers:
    """What the files state about the workers of one application.

    Attributes:
        commands: Those of the workers, and of a beat beside them.
        app_parameters: The broker, backend and variables of all workers, and beat's settings.
        is_stated: Whether they are those of ``[tool.cyme]``, which has no commands.
        beat: The file that starts beat; empty if none does.
        release: The command of a Procfile's line ``release``, in a form that ``--before`` takes.
        notes: A sentence for each part of the commands that has no effect.
        procfile_notes: The same for the lines of a Procfile.
    """

    commands: Sequence[Command] = ()
    each: Sequence[Worker] = ()
    is_procfile: bool = False
    is_stated: bool = False
    is_guess: bool = False
    app_parameters: Mapping[str, Any] = field(default_factory=dict, repr=False)
    beat: str = ""
    release: str | None = None
    notes: Sequence[str] = ()
    procfile_notes: Sequence[str] = ()

    @property
    def origin(self) -> str:
        if self.is_stated:
            return self.each[0].origin
        return first_few([*dict.fromkeys(it.file for it in self.commands if it.is_worker)], 2)

    @property
    def may_be_for_dev(self) -> bool:
        return self.is_guess and any(it.stage is not Stage.PRODUCTION for it in self.commands)

    @property
    def pool(self) -> dict[str, object]:
        """The part of their pools that all workers share."""
        first = (pair for worker in self.each[:1] for pair in worker.pool.items())
        return dict(it for it in first if all(it in each.pool.items() for each in self.each))


def together(commands: Sequence[Command]) -> list[Command]:
    """Return the first of some ranked workers, and those that run beside it.

    A process manager runs all of its file. Elsewhere, commands with the same queues are
    alternatives, and one with further queues is a further worker.
    """
    taken: list[Command] = []
    for each in commands:
        first = (taken or [each])[0]
        is_managed = each.file == first.file and each.format is not Format.TEXT
        is_beside = first.format > Format.COMPOSE and _family(each) == _family(first)
        consumed = {name for it in taken for name in it.queues or _DEFAULT_QUEUES}
        if is_managed or (is_beside and not consumed.issuperset(each.queues or _DEFAULT_QUEUES)):
            taken.append(each)
    return taken


def options_of(command: Command, *, with_queues: bool) -> str:
    """Return the options that tell one worker from another, as Celery spells them."""
    given = command.process.parameters
    least = given.get("min_concurrency")
    most = given.get("max_concurrency")
    size = f"-c {most}" if least == most else f"--autoscale {most},{least}"
    words = [f"-P {given['pool']}"] if given.get("pool", "prefork") != "prefork" else []
    words += [size] if most else []
    words += [f"-Q {','.join(sorted(command.queues))}"] if command.queues and with_queues else []
    return " ".join(words)


def workers_of(
    taken: Sequence[Command],
    beats: Sequence[Command],
    procfile: CommandFile | None,
    root: Path,
    env: Mapping[str, str],
) -> Workers:
    """Return the workers for some commands. ``env`` has the variables that all get anyway."""
    lines = [each for each in taken if procfile and each in procfile.commands]
    if lines and lines[0].format is Format.PROCFILE:
        workers = _of_lines(lines, root, env)
    else:
        workers = _of_commands(taken, env)
    beside = [it for it in beats if not it.is_worker and _family(it) in map(_family, taken)]
    workers = replace(workers, commands=[*taken, *beside[:1]], beat=beats[0].file if beats else "")
    return _with_other_lines(workers, procfile, [*taken, *beats], root) if procfile else workers


def pool_options(given: Mapping[str, object]) -> dict[str, object]:
    """Return those of a worker's parameters and options that concern its pool."""
    return {name: each for name, each in given.items() if _OF_POOL.fullmatch(name)}


def _family(command: Command) -> tuple[object, ...]:
    return PurePosixPath(command.file).parent, command.stage, command.format


def _worker(command: Command, parameters: Mapping[str, Any]) -> Worker:
    process = command.process
    given = {**process.parameters, **process.command.options}
    part = "line" if command.format is Format.PROCFILE else "service"
    is_text = command.format is Format.TEXT
    return Worker(
        origin=command.place if is_text else f"{command.file}, {part} {process.name}",
        place=command.place,
        parameters=parameters,
        queues=[ALL_QUEUES] if process.service.hides_queues else command.queues,
        pool=pool_options(given),
    )


# --- commands for another machine ----------------------------------------------------------------


def _of_commands(commands: Sequence[Command], env: Mapping[str, str]) -> Workers:
    files: dict[str, dict[str, None]] = {}  # by the note that concerns them
    for each in commands:
        for note in _left_out(each.process):
            files.setdefault(note, {})[each.file] = None
    notes = [f"{first_few([*names], 1)}: {note}" for note, names in files.items()]
    names = {name for each in commands for name in each.process.parameters.get("env", ())}
    if missing := sorted(names - {*env}):
        notes.append(f"the variables {first_few(missing, 8)} of {commands[0].file}")
    return Workers(
        each=[
            _worker(each, _portable(each.process))
            for each in commands
            for _ in range(each.process.service.replicas)
        ],
        is_guess=any(it.format is Format.TEXT or it.stage > Stage.UNSTATED for it in commands),
        notes=notes,
    )


def _portable(worker: Process) -> dict[str, Any]:
    kept = {name: worker.parameters[name] for name in _KEPT if name in worker.parameters}
    arguments = arguments_of(_options(worker))
    return kept | ({"arguments": arguments} if arguments else {})


def _options(worker: Process) -> dict[str, str | None]:
    return {
        name: value
        for name, value in worker.command.options.items()
        if name not in (*_OF_BEAT, *worker.command.added) and not UNKNOWN.search(value or "")
    }


def _left_out(worker: Process) -> Iterator[str]:
    command = worker.command
    service = worker.service
    line = " ".join(word for each in service.commands for word in each)
    if unset := [f"${name}" for name in dict.fromkeys(UNKNOWN.findall(line)) if name.strip("_")]:
        yield f"Its command needs {listed(unset)}, which no variable sets."
    if service.hides_queues:
        yield "A variable hides the queues of its command, so the worker takes all."
    yield from command.notes
    names: list[str] = [name for name in _LOCAL if name in command.parameters]
    names += [name for name in command.options if name not in _options(worker)]
    if command.excluded_queues and not command.queues:
        names.append("--exclude-queues")
    if names:
        yield f"Cyme leaves out {listed(names)} of the worker command."


# --- the lines of a Procfile ---------------------------------------------------------------------


def _of_lines(lines: Sequence[Command], root: Path, env: Mapping[str, str]) -> Workers:
    own = [_parameters(each.process, lines[0].process, root) for each in lines]
    shared = _take_shared(own, env)
    return Workers(
        each=[_worker(each, parameters) for each, parameters in zip(lines, own, strict=True)],
        is_procfile=True,
        app_parameters=shared,
    )


def _with_other_lines(
    workers: Workers, file: CommandFile, used: Sequence[Command], root: Path
) -> Workers:
    beats = [it.process.command for it in file.commands if it in used]
    settings = next((each.beat_settings for each in beats if each.runs_beat), [])
    config = {"extra_config": _shipped(shlex.join(settings), root)} if settings else {}
    releases = [each for each in file.services if each.name == "release"]
    return replace(
        workers,
        app_parameters={**workers.app_parameters, **config},
        release=_as_one_command(releases[-1]) if releases else None,
        procfile_notes=[*_notes(file, used)],
    )


def _parameters(worker: Process, first: Process, root: Path) -> dict[str, Any]:
    """Return the parameters of a worker in which it differs from its app."""
    of_app = {name: first.parameters.get(name) for name in (*_APPLICATION, "workdir", "python")}
    given = {name: each for name, each in worker.parameters.items() if of_app.get(name) != each}
    given.pop("queues", None)
    env = _known(given.pop("env", {}), worker.service, root)
    return _known(given, worker.service, root) | ({"env": env} if env else {})


def _known(values: Mapping[str, Any], line: Service, root: Path) -> dict[str, Any]:
    """Return the values that need no unknown variable, with the paths of the shipped code."""
    known = {}
    for name, value in values.items():
        if not isinstance(value, str):
            known[name] = value
        elif unknown := UNKNOWN.search(value):
            line.notes.append(f"{name} is left out: the app has no variable {unknown[1]}.")
        else:
            known[name] = _shipped(value, root)
    return known


def _shipped(text: str, root: Path) -> str:
    return re.sub(rf"(?<![\w/.-]){re.escape(root.as_posix())}(?![\w.-])", PLACE, text)


def _take_shared(workers: Sequence[dict[str, Any]], env: Mapping[str, str]) -> dict[str, Any]:
    """Move to the app what all workers have, because its load and its schedules need that too."""
    shared = _take_equal(workers, ["broker", "result_backend"])
    variables = [each.get("env", {}) for each in workers]
    # As in a shell, a line's variable wins over the app's. So the instance has to keep that one.
    names = [name for each in variables[:1] for name in each if name not in env]
    if equal := _take_equal(variables, names):
        shared["env"] = equal
    for each in workers:
        if not each.get("env"):
            each.pop("env", None)
    return shared


def _take_equal(mappings: Sequence[dict[str, Any]], names: Sequence[str]) -> dict[str, Any]:
    equal = [name for name in names if len({each.get(name) for each in mappings}) == 1]
    return {name: each.pop(name) for name in equal for each in mappings if name in each}


def _as_one_command(line: Service) -> str:
    (words,) = line.commands
    try:
        check_command("before", words[-1])
    except InvalidRequest:
        return shlex.join(words)
    return words[-1].strip()


def _notes(file: CommandFile, used: Sequence[Command]) -> Iterator[str]:
    """Yield each note once, with the lines that it concerns."""
    repeated = overridden(((each.name, each.commands) for each in file.services), "The line ")
    whole = [*(note for _, note in file.sources.notes), *repeated]
    names: dict[str, list[str]] = {note: [] for note in whole}
    for name, fault in file.faults.items():
        if name != "release":
            note = f"The line is left out: {fault}." if name else f"{fault}."
            names.setdefault(note, []).append(name)
    for line in (each.process.service for each in file.commands if each in used):
        for note in line.notes:
            names.setdefault(UNKNOWN.sub(r"$\1", note), []).append(line.name)
    for note, concerned in names.items():
        yield f"{', '.join(dict.fromkeys(filter(None, [file.name, *concerned])))}: {note}"
