"""Builds the areas of use cases, each after the areas that it uses."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from cyme.api.service.cluster import ClusterArea
from cyme.api.service.controller import ControllerArea
from cyme.api.service.core import Core
from cyme.api.service.diagnosis import DiagnosisArea
from cyme.api.service.fleet import FleetArea
from cyme.api.service.parts import Parts
from cyme.api.service.releases import ReleaseArea
from cyme.api.service.reporting import ReportingArea
from cyme.api.service.tasks import TaskArea
from cyme.controller.interfaces import Hosting
from cyme.watching.diagnosis.rules.findings import Finding


class Areas:
    """The areas of the watching half. ``hosting`` starts the other half if it does not run yet."""

    def __init__(
        self,
        parts: Parts,
        hosting: Callable[[], Hosting],
        findings_of_hosting: Callable[[], Sequence[Finding]],
    ) -> None:
        self.core = Core(parts)
        self.controller = ControllerArea(parts, self.core, hosting)
        self.reporting = ReportingArea(parts, self.core, self.controller)
        self.task_area = TaskArea(parts, self.core, self.controller, self.reporting)
        self.cluster = ClusterArea(parts, self.core, self.controller)
        self.diagnosis = DiagnosisArea(
            parts,
            self.core,
            self.controller,
            self.reporting,
            self.task_area,
            self.cluster,
            findings_of_hosting,
        )
        self.release_area = ReleaseArea(
            parts, self.core, self.controller, self.reporting, self.diagnosis
        )
        self.fleet = FleetArea(parts, self.core, self.controller, self.reporting, self.task_area)

    def remote_targets(self) -> list[object]:
        return [
            *self.core.remote_targets(),
            *self.controller.remote_targets(),
            *self.reporting.remote_targets(),
            *self.task_area.remote_targets(),
            *self.cluster.remote_targets(),
            *self.diagnosis.remote_targets(),
            *self.fleet.remote_targets(),
        ]
