"""The plan of a deploy: how an app would run."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from msgspec import Struct

from cyme.api.apps import SettingReply
from cyme.api.inputs import Delay, Texts, WorkerParameters
from cyme.api.operations import ApiRequest, Resource, operation
from cyme.api.replies import reply
from cyme.api.workers import app_changes
from cyme.models.access import Role
from cyme.models.bundles import StepState


class PlanParameters(WorkerParameters, kw_only=True):  # type: ignore[misc, call-arg] # derived
    """The settings of a deploy, and the queues of its workers. ``*`` means the application's."""

    queues: Texts | None = None
    start_timeout: Delay | None = None


class SharedQueuesReply(Struct, frozen=True):
    """The queues from which the new workers would take the tasks of another app."""

    app: str
    queues: Sequence[str]


class DeployPlanReply(Struct, frozen=True, kw_only=True):
    """A plan that is ``running``, ``done`` or ``failed``.

    ``failed_step`` is ``build``, ``load`` or ``broker``. ``separate_broker`` is a URL on the same
    server at which no queue would be ``shared``. ``periodic_origin`` is ``application`` or
    ``django``, and ``periodic_tasks`` is null if they are unknown.
    ``start_timeout`` is the time that a worker needs at most to answer, in seconds.
    ``cores`` is Celery's default concurrency on that branch, once the application has loaded.
    ``needs_beat`` means that only the application's own scheduler can send its periodic tasks.
    ``shipped_data`` has the settings of Django that keep data in the bundle, each with its path.
    """

    state: StepState
    branch: str
    failed_step: str | None
    detail: str
    log: str
    settings: Sequence[SettingReply]
    is_embedded: bool
    queues: Sequence[str]
    consumed: Sequence[str]
    periodic_tasks: Sequence[str] | None
    periodic_origin: str
    shared: Sequence[SharedQueuesReply]
    separate_broker: str | None
    start_timeout: float
    warnings: Sequence[str]
    cores: int | None
    needs_beat: bool
    shipped_data: Mapping[str, str]


class PlansResource(Resource):
    @operation(
        "Plan a deploy",
        "POST /{app}/plan",
        role=Role.ADMIN,
        takes=PlanParameters,
        statuses=(200, 202),
    )
    def plan_deploy(self, req: ApiRequest, app: str) -> DeployPlanReply:
        """Load the application, and change nothing. Repeat the request while the status is 202."""
        given = dict(req.given)
        queues = given.pop("queues", None)
        start_timeout_s = given.pop("start_timeout", None)
        plan = self._service.hosting.plans.make(
            app,
            app_changes(self._service, app, given),
            queues=tuple(queues or ["*"]),
            start_timeout_s=start_timeout_s,
            **req.call,
        )
        if plan.state is StepState.RUNNING:
            req.resp.status = 202
        return reply(DeployPlanReply, plan)
