"""Builds the use cases that report on tasks, workers, queues, events and logs."""

from __future__ import annotations

from pathlib import Path

from cyme.api.service.controller import ControllerArea
from cyme.api.service.core import Core
from cyme.api.service.parts import Parts
from cyme.controller.events import Events
from cyme.watching.audit.file import AUDIT_FILE, AuditFile
from cyme.watching.audit.use_cases import Audit
from cyme.watching.logs.use_cases import Logs
from cyme.watching.running_tasks.use_cases import RunningTasks
from cyme.watching.tasks.accounts import AccountReports
from cyme.watching.tasks.charts import TaskCharts
from cyme.watching.tasks.missing_periods import MissingPeriods
from cyme.watching.tasks.performance import PerformanceReports
from cyme.watching.tasks.sorting import TaskSorting
from cyme.watching.tasks.use_cases import TaskReports
from cyme.watching.vitals.use_cases import Vitals
from cyme.watching.workers.instance_workers import InstanceWorkers
from cyme.watching.workers.task_events import WatchedEvents
from cyme.watching.workers.unmanaged_workers import UnmanagedWorkers
from cyme.watching.workers.use_cases import Workers
from cyme.watching.workers.watch_coverage import WatchCoverage


class ReportingArea:
    def __init__(self, parts: Parts, core: Core, controller: ControllerArea) -> None:
        context = core.context
        telemetry = core.telemetry
        statuses = controller.statuses
        supervisor = parts.supervisor
        self.events = Events(context, core.feed)
        self.audit = Audit(context, AuditFile(Path(parts.records.branch_dir, AUDIT_FILE)))
        self.logs = Logs(context, parts.log_files, telemetry)
        self.task_reports = TaskReports(context, telemetry)
        self.task_charts = TaskCharts(context, core.feed, telemetry)
        self.task_sorting = TaskSorting(context, self.task_reports, telemetry)
        self.missing_periods = MissingPeriods(context, telemetry)
        self.account_reports = AccountReports(context, telemetry)
        self.performance = PerformanceReports(context, telemetry)
        coverage = WatchCoverage()
        self.watched_events = WatchedEvents(
            telemetry, parts.surveys, parts.brokers, parts.event_switch, parts.starts_with_events
        )
        self.unmanaged_workers = UnmanagedWorkers(
            context, telemetry, parts.surveys, self.watched_events, coverage
        )
        self.running_workers = Workers(
            context,
            InstanceWorkers(context, statuses),
            (*parts.worker_sources, self.unmanaged_workers),
            telemetry.watched_apps,
            coverage,
            telemetry.collecting.ledgers,
        )
        self.running_tasks = RunningTasks(
            context,
            statuses,
            self.task_reports,
            telemetry,
            supervisor,
            parts.inspections,
            parts.read_stacks,
            self.running_workers,
        )
        self.queue_monitor = parts.new_queue_monitor(
            brokers_and_queues=core.find.brokers_and_queues,
            leads=core.leads,
            state_of=statuses.state_of,
            ledgers=telemetry.collecting.ledgers,
            watched=self.running_workers.watched_queues,
            is_backed_off=self.running_workers.is_backed_off,
        )
        self.vitals = Vitals(
            context,
            controller.queues,
            controller.branches,
            statuses,
            telemetry,
            supervisor,
            self.queue_monitor,
            parts.alerts,
        )

    def remote_targets(self) -> list[object]:
        return [
            self.account_reports,
            self.events,
            self.logs,
            self.missing_periods,
            self.performance,
            self.running_tasks,
            self.task_charts,
            self.task_reports,
            self.task_sorting,
            self.unmanaged_workers,
            self.vitals,
            self.audit,
        ]
