"""Builds the use cases that list releases, and judge those of attached workers."""

from __future__ import annotations

from cyme.api.service.controller import ControllerArea
from cyme.api.service.core import Core
from cyme.api.service.diagnosis import DiagnosisArea
from cyme.api.service.parts import Parts
from cyme.api.service.reporting import ReportingArea
from cyme.watching.releases.attached.facts import AttachedFacts
from cyme.watching.releases.attached.loop import AttachedReleases
from cyme.watching.releases.attached.outlines import Outlines
from cyme.watching.releases.attached.stranded_queues import StrandedQueues
from cyme.watching.releases.attached.use_cases import Verdicts
from cyme.watching.releases.attached.writer import GroupReleaseWriter
from cyme.watching.releases.inquiries import Inquiries
from cyme.watching.releases.listing import ReleaseLists
from cyme.watching.releases.trial_lengths import TrialLengths
from cyme.watching.releases.waiting_messages import WaitingMessages


class ReleaseArea:
    def __init__(
        self,
        parts: Parts,
        core: Core,
        controller: ControllerArea,
        reporting: ReportingArea,
        diagnosis: DiagnosisArea,
    ) -> None:
        context = core.context
        reports = reporting.task_reports
        writer = controller.release_writer
        brokers = parts.brokers
        self.lists = ReleaseLists(context, writer)
        self.messages = WaitingMessages(
            context, reports, parts.browser, parts.inspections, parts.cancelled, parts.surveys
        )
        self.trial_lengths = TrialLengths(context, reports, reporting.missing_periods)
        watched = reporting.running_workers
        attached = AttachedFacts(
            context,
            watched,
            reporting.account_reports,
            reports,
            reporting.missing_periods,
            brokers,
            core.telemetry,
        )
        self.inquiries = Inquiries(context, diagnosis.diagnoses, core.telemetry)
        group_writer = GroupReleaseWriter(context, writer)
        self.attached_releases = AttachedReleases(
            context,
            attached,
            writer,
            group_writer,
            self.trial_lengths,
            self.inquiries,
            watched,
            core.telemetry,
            reporting.queue_monitor,
            Outlines(context, watched, parts.surveys, self.messages, group_writer),
        )
        stranded = StrandedQueues(
            context, attached, core.telemetry.watched_apps, reporting.queue_monitor
        )
        self.verdicts = Verdicts(
            context, attached, writer, watched, self.attached_releases, stranded
        )
