"""Groups the workers of some files into apps, and writes them as a fleet file."""

from __future__ import annotations

import re
import shlex
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

from cyme.base.text.masking import is_secret, masked_text, secrets_of
from cyme.base.text.urls import MASK, secrets_in
from cyme.cli.importing.files import services_in
from cyme.cli.importing.services import UNKNOWN, Service, Sources, Unreadable
from cyme.cli.importing.workers import Process, is_declarable, processes_of
from cyme.client.fleet.exporting import Exported, Secret, Verbatim, written
from cyme.client.fleet.model import Fleet, FleetApp
from cyme.controller.application.worker_commands import program_name
from cyme.models.command_lines import WORKER, app_name, free_name, instance_name
from cyme.models.names import RESERVED_APP_NAMES
from cyme.models.variables import unset_for
from cyme.worker_protocol import system

INSTANCES_MAX: Final = 10_000

#: These choose the code, so workers that differ in one of them are of different apps.
_CODE: Final = ("celery_app", "workdir", "python")
_OF_APPS: Final = (*_CODE, "worker_command", "broker", "result_backend", "env")
#: Variables that are no secrets, wherever they come from.
_PUBLIC: Final = re.compile(r"DJANGO_SETTINGS_MODULE|(PYTHON)?PATH|PYTHON\w+|LANG|LC_\w+|TZ|HOME")
#: ``masking`` knows most names of secrets; a file that goes into a repository needs more care.
_PRIVATE: Final = re.compile(r"SALT|WEBHOOK|HOOK_URL|CERT|LICEN[SC]E|_SK\b|_SID\b", re.IGNORECASE)
_PRIVATE_VALUE: Final = re.compile(r"(passw(or)?d|pwd|secret|token|key)\W?\s*[=:]", re.IGNORECASE)
_SECRET_CHARS_MIN: Final = 4


@dataclass(frozen=True, slots=True, kw_only=True)
class Imported:
    """The result of an import.

    Attributes:
        notes: Sentences on what is left out or needs a look, by the service that they concern.
        needed: Variables that the file refers to, and that no imported file sets.
        stop_beats: The lines that stop the old beats, including workers with ``-B``.
        stop_workers: The lines that stop the other old workers, if their instances are enabled.
    """

    fleet: Fleet
    file: Exported
    notes: Mapping[str, Sequence[str]]
    needed: Sequence[str]
    stop_beats: Sequence[str]
    stop_workers: Sequence[str]


def import_files(
    paths: Sequence[Path],
    environ: Mapping[str, str],
    *,
    app: str | None = None,
    given: Mapping[str, str] | None = None,
    more: Sequence[Service] = (),
) -> Imported:
    """Return the fleet that runs the Celery workers of some files.

    Args:
        app: The name of the app; by default that of the application's package.
        given: ``workdir`` and ``python``, where they shall not come from the files.
        more: Services from files of other formats.

    Raises:
        Unreadable: A file is missing, has none of the formats, or has a syntax error.
    """
    sources = Sources(environ)
    processes: list[Process] = []
    notes: dict[str, list[str]] = {}
    for service in (*services_in(paths, sources), *more):
        try:
            processes += processes_of(service, sources, given or {})
        except Unreadable as exc:
            missing = [each for each in service.notes if "are missing" in each]
            service.notes = [f"It is left out: {exc.detail}."]
            if "lacks" in exc.detail:
                service.notes += missing
        if sum(each.service.replicas for each in processes) > INSTANCES_MAX:
            raise Unreadable(f"the files have more than {INSTANCES_MAX} workers")
        notes.setdefault(service.origin, []).extend(service.notes)
    for origin, note in sources.notes:
        notes.setdefault(origin, []).append(note)
    writer = _Values(sources, [each.parameters.get("env", {}) for each in processes])
    fleet = _fleet(processes, app, writer)
    replaced = [each for each in processes if each.is_enabled and each.service.stop]
    beats = list(dict.fromkeys(each.service.stop for each in replaced if each.sends_schedules))
    workers = (each.service.stop for each in replaced if each.service.stop not in beats)
    return Imported(
        fleet=fleet,
        file=written(fleet),
        notes={
            origin: [writer.masked(note) for note in dict.fromkeys(texts)]
            for origin, texts in notes.items()
            if texts
        },
        needed=sorted(writer.needed),
        stop_beats=beats,
        stop_workers=list(dict.fromkeys(workers)),
    )


def _fleet(processes: Sequence[Process], given_name: str | None, values: _Values) -> Fleet:
    groups: dict[tuple[str | None, ...], list[Process]] = {}
    for process in sorted(processes, key=lambda each: each.command.action != WORKER):
        key = (_application(process), *(process.parameters.get(name) for name in _CODE[1:]))
        if process.command.action != WORKER and key not in groups:
            # Beat is often started with another spelling of the application, or of its interpreter.
            alike = (each for each in groups if app_name(each[0] or "") == app_name(key[0] or ""))
            key = next((each for each in alike if key[1] in {None, each[1]}), key)
        groups.setdefault(key, []).append(process)
    apps: dict[str, FleetApp] = {}
    names: dict[str, None] = {}
    for (celery_app, *_), group in groups.items():
        name = given_name or app_name(UNKNOWN.sub("", celery_app or ""))
        name = free_name(name, [*apps, *RESERVED_APP_NAMES])
        apps[name] = _app(name, group, names, values)
    return Fleet(apps)


def _application(process: Process) -> str:
    given = process.parameters
    return given.get("celery_app") or program_name(given["worker_command"])


def _has_celerys_default(worker: Process) -> bool:
    """Return whether a command leaves the size of its pool to the application, or to the cores."""
    return "max_concurrency" not in worker.parameters and worker.parameters.get("pool") != "solo"


def _app(app: str, group: Sequence[Process], names: dict[str, None], values: _Values) -> FleetApp:
    workers = [each for each in group if each.command.action == WORKER]
    beats = [each for each in group if each.command.runs_beat and each.is_enabled]
    # An instance can replace a parameter of its app, and cannot remove one.
    shared = {
        name: max(given, key=given.count)
        for name in _OF_APPS
        if None not in (given := [each.parameters.get(name) for each in workers or group])
    }
    if settings := [setting for each in beats[:1] for setting in each.command.beat_settings]:
        shared["extra_config"] = shlex.join(settings)
    if any(map(_has_celerys_default, workers)):
        # The import runs nothing, so it cannot know whether the application sets a concurrency.
        shared["default_concurrency"] = system.processors()
    instances = {}
    for worker in workers:
        own = {
            name: value for name, value in worker.parameters.items() if shared.get(name) != value
        }
        if "env" in own:
            own |= unset_for(shared.get("env") or {}, own["env"])
        count = worker.service.replicas
        base = instance_name(worker.name, app)
        for number in range(1, count + 1):
            name = free_name(base if count == 1 else f"{base}-{number}", names)
            names[name] = None
            instances[name] = values.of(own)
    queues = {name for each in workers for name in each.parameters.get("queues", ())}
    return FleetApp(
        values.of(shared),
        {name: {} for name in queues if is_declarable(name)},
        instances,
        follows_beat=bool(beats),
    )


@dataclass(slots=True)
class _Values:
    """Finds the values that the fleet file must not contain, or that refer to variables."""

    sources: Sources
    environments: Sequence[Mapping[str, str]] = field(repr=False)
    needed: set[str] = field(default_factory=set)
    _secrets: set[str] = field(default_factory=set, repr=False)

    def __post_init__(self) -> None:
        pairs = {
            *self.sources.private,
            *(each for env in (*self.environments, self.sources.environ) for each in env.items()),
        }
        self._secrets = {
            value
            for name, value in pairs
            if (is_secret(name, value) or _PRIVATE.search(name)) and len(value) >= _SECRET_CHARS_MIN
        }

    def masked(self, note: str) -> str:
        secrets = secrets_of({f"secret{index}": each for index, each in enumerate(self._secrets)})
        return masked_text(UNKNOWN.sub(r"$\1", note), secrets)

    def of(self, parameters: Mapping[str, Any]) -> dict[str, Any]:
        converted = {name: self._value("", each) for name, each in parameters.items()}
        if "env" in converted:
            converted["env"] = {
                name: self._value(name, each) for name, each in converted["env"].items()
            }
        return converted

    def _value(self, variable: str, value: Any) -> Any:
        if not isinstance(value, str):
            return value
        if not UNKNOWN.search(value):
            return Secret(value) if variable and self._is_private(variable, value) else value
        literal_part = UNKNOWN.sub("", value)
        if any(secrets_in(literal_part)) or (
            literal_part and variable and self._is_secret(variable, literal_part)
        ):
            return MASK  # a partial secret fits neither the file nor a variable
        self.needed.update(UNKNOWN.findall(value))
        return Verbatim(UNKNOWN.sub(r"${\1}", value.replace("$", "$$")))

    def _is_private(self, name: str, value: str) -> bool:
        if _PUBLIC.fullmatch(name) or not value:
            return False
        outside = (*self.sources.private, *self.sources.environ.items())
        is_copy = len(value) > 2 * _SECRET_CHARS_MIN and any(value == each for _, each in outside)
        return is_copy or (name, value) in outside or self._is_secret(name, value)

    def _is_secret(self, name: str, value: str) -> bool:
        rest = masked_text(value, ())  # the writer takes the password out of a URL
        is_named = is_secret(name, value) or _PRIVATE.search(name) or _PRIVATE_VALUE.search(rest)
        long_ones = (each for each in self._secrets if len(each) >= 2 * _SECRET_CHARS_MIN)
        return bool(is_named) or any(secret in rest for secret in long_ones)
