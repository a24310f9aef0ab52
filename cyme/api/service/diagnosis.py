"""Builds the use cases of the diagnosis, the review, alerts and mutes."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from cyme.api.service.cluster import ClusterArea
from cyme.api.service.controller import ControllerArea
from cyme.api.service.core import Core
from cyme.api.service.parts import Parts
from cyme.api.service.reporting import ReportingArea
from cyme.api.service.tasks import TaskArea
from cyme.watching.alerts.use_cases import Alerting
from cyme.watching.diagnosis.facts.backends import BackendFactFinder
from cyme.watching.diagnosis.facts.broker import BrokerFactFinder
from cyme.watching.diagnosis.facts.cluster import ClusterFactFinder
from cyme.watching.diagnosis.facts.events import EventFactFinder
from cyme.watching.diagnosis.facts.histories import HistoryFactFinder
from cyme.watching.diagnosis.facts.limits import LimitFactFinder
from cyme.watching.diagnosis.facts.outcomes import OutcomeFactFinder
from cyme.watching.diagnosis.facts.progress import ProgressFactFinder
from cyme.watching.diagnosis.facts.queues import QueueFactFinder
from cyme.watching.diagnosis.facts.servers import ServerFactFinder
from cyme.watching.diagnosis.facts.stacks import StackFactFinder
from cyme.watching.diagnosis.facts.subjects import SubjectFinder
from cyme.watching.diagnosis.facts.workers import WorkerFactFinder
from cyme.watching.diagnosis.led_brokers import LedBrokers
from cyme.watching.diagnosis.rules.findings import Finding
from cyme.watching.diagnosis.use_cases import Diagnoses
from cyme.watching.mutes.use_cases import Mutes
from cyme.watching.review.facts import ReviewFactFinder
from cyme.watching.review.samples import Samples
from cyme.watching.review.use_cases import Reviews


class DiagnosisArea:
    def __init__(
        self,
        parts: Parts,
        core: Core,
        controller: ControllerArea,
        reporting: ReportingArea,
        task_area: TaskArea,
        cluster: ClusterArea,
        findings_of_hosting: Callable[[], Sequence[Finding]],
    ) -> None:
        context = core.context
        reports = reporting.task_reports
        statuses = controller.statuses
        telemetry = core.telemetry
        self.cluster_facts = ClusterFactFinder(
            context,
            statuses,
            reporting.running_workers,
            reporting.vitals,
            core.feed,
            parts.cluster_tokens,
            parts.not_joined,
            lambda: [*parts.lasting_findings(), *findings_of_hosting()],
            parts.clock_behind_s,
        )
        queues = QueueFactFinder(
            context, reporting.queue_monitor, parts.inspections, reporting.running_workers
        )
        outcomes = OutcomeFactFinder(
            context,
            task_area.application_runs,
            task_area.limits,
            telemetry,
            reporting.account_reports,
        )
        limits = LimitFactFinder(
            context, task_area.limits, statuses, telemetry, reporting.running_workers
        )
        self.backend_facts = BackendFactFinder(
            context, parts.inspections, parts.default_result_backend
        )
        self.server_facts = ServerFactFinder(context, parts.brokers)
        events = EventFactFinder(context, telemetry, parts.starts_with_events)
        workers = WorkerFactFinder(
            context,
            self.cluster_facts,
            queues,
            outcomes,
            events,
            statuses,
            reports,
            reporting.running_workers,
            telemetry,
            parts.machine,
            parts.cancelled,
        )
        broker = BrokerFactFinder(
            context,
            self.cluster_facts,
            queues,
            outcomes,
            limits,
            self.backend_facts,
            self.server_facts,
            StackFactFinder(context, reporting.running_tasks),
            HistoryFactFinder(context, reporting.events, reporting.logs),
            events,
            workers,
            statuses,
            reporting.running_workers,
            telemetry,
            parts.inspections,
            parts.alerts,
            parts.cancelled,
            cluster.contacts,
        )
        subjects = SubjectFinder(
            context, reporting.running_tasks, reports, reporting.running_workers
        )
        progress = ProgressFactFinder(context, telemetry, reporting.queue_monitor)
        self.led_brokers = LedBrokers(
            context, broker, progress, subjects, reporting.vitals, reporting.queue_monitor
        )
        self.diagnoses = Diagnoses(
            context,
            controller.applications,
            controller.earlier_workers,
            broker,
            self.cluster_facts,
            limits,
            self.led_brokers,
            subjects,
            task_area.limits,
            task_area.schedule_runs,
            reporting.running_workers,
        )
        review_facts = ReviewFactFinder(
            context,
            broker,
            Samples(reports),
            reporting.running_workers,
            telemetry,
            parts.inspections,
        )
        self.reviews = Reviews(context, controller.applications, subjects, broker, review_facts)
        self.alerting = Alerting(context, parts.alert_targets)
        self.mutes = Mutes(context, parts.mutes)

    def remote_targets(self) -> list[object]:
        return [
            self.alerting,
            self.diagnoses,
            self.reviews,
            self.cluster_facts,
            self.backend_facts,
            self.server_facts,
        ]
