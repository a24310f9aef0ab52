"""The use cases of the watching half, with one object for each noun."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from cyme.api.service.areas import Areas
from cyme.api.service.parts import Parts
from cyme.controller.proposals import Trial
from cyme.models.access import Caller
from cyme.models.records import App, Broker
from cyme.watching.diagnosis.rules.findings import Finding
from cyme.watching.schedules.rules.changes import changed_schedule

if TYPE_CHECKING:
    from cyme.api.service.hosting.service import HostingService


class Service:
    """Offers the use cases of all areas by name. No use case receives this object.

    ``start_hosting`` is called when the hosting half is needed and not attached. It has that half
    attached, or raises a ``CymeError``.
    """

    def __init__(  # noqa: PLR0915 - an index, without logic
        self, parts: Parts, start_hosting: Callable[[], None]
    ) -> None:
        self._start_hosting = start_hosting
        self._hosting: HostingService | None = None
        areas = Areas(parts, lambda: self.hosting, self._findings_of_hosting)
        self.parts = parts
        self.areas = areas

        self.background = areas.core.background
        self.context = areas.core.context
        self.feed = areas.core.feed
        self.find = areas.core.find
        self.telemetry = areas.core.telemetry

        self.applications = areas.controller.applications
        self.apps = areas.controller.apps
        self.branches = areas.controller.branches
        self.consumers = areas.controller.consumers
        self.earlier_workers = areas.controller.earlier_workers
        self.instances = areas.controller.instances
        self.leftovers = areas.controller.leftovers
        self.own_serializers = areas.controller.own_serializers
        self.queues = areas.controller.queues
        self.statuses = areas.controller.statuses
        self.workers = areas.controller.workers

        self.account_reports = areas.reporting.account_reports
        self.audit = areas.reporting.audit
        self.events = areas.reporting.events
        self.logs = areas.reporting.logs
        self.missing_periods = areas.reporting.missing_periods
        self.performance = areas.reporting.performance
        self.queue_monitor = areas.reporting.queue_monitor
        self.running_tasks = areas.reporting.running_tasks
        self.running_workers = areas.reporting.running_workers
        self.task_reports = areas.reporting.task_reports
        self.task_charts = areas.reporting.task_charts
        self.task_sorting = areas.reporting.task_sorting
        self.unmanaged_workers = areas.reporting.unmanaged_workers
        self.vitals = areas.reporting.vitals

        self.application_runs = areas.task_area.application_runs
        self.beat_schedules = areas.task_area.beat_schedules
        self.corrections = areas.task_area.corrections
        self.kept_arguments = areas.task_area.kept_arguments
        self.kept_copies = areas.task_area.kept_copies
        self.limits = areas.task_area.limits
        self.line_upkeep = areas.task_area.line_upkeep
        self.settling = areas.task_area.settling
        self.mirroring = areas.task_area.mirroring
        self.purges = areas.task_area.purges
        self.periodic_tasks = areas.task_area.periodic_tasks
        self.queue_pauses = areas.task_area.queue_pauses
        self.queue_tasks = areas.task_area.queue_tasks
        self.retries_by_id = areas.task_area.retries_by_id
        self.schedule_pauses = areas.task_area.schedule_pauses
        self.schedule_runs = areas.task_area.schedule_runs
        self.schedules = areas.task_area.schedules
        self.id_freeing = areas.task_area.id_freeing
        self.task_cancelling = areas.task_area.task_cancelling
        self.waiting_search = areas.task_area.waiting_search
        self.task_limits = areas.task_area.task_limits
        self.task_retries = areas.task_area.task_retries
        self.task_sending = areas.task_area.task_sending
        self.tasks = areas.task_area.tasks
        self.workflow_lists = areas.task_area.workflow_lists
        self.workflows = areas.task_area.workflows

        self.cluster_tokens = areas.cluster.cluster_tokens
        self.contacts = areas.cluster.contacts
        self.tokens = areas.cluster.tokens

        self.alerting = areas.diagnosis.alerting
        self.diagnoses = areas.diagnosis.diagnoses
        self.led_brokers = areas.diagnosis.led_brokers
        self.reviews = areas.diagnosis.reviews
        self.mutes = areas.diagnosis.mutes

        self.attached_releases = areas.release_area.attached_releases
        self.release_lists = areas.release_area.lists
        self.verdicts = areas.release_area.verdicts

        self.applied_file = areas.fleet.applied_file
        self.celery_versions = areas.fleet.celery_versions
        self.declarations = areas.fleet.declarations
        self.groups = areas.fleet.groups
        self.scaler = areas.fleet.scaler
        self.scaling = areas.fleet.scaling
        self.scaling_marks = areas.fleet.scaling_marks
        self.watched_workers = areas.fleet.watched_workers
        self.watching = areas.fleet.watching

    @property
    def has_hosting(self) -> bool:
        """Whether the hosting half runs. Ask this first where a mere read must not start it."""
        return self._hosting is not None

    @property
    def hosting(self) -> HostingService:
        """The use cases of the hosting half. A watch starts that half at their first use."""
        if self._hosting is None:
            self._start_hosting()
        assert self._hosting is not None
        return self._hosting

    def attach(self, hosting: HostingService) -> None:
        self._hosting = hosting

    def _findings_of_hosting(self) -> Sequence[Finding]:
        return self._hosting.rotation.findings() if self._hosting else ()

    def cluster_hosts(self) -> tuple[str, ...]:
        """Return the hosts of the cluster's lasting address, and of its earlier ones."""
        return self._hosting.cluster_address.hosts() if self._hosting else ()

    def remote_targets(self) -> list[object]:
        """Return the objects whose ``@remote`` methods other branches call.

        Each area lists its own. An object that is made for one request or one app cannot be
        among them.
        """
        parts = self.parts
        return [
            *self.areas.remote_targets(),
            *self.hosting.remote_targets(),
            parts.alert_targets,
            parts.mutes,
            parts.cluster_tokens,
        ]

    def stop(self, timeout_s: float) -> None:
        """Stop background work, and wait up to ``timeout_s`` for asynchronous writes."""
        if self._hosting is not None:
            self._hosting.stop(timeout_s)
        self.own_serializers.stop(timeout_s)
        self.application_runs.stop(timeout_s)
        self.task_retries.stop(timeout_s)
        self.background.stop(timeout_s)
        self.kept_copies.stop(timeout_s)
        self.feed.stop(timeout_s)

    def dry_run(self, caller: Caller) -> Trial:
        records = self.parts.records
        broker = self.parts.default_broker
        now = self.events.now()
        learn = self.applications.learn_serializers
        return Trial(
            records,
            self.parts.find_application,
            broker,
            changed_schedule,
            self.branches.get,
            caller,
            now,
            learn=learn,
        )

    def leads(self, broker: Broker) -> bool:
        """Return whether this branch is the event leader of a broker."""
        return self.areas.core.leads(broker)

    def leads_events_of(self, app: App) -> bool:
        """Return whether this branch is the event leader of an app's broker."""
        return self.leads(self.find.broker_of(app))

    def ready(self) -> list[str]:
        """Return the reasons why this branch is not ready for requests; empty if it is ready."""
        reasons = [] if self.parts.records.loaded else ["the records are not read yet"]
        if (fault := self.parts.records.storage_fault()) is not None:
            reasons.append(f"the database cannot be written: {fault}")
        if refusal := self.parts.cluster_tokens.refusal():
            reasons.append(f"the branch refuses the tokens of the cluster: {refusal}")
        if obstacle := self.parts.workers_not_ready():
            reasons.append(obstacle)
        return reasons
