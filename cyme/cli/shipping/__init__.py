"""``cyme deploy --from``: ships a project, and gives a new app its worker and its schedules."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path, PurePosixPath
from typing import TYPE_CHECKING, Any

import click

from cyme.cli import actions, environment, kinds, releases, waiting
from cyme.cli.dev.project import Found, applications_of, find_application
from cyme.cli.exits import BadUsage, CommandFailed, Exit
from cyme.cli.last_queue import application_of
from cyme.cli.local_paths import with_absolute_paths
from cyme.cli.parameters import parameters_with_files
from cyme.cli.project.options import DeployOptions
from cyme.cli.project.packing import report
from cyme.cli.rows import as_row, as_rows
from cyme.cli.text.clean import one_line
from cyme.client import bundles
from cyme.client.errors import ClientError, NotFound
from cyme.client.packing import Project
from cyme.models.bundles import PLACE, subdirectory
from cyme.models.names import check_name, is_stand_in
from cyme.models.parameters import check_command
from cyme.text.words import counted, listed

if TYPE_CHECKING:
    from cyme.cli.session import Session
    from cyme.cli.text.tables import Row
    from cyme.client import App

_CLEANUP = "celery.backend_cleanup"


@dataclass
class Shipping:
    session: Session
    app: str
    options: DeployOptions
    _queues: Sequence[str] = field(default=(), init=False)  # that the project's Procfile names

    @property
    def _model(self) -> App:
        return self.session.client.apps.of(self.app)

    def list_files(self) -> None:
        with self._packed() as project:
            self.session.out_lines(map(one_line, project.files))
        self.session.info("This was a dry run: nothing was shipped.")

    def start(
        self, words: Sequence[str], choices: Mapping[str, Any], rollout: Mapping[str, Any]
    ) -> Row:
        """Upload the project, and start its release."""
        session = self.session
        check_name("app", self.app)
        if rollout.get("before"):
            check_command("before", rollout["before"])
        try:
            app = as_row(session.client.apps.get(self.app))
        except NotFound:
            app = {}
        changes = self._changes(words, app)
        with self._packed() as project:
            if not app.get("bundle"):
                changes = self._with_application(project, app, changes)
            try:
                self._model.releases.upload(project)
            except NotFound as exc:
                raise CommandFailed("The branch is too old for --from. Upgrade it.") from exc
            bundle = self._bundle(project, {**changes, **choices})
        members = {**changes, **rollout, **bundles.shipment_members(project), "bundle": bundle}
        if app:
            return releases.start(session, self.app, members)
        actions.create(session, kinds.APPS, self.app, {}, may_exist=True)
        release = as_row(self._model.releases.add_with(members))
        session.info(f"Release {release['number']} of {self.app} begins, with the bundle {bundle}.")
        return release

    def _changes(self, words: Sequence[str], app: Row) -> dict[str, Any]:
        changes = parameters_with_files(words, app, self.options.env_files, self.session.warn)
        if changes.get("workdir"):
            changes["workdir"] = str(PurePosixPath(PLACE, changes["workdir"]))
        return with_absolute_paths(self.session, changes)

    @contextmanager
    def _packed(self) -> Iterator[Project]:
        with self.options.packed() as project:
            report(self.session, project, self.options.build)
            yield project

    def _with_application(
        self, project: Project, app: Row, changes: Mapping[str, Any]
    ) -> dict[str, Any]:
        """Return the changes with the application, its directory and its variables."""
        named = changes if application_of(changes) else app
        env = changes.get("env", app.get("env")) or {}
        application = _find(project.root, named, changes.get("workdir"), env)
        self._queues = application.queues
        if not application_of(named):
            self.session.info(
                f"The application is {application.celery_app}, from {application.origin}."
            )

        def shipped(path: object) -> str:
            return str(path).replace(str(project.root), PLACE)

        # A Procfile also gets the variables of the developer's .env, which must stay here.
        needed = {
            name: shipped(value)
            for name, value in application.env.items()
            if name in {"DJANGO_SETTINGS_MODULE", "PYTHONPATH"} or shipped(value) != value
        }
        if _has_src_layout(application.workdir):
            # A developer installs such a project by hand, so its requirements rarely name it.
            needed.setdefault("PYTHONPATH", shipped(application.workdir / "src"))
        is_below = project.root in application.workdir.parents
        return {
            "worker_command" if application.is_command else "celery_app": application.celery_app,
            "workdir": shipped(application.workdir) if is_below else None,
            **changes,
            **({"env": {**needed, **env}} if needed else {}),
        }

    def _bundle(self, project: Project, parameters: Mapping[str, Any]) -> str:
        session = self.session

        def explain(branch: str) -> None:
            session.info(f"Branch {branch} resolves the dependencies.")

        made = self._model.releases.make_bundle(project, parameters, explain)
        if made["bundle"] is None:
            releases.show_output(session, made["log"])
            raise CommandFailed(bundles.failure_text(made))
        if made["file"]:
            session.info(f"The environment has Python {made['python']} and {made['file']}.")
        else:
            session.info(
                "The app keeps its own interpreter. Deploy with an empty 'python=' to let Cyme "
                "build an environment."
            )
        return str(made["bundle"])

    # --- after the release ------------------------------------------------------------------------

    def put_to_work(self, *, take_over: bool) -> int:
        """Start a worker if the app has none, and offer to send its periodic tasks."""
        session, is_new = self.session, self._lacks_worker()
        if session.given.nowait:
            if is_new or take_over:
                session.warn("With --nowait, the command starts no worker and no periodic task.")
            return Exit.OK
        if is_new:
            self._start_worker()
        if take_over or (is_new and self._offer_schedules()):
            return self._take_over()
        return Exit.OK

    def _lacks_worker(self) -> bool:
        instances = as_rows(self._model.instances.all())
        if not all(is_stand_in(each["name"], tuple(each["queues"])) for each in instances):
            return False
        client = self.session.client
        if client.scaling_policies(app=self.app):
            return False
        return not client.group_scaling_policies(app=self.app)

    def _start_worker(self) -> None:
        session, name = self.session, f"{self.app}-1"
        application = self._model.application()
        own = [each["name"] for each in application["queues"]]
        others = [each for each in self._queues if each not in own]
        for queue in others:
            self._model.queues.add(queue)
        # An instance without queues follows the defaults of later releases.
        is_default = {*own, *others} <= set(application["consumed"])
        members = {} if is_default else {"queues": [*own, *others]}
        actions.create(session, kinds.INSTANCES, name, members, may_exist=True, app=self.app)
        waiting.wait_for(session, [name], waiting.is_running, "running")

    def _offer_schedules(self) -> bool:
        try:
            entries = self._model.schedules.take_over(dry_run=True)
        except ClientError as exc:
            self.session.warn(f"Cyme cannot read the periodic tasks: {exc.detail}")
            return False
        if not (names := _sent(entries)):
            return False
        self.session.info(f"The application has periodic tasks: {listed(names)}.")
        question = "Send them from now on? Stop Celery's beat first, if one runs"
        if environment.may_ask() and click.confirm(question, err=True):
            return True
        self.session.info(f"'cyme take-over {self.app}' sends them in place of Celery's beat.")
        return False

    def _take_over(self) -> int:
        entries = self._model.schedules.take_over()
        self.session.info(f"Cyme sends {counted(len(_sent(entries)), 'periodic task')}.")
        for each in entries:
            if each["done"] == "refused":
                self.session.warn(f"{each['entry']} is not sent: {each['why']}")
            elif each["done"] == "stops":
                self.session.warn(f"{each['entry']} runs only in beat.")
        is_whole = all(each["done"] != "refused" for each in entries)
        return Exit.OK if is_whole else Exit.PARTLY


def _sent(entries: Sequence[Row]) -> list[str]:
    sent = (each["entry"] for each in entries if each["done"] not in {"refused", "stops"})
    return [name for name in sent if name != _CLEANUP]


def _has_src_layout(directory: Path) -> bool:
    is_package = any((directory / name).is_file() for name in ("pyproject.toml", "setup.py"))
    has_packages = any(directory.glob("src/*/__init__.py"))
    # A module there with the name of a library, as src/celery.py, would hide that library.
    return is_package and has_packages and not any(directory.glob("src/*.py"))


def _find(root: Path, named: Row, workdir: str | None, env: Mapping[str, str]) -> Found:
    """Find the application as ``cyme dev`` does, but with the app's variables."""
    directory = root / subdirectory(workdir)
    if not application_of(named) and len(every := applications_of(directory, env)) != 1:
        seen = f"several: {listed([each.celery_app for each in every])}" if every else "none"
        raise BadUsage(
            f"Name the Celery application with celery_app=MODULE or worker_command=COMMAND. Cyme "
            f"finds {seen}."
        )
    return find_application(directory, named.get("celery_app"), env, named.get("worker_command"))
