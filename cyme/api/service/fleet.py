"""Builds the use cases that scale and watch workers, and apply a fleet file."""

from __future__ import annotations

from functools import partial

from cyme.api.service.controller import ControllerArea
from cyme.api.service.core import Core
from cyme.api.service.parts import Parts
from cyme.api.service.reporting import ReportingArea
from cyme.api.service.tasks import TaskArea
from cyme.watching.applying.declarations import Declarations
from cyme.watching.applying.use_cases import AppliedFile
from cyme.watching.scaling.expiry import Expiry
from cyme.watching.scaling.facts import ScalingFacts
from cyme.watching.scaling.loop import Scaler
from cyme.watching.scaling.marks import Marks
from cyme.watching.scaling.steps import ScalingSteps
from cyme.watching.scaling.use_cases import Scalings
from cyme.watching.watch.groups import StoredGroups
from cyme.watching.watch.loop import Watching
from cyme.watching.watch.unconsumed import UnconsumedQueues
from cyme.watching.watch.use_cases import WatchedWorkers
from cyme.watching.workers.celery_versions import CeleryVersions


class FleetArea:
    def __init__(
        self,
        parts: Parts,
        core: Core,
        controller: ControllerArea,
        reporting: ReportingArea,
        task_area: TaskArea,
    ) -> None:
        context = core.context
        applications = controller.applications
        errors = reporting.account_reports
        instances = controller.instances
        workers = reporting.running_workers
        brokers = parts.brokers
        self.scaling_marks = Marks(context)
        self.scaling = Scalings(context, applications, self.scaling_marks)
        expiry = Expiry(context, instances, self.scaling_marks)
        self.scaling_steps = ScalingSteps(
            context, controller.branches, instances, self.scaling_marks, brokers
        )
        new_facts = partial(
            ScalingFacts, context, task_area.limits, controller.statuses, errors, workers
        )
        self.scaler = Scaler(
            context,
            applications,
            self.scaling,
            expiry,
            self.scaling_steps,
            parts.load_probe_of,
            new_facts,
        )
        self.groups = StoredGroups(context, reporting.running_workers)
        self.watching = Watching(
            context,
            controller.apps,
            controller.queues,
            workers,
            reporting.unmanaged_workers.refresh,
            reporting.watched_events,
            core.telemetry.watched_apps,
            self.groups,
            task_area.queue_pauses,
            UnconsumedQueues(
                context, core.telemetry.watched_apps, parts.surveys, parts.inspections
            ),
            task_area.mirroring.catch_up,
            parts.watched_app,
            parts.watched_parameters,
        )
        self.celery_versions = CeleryVersions(context, workers)
        self.watched_workers = WatchedWorkers(context, workers, brokers)
        self.declarations = Declarations(context)
        self.applied_file = AppliedFile(context, self.declarations)

    def remote_targets(self) -> list[object]:
        return [self.celery_versions, self.scaler, self.scaling_steps]
