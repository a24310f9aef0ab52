"""Trials of changes: the reply lists every change that would be refused, and nothing is written."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Annotated, Any, Literal

from msgspec import Meta, Struct

from cyme.api.http.problems import ParameterProblem
from cyme.api.inputs import (
    Flag,
    InstanceParameters,
    Name,
    QueueParameters,
    ScheduleParameters,
    WorkerParameters,
)
from cyme.api.limits import SharedLimitParameters
from cyme.api.operations import ApiRequest, Resource, operation
from cyme.api.parameters import Parameters
from cyme.api.queues import declaration
from cyme.api.schedules import schedule_changes
from cyme.api.workers import app_changes, instance_changes
from cyme.base.greenlets.cooperation import cooperatively
from cyme.controller.proposals import Trial
from cyme.errors import CymeError, Fault, Forbidden, InvalidRequest, NotFound, Remedy
from cyme.models.access import Role
from cyme.watching.limits.rules import TASK_CHARS_MAX

#: A whole fleet is tried in one request, because its changes depend on each other.
TRIAL_BYTES_MAX = 4 * 1024 * 1024

_PARAMETERS = {
    "app": Parameters(WorkerParameters),
    "queue": Parameters(QueueParameters),
    "instance": Parameters(InstanceParameters),
    "schedule": Parameters(ScheduleParameters),
    "limit": Parameters(SharedLimitParameters),
}


class TriedChange(Struct, kw_only=True, frozen=True):
    """A change as it would be made by a PUT, or by a DELETE."""

    kind: Literal["app", "queue", "instance", "schedule", "limit"]
    app: Name
    name: Annotated[str, Meta(min_length=1, max_length=TASK_CHARS_MAX, description="a name")]
    parameters: dict[str, Any] = {}
    deleted: Flag = False


class TrialParameters(Struct, kw_only=True):
    """Changes, in the order in which they would be made."""

    changes: Annotated[
        list[TriedChange],
        Meta(description="a list of changes, each with kind, app, name and parameters"),
    ]


class RefusedChange(Struct, kw_only=True, frozen=True):
    """A change that would be refused. An error without a parameter concerns the whole change."""

    kind: str
    app: str
    name: str
    forbidden: bool
    errors: Sequence[ParameterProblem]
    remedies: Sequence[Remedy] = ()


class DryRunsResource(Resource):
    @operation(
        "Validate changes without making them",
        "POST /cluster/trial",
        role=Role.VIEWER,
        takes=TrialParameters,
        body_bytes_max=TRIAL_BYTES_MAX,
    )
    def try_changes(self, req: ApiRequest) -> Sequence[RefusedChange]:
        dry_run = self._service.dry_run(req.caller)
        tried = (self._refused(dry_run, change) for change in cooperatively(req.given["changes"]))
        return [refused for refused in tried if refused is not None]

    def _refused(self, dry_run: Trial, change: TriedChange) -> RefusedChange | None:
        """Return all faults of a change; None if it has none."""
        parameters = dict(change.parameters)
        faults: list[Fault] = []
        remedies: list[Remedy] = []
        is_forbidden = False
        while True:
            try:
                self._try(dry_run, change, parameters)
            except InvalidRequest as exc:
                remedies += exc.remedies
                removed = {fault.parameter for fault in faults}  # may now count as missing
                new = exc.faults or [Fault("", exc.detail)]
                faults += [fault for fault in new if fault.parameter not in removed - {""}]
                wrong = {fault.parameter for fault in exc.faults} & parameters.keys()
                for name in wrong:  # retry without them, as they may hide other faults
                    del parameters[name]
                if wrong:
                    continue
            except CymeError as exc:
                remedies += exc.remedies
                is_forbidden = isinstance(exc, Forbidden) and not faults
                about = exc.kind if isinstance(exc, NotFound) and exc.kind in parameters else ""
                faults.append(Fault(about, exc.detail))
            break
        if not faults:
            return None
        return RefusedChange(
            kind=change.kind,
            app=change.app,
            name=change.name,
            forbidden=is_forbidden,
            errors=[ParameterProblem(fault.parameter, fault.detail) for fault in faults],
            remedies=remedies,
        )

    def _try(self, dry_run: Trial, change: TriedChange, parameters: Mapping[str, Any]) -> None:
        app = change.app
        name = change.name
        if change.deleted:
            if change.kind == "instance":
                dry_run.delete_instance(name)
            return
        given = _PARAMETERS[change.kind].accept(parameters.items())
        match change.kind:
            case "app":
                dry_run.put_app(name, app_changes(self._service, name, given))
            case "queue":
                dry_run.put_queue(app, name, declaration(given))
            case "schedule":
                dry_run.put_schedule(app, name, schedule_changes(given))
            case "limit":
                self._service.limits.proposal(app, name, given)
            case "instance":
                changes = instance_changes(self._service, app, name, given)
                branch = changes.pop("branch", None)
                changes.pop("pinned", None)
                dry_run.put_instance(app, name, changes, branch=branch)
