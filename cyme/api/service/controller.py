"""Builds the use cases of apps, instances, queues and branches."""

from __future__ import annotations

from collections.abc import Callable

from cyme.api.service.core import Core
from cyme.api.service.parts import Parts
from cyme.controller.applications import Applications
from cyme.controller.apps import Apps
from cyme.controller.branches import Branches
from cyme.controller.consumers import Consumers
from cyme.controller.earlier_workers import EarlierWorkers
from cyme.controller.instances import Instances
from cyme.controller.interfaces import Hosting
from cyme.controller.leftovers import Leftovers
from cyme.controller.own_serializers import OwnSerializers
from cyme.controller.proposals import Judge
from cyme.controller.queues import Queues
from cyme.controller.statuses import InstanceStatuses
from cyme.controller.workers import WorkerCommands
from cyme.watching.releases.writer import ReleaseWriter
from cyme.watching.schedules.rules.changes import changed_schedule


class ControllerArea:
    def __init__(self, parts: Parts, core: Core, hosting: Callable[[], Hosting]) -> None:
        context = core.context
        supervisor = parts.supervisor
        background = core.background
        self.judge = Judge(
            parts.records,
            parts.find_application,
            parts.default_broker,
            changed_schedule,
        )
        self.applications = Applications(
            context,
            parts.machine,
            parts.known_applications,
            parts.default_result_backend,
            parts.inspections,
            is_embedded_wanted=parts.is_embedded_wanted,
        )
        self.statuses = InstanceStatuses(context, supervisor)
        self.release_writer = ReleaseWriter(context, self.statuses)
        self.apps = Apps(context, self.applications, self.release_writer, self.judge)
        self.branches = Branches(
            context,
            supervisor,
            parts.machine,
            parts.load,
            parts.hub_lag_s,
            parts.memory_bytes,
            parts.takes,
            core.telemetry.collecting.choice.cut_off,
        )
        self.instances = Instances(
            context,
            self.applications,
            self.apps,
            self.branches,
            self.judge,
            hosting,
            background,
            supervisor,
        )
        self.queues = Queues(context, self.applications, self.judge)
        self.consumers = Consumers(context, self.applications)
        self.workers = WorkerCommands(context, self.instances, supervisor, parts.brokers)
        self.earlier_workers = EarlierWorkers(context, supervisor)
        self.leftovers = Leftovers(context, self.apps, self.queues, background)
        self.own_serializers = OwnSerializers(
            context, self.applications, parts.gateway, parts.watched_app
        )

    def remote_targets(self) -> list[object]:
        return [
            self.applications,
            self.apps,
            self.branches,
            self.consumers,
            self.earlier_workers,
            self.instances,
            self.own_serializers,
            self.queues,
            self.statuses,
            self.workers,
        ]
