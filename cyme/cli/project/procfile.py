"""Reads the workers of a Procfile for a first deploy, with the reader of ``cyme import``."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

from cyme.application.worker_commands import program_name
from cyme.cli.dev.project import Found, ShippedSources
from cyme.errors import InvalidRequest
from cyme.importing import procfile
from cyme.importing.services import UNKNOWN, Service, Sources, Unreadable
from cyme.importing.workers import NO_CONCURRENCY, Process, processes_of
from cyme.models.bundles import PLACE
from cyme.models.command_lines import WORKER, app_name
from cyme.models.parameters import check_command
from cyme.repetitions import overridden
from cyme.text.masking import masked_text, secrets_of

FILE: Final = "Procfile"

_APPLICATION: Final = ("celery_app", "worker_command")


@dataclass(frozen=True, slots=True, kw_only=True)
class Worker:
    """A worker line, with the parameters of its instance."""

    name: str
    parameters: Mapping[str, Any] = field(repr=False)
    queues: Sequence[str]


@dataclass(frozen=True, slots=True, kw_only=True)
class Procfile:
    """What a Procfile states about one application.

    Attributes:
        name: Its path in the project; empty if the project has none.
        part: What the file calls one of its commands; empty if they have no names.
        app_parameters: The broker, backend and variables of all workers, and beat's settings.
        release: The command of the line ``release``, in a form that ``--before`` takes.
        unused: A sentence for each other line or option that has no effect.
    """

    name: str = ""
    part: str = "line"
    workers: Sequence[Worker] = ()
    app_parameters: Mapping[str, Any] = field(default_factory=dict, repr=False)
    has_beat: bool = False
    beat_settings: Sequence[str] = ()
    release: str | None = None
    unused: Sequence[str] = ()


def read_procfile(root: Path, application: Found, env: Mapping[str, str]) -> Procfile:
    """Read the Procfile at or above an application's directory. ``env`` is that of the app."""
    places = (application.workdir, *application.workdir.parents)
    files = (each / FILE for each in places if each.is_relative_to(root))
    if (path := next(filter(Path.is_file, files), None)) is None:
        return Procfile()
    name, sources = path.relative_to(root).as_posix(), ShippedSources(env)
    try:
        lines = list(procfile.lines(path, sources))
    except Unreadable as exc:
        return Procfile(name=name, unused=[f"{exc.detail}."])
    services = {each.name: each for each in lines}
    repeated = overridden(((each.name, each.commands) for each in lines), "The line ")
    sources.notes += [(name, each) for each in repeated]
    release = services.pop("release", None)
    processes = [each for line in services.values() for each in _of(line, sources, application)]
    workers = [each for each in processes if each.command.action == WORKER]
    own = [_parameters(each, workers[0], root) for each in workers]
    shared = _take_shared(own, env)
    beats = [each.command for each in processes if each.command.runs_beat]
    if settings := [setting for each in beats[:1] for setting in each.beat_settings]:
        shared["extra_config"] = _shipped(shlex.join(settings), root)
    secrets = secrets_of(env)
    return Procfile(
        name=name,
        workers=[
            Worker(name=each.name, parameters=parameters, queues=each.parameters.get("queues", ()))
            for each, parameters in zip(workers, own, strict=True)
        ],
        app_parameters=shared,
        has_beat=bool(beats),
        beat_settings=settings,
        release=masked_text(_as_one_command(release), secrets) if release else None,
        unused=[masked_text(each, secrets) for each in _notes(name, services, sources)],
    )


def _of(line: Service, sources: Sources, application: Found) -> list[Process]:
    """Return the workers and beats that a line starts for an application."""
    try:
        # Each machine builds its own interpreter, so the reader need not look for one.
        processes = processes_of(line, sources, {"python": PLACE})
    except Unreadable as exc:
        line.notes = [f"The line is left out: {exc.detail}."]
        return []
    own = [each for each in processes if _app_name(each) == application.name]
    if len(own) < len(processes):
        line.notes = [*line.notes * bool(own), "Another application is left out."]
    return own


def _app_name(process: Process) -> str:
    given = process.parameters
    return app_name(given.get("celery_app") or program_name(given["worker_command"]))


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


def _notes(file: str, lines: Mapping[str, Service], sources: Sources) -> Iterator[str]:
    """Yield each note once, with the lines that it concerns."""
    names: dict[str, dict[str, None]] = {note: {} for _, note in sources.notes}
    for name, line in lines.items():
        for note in line.notes:
            names.setdefault(UNKNOWN.sub(r"$\1", note), {})[name] = None
    names.pop(NO_CONCURRENCY, None)  # the plan shows the concurrency
    for note, concerned in names.items():
        yield f"{', '.join([file, *concerned])}: {note}"
