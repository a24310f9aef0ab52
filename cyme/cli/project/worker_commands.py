"""Reads the first workers of a project without a Procfile: from Compose, a README or a script.

Those commands are written for a container or a developer's computer. So a worker takes only the
options that mean the same on every machine.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

from cyme.cli.dev.mentions import mentions_in, module_of, root_of
from cyme.cli.dev.project import COMPOSE_FILES, Found, ShippedSources, names_outside
from cyme.cli.project.procfile import Procfile, Worker
from cyme.importing.files import services_in
from cyme.importing.services import UNKNOWN, Service, Unreadable
from cyme.importing.workers import Process, is_declarable, processes_of
from cyme.models.bundles import PLACE
from cyme.models.command_lines import WORKER, arguments_of
from cyme.models.worker_options import BEAT
from cyme.text.words import first_few, listed

_KEPT: Final = ("pool", "min_concurrency", "max_concurrency", "max_memory", "stop_timeout")
_LOCAL: Final = ("broker", "result_backend", "extra_config")
_OF_BEAT: Final = (BEAT, "-s", "--scheduler")


def read_commands(root: Path, application: Found, env: Mapping[str, str]) -> Procfile:
    """Return what the commands state, as if they were a Procfile. ``env`` is that of the app."""
    above = (application.workdir, *application.workdir.parents)
    files = (it / name for it in above if it.is_relative_to(root) for name in COMPOSE_FILES)
    faults = []
    for path in filter(Path.is_file, files):
        try:
            if (stated := _of_compose(path, root, application, env)).workers:
                break
        except Unreadable as exc:
            detail = exc.detail.replace(f"{root}/", "")
            faults.append(f"the services of {path.relative_to(root)}: {detail}")
    else:
        stated = _of_mentions(root, application)
    return replace(stated, unused=[*faults, *stated.unused])


def _of_compose(path: Path, root: Path, application: Found, env: Mapping[str, str]) -> Procfile:
    name, sources = path.relative_to(root).as_posix(), ShippedSources(env)
    own, unused = [], []
    for service in services_in([path], sources):
        where = f"the service {service.name} of {name}"
        try:
            processes = processes_of(service, sources, {"python": PLACE})
        except Unreadable as exc:
            if WORKER in " ".join(word for each in service.commands for word in each).split():
                unused.append(f"{where}: {exc.detail}")
            continue
        for each in processes:
            if not each.is_enabled:
                unused.append(f"{where}, which Compose does not start by default")
            elif each.command.action != WORKER or _runs(each, application):
                own.append(each)
            else:
                unused.append(f"{where}, which runs another application")
    if (override := path.with_suffix(f".override{path.suffix}")).is_file():
        unused.append(f"the file {override.relative_to(root)}")
    if names := sorted({it for each in own for it in each.parameters.get("env", ())} - {*env}):
        unused.append(f"{first_few(names, 8)} of {name}; env.NAME=VALUE sets a variable")
    return _stated(name, "service", own, unused)


def _runs(worker: Process, application: Found) -> bool:
    if application.is_command or "celery_app" not in worker.parameters:
        return bool(worker.parameters.get("worker_command") == application.celery_app)
    names = names_outside(worker.parameters["celery_app"], worker.service)
    return any(_module(each, application) == _module(None, application) for each in names)


def _module(name: str | None, application: Found) -> Path | str:
    """Return the file for a value of ``-A``, which has many spellings."""
    name = name or application.celery_app
    root = root_of(name, [application.workdir])
    return (root and module_of(name, root)) or name


def _of_mentions(root: Path, application: Found) -> Procfile:
    """Take the only command. Of several, nothing shows which run together or in production."""
    module = _module(None, application)
    mentions = [each for each in mentions_in(root) if each.module == module]
    files = [each.file.relative_to(root).as_posix() for each in mentions]
    commands = [_processes(each.words) for each in mentions]
    if commands and commands[0] and all(_gist(it) == _gist(commands[0]) for it in commands):
        return _stated(files[0], "", commands[0], [])
    note = (
        f"the worker commands of {first_few([*dict.fromkeys(files)], 3)}, which differ or have "
        "variables; pool=, max_concurrency= and arguments= set their options"
    )
    return Procfile(unused=[note] if mentions else [])


def _processes(words: Sequence[str]) -> list[Process]:
    """Return the workers of a command, or none if a variable or a placeholder hides its queues."""
    service = Service(origin="", name=WORKER, commands=[["celery", *words]])
    with suppress(Unreadable):
        processes = processes_of(service, ShippedSources({}), {"python": PLACE})
        queues = (name for each in processes for name in each.command.queues)
        if all(map(is_declarable, queues)) and not any("$" in each for each in words):
            return processes
    return []


def _gist(workers: Sequence[Process]) -> list[object]:
    return [
        ({*each.command.queues}, _kept(each), {**_options(each), "--loglevel": None})
        for each in workers
    ]


def _stated(name: str, part: str, processes: Sequence[Process], unused: Sequence[str]) -> Procfile:
    workers = [each for each in processes if each.command.action == WORKER]
    notes = (f"{name}: {note}" for each in workers for note in _left_out(each))
    return Procfile(
        name=name,
        part=part,
        workers=[_worker(each) for each in workers for _ in range(each.service.replicas)],
        has_beat=any(each.command.runs_beat for each in processes),
        unused=[*dict.fromkeys([*unused, *notes])],
    )


def _worker(process: Process) -> Worker:
    arguments = arguments_of(_options(process))
    return Worker(
        name=process.name,
        parameters=_kept(process) | ({"arguments": arguments} if arguments else {}),
        queues=process.parameters.get("queues", ()),
    )


def _kept(worker: Process) -> dict[str, Any]:
    return {name: worker.parameters[name] for name in _KEPT if name in worker.parameters}


def _options(worker: Process) -> dict[str, str | None]:
    return {
        name: value
        for name, value in worker.command.options.items()
        if name not in (*_OF_BEAT, *worker.command.added) and not UNKNOWN.search(value or "")
    }


def _left_out(worker: Process) -> Iterator[str]:
    command = worker.command
    yield from command.notes
    names: list[str] = [name for name in _LOCAL if name in command.parameters]
    names += [name for name in command.options if name not in _options(worker)]
    if command.excluded_queues and not command.queues:
        names.append("--exclude-queues")
    if names:
        yield f"Cyme leaves out {listed(names)} of the worker command."
