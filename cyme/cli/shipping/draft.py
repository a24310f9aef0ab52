"""What the project and the command line state about an app and its first workers."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from cyme.cli.dev.project import Found, applications_of, find_application
from cyme.cli.exits import BadUsage
from cyme.cli.last_queue import application_of
from cyme.cli.project.options import DeployOptions
from cyme.cli.project.procfile import Procfile, read_procfile
from cyme.cli.project.worker_commands import read_commands
from cyme.client.packing import Project
from cyme.client.replies.releases import DeployPlanInfo
from cyme.client.replies.workers import AppInfo
from cyme.models.bundles import PLACE, subdirectory
from cyme.text.words import listed

#: Among the queues of a worker, this stands for all queues of the application.
ALL_QUEUES = "*"
OF_APP = "the app's parameters"

_CONCURRENCY = frozenset({"min_concurrency", "max_concurrency"})


@dataclass(frozen=True, slots=True, kw_only=True)
class NewWorker:
    name: str
    origin: str = ""  # of its worker command
    queues: Sequence[str]  # without any, it follows the application's defaults
    parameters: Mapping[str, Any] = field(default_factory=dict, repr=False)


@dataclass(frozen=True, slots=True, kw_only=True)
class Draft:
    changes: Mapping[str, Any] = field(repr=False)
    application: str
    origins: Mapping[str, str]  # of the application and of each changed parameter
    workers: Sequence[NewWorker] = ()
    procfile: Procfile = field(default_factory=Procfile)
    unused: Sequence[str] = ()

    @property
    def queues(self) -> list[str]:
        return sorted({name for each in self.workers for name in each.queues or [ALL_QUEUES]})


def draft_of(
    name: str,
    app: AppInfo,
    given: Mapping[str, Any],
    project: Project,
    options: DeployOptions,
    *,
    needs_workers: bool,
) -> Draft:
    """Return the draft for an app, whose row is empty if it is new."""
    named = stated if application_of(stated := AppInfo(given)) else app
    env = given.get("env", app.env) or {}
    workdir = given.get("workdir", app.workdir if app.bundle else None)
    found = _find(project.root / (subdirectory(workdir) or project.member), named, env)
    origins = {each: options.origin(each) for each in given}
    usual = OF_APP if application_of(app) else found.origin
    origins["application"] = origins.get("celery_app") or origins.get("worker_command") or usual
    changes = given if app.bundle else _with_application(project.root, found, given, env)
    draft = Draft(changes=changes, application=found.celery_app, origins=origins)
    if not needs_workers:
        return draft
    draft = _with_procfile(draft, name, app, _stated(project.root, found, env))
    if draft.workers:
        return draft
    worker = NewWorker(name=f"{name}-1", queues=(ALL_QUEUES, *found.queues))
    return replace(draft, workers=[worker])


def with_cores(draft: Draft, loaded: DeployPlanInfo) -> Draft:
    """Give each worker command Celery's default concurrency, unless a setting has another."""
    settings = {each.name: each for each in loaded.settings}
    if not (cores := loaded.cores) or settings["worker_concurrency"].origin != "default":
        return draft

    def sized(worker: NewWorker) -> NewWorker:
        pool = worker.parameters.get("pool", settings["worker_pool"].value)
        if not worker.origin or "max_concurrency" in worker.parameters or pool == "solo":
            return worker
        return replace(
            worker,
            origin=f"{worker.origin}, and the cores of {loaded.branch}",
            parameters={**worker.parameters, "min_concurrency": cores, "max_concurrency": cores},
        )

    return replace(draft, workers=[*map(sized, draft.workers)])


def _find(directory: Path, named: AppInfo, env: Mapping[str, str]) -> Found:
    """Find the application as ``cyme dev`` does, but with the app's variables."""
    if application_of(named):
        name, command = named.celery_app, named.worker_command
        return find_application(directory, name, env, command, for_deploy=True)
    if len(every := applications_of(directory, env, for_deploy=True)) != 1:
        seen = f"several: {listed([each.celery_app for each in every])}" if every else "none"
        raise BadUsage(
            f"Name the Celery application with celery_app=MODULE or worker_command=COMMAND. Cyme "
            f"finds {seen}."
        )
    return find_application(directory, None, env, for_deploy=True)


def _with_application(
    root: Path, application: Found, changes: Mapping[str, Any], env: Mapping[str, str]
) -> dict[str, Any]:
    """Return the changes with the application, its directory and its variables."""

    def shipped(value: str | Path) -> str:
        text = value.as_posix() if isinstance(value, Path) else value
        return text.replace(root.as_posix(), PLACE)

    # A Compose file also has the variables of a developer's computer, which must stay here.
    needed = {
        name: shipped(value)
        for name, value in application.env.items()
        if name in {"DJANGO_SETTINGS_MODULE", "PYTHONPATH"} or shipped(value) != value
    }
    if _has_src_layout(application.workdir):
        # A developer installs such a project by hand, so its requirements rarely name it.
        needed.setdefault("PYTHONPATH", shipped(application.workdir / "src"))
    return {
        "worker_command" if application.is_command else "celery_app": application.celery_app,
        "workdir": shipped(application.workdir) if root in application.workdir.parents else None,
        **changes,
        **({"env": {**needed, **env}} if needed else {}),
    }


def _has_src_layout(directory: Path) -> bool:
    is_package = any((directory / name).is_file() for name in ("pyproject.toml", "setup.py"))
    has_packages = any(directory.glob("src/*/__init__.py"))
    # A module there with the name of a library, as src/celery.py, would hide that library.
    return is_package and has_packages and not any(directory.glob("src/*.py"))


def _stated(root: Path, application: Found, env: Mapping[str, str]) -> Procfile:
    procfile = read_procfile(root, application, env)
    if procfile.workers:
        return procfile
    other = read_commands(root, application, env)
    return replace(
        procfile,
        name=other.name or procfile.name,
        part=other.part,
        workers=other.workers,
        has_beat=procfile.has_beat or other.has_beat,
        unused=[*procfile.unused, *other.unused],
    )


def _with_procfile(draft: Draft, name: str, app: AppInfo, procfile: Procfile) -> Draft:
    """Add the workers of a Procfile. The parameters of the app win over its options."""
    chosen = {key: each for key, each in {**app, **draft.changes}.items() if each}
    overriding = chosen.keys() - {"env", "extra_config", "workdir", "celery_app", "worker_command"}
    if overriding & _CONCURRENCY:
        overriding |= _CONCURRENCY

    def kept(parameters: Mapping[str, Any]) -> dict[str, Any]:
        own = {key: each for key, each in parameters.items() if key not in overriding}
        if "extra_config" in own and "extra_config" in chosen:  # one would replace the other
            own["extra_config"] += f" {chosen['extra_config']}"
        return own

    shared = kept(procfile.app_parameters)
    if "env" in shared:
        shared["env"] = {**shared["env"], **chosen.get("env", {})}
    workers = [
        NewWorker(
            name=f"{name}-{number}",
            origin=procfile.name + (f", {procfile.part} {each.name}" if procfile.part else ""),
            queues=each.queues,
            parameters=kept(each.parameters),
        )
        for number, each in enumerate(procfile.workers, 1)
    ]
    stated = set(procfile.app_parameters).union(*(each.parameters for each in procfile.workers))
    lost = sorted(stated & overriding)
    notes = [f"{listed(lost)} of {procfile.name}, because the app has its own"] if lost else []
    return replace(
        draft,
        changes={**draft.changes, **shared},
        origins={**dict.fromkeys(shared, procfile.name), **draft.origins},
        workers=workers,
        procfile=procfile,
        unused=[*notes, *procfile.unused],
    )
