"""What the project and the command line state about an app and its first workers."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from cyme.base.text.words import listed
from cyme.cli.last_queue import application_of
from cyme.cli.project.applications import Application
from cyme.cli.project.commands import PROCFILE
from cyme.cli.project.options import DeployOptions
from cyme.cli.project.reading import Purpose, Reading, Request, read_project, source
from cyme.cli.project.tree import search
from cyme.cli.project.workers import ALL_QUEUES
from cyme.client.packing import Project
from cyme.client.replies.releases import DeployPlanInfo
from cyme.client.replies.workers import AppInfo
from cyme.models.bundles import PLACE, subdirectory
from cyme.values import replace

OF_APP = "the app's parameters"

_CONCURRENCY = frozenset({"min_concurrency", "max_concurrency"})


@dataclass(frozen=True, slots=True, kw_only=True)
class NewWorker:
    name: str
    origin: str = ""  # where its worker command is from, in words
    queues: Sequence[str]  # without any, it follows the application's defaults
    parameters: Mapping[str, Any] = field(default_factory=dict, repr=False)


@dataclass(frozen=True, slots=True, kw_only=True)
class Draft:
    changes: Mapping[str, Any] = field(repr=False)
    reading: Reading
    origins: Mapping[str, str]  # of the application and of each changed parameter
    workers: Sequence[NewWorker] = ()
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
    request = Request(
        directory=project.root / (subdirectory(workdir) or project.member),
        environ=env,
        celery_app=named.celery_app if application_of(named) else None,
        worker_command=named.worker_command if application_of(named) else None,
        workers_from=None if options.workers else options.workers_from,
        workers=options.workers,
        purpose=Purpose.DEPLOY,
    )
    reading = read_project(search(project.root, project.files), request)
    found = reading.application
    origins = {each: options.origin(each) for each in given}
    usual = OF_APP if application_of(app) else found.origin
    origins["application"] = origins.get("celery_app") or origins.get("worker_command") or usual
    changes = given if app.bundle else _with_application(project.root, found, given, env)
    draft = Draft(changes=changes, reading=reading, origins=origins)
    if not needs_workers:
        return draft
    draft = _with_workers(draft, name, app)
    if draft.workers:
        return draft
    worker = NewWorker(name=f"{name}-1", queues=(ALL_QUEUES, *reading.queues))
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


def _with_application(
    root: Path, application: Application, changes: Mapping[str, Any], env: Mapping[str, str]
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


def _with_workers(draft: Draft, name: str, app: AppInfo) -> Draft:
    """Add the project's workers. The parameters of the app win over their options."""
    stated = draft.reading.workers
    chosen = {key: each for key, each in {**app, **draft.changes}.items() if each}
    overriding = chosen.keys() - {"env", "extra_config", "workdir", "celery_app", "worker_command"}
    if overriding & _CONCURRENCY:
        overriding |= _CONCURRENCY

    def kept(parameters: Mapping[str, Any]) -> dict[str, Any]:
        own = {key: each for key, each in parameters.items() if key not in overriding}
        if "extra_config" in own and "extra_config" in chosen:  # one would replace the other
            own["extra_config"] += f" {chosen['extra_config']}"
        return own

    shared = kept(stated.app_parameters)
    if "env" in shared:
        shared["env"] = {**shared["env"], **chosen.get("env", {})}
    workers = [
        NewWorker(
            name=f"{name}-{number}",
            origin=source(each.origin, is_guess=stated.is_guess),
            queues=each.queues,
            parameters=kept(each.parameters),
        )
        for number, each in enumerate(stated.each, 1)
    ]
    names = set(stated.app_parameters).union(*(each.parameters for each in stated.each))
    lost = sorted(names & overriding)
    notes = [f"{listed(lost)} of {stated.origin}, because the app has its own"] if lost else []
    return replace(
        draft,
        changes={**draft.changes, **shared},
        origins={**dict.fromkeys(shared, stated.origin or PROCFILE), **draft.origins},
        workers=workers,
        unused=[*draft.reading.candidates, *notes, *stated.procfile_notes, *stated.notes],
    )
