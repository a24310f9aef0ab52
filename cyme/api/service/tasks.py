"""Builds the use cases that send, limit, cancel, retry and schedule tasks."""

from __future__ import annotations

from functools import partial

from cyme.api.service.controller import ControllerArea
from cyme.api.service.core import Core
from cyme.api.service.parts import Parts
from cyme.api.service.reporting import ReportingArea
from cyme.watching.cancelling.freeing import IdFreeing
from cyme.watching.cancelling.run import CancelRun
from cyme.watching.cancelling.use_cases import TaskCancelling
from cyme.watching.diagnosis.periodic_tasks import PeriodicTasks
from cyme.watching.limits.per_worker import TaskLimits
from cyme.watching.limits.purges import QueuePurges
from cyme.watching.limits.upkeep import LineUpkeep
from cyme.watching.limits.use_cases import AppLimits
from cyme.watching.mirroring.loop import Mirroring
from cyme.watching.retrying.arguments import KeptArguments
from cyme.watching.retrying.by_id import RetriesById
from cyme.watching.retrying.copies import KeptCopies
from cyme.watching.retrying.corrections import Corrections
from cyme.watching.retrying.facts import RetryFacts
from cyme.watching.retrying.recorded import RecordedCalls
from cyme.watching.retrying.reruns import Reruns
from cyme.watching.retrying.run import RunParts
from cyme.watching.retrying.use_cases import TaskRetries
from cyme.watching.schedules.application_runs import ApplicationRuns
from cyme.watching.schedules.beat import BeatSchedules
from cyme.watching.schedules.pauses import SchedulePauses
from cyme.watching.schedules.runs import ScheduleRuns
from cyme.watching.schedules.use_cases import Schedules
from cyme.watching.sending.by_name import TaskSending
from cyme.watching.sending.use_cases import Tasks
from cyme.watching.settling.facts import SettlingFacts
from cyme.watching.settling.loop import Settling
from cyme.watching.waiting.search import WaitingSearch
from cyme.watching.waiting.use_cases import QueueTasks
from cyme.watching.watch.pauses import QueuePauses
from cyme.watching.watch.stored_pauses import StoredPauses
from cyme.watching.workers.local_workers import LocalWorkers
from cyme.watching.workflows.chords import Chords
from cyme.watching.workflows.facts import WorkflowFacts
from cyme.watching.workflows.listing import WorkflowLists
from cyme.watching.workflows.use_cases import Workflows


class TaskArea:
    def __init__(
        self, parts: Parts, core: Core, controller: ControllerArea, reporting: ReportingArea
    ) -> None:
        context = core.context
        applications = controller.applications
        reports = reporting.task_reports
        telemetry = core.telemetry
        gateway = parts.gateway
        cancelled = parts.cancelled
        workers = reporting.running_workers
        self.tasks = Tasks(context, applications, reports, telemetry, gateway)
        self.task_sending = TaskSending(context, applications, telemetry, gateway, workers)
        pauses = StoredPauses(context)
        self.mirroring = Mirroring(context, workers, cancelled, parts.open_rules, pauses)
        self.queue_pauses = QueuePauses(
            context, controller.queues, pauses, workers, parts.brokers, self.mirroring.merge
        )
        self.limits = AppLimits(context, parts.limit_reader, workers, self.mirroring.merge)
        self.line_upkeep = LineUpkeep(
            context,
            self.limits,
            parts.limit_reader,
            controller.statuses,
            workers,
            reporting.queue_monitor,
        )
        self.purges = QueuePurges(context, reporting.vitals, self.limits, parts.limit_reader)
        self.task_limits = TaskLimits(context, applications, parts.brokers, workers)
        new_run = partial(
            CancelRun,
            context,
            self.limits,
            controller.statuses,
            reports,
            reporting.running_workers,
            telemetry,
            cancelled,
            parts.surveys,
            parts.browser,
            parts.limit_reader,
        )
        self.task_cancelling = TaskCancelling(
            context,
            applications,
            reports,
            parts.brokers,
            parts.surveys,
            cancelled,
            new_run,
            self.mirroring.store,
        )
        self.waiting_search = WaitingSearch(context, self.task_cancelling, new_run)
        self.id_freeing = IdFreeing(context, cancelled, self.mirroring.store)
        telemetry.follow_workers(self.id_freeing.note)
        self.queue_tasks = QueueTasks(
            context,
            controller.queues,
            self.limits,
            controller.statuses,
            workers,
            telemetry,
            reporting.queue_monitor,
            cancelled,
            parts.inspections,
            parts.browser,
            parts.limit_reader,
        )
        retry_facts = RetryFacts(context, reports, telemetry, cancelled, workers)
        self.workflow_facts = WorkflowFacts(context, telemetry)
        self.chords = Chords(context, self.workflow_facts, applications, gateway)
        recorded = RecordedCalls(context, self.task_sending, workers)
        run_parts = RunParts(
            gateway, retry_facts, Reruns(reports, telemetry), recorded, parts.clock
        )
        self.task_retries = TaskRetries(context, self.chords, run_parts)
        self.workflow_lists = WorkflowLists(
            context, self.workflow_facts, telemetry, reporting.missing_periods
        )
        self.workflows = Workflows(
            context,
            self.workflow_facts,
            self.task_retries,
            self.chords,
            cancelled,
            reporting.missing_periods,
        )
        self.retries_by_id = RetriesById(
            context, self.task_retries, retry_facts, self.workflows, reports, cancelled
        )
        self.kept_arguments = KeptArguments(
            context, self.task_retries, retry_facts, reports, telemetry
        )
        self.corrections = Corrections(
            context, self.retries_by_id, self.kept_arguments, recorded, reports
        )
        self.kept_copies = KeptCopies(
            context,
            controller.apps,
            controller.earlier_workers,
            telemetry.watched_apps,
            retry_facts,
            self.task_retries,
            gateway,
        )
        self.application_runs = ApplicationRuns(context, applications, gateway, parts.machine)
        self.schedule_pauses = SchedulePauses(context, telemetry.watched_apps, parts.open_rules)
        self.schedules = Schedules(
            context,
            self.application_runs,
            applications,
            controller.judge,
            telemetry,
            gateway,
            self.schedule_pauses,
            parts.on_run_by_hand,
        )
        self.schedule_runs = ScheduleRuns(
            context, core.feed, reporting.running_tasks, reports, telemetry
        )
        self.periodic_tasks = PeriodicTasks(context, reports, reporting.performance)
        self.beat_schedules = BeatSchedules(
            context, applications, self.schedules, gateway, parts.machine, reports
        )
        self.local_workers = LocalWorkers(parts.supervisor.task_holders, parts.supervisor.uptimes)
        settling_facts = SettlingFacts(
            context,
            telemetry,
            workers,
            self.local_workers,
            self.limits,
            reporting.queue_monitor,
            parts.inspections,
            self.tasks.late,
            cancelled,
        )
        self.settling = Settling(settling_facts, telemetry, reports, parts.peers, parts.clock)

    def remote_targets(self) -> list[object]:
        return [
            self.settling,
            self.local_workers,
            self.schedules,
            self.application_runs,
            self.beat_schedules,
            self.workflows,
            self.workflow_lists,
            self.workflow_facts,
            self.chords,
            self.task_retries,
            self.kept_arguments,
            self.kept_copies,
            self.task_cancelling,
            self.waiting_search,
            self.id_freeing,
            self.queue_tasks,
            self.limits,
            self.purges,
            self.task_limits,
            self.tasks,
            self.task_sending,
        ]
