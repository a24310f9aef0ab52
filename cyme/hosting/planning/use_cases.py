"""The plan of a deploy: one branch builds the bundle and loads the application."""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping

import gevent
from gevent.pool import Pool
from msgspec import Struct

from cyme.base.text.masking import masked_text
from cyme.base.text.urls import is_loopback
from cyme.base.text.words import listed
from cyme.brokers.monitors import Brokers
from cyme.brokers.task_interfaces import TaskGateway
from cyme.controller.application.known import KnownApplications
from cyme.controller.application.settings import SettingInUse, doubts, settings_in_use
from cyme.controller.application.specs import broker_of
from cyme.controller.applications import Applications
from cyme.controller.proposals import Judge
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import Conflict, CymeError, InvalidRequest, Overloaded, WorkerStartFailed
from cyme.hosting.deploys.code_check import BROKER_TIMEOUT_S
from cyme.hosting.planning import rules
from cyme.hosting.planning.facts import OtherApps, urls_of
from cyme.hosting.planning.rules import QueueUse, SharedQueues
from cyme.hosting.shipping.loop import Builder
from cyme.interpreter import homes
from cyme.models.access import Caller, Role, require
from cyme.models.application import Application
from cyme.models.bundles import StepState
from cyme.models.latest import Latest
from cyme.models.parameters import check_options
from cyme.models.records import EPOCH_STAMP, App, AppName, BranchId, Broker, WorkerSpec
from cyme.peers.remote import remote
from cyme.values import replace
from cyme.watching.releases.rules.faults import START_FACTOR, START_TIMEOUT_S
from cyme.watching.releases.rules.keeping import could_run
from cyme.watching.releases.writer import REASON_CHARS_MAX

PLANS_MAX = 8
#: A request waits this many seconds for a plan. The same request then waits again.
PLAN_WAIT_S = 3.0
#: A plan that its caller has not fetched is outdated after this many seconds.
PLAN_KEPT_S = 10.0
PERIODIC_MAX = 1000

_OWN_SERIALIZER = "Cyme cannot check the broker yet: the application has its own serializer."


class DeployPlan(Struct, frozen=True, kw_only=True):
    """How an app would run. ``cyme.api.hosting.plans`` describes the fields."""

    state: StepState
    branch: str
    failed_step: str | None = None
    detail: str = ""
    log: str = ""
    settings: tuple[SettingInUse, ...] = ()
    is_embedded: bool = False
    queues: tuple[str, ...] = ()
    consumed: tuple[str, ...] = ()
    periodic_tasks: tuple[str, ...] | None = None
    periodic_origin: str = ""
    shared: tuple[SharedQueues, ...] = ()
    separate_broker: str | None = None
    start_timeout: float = START_TIMEOUT_S
    warnings: tuple[str, ...] = ()
    cores: int | None = None
    needs_beat: bool = False
    shipped_data: Mapping[str, str] = {}


class PlanRequest(Struct, frozen=True):
    app: App  # as it would be
    queues: tuple[str, ...]  # of its workers; ``*`` stands for those of the application
    start_timeout_s: float | None


class Plans(UseCases):
    def __init__(
        self,
        context: Context,
        judge: Judge,
        builder: Builder,
        others: OtherApps,
        known: KnownApplications,
        brokers: Brokers,
        gateway: TaskGateway,
        applications: Applications,
    ) -> None:
        super().__init__(context)
        self._applications = applications
        self._judge = judge
        self._builder = builder
        self._others = others
        self._known = known
        self._brokers = brokers
        self._gateway = gateway
        self._pool = Pool(PLANS_MAX)
        #: Each plan that is under way, with the time of the latest request for it.
        self._planning: Latest[PlanRequest, tuple[gevent.Greenlet, float]] = Latest(2 * PLANS_MAX)

    def stop(self, timeout_s: float) -> None:
        self._pool.kill(timeout=timeout_s)

    def make(
        self,
        app: str,
        changes: Mapping[str, object],
        *,
        queues: tuple[str, ...] = ("*",),
        start_timeout_s: float | None = None,
        caller: Caller,
        timeout_s: float,
    ) -> DeployPlan:
        """Return the plan for an app with some changes. The app need not exist."""
        require(caller, Role.ADMIN, "plan a deploy")
        new = App(name=AppName(app), spec=WorkerSpec(), stamp=EPOCH_STAMP)
        record = self._judge.app(self._records.app(app) or new, changes, caller).record
        if record.spec.application_name is None:
            raise InvalidRequest.of("celery_app", "is missing, and a plan needs an application")
        request = PlanRequest(record, queues, start_timeout_s)
        return self._peers.ask(
            self._planner(record), self.plan_deploy_here, request=request, timeout_s=timeout_s
        )

    def _planner(self, app: App) -> BranchId:
        """Choose a branch that could run the app, in the order of ``Branches.place``."""
        instances = self._records.instances_of(app.name)
        alive = (each for each in self._peers.infos() if each.is_alive)
        able = sorted(each.id for each in alive if could_run(each, app.spec, instances))
        if not able:
            raise Conflict("No branch could run the app. Check its labels, or undrain a branch.")
        preferred = (*(each.owner for each in instances), self._peers.here, *able)
        return next(each for each in preferred if each in able)

    @remote(writes=False)
    def plan_deploy_here(self, request: PlanRequest) -> DeployPlan:
        now = self._clock.monotonic()
        planning, asked_at = self._planning.get(request, (None, now))
        if planning is None or (planning.ready() and now > asked_at + PLAN_KEPT_S):
            if self._pool.full():
                raise Overloaded(f"This branch makes {PLANS_MAX} plans already. Try again.")
            planning = self._pool.spawn(self._plan, request)
        self._planning[request] = planning, now
        planning.join(PLAN_WAIT_S)
        if not planning.ready():
            return DeployPlan(state=StepState.RUNNING, branch=self._peers.here)
        self._planning.pop(request, None)
        plan: DeployPlan = planning.get()
        return plan

    def _plan(self, request: PlanRequest) -> DeployPlan:
        app = request.app
        plan = DeployPlan(state=StepState.DONE, branch=self._peers.here)
        if app.spec.bundle and (build := self._builder.build_ahead(app)).state != StepState.DONE:
            return replace(_failed(plan, app, "build", build.detail), log=build.log)
        spec = homes.localized(app.spec, self._records.branch_dir, app.name)
        try:
            application = self._load(spec, request.start_timeout_s or START_TIMEOUT_S)
        except CymeError as exc:
            return _failed(plan, app, "load", self._builder.with_advice(exc.detail, spec.bundle))
        broker = broker_of(None, app, self._default_broker, lambda *_: application)
        plan = self._with_application(plan, request, application, broker)
        try:
            if self._records.app(app.name) is None:
                self._applications.check_senders(spec, application)
            if broker.options.needs_own_serializer:
                plan = replace(plan, warnings=(*plan.warnings, _OWN_SERIALIZER))
            elif broker.kind.has_remote_control:  # an empty poll shows that it answers
                self._brokers.control(broker).poll(
                    [], with_limits=False, timeout_s=BROKER_TIMEOUT_S
                )
        except CymeError as exc:
            return _failed(plan, app, "broker", exc.detail)
        return self._with_periodic(plan, replace(spec, broker=Broker(broker.url)), application)

    def _load(self, spec: WorkerSpec, timeout_s: float) -> Application:
        with gevent.Timeout(timeout_s, False):
            application = self._known.check_for(spec) or Application()
            check_options(spec, application)
            return application
        self._known.break_off_for(spec)
        raise WorkerStartFailed(
            f"it is still loading after {timeout_s:.0f} s; --start-timeout allows more time"
        )

    def _with_application(
        self, plan: DeployPlan, request: PlanRequest, application: Application, broker: Broker
    ) -> DeployPlan:
        app = request.app
        declared = tuple(each.name for each in application.queues)
        queues = frozenset({*request.queues, *(declared if "*" in request.queues else ())})
        unknown = self._others.learn(app.name)
        shared = self._others.sharing(QueueUse(app.name, broker, queues))
        urls = [*self._others.urls(), *urls_of(app, application)]
        separate = rules.separate(broker, app.name, urls) if shared else None
        usual_timeout_s = max(START_TIMEOUT_S, START_FACTOR * application.load_took_s)
        return replace(
            plan,
            settings=tuple(settings_in_use(app, application, self._default_broker)),
            shipped_data=application.shipped_data,
            cores=os.cpu_count(),
            is_embedded=broker.is_embedded,
            queues=declared,
            consumed=application.consumed,
            shared=shared,
            separate_broker=separate.masked_url if separate else None,
            start_timeout=request.start_timeout_s or usual_timeout_s,
            warnings=(
                *doubts(app, application, self._default_broker),
                *self._warnings(broker, unknown),
            ),
        )

    def _warnings(self, broker: Broker, unknown: list[str]) -> Iterator[str]:
        is_local = is_loopback(broker.hostname or "") and not broker.is_embedded
        if is_local and self._embedded.has_other_machines():
            yield (
                f"The broker's host is {broker.hostname}, so each machine would use its own "
                "broker. Name one that all machines reach with broker=URL."
            )
        if unknown:
            yield f"Cyme cannot compare the queues with {listed(unknown)}: that code does not load."

    def _with_periodic(
        self, plan: DeployPlan, spec: WorkerSpec, application: Application
    ) -> DeployPlan:
        source = self._known.source(spec)
        entries = application.beat_entries
        origin = "application"
        assert source is not None
        try:
            beat = self._gateway.beat_schedule(
                source, "", is_new=True, is_dry_run=True, timeout_s=2 * plan.start_timeout
            )
        except CymeError as exc:  # the tables of django-celery-beat may need a migration first
            entries = entries or None
            notes = [f"Cyme cannot read all periodic tasks yet: {' '.join(exc.detail.split())}"]
        else:
            notes = [f"Cyme can send no periodic task: {beat.refusal}."] if beat.refusal else []
            plan = replace(plan, needs_beat=bool(beat.refusal))
            if not beat.refusal:
                entries = tuple((it.name, it.why) for it in beat.entries or ())
                origin = beat.source
        some = (entries or ())[:PERIODIC_MAX]
        notes += [f"Cyme cannot send {name}: {why}" for name, why in some if why]
        return replace(
            plan,
            periodic_tasks=None if entries is None else tuple(it for it, why in some if not why),
            periodic_origin=origin,
            warnings=(*plan.warnings, *(_shown(each, spec) for each in notes)),
        )


def _failed(plan: DeployPlan, app: App, step: str, detail: str) -> DeployPlan:
    return replace(plan, state=StepState.FAILED, failed_step=step, detail=_shown(detail, app.spec))


def _shown(text: str, spec: WorkerSpec) -> str:
    return masked_text(text, spec.secrets)[:REASON_CHARS_MAX].encode(errors="replace").decode()
