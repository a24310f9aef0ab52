"""Builds the use cases that adopt workers."""

from __future__ import annotations

from cyme.api.service.areas import Areas
from cyme.api.service.hosting.parts import HostingParts
from cyme.api.service.parts import Parts
from cyme.hosting.adoption.twins import Twins
from cyme.hosting.adoption.use_cases import Adoptions


class AdoptionArea:
    def __init__(self, parts: Parts, own: HostingParts, watching: Areas) -> None:
        context = watching.core.context
        controller = watching.controller
        self.twins = Twins(context, controller.applications, parts.machine, parts.surveys)
        self.adoptions = Adoptions(
            context,
            controller.apps,
            controller.instances,
            controller.queues,
            controller.statuses,
            self.twins,
            watching.reporting.running_workers,
            own.foreign_workers,
            own.adoption_file,
        )

    def remote_targets(self) -> list[object]:
        return [self.adoptions]
