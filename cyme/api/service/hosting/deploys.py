"""Builds the use cases that deploy releases to instances."""

from __future__ import annotations

from cyme.api.service.areas import Areas
from cyme.api.service.hosting.membership import MembershipArea
from cyme.api.service.hosting.shipping import ShippingArea
from cyme.api.service.parts import Parts
from cyme.hosting.deploys.checks import ReleaseChecks
from cyme.hosting.deploys.code_check import CodeChecker
from cyme.hosting.deploys.facts import ReleaseFacts
from cyme.hosting.deploys.gate import ReleaseGate
from cyme.hosting.deploys.links import Links
from cyme.hosting.deploys.loop import ReleaseDriver
from cyme.hosting.deploys.references import References
from cyme.hosting.deploys.restarts import Restarts
from cyme.hosting.deploys.stand_ins import StandIns
from cyme.hosting.deploys.trial_tasks import TrialTasks
from cyme.hosting.deploys.use_cases import Releases


class DeployArea:
    def __init__(
        self, parts: Parts, watching: Areas, membership: MembershipArea, shipping: ShippingArea
    ) -> None:
        context = watching.core.context
        controller = watching.controller
        reporting = watching.reporting
        task_area = watching.task_area
        judging = watching.release_area
        applications = controller.applications
        reports = reporting.task_reports
        writer = controller.release_writer
        brokers = parts.brokers
        machine = parts.machine
        self.links = Links(context, parts.supervisor, machine, parts.known_applications)
        self.restarts = Restarts(context, writer, machine, parts.known_applications)
        checker = CodeChecker(
            context,
            task_area.limits,
            brokers,
            machine,
            parts.known_applications,
            shipping.lost_data,
        )
        gate = ReleaseGate(
            context,
            applications,
            checker,
            reports,
            task_area.tasks,
            controller.workers,
            brokers,
            parts.gateway,
            machine,
            reporting.missing_periods,
        )
        self.release_facts = ReleaseFacts(context, reports, parts.supervisor, brokers)
        self.release_checks = ReleaseChecks(
            context, self.release_facts, checker, gate, parts.supervisor, parts.known_applications
        )
        references = References(
            context, task_area.limits, reports, judging.messages, reporting.running_workers
        )
        self.stand_ins = StandIns(context, controller.branches, controller.instances)
        trial_tasks = TrialTasks(
            context,
            self.release_facts,
            reports,
            brokers,
            reporting.account_reports,
            reporting.missing_periods,
        )
        self.release_driver = ReleaseDriver(
            context,
            self.release_checks,
            writer,
            references,
            self.stand_ins,
            trial_tasks,
            judging.inquiries,
            brokers,
            shipping.shipments,
            membership.partitions,
        )
        self.releases = Releases(
            context,
            applications,
            self.release_checks,
            self.release_driver,
            writer,
            judging.lists,
            self.links,
            references,
            self.stand_ins,
            judging.trial_lengths,
            controller.judge,
            shipping.shipments,
        )

    def remote_targets(self) -> list[object]:
        return [
            self.releases,
            self.release_driver,
            self.release_checks,
            self.release_facts,
            self.stand_ins,
            self.links,
            self.restarts,
        ]
