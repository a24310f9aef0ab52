"""The steps of ``cyme deploy --from``.

A first deploy changes no record before its plan has passed. If it fails later, it removes what it
has created, so that the next try is a first deploy again.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from math import inf
from pathlib import PurePosixPath
from typing import TYPE_CHECKING, Any

from cyme.base.formats.data_files import CURE, has_data
from cyme.base.text.import_errors import missing_module
from cyme.base.text.urls import masked_in
from cyme.base.text.words import does
from cyme.cli import releases
from cyme.cli.exits import BadUsage, CommandFailed, Exit, error_text, exit_of
from cyme.cli.last_queue import application_of
from cyme.cli.local_paths import with_absolute_paths
from cyme.cli.parameters import parameters_with_files
from cyme.cli.project.commands import PROCFILE
from cyme.cli.project.options import DeployOptions, shell_word
from cyme.cli.project.packing import confirm_untracked, report
from cyme.cli.session import AWAY
from cyme.cli.shipping import drift, outcome, periodic, production
from cyme.cli.shipping.draft import Draft, draft_of, with_cores
from cyme.cli.shipping.plan import Plan, dependencies
from cyme.cli.shipping.separation import check_apart, with_known_password
from cyme.cli.shipping.workers import FirstWorkers, lacks_worker
from cyme.cli.text.clean import one_line
from cyme.client import bundles
from cyme.client.errors import ClientError, Conflict, InvalidRequest, NotFound
from cyme.client.packing import Project
from cyme.client.replies.releases import BundleInfo, DeployPlanInfo, ReleaseInfo
from cyme.client.replies.workers import AppInfo
from cyme.errors import CymeError
from cyme.models.bundles import PLACE
from cyme.models.names import check_name
from cyme.values import replace
from cyme.watching.releases.rules.rollout import STAYS_UP_S

if TYPE_CHECKING:
    from cyme.cli.session import CommandSession
    from cyme.client import App

#: After these, the cluster may still complete the deploy.
_UNDECIDED = frozenset({Exit.TIMED_OUT, Exit.UNREACHABLE})
_READS_ENV_FILE = re.compile(r"""/dotenv/|[/ '"]\.env\b""")
_FAILURES = {
    "build": "The build failed on branch {branch}: {detail}",
    "load": "The application does not load on branch {branch}: {detail}",
    "broker": "Branch {branch} cannot use the broker: {detail} broker=URL names another one.",
}


@dataclass(frozen=True, slots=True)
class _FailedPackages:
    """Why a deploy cannot use the packages of the Dockerfile."""

    name: str
    fault: str
    log: str


@dataclass
class Shipping:
    session: CommandSession
    app: str
    options: DeployOptions

    @property
    def _model(self) -> App:
        return self.session.client.apps.of(self.app)

    def dry_run(self) -> None:
        """List the files, which needs no branch, and show the plan."""
        session = self.session
        app = None
        try:
            app = self._app_row()
        except CymeError as exc:
            session.warn(f"Cyme cannot make the plan: {error_text(exc)}")
        with self._packed(app) as project:
            session.out_lines(map(one_line, project.files))
            report(session, project, self.options.build)
            try:
                confirm_untracked(session, project)  # the plan needs the files on a branch
                if app is not None and not (draft := self._plan(project, app).draft).workers:
                    self._compare(self._worker_lines(project, app, draft.changes))
            except CymeError as exc:
                session.warn(f"The deploy would stop: {error_text(exc)}")
        session.info("This was a dry run: nothing was changed.")

    def deploy(self, finish: Callable[[ReleaseInfo], int]) -> int:
        """Ship the project. ``finish`` follows a release, and returns its exit code."""
        session = self.session
        app = self._app_row()
        plan = None
        with self._packed(app) as project, _changing_nothing():
            report(session, project, self.options.build)
            confirm_untracked(session, project)
            if app.bundle and not lacks_worker(session, self.app):
                if (
                    self.options.workers_from is not None
                    and "workers_from" not in self.options.tables
                ):
                    session.warn("--workers-from has no effect, because the app has its workers.")
                changes = self._given(project, app)
                bundle = self._bundle(project, changes)
                python = f"Python {bundle.python} and " if bundle.file else ""
                session.info(f"The environment has {python}{'; '.join(dependencies(bundle))}.")
            else:
                plan = self._plan(project, app)
                changes = plan.draft.changes
                bundle = plan.bundle
            lines = self._worker_lines(project, app, changes)
        members = {**changes, **self.options.rollout, **bundles.shipment_members(project)}
        members["bundle"] = bundle.bundle
        if plan is not None and plan.draft.workers:
            code = self._first_release(plan, members, finish, app)
            return code or self._send_periodic(is_first=True)
        code = finish(releases.start(session, self.app, members))
        if code == Exit.OK:
            self._compare(lines)
        return code or self._send_periodic(is_first=False)

    def _packed(self, app: AppInfo | None) -> AbstractContextManager[Project]:
        """Pack the project, by default with the ignored files that the app has now."""
        if not (app and app.bundle) or self.options.include is not None:
            return self.options.packed(app)
        if (kept := self._model.releases.included()) is None:
            self.session.warn("No branch that answers has the app's code, with its --include.")
        elif kept:
            words = " ".join(f"--include {shell_word(each)}" for each in kept)
            self.session.info(f"The app keeps {words}; --include '' drops that.")
        return self.options.packed(app, kept or ())

    def _worker_lines(
        self, project: Project, app: AppInfo, changes: Mapping[str, Any]
    ) -> Draft | None:
        """Return the draft that a first deploy would have, if its workers are a Procfile's."""
        has_procfile = any(PurePosixPath(each).name == PROCFILE for each in project.files)
        if not has_procfile or not application_of(app) or self.session.given.nowait:
            return None
        try:
            draft = draft_of(self.app, app, changes, project, self.options, needs_workers=True)
        except (BadUsage, CymeError, OSError):  # a comparison is no reason to stop a deploy
            return None
        return draft if draft.reading.workers.is_procfile else None

    def _compare(self, lines: Draft | None) -> None:
        try:
            if lines is not None:
                drift.report(self.session, self.app, lines)
        except ClientError as exc:
            self.session.warn(f"Cyme cannot compare the Procfile's workers: {error_text(exc)}")

    def _app_row(self) -> AppInfo:
        check_name("app", self.app)
        try:
            return self.session.client.apps.get(self.app).info
        except NotFound:
            return AppInfo({})

    def _given(self, project: Project, app: AppInfo) -> Mapping[str, Any]:
        session = self.session
        options = self.options
        changes = parameters_with_files(options.words, app, options.env_files, session.warn)
        if changes.get("workdir"):
            changes["workdir"] = str(PurePosixPath(PLACE, project.member, changes["workdir"]))
        if session.given.broker and not app:
            changes.setdefault("broker", session.given.broker)
        if isinstance(changes.get("broker"), str) and not app.bundle:
            changes["broker"] = with_known_password(session, changes["broker"])
        return with_absolute_paths(session, changes)

    def _bundle(self, project: Project, changes: Mapping[str, Any]) -> BundleInfo:
        return self._accepted(self._first_bundle(project, changes))

    def _first_bundle(self, project: Project, changes: Mapping[str, Any]) -> BundleInfo:
        self._model.releases.upload(project)
        return self._resolved(project, changes)

    def _resolved(
        self, project: Project, changes: Mapping[str, Any], what: str = "the dependencies"
    ) -> BundleInfo:
        def explain(branch: str) -> None:
            self.session.info(f"Branch {branch} resolves {what}.")

        parameters = {**changes, **self.options.choices}
        return self._model.releases.make_bundle(project, parameters, explain)

    def _accepted(self, made: BundleInfo) -> BundleInfo:
        session = self.session
        if made.bundle is None:
            releases.show_output(session, made.log)
            text = bundles.failure_text(made)
            raise CommandFailed(_with_own_python(text) if made.log else text)
        for warning in made.warnings:
            session.warn(warning)
        return made

    # --- the plan ---------------------------------------------------------------------------------

    def _plan(self, project: Project, app: AppInfo) -> Plan:
        """Show the plan, and raise ``CommandFailed`` if the deploy must not begin."""
        session = self.session
        options = self.options
        needs_workers = not app or lacks_worker(session, self.app)
        given = self._given(project, app)
        draft = draft_of(self.app, app, given, project, options, needs_workers=needs_workers)
        bundle = self._first_bundle(project, draft.changes)
        differs = production.difference(draft.reading, bundle) if bundle.bundle else None
        is_open = not (app.bundle or options.selects_packages or session.given.local)
        tried = None
        if differs and differs.is_clear and is_open:
            tried = self._plan_of_production(project, draft, bundle, differs)
        if isinstance(tried, Plan):
            plan = tried
        else:
            if tried:
                session.warn(f"The deploy goes on without {tried.name}, which fails: {tried.fault}")
            plan = self._loaded_plan(draft, self._accepted(bundle))
            plan = replace(plan, lacking=differs)
        plan.show(session)
        if not options.rollout.get("allow_empty_data"):
            _check_data(project, plan.loaded)
        failed_step = plan.loaded.failed_step
        if failed_step and not needs_workers:  # its instances may have settings of their own
            session.warn(_failure(plan.loaded))
        elif failed_step == "load" and options.before:
            session.warn(_failure(plan.loaded))
            session.warn("It may need --before, so Cyme checks its queues after that command.")
        else:
            if isinstance(tried, _FailedPackages):
                self._check_without(tried, plan.loaded)
            self._check(plan)
        return plan

    def _plan_of_production(
        self, project: Project, draft: Draft, plain: BundleInfo, differs: production.Difference
    ) -> Plan | _FailedPackages:
        """Return the plan with the packages of the Dockerfile, or why they fail here.

        An image has libraries that the machine may lack, and the tasks may run without them.
        """
        name = f"{differs.flags} of {differs.origin}"
        try:
            changes = {**draft.changes, **differs.choices(plain)}
            bundle = self._resolved(project, changes, f"those of {differs.origin}")
        except (Conflict, InvalidRequest) as exc:
            return _FailedPackages(name, error_text(exc), "")
        if not bundle.bundle:
            return _FailedPackages(name, bundle.detail, bundle.log)
        plan = self._loaded_plan(draft, bundle)
        step = plan.loaded.failed_step
        # Further packages do not keep code from loading, but another file may lack some.
        is_to_blame = step == "build"
        if step == "load" and differs.requirements:
            is_to_blame = self._load(draft, plain).failed_step not in {"build", "load"}
        if is_to_blame:
            return _FailedPackages(name, _failure(plan.loaded), plan.loaded.log)
        self._accepted(bundle)
        return replace(plan, taken=differs)

    def _check_without(self, packages: _FailedPackages, loaded: DeployPlanInfo) -> None:
        """Stop if a module is missing. The branch's advice does not know what has been tried."""
        if loaded.failed_step == "load" and (module := missing_module(loaded.detail)):
            releases.show_output(self.session, packages.log)
            raise CommandFailed(
                f"The application lacks the module {module}. The deploy is without "
                f"{packages.name}, so correct that failure first: {packages.fault}"
            )

    def _loaded_plan(self, draft: Draft, bundle: BundleInfo) -> Plan:
        loaded = self._load(draft, bundle)
        return Plan(self.app, self.options, with_cores(draft, loaded), bundle, loaded)

    def _load(self, draft: Draft, bundle: BundleInfo) -> DeployPlanInfo:
        def explain(branch: str) -> None:
            self.session.info(f"Branch {branch} builds the code and loads the application.")

        if self.session.given.local:  # no branch runs that could load it
            return DeployPlanInfo({})
        members = {**draft.changes, "bundle": bundle.bundle, "queues": draft.queues}
        members["start_timeout"] = self.options.rollout.get("start_timeout")
        return self._model.releases.plan(members, explain)

    def _check(self, plan: Plan) -> None:
        if plan.loaded.failed_step:
            releases.show_output(self.session, plan.loaded.log)
            text = _failure(plan.loaded) + _on_env_file(plan.loaded)
            is_of_packages = plan.loaded.failed_step == "build" and plan.bundle.file
            raise CommandFailed(_with_own_python(text) if is_of_packages else text)
        _check_broker(plan)
        check_apart(self.session, plan)

    # --- the first release ------------------------------------------------------------------------

    def _first_release(
        self,
        plan: Plan,
        members: Mapping[str, Any],
        finish: Callable[[ReleaseInfo], int],
        app: AppInfo,
    ) -> int:
        session = self.session
        workers = FirstWorkers(self.session, self.app)
        number = None
        if not app:  # the release needs it at once, also with --nowait
            session.client.apps.write(self.app, {}, must_be_new=True)
            session.info(f"The app {self.app} is created.")
        try:
            release = releases.start(session, self.app, members) if app else self._begin(members)
            number = release.number
            if (code := finish(release)) == Exit.OK and not session.given.nowait:
                self._start(plan, workers)
        except CymeError as exc:
            if exit_of(exc) not in _UNDECIDED:
                self._undo(number, workers, app)
            raise
        if code == Exit.FAILED:
            self._undo(number, workers, app)
        return code

    def _begin(self, members: Mapping[str, Any]) -> ReleaseInfo:
        # The empty app has the default broker of the asked branch, which nobody has chosen.
        reset = {} if "hostname" in members else {"broker": None}
        release = self._model.releases.add_with({**reset, **members}).info
        number = release.number
        bundle = members["bundle"]
        self.session.info(f"Release {number} of {self.app} begins, with the bundle {bundle}.")
        return release

    def _start(self, plan: Plan, workers: FirstWorkers) -> None:
        rollout = self.options.rollout
        if plan.loaded.failed_step:
            loaded = self._load(plan.draft, plan.bundle)
            plan = replace(plan, draft=with_cores(plan.draft, loaded), loaded=loaded)
            plan.show(self.session)
            self._check(plan)
        workers.create(plan.draft)
        workers.watch(
            start_timeout_s=plan.start_timeout_s,
            stays_up_s=min(STAYS_UP_S, rollout.get("watch", inf)),
        )
        outcome.report(self.session, plan)

    def _undo(self, number: int | None, workers: FirstWorkers, before: AppInfo) -> None:
        session = self.session
        model = self._model
        try:
            latest = next(iter(model.releases), None)
            others = {each.name for each in model.instances.all()} - {*workers.created}
            if (latest and latest.number) != number or others - {*(latest.tried if latest else ())}:
                return  # another caller has begun to use the app
            if not before:
                session.client.apps.delete(self.app, force=True)
                session.info(f"The app {self.app} is deleted again.")
            elif latest and latest.state == "done":
                for name in workers.created:
                    model.instances.delete(name)
                self._restore(before, latest.info)
                session.info(f"The app {self.app} is as it was before.")
        except ClientError as exc:
            session.warn(f"The app {self.app} stays as it is now: {error_text(exc)}")

    def _restore(self, before: AppInfo, release: ReleaseInfo) -> None:
        if application_of(before):
            rollback = self._model.releases.rollback(release.number).info
            releases.follow(self.session, rollback, self.session.given.wait_timeout_s)
        else:  # a rollback needs earlier code
            names = {each.parameter.partition(".")[0] for each in release.changes}
            self.session.client.apps.write(self.app, {it: before[it] for it in names & {*before}})

    def _send_periodic(self, *, is_first: bool) -> int:
        session = self.session
        is_wanted = self.options.take_over
        if session.given.nowait:
            if is_first or is_wanted:
                session.warn("With --nowait, the command starts no worker and no periodic task.")
        elif is_wanted or (is_first and periodic.offer(session, self.app)):
            return periodic.take_over(session, self.app)
        return Exit.OK


@contextmanager
def _changing_nothing() -> Iterator[None]:
    try:
        yield
    except AWAY as exc:
        advice = "Nothing was deployed either way, so you can repeat the command."
        raise CommandFailed(f"{error_text(exc)} {advice}", exit_of(exc)) from exc


def _check_data(project: Project, loaded: DeployPlanInfo) -> None:
    """Stop if the project has a database or uploads that the workers would not use."""
    shipped = {project.root / each for each in project.files}
    for setting, place in (loaded.shipped_data or {}).items():
        if has_data(project.root / place, lambda each: each in shipped):
            raise CommandFailed(
                f"{setting} is inside the shipped directory, so the workers would not use this "
                f"project's {place}. {CURE}."
            )


def _check_broker(plan: Plan) -> None:
    """Stop if the first workers would wait at another broker than the project's."""
    setting = plan.setting("broker_url")
    brokers = plan.draft.reading.brokers
    if not (plan.draft.workers and setting and setting.origin == "default"):
        return
    is_known = str(setting.value) in map(masked_in, brokers.values())
    if brokers and not is_known and "broker" not in plan.draft.changes:
        raise CommandFailed(
            f"{plan.draft.reading.application.celery_app} has no broker, although "
            f"{does([*brokers], 'name')} one. So its workers would miss the project's tasks. "
            "Give it its variables with --env-file, name the module that configures it with "
            "celery_app=, or name the broker with broker=URL. An empty broker= takes the "
            "cluster's default."
        )


def _with_own_python(failure: str) -> str:
    if "python=" in failure:
        return failure
    return (
        f"{failure.rstrip().removesuffix('.')}. If the project's own installation works, run it "
        "on each machine, and name that interpreter with python=PATH."
    )


def _on_env_file(loaded: DeployPlanInfo) -> str:
    if loaded.failed_step != "load" or not _READS_ENV_FILE.search(loaded.detail):
        return ""
    return (
        " The application seems to read a .env file, which a deploy never ships. --env-file sets "
        "variables, so choose settings that read those. If the file only has to exist, "
        "--build 'touch .env' creates it. If it must have the values, put it on each machine, and "
        "link it with --build 'ln -s /PATH/.env .env'."
    )


def _failure(loaded: DeployPlanInfo) -> str:
    assert loaded.failed_step is not None
    detail = f"{loaded.detail.removesuffix('.')}."
    return _FAILURES[loaded.failed_step].format(branch=loaded.branch, detail=detail)
