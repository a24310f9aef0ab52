"""Plans the twin of a foreign worker, and proves that it would take the same tasks.

The planner loads the twin's application, and asks the old worker over that application's broker.
An answer with the old worker's pid shows that both use one broker. Nothing here writes a record.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Final

from msgspec import Struct

from cyme.base.text.masking import masked_text, secrets_of
from cyme.base.text.words import listed
from cyme.brokers.surveys import WorkerSurveys
from cyme.controller.application.interfaces import Machine
from cyme.controller.application.worker_commands import program_name
from cyme.controller.applications import Applications
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import Conflict, NotSupported
from cyme.hosting.adoption.rules.steps import (
    Adoption,
    ForeignWorker,
    inherited,
    node_name_of,
    twin_queues,
)
from cyme.interpreter import homes
from cyme.models.application import Application
from cyme.models.changes import spec_with
from cyme.models.command_lines import app_name, arguments_of, free_name, instance_name, usable_name
from cyme.models.names import RESERVED_APP_NAMES, check_name
from cyme.models.parameters import check_changes
from cyme.models.pools import pool_named
from cyme.models.records import App, Broker, WorkerSpec
from cyme.models.requests.adoptions import AdoptionState, Wish
from cyme.models.running_workers import WorkerProfile
from cyme.models.variables import unset_for
from cyme.models.worker_options import own_without_beat
from cyme.values import replace, repr_without
from cyme.worker_protocol.built_in_tasks import is_built_in

#: Timeout for the old worker's answer, in seconds. A solo worker answers only between tasks.
OLD_WORKER_TIMEOUT_S: Final = 15.0

_CODE: Final = ("celery_app", "worker_command", "workdir", "python")
_OF_APPS: Final[Sequence[str]] = (*_CODE, "env", "broker", "result_backend")


class Twin(Struct, frozen=True, kw_only=True):
    """An adoption, and the parameters of the app and the instance that it creates."""

    adoption: Adoption
    app_changes: Mapping[str, Any]
    instance_changes: Mapping[str, Any]

    __repr__ = repr_without("app_changes", "instance_changes")


class Twins(UseCases):
    def __init__(
        self, context: Context, applications: Applications, machine: Machine, surveys: WorkerSurveys
    ) -> None:
        super().__init__(context)
        self._applications = applications
        self._machine = machine
        self._surveys = surveys

    def plan(
        self, worker: ForeignWorker, workers: Sequence[ForeignWorker], wish: Wish, timeout_s: float
    ) -> Twin:
        """Return the twin of one of this machine's workers.

        Raises:
            Conflict: The twin would not take the same tasks, or that cannot be shown.
            WorkerStartFailed: The application does not load.
        """
        notes = [*worker.command.notes]
        app = self._app_for(worker, wish)
        base = app.spec if app is not None else WorkerSpec()
        given = _parameters(worker, wish, app, notes)
        check_changes(given)
        own_spec = spec_with(WorkerSpec(), given).over(base)
        name = app.name if app else wish.app or self._new_app_name(worker)
        here = homes.localized(own_spec, self._records.branch_dir, name)
        application = (
            self._applications.load_here(here, timeout_s - OLD_WORKER_TIMEOUT_S) or Application()
        )
        if application.node and not worker.command.node and own_spec.worker_command:
            named = replace(worker, node=node_name_of(application.node, worker.hostname))
            workers = [named if each == worker else each for each in workers]
            worker = named
        broker = own_spec.broker or application.broker or self._default_broker
        spec = replace(own_spec, broker=replace(broker, options=application.broker_options))
        profile = self._profile(worker, workers, spec)
        _check_tasks(worker, profile, application)
        is_own = profile.pid == worker.reported_pid
        queues = twin_queues(worker.command, application, profile.queues if is_own else None)
        if is_own and not queues and not profile.queues:
            raise _refusal(worker, "It consumes from no queue, so it needs no twin.")
        if paused := sorted(
            {*(queues or application.consumed)} & {*(app.paused_queues if app else ())}
        ):
            raise _refusal(worker, f"The app has paused {listed(paused)}; resume that first.")
        given |= self._concurrency(worker, application, profile.slots if is_own else None)
        if application.is_direct:
            notes.append("Tasks for the old worker's own queue (worker_direct) will not be run.")
        shared = {} if app else {name: given[name] for name in _OF_APPS if name in given}
        common = spec_with(base, shared)
        own = {
            name: value
            for name, value in given.items()
            if name.endswith("concurrency") or spec_with(common, {name: value}) != common
        }
        if "env" in own:
            own |= unset_for(dict(common.env or ()), own["env"])
        adoption = self._adoption(
            worker, name, wish, {**given, "queues": ",".join(queues)}, own_spec
        )
        declared = {each.name for each in application.queues}
        declared.update(each.name for each in self._records.queues_of(name))
        return Twin(
            adoption=replace(
                adoption,
                notes=(*notes, *adoption.notes),
                is_new_app=app is None,
                new_queues=tuple(each for each in queues if each not in declared),
            ),
            app_changes=shared,
            instance_changes={**own, "queues": queues},
        )

    def _app_for(self, worker: ForeignWorker, wish: Wish) -> App | None:
        """Return the app that was named, or else the one with the worker's code; None for new."""
        if wish.app is not None:
            return self._records.app(check_name("app", wish.app))
        given = worker.command.parameters
        code = (given.get("celery_app"), given.get("worker_command"), worker.workdir, worker.python)
        apps = () if worker.difference else self._records.apps()
        same = (app for app in apps if code == tuple(getattr(app.spec, each) for each in _CODE))
        return next(same, None)

    def _new_app_name(self, worker: ForeignWorker) -> str:
        taken = [*RESERVED_APP_NAMES, *(each.name for each in self._records.apps())]
        is_named = "celery_app" in worker.command.parameters
        name = worker.celery_app if is_named else program_name(worker.celery_app)
        return free_name(app_name(name), taken)

    def _profile(
        self, worker: ForeignWorker, workers: Sequence[ForeignWorker], spec: WorkerSpec
    ) -> WorkerProfile:
        """Return the answer of the old worker, or of another one here that has the same name."""
        if spec.broker is None:
            raise NotSupported("This branch cannot ask workers.")
        answers = self._surveys.profiles(spec.broker, [worker.node], timeout_s=OLD_WORKER_TIMEOUT_S)
        profile = answers.get(worker.node)
        # Many workers have the default name. A namesake that may use another broker proves nothing.
        namesakes = {
            each.reported_pid: each
            for each in workers
            if each.node == worker.node and each.broker_hints == worker.broker_hints
        }
        if profile is None or profile.pid is None or profile.pid not in namesakes:
            raise _refusal(
                worker,
                f"It does not answer on {spec.broker.masked_url}, where its twin would consume. "
                "Try again if it is busy or starting. If it uses another broker, create an app "
                "with that broker and name the app.",
            )
        if profile.pid != worker.reported_pid:  # its namesake may run another application
            is_alike = namesakes[profile.pid].celery_app == worker.celery_app
            return profile if is_alike else replace(profile, registered=())
        return profile

    def _concurrency(
        self, worker: ForeignWorker, application: Application, slots: int | None
    ) -> Mapping[str, int]:
        """Return the limits that the twin needs, because Cyme's default is not Celery's."""
        given = worker.command.parameters
        machine = self._machine
        pool = pool_named(given.get("pool") or application.pool)
        if "max_concurrency" in given or application.autoscale or pool.name == "solo":
            return {}
        count = slots or application.concurrency or machine.processors()
        return {"min_concurrency": count, "max_concurrency": count}

    def _adoption(
        self,
        worker: ForeignWorker,
        app: str,
        wish: Wish,
        given: Mapping[str, Any],
        own_spec: WorkerSpec,
    ) -> Adoption:
        taken = [each.name for each in self._records.instances()]
        if wish.name in taken:
            raise Conflict(f"There is an instance {wish.name!r} already. Choose another name.")
        short = usable_name(worker.node.partition("@")[0])
        name = wish.name or free_name(instance_name(short, app), taken)
        command = worker.command
        env = dict(own_spec.env or ())
        shown = {**{each: getattr(own_spec, each) for each in _CODE}, **given}
        beat = arguments_of({**command.options, **command.beat_options})
        return Adoption(
            node=worker.node,
            branch=self._records.branch_id,
            process=worker.process,
            celery_app=worker.celery_app,
            app=app,
            instance=check_name("instance", name),
            state=AdoptionState.PLANNED,
            reason="nothing is changed",
            since=self._clock.wall(),
            manager=worker.manager,
            parameters={
                name: masked_text(getattr(value, "url", str(value)), secrets_of(env))
                for name, value in shown.items()
                if value and name != "env"
            },
            variables=tuple(sorted(env)),
            notes=(_BEAT_NOTE,) if command.runs_beat else (),
            beat_arguments=beat if command.runs_beat else "",
            is_term_cold=(worker.env or env).get("REMAP_SIGTERM") == "SIGQUIT",
        )


_BEAT_NOTE: Final = (
    "It runs beat (-B). The twin restarts with -B when the old worker has ended, so that no "
    "periodic task is sent twice."
)


def _parameters(
    worker: ForeignWorker, wish: Wish, app: App | None, notes: list[str]
) -> dict[str, Any]:
    """Return the parameters of a twin. Its app supplies those that the process does not show."""
    # The twin gets a beat only from the old worker, and only when that has ended.
    of_app = app.spec.arguments if app is not None else None
    arguments = own_without_beat(arguments_of(worker.command.options), of_app)
    given = {**worker.command.parameters, "arguments": arguments}
    if "broker" in given:
        given["broker"] = Broker(given["broker"])
    seen = None if worker.difference else worker.env
    env = (
        None if seen is None and wish.env is None else {**inherited(seen or {}), **(wish.env or {})}
    )
    given |= {"workdir": worker.workdir, "python": worker.python, "env": env}
    has_code = app is not None and app.spec.application_name is not None
    unknown = [name for name in ("workdir", "python", "env") if given[name] is None]
    if worker.difference and not has_code:
        raise _refusal(
            worker,
            f"{worker.difference}, so the branch cannot run its code as it is. Start a branch "
            "there as the same user, or create an app with the same code and name that app.",
        )
    if unknown == ["env"] and not has_code:
        raise _refusal(
            worker,
            "Its environment cannot be read; the package setproctitle overwrites it. Give its "
            "variables (--env-file), or name an app that has them.",
        )
    if unknown and not has_code:
        raise _refusal(
            worker, f"Its {unknown[0]} is gone or cannot be read. Name an app that has it."
        )
    if worker.difference:
        unknown += ["celery_app", "broker", "result_backend"]
        given.pop("worker_command", None)
    if unknown and app is not None:
        notes.append(f"The twin takes {', '.join(unknown)} from the app {app.name}.")
    return {name: value for name, value in given.items() if value and name not in unknown}


def _check_tasks(worker: ForeignWorker, profile: WorkerProfile, application: Application) -> None:
    own = {name for name in profile.registered if not is_built_in(name)}
    if missing := sorted(own - set(application.tasks)):
        raise _refusal(
            worker,
            f"Its twin would discard the tasks {listed(missing)}, which the code on disk does "
            "not register. Restart the old worker first if the code has changed on purpose.",
        )


def _refusal(worker: ForeignWorker, why: str) -> Conflict:
    return Conflict(f"The worker {worker.node} is not adopted. {why}")
