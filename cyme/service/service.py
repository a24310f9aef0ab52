"""All use cases of a branch, with one object for each noun."""

from __future__ import annotations

from functools import partial
from pathlib import Path

from cyme.controller.applications import Applications
from cyme.controller.apps import Apps
from cyme.controller.branches import Branches
from cyme.controller.consumers import Consumers
from cyme.controller.draining import Draining
from cyme.controller.earlier_workers import EarlierWorkers
from cyme.controller.embedded import EmbeddedApps
from cyme.controller.instances import Instances
from cyme.controller.leftovers import Leftovers
from cyme.controller.lookup import Lookup
from cyme.controller.moves import Moves
from cyme.controller.own_serializers import OwnSerializers
from cyme.controller.owners import Owners
from cyme.controller.proposals import Judge, Trial
from cyme.controller.queues import Queues
from cyme.controller.statuses import InstanceStatuses
from cyme.controller.use_cases import Context
from cyme.controller.workers import WorkerCommands
from cyme.controller.writes import Writes
from cyme.events.feed import Feed
from cyme.features.adoption.twins import Twins
from cyme.features.adoption.use_cases import Adoptions
from cyme.features.alerts.use_cases import Alerting
from cyme.features.applying.declarations import Declarations
from cyme.features.applying.use_cases import AppliedFile
from cyme.features.audit.file import AUDIT_FILE, AuditFile
from cyme.features.audit.use_cases import Audit
from cyme.features.backups.use_cases import Backups
from cyme.features.backups.volumes import VolumeReader
from cyme.features.cancelling.run import CancelRun
from cyme.features.cancelling.use_cases import TaskCancelling
from cyme.features.diagnosis.facts.backends import BackendFactFinder
from cyme.features.diagnosis.facts.broker import BrokerFactFinder
from cyme.features.diagnosis.facts.cluster import ClusterFactFinder
from cyme.features.diagnosis.facts.events import EventFactFinder
from cyme.features.diagnosis.facts.histories import HistoryFactFinder
from cyme.features.diagnosis.facts.limits import LimitFactFinder
from cyme.features.diagnosis.facts.outcomes import OutcomeFactFinder
from cyme.features.diagnosis.facts.progress import ProgressFactFinder
from cyme.features.diagnosis.facts.queues import QueueFactFinder
from cyme.features.diagnosis.facts.servers import ServerFactFinder
from cyme.features.diagnosis.facts.stacks import StackFactFinder
from cyme.features.diagnosis.facts.subjects import SubjectFinder
from cyme.features.diagnosis.use_cases import Diagnoses
from cyme.features.events.use_cases import Events
from cyme.features.joining.cluster_address import ClusterAddress
from cyme.features.joining.use_cases import Joining
from cyme.features.limits.pause_reach import PauseReach
from cyme.features.limits.per_worker import TaskLimits
from cyme.features.limits.use_cases import AppLimits
from cyme.features.logs.use_cases import Logs
from cyme.features.mirroring.duty import Mirroring
from cyme.features.mutes.use_cases import Mutes
from cyme.features.performance.use_cases import PerformanceReports
from cyme.features.planning.facts import OtherApps
from cyme.features.planning.use_cases import Plans
from cyme.features.reachability.brokers import BrokerContacts
from cyme.features.reachability.lending import Lending
from cyme.features.reachability.partitions import Partitions
from cyme.features.releases.attached.duty import AttachedReleases
from cyme.features.releases.attached.facts import AttachedFacts
from cyme.features.releases.attached.use_cases import Verdicts
from cyme.features.releases.attached.writer import GroupReleaseWriter
from cyme.features.releases.checks import ReleaseChecks
from cyme.features.releases.code_check import CodeChecker
from cyme.features.releases.duty import ReleaseDriver
from cyme.features.releases.facts import ReleaseFacts
from cyme.features.releases.gate import Gate
from cyme.features.releases.inquiries import Inquiries
from cyme.features.releases.links import Links
from cyme.features.releases.references import References
from cyme.features.releases.restarts import Restarts
from cyme.features.releases.stand_ins import StandIns
from cyme.features.releases.trial_tasks import TrialTasks
from cyme.features.releases.use_cases import Releases
from cyme.features.releases.writer import ReleaseWriter
from cyme.features.retrying.arguments import KeptArguments
from cyme.features.retrying.by_id import RetriesById
from cyme.features.retrying.facts import RetryFacts
from cyme.features.retrying.use_cases import TaskRetries
from cyme.features.rotation.use_cases import Rotation
from cyme.features.running_tasks.use_cases import RunningTasks
from cyme.features.scaling.duty import Scaler
from cyme.features.scaling.expiry import Expiry
from cyme.features.scaling.facts import ScalingFacts
from cyme.features.scaling.marks import Marks
from cyme.features.scaling.steps import ScalingSteps
from cyme.features.scaling.use_cases import Scalings
from cyme.features.schedules.application_runs import ApplicationRuns
from cyme.features.schedules.beat import BeatSchedules
from cyme.features.schedules.rules.changes import changed_schedule
from cyme.features.schedules.runs import ScheduleRuns
from cyme.features.schedules.use_cases import Schedules
from cyme.features.sending.by_name import TaskSending
from cyme.features.sending.use_cases import Tasks
from cyme.features.shipping.blobs import Blobs
from cyme.features.shipping.commands import ReleaseCommands
from cyme.features.shipping.directories import BundleDirectories
from cyme.features.shipping.duty import Builder
from cyme.features.shipping.one_off.runner import CommandRunner
from cyme.features.shipping.one_off.use_cases import OneOffCommands
from cyme.features.shipping.shipments import Shipments
from cyme.features.shipping.transfer import Transfers
from cyme.features.shipping.use_cases import Bundles
from cyme.features.tasks.accounts import AccountReports
from cyme.features.tasks.missing_periods import MissingPeriods
from cyme.features.tasks.use_cases import TaskReports
from cyme.features.tokens.of_branches import BranchTokens
from cyme.features.tokens.use_cases import ClusterTokens
from cyme.features.vitals.use_cases import Vitals
from cyme.features.waiting.use_cases import QueueTasks
from cyme.features.watching.duty import Watching
from cyme.features.watching.groups import StoredGroups
from cyme.features.watching.pauses import QueuePauses
from cyme.features.watching.stored_pauses import StoredPauses
from cyme.features.watching.use_cases import WatchedWorkers
from cyme.features.workers.celery_versions import CeleryVersions
from cyme.features.workers.unmanaged_workers import UnmanagedWorkers
from cyme.features.workers.use_cases import Workers
from cyme.features.workflows.chords import Chords
from cyme.features.workflows.facts import WorkflowFacts
from cyme.features.workflows.listing import WorkflowLists
from cyme.features.workflows.use_cases import Workflows
from cyme.greenlets.background_pool import BackgroundPool
from cyme.greenlets.deadlines import Deadlines
from cyme.models import bundles
from cyme.models.access import Caller
from cyme.models.records import App, Broker
from cyme.monitoring.event_leaders import EventLeaders
from cyme.monitoring.local_workers import LocalWorkers
from cyme.monitoring.lost_task_finder import LostTasks
from cyme.monitoring.tasks import TaskMonitor
from cyme.service.parts import Parts


class Service:
    """Builds the use cases from the bottom up. No use case receives this object."""

    def __init__(self, parts: Parts) -> None:
        self.parts = parts
        self._build_context(parts)
        self._build_controller(parts, self.context)
        self._build_reports(parts, self.context)
        self._build_task_features(parts, self.context)
        self._build_lost_tasks(parts)
        self._build_reachability(parts, self.context)
        self._build_diagnosis(parts, self.context)
        self._build_worker_features(parts, self.context)

    def _build_context(self, parts: Parts) -> None:
        records = parts.records
        peers = parts.peers
        clock = parts.clock
        deadlines = Deadlines(clock)
        self.background = BackgroundPool()
        self.feed = Feed(parts.journal, peers, clock)
        self.find = Lookup(
            records=records,
            find_application=parts.find_application,
            default_broker=parts.default_broker,
        )
        self.telemetry = TaskMonitor(
            listener_of=parts.event_listeners,
            records=records,
            find_application=parts.find_application,
            namespace_of=parts.namespace_of,
            peers=peers,
            clock=clock,
            default_broker=parts.default_broker,
            feed=self.feed,
            history=parts.task_history,
            queues=parts.polled_queues,
            watched_app=parts.watched_app,
        )
        self.context = Context(
            records=records,
            find=self.find,
            find_application=parts.find_application,
            namespace_of=parts.namespace_of,
            writes=Writes(records=records, journal=parts.journal, clock=clock, deadlines=deadlines),
            journal=parts.journal,
            clock=clock,
            deadlines=deadlines,
            default_broker=parts.default_broker,
            embedded=EmbeddedApps(records, parts.find_application, parts.default_broker, peers),
            members=parts.members,
            peers=peers,
            owners=Owners(records, peers, deadlines, self.background),
            leaders=EventLeaders(peers, deadlines, self.telemetry.collecting.leader),
        )

    def _build_controller(self, parts: Parts, context: Context) -> None:
        supervisor = parts.supervisor
        background = self.background
        self._judge = judge = Judge(
            parts.records,
            parts.find_application,
            parts.default_broker,
            changed_schedule,
            parts.peers.infos,
        )
        self.applications = applications = Applications(
            context,
            parts.machine,
            parts.known_applications,
            parts.default_result_backend,
            parts.inspections,
        )
        self.statuses = InstanceStatuses(context, supervisor)
        self._release_writer = ReleaseWriter(context, self.statuses)
        self.links = Links(context, supervisor, parts.machine, parts.known_applications)
        self.restarts = Restarts(
            context, self._release_writer, parts.machine, parts.known_applications
        )
        self.apps = Apps(context, applications, self._release_writer, judge)
        self.branches = branches = Branches(
            context,
            supervisor,
            parts.machine,
            parts.load,
            parts.hub_lag_s,
            parts.memory_bytes,
            parts.takes,
            self.telemetry.collecting.cut_off,
        )
        self.instances = Instances(
            context, applications, self.apps, branches, judge, self.restarts, background, supervisor
        )
        self.queues = Queues(context, applications, judge)
        self.consumers = Consumers(context, applications)
        self.workers = WorkerCommands(context, self.instances, supervisor, parts.brokers)
        self.earlier_workers = EarlierWorkers(context, supervisor)
        self.moves = Moves(context, branches, supervisor)
        self.draining = Draining(context, branches, self.moves, background, supervisor)
        self.leftovers = Leftovers(context, self.apps, self.queues, background)
        self.own_serializers = OwnSerializers(
            context, applications, parts.gateway, parts.watched_app
        )
        self.tokens = BranchTokens(context, branches, parts.token_store, parts.cluster_tokens)
        self.cluster_tokens = ClusterTokens(context, parts.cluster_tokens, self.tokens)
        self.cluster_address = parts.cluster_address or ClusterAddress(None, parts.peers)
        self.joining = Joining(
            context, self.cluster_tokens, parts.credentials, parts.endpoints, self.cluster_address
        )

    def _build_reports(self, parts: Parts, context: Context) -> None:
        telemetry = self.telemetry
        statuses = self.statuses
        supervisor = parts.supervisor
        self.events = Events(context, self.feed)
        self.audit = Audit(context, AuditFile(Path(parts.records.branch_dir, AUDIT_FILE)))
        self.logs = Logs(context, parts.log_files)
        self.task_reports = TaskReports(context, self.feed, telemetry)
        self.missing_periods = MissingPeriods(context, telemetry)
        self.account_reports = AccountReports(context, self.task_reports, telemetry)
        self.performance = PerformanceReports(context, telemetry)
        self.unmanaged_workers = UnmanagedWorkers(context, telemetry, parts.surveys)
        self.running_workers = Workers(context, statuses, self.unmanaged_workers)
        self.running_tasks = RunningTasks(
            context,
            statuses,
            self.task_reports,
            telemetry,
            supervisor,
            parts.inspections,
            parts.read_stacks,
            self.unmanaged_workers,
        )
        self.queue_monitor = parts.new_queue_monitor(
            brokers_and_queues=self.find.brokers_and_queues,
            leads=self.leads,
            state_of=statuses.state_of,
            ledgers=telemetry.collecting.ledgers,
            watched=self.unmanaged_workers.watched_on,
            is_backed_off=self.unmanaged_workers.is_backed_off,
        )
        self.vitals = Vitals(
            context,
            self.applications,
            self.branches,
            statuses,
            telemetry,
            supervisor,
            self.queue_monitor,
            parts.alerts,
        )

    def _build_task_features(self, parts: Parts, context: Context) -> None:
        applications = self.applications
        reports = self.task_reports
        telemetry = self.telemetry
        gateway = parts.gateway
        cancelled = parts.cancelled
        unmanaged = self.unmanaged_workers
        self.tasks = Tasks(context, applications, reports, telemetry, gateway)
        self.task_sending = TaskSending(context, applications, telemetry, gateway, unmanaged)
        pauses = StoredPauses(context)
        self.mirroring = Mirroring(context, unmanaged, cancelled, parts.open_rules, pauses)
        self.queue_pauses = QueuePauses(
            context, self.queues, pauses, unmanaged, parts.brokers, self.mirroring.merge
        )
        self.limits = AppLimits(context, parts.limit_reader, unmanaged, self.mirroring.merge)
        self.pause_reach = PauseReach(context, self.statuses, parts.surveys)
        self.task_limits = TaskLimits(context, applications, parts.brokers, unmanaged)
        new_run = partial(
            CancelRun,
            context,
            self.limits,
            self.statuses,
            reports,
            self.unmanaged_workers,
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
        self.queue_tasks = QueueTasks(
            context,
            applications,
            self.limits,
            self.statuses,
            unmanaged,
            telemetry,
            self.queue_monitor,
            cancelled,
            parts.inspections,
            parts.browser,
            parts.limit_reader,
        )
        retry_facts = RetryFacts(context, reports, telemetry, cancelled, unmanaged)
        self._workflow_facts = facts = WorkflowFacts(context, reports, telemetry)
        self._chords = Chords(context, facts, applications, gateway)
        self.task_retries = TaskRetries(context, self._chords, retry_facts, telemetry, gateway)
        self.workflow_lists = WorkflowLists(
            context, facts, reports, telemetry, self.missing_periods
        )
        self.workflows = Workflows(
            context, facts, self.task_retries, self._chords, cancelled, self.missing_periods
        )
        self.retries_by_id = RetriesById(
            context, self.task_retries, retry_facts, self.workflows, reports, cancelled
        )
        self.kept_arguments = KeptArguments(
            context, self.task_retries, retry_facts, reports, telemetry
        )
        self.application_runs = runs = ApplicationRuns(
            context, applications, gateway, parts.machine
        )
        self.schedules = Schedules(
            context,
            runs,
            applications,
            self._judge,
            telemetry,
            gateway,
            parts.on_run_by_hand,
        )
        self.schedule_runs = ScheduleRuns(context, self.running_tasks, reports, telemetry)
        self.beat_schedules = BeatSchedules(context, applications, self.schedules, gateway)

    def _build_lost_tasks(self, parts: Parts) -> None:
        self.lost_tasks = LostTasks(
            collecting=self.telemetry.collecting,
            records=parts.records,
            members=parts.members,
            peers=parts.peers,
            clock=parts.clock,
            workers=LocalWorkers(parts.supervisor.task_holders, parts.supervisor.uptimes),
            late_tasks=self.tasks.late,
            find=self.telemetry.find,
        )

    def _build_worker_features(self, parts: Parts, context: Context) -> None:
        applications = self.applications
        errors = self.account_reports
        instances = self.instances
        unmanaged = self.unmanaged_workers
        brokers = parts.brokers
        self._build_shipping(parts, context)
        self._build_releases(parts, context)
        others = OtherApps(context, applications, parts.identify_namespaces)
        self.plans = Plans(
            context,
            self._judge,
            self.builder,
            others,
            parts.known_applications,
            brokers,
            parts.gateway,
        )
        self.scaling_marks = marks = Marks(context)
        self.scaling = Scalings(context, applications, marks)
        expiry = Expiry(context, instances, marks)
        self._scaling_steps = steps = ScalingSteps(
            context, self.branches, instances, marks, brokers
        )
        new_facts = partial(ScalingFacts, context, self.limits, self.statuses, errors, unmanaged)
        self.scaler = Scaler(
            context, applications, self.scaling, expiry, steps, parts.load_probe_of, new_facts
        )
        self.groups = StoredGroups(context, self.running_workers)
        self.watching = Watching(
            context,
            self.apps,
            self.queues,
            unmanaged,
            brokers,
            self.telemetry.watched_apps,
            self.groups,
            self.queue_pauses,
            self.mirroring.catch_up,
            parts.watched_app,
            parts.watched_parameters,
        )
        self.celery_versions = CeleryVersions(context, unmanaged)
        self.watched_workers = WatchedWorkers(context, unmanaged, brokers)
        self.twins = Twins(context, applications, parts.machine, parts.surveys)
        self.adoptions = Adoptions(
            context,
            self.apps,
            instances,
            self.queues,
            self.statuses,
            self.twins,
            unmanaged,
            parts.foreign_workers,
            parts.adoption_file,
        )

    def _build_shipping(self, parts: Parts, context: Context) -> None:
        root = Path(parts.records.branch_dir, bundles.DIRECTORY)
        blobs = Blobs(root / "archives")
        directories = BundleDirectories(root.parent, parts.interpreter)
        self._transfers = transfers = Transfers(context, blobs)
        self.bundles = Bundles(context, blobs, transfers, directories)
        self._volumes = volumes = VolumeReader(context, self.telemetry)
        self.backups = Backups(
            context, parts.backup_members, self.audit, volumes, self.joining, blobs, transfers
        )
        self.builder = Builder(context, blobs, transfers, directories, parts.known_applications)
        self._release_commands = ReleaseCommands(
            context, parts.interpreter, directories, parts.known_applications, root / "commands"
        )
        self._command_runner = CommandRunner(
            context, parts.interpreter, directories, self.applications
        )
        self.commands = OneOffCommands(context, self._command_runner)
        self._shipments = Shipments(context, self.builder, self._release_commands)

    def _build_releases(self, parts: Parts, context: Context) -> None:
        applications = self.applications
        reports = self.task_reports
        writer = self._release_writer
        brokers = parts.brokers
        machine = parts.machine
        checker = CodeChecker(context, self.limits, brokers, machine, parts.known_applications)
        gate = Gate(
            context,
            applications,
            checker,
            reports,
            self.tasks,
            self.workers,
            brokers,
            parts.gateway,
            machine,
            self.missing_periods,
        )
        self._release_facts = facts = ReleaseFacts(context, reports, parts.supervisor, brokers)
        self.release_checks = checks = ReleaseChecks(
            context, facts, checker, gate, parts.supervisor, parts.known_applications
        )
        references = References(
            context, self.limits, reports, parts.browser, self.unmanaged_workers
        )
        self._stand_ins = stand_ins = StandIns(context, self.branches, self.instances)
        tasks = TrialTasks(
            context, facts, reports, brokers, self.account_reports, self.missing_periods
        )
        watched = self.unmanaged_workers
        attached = AttachedFacts(
            context, watched, tasks, reports, self.missing_periods, brokers, self.telemetry
        )
        inquiries = Inquiries(context, self.diagnoses, self.telemetry)
        self.attached_releases = AttachedReleases(
            context,
            attached,
            writer,
            GroupReleaseWriter(context, writer),
            tasks,
            inquiries,
            watched,
            self.telemetry,
        )
        self.verdicts = Verdicts(context, attached, writer, watched)
        self.release_driver = driver = ReleaseDriver(
            context,
            checks,
            writer,
            references,
            stand_ins,
            tasks,
            inquiries,
            brokers,
            self._shipments,
            self.partitions,
        )
        self.releases = Releases(
            context,
            applications,
            checks,
            driver,
            writer,
            self.links,
            references,
            stand_ins,
            tasks,
            self._judge,
            self._shipments,
        )

    def _build_reachability(self, parts: Parts, context: Context) -> None:
        brokers = parts.brokers
        inspections = parts.inspections
        self.contacts = BrokerContacts(context, brokers, inspections, self.telemetry.collecting)
        self.partitions = Partitions(context, brokers, inspections, parts.unheard)
        self.rotation = Rotation(context, parts.secrets, self.joining, self.partitions.parted)
        self.lending = Lending(context, self.contacts, self.draining)

    def _build_diagnosis(self, parts: Parts, context: Context) -> None:
        reports = self.task_reports
        statuses = self.statuses
        telemetry = self.telemetry
        self._cluster_facts = cluster = ClusterFactFinder(
            context,
            statuses,
            self.running_workers,
            self.vitals,
            self.feed,
            parts.cluster_tokens,
            parts.not_joined,
            lambda: [*parts.lasting_findings(), *self.rotation.findings()],
            parts.clock_behind_s,
        )
        queues = QueueFactFinder(
            context, self.queue_monitor, parts.inspections, self.unmanaged_workers
        )
        outcomes = OutcomeFactFinder(
            context, self.application_runs, self.limits, reports, telemetry, self.account_reports
        )
        limits = LimitFactFinder(context, self.limits, statuses, telemetry, self.unmanaged_workers)
        self._backend_facts = BackendFactFinder(
            context, parts.inspections, parts.default_result_backend
        )
        self._server_facts = ServerFactFinder(context, parts.brokers)
        broker = BrokerFactFinder(
            context,
            cluster,
            queues,
            outcomes,
            limits,
            self._backend_facts,
            self._server_facts,
            StackFactFinder(context, self.running_tasks),
            HistoryFactFinder(context, self.events, self.logs),
            EventFactFinder(context, telemetry, parts.starts_with_events),
            statuses,
            reports,
            self.unmanaged_workers,
            telemetry,
            parts.machine,
            parts.inspections,
            parts.alerts,
            parts.cancelled,
            self.contacts,
        )
        self.diagnoses = Diagnoses(
            context,
            self.applications,
            self.earlier_workers,
            broker,
            cluster,
            limits,
            ProgressFactFinder(context, telemetry, self.queue_monitor),
            SubjectFinder(context, self.running_tasks, reports, self.unmanaged_workers),
            self.limits,
            self.schedule_runs,
            self.unmanaged_workers,
            self.vitals,
            self.queue_monitor,
        )
        self.declarations = Declarations(context)
        self.applied_file = AppliedFile(context, self.declarations)
        self.alerting = Alerting(context, parts.alert_targets)
        self.mutes = Mutes(context, parts.mutes)

    def remote_targets(self) -> list[object]:
        """Return the objects whose ``@remote`` methods other branches call.

        An object that is made for one request or one app cannot be among them.
        """
        controller = [
            self.applications,
            self.apps,
            self.branches,
            self.consumers,
            self.draining,
            self.earlier_workers,
            self.instances,
            self.moves,
            self.own_serializers,
            self.queues,
            self.statuses,
            self.tokens,
            self.workers,
        ]
        monitoring = [
            self.feed.journal_calls,
            self.lost_tasks,
            self.lost_tasks.workers,
            *self.telemetry.remote_targets(),
            self.account_reports,
        ]
        reports = [
            self.celery_versions,
            self.events,
            self.logs,
            self.missing_periods,
            self.performance,
            self.running_tasks,
            self.task_reports,
            self.unmanaged_workers,
            self.vitals,
        ]
        features = [
            *(self.alerting, self.parts.alert_targets, self.parts.mutes),
            *(self.joining, self.cluster_tokens, self.parts.cluster_tokens),
            *(self.rotation, self.cluster_address),
            self.adoptions,
            *(self.audit, self._volumes),
            self.plans,
            *(self.scaler, self._scaling_steps),
            *(self.releases, self.release_driver, self.release_checks, self._release_facts),
            *(self.links, self.restarts, self._stand_ins),
            *(self.diagnoses, self._cluster_facts, self._backend_facts, self._server_facts),
            *(self.contacts, self.partitions),
            *(self.schedules, self.application_runs, self.beat_schedules),
            *(self.workflows, self.workflow_lists, self._workflow_facts, self._chords),
            *(self.task_retries, self.kept_arguments, self.task_cancelling, self.queue_tasks),
            *(self.limits, self.pause_reach, self.task_limits),
            *(self.tasks, self.task_sending),
            *(self.builder, self._transfers, self._release_commands, self._command_runner),
        ]
        return [*controller, *monitoring, *reports, *features]

    def stop(self, timeout_s: float) -> None:
        """Stop background work, and wait up to ``timeout_s`` for asynchronous writes."""
        self.draining.stop()
        self.plans.stop(timeout_s)
        self.bundles.stop(timeout_s)
        self._volumes.stop(timeout_s)
        self._release_commands.stop(timeout_s)
        self._command_runner.stop(timeout_s)
        self.own_serializers.stop(timeout_s)
        self.application_runs.stop(timeout_s)
        self.task_retries.stop(timeout_s)
        self.background.stop(timeout_s)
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
            branches=self.parts.peers.infos,
        )

    def leads(self, broker: Broker) -> bool:
        """Return whether this branch is the event leader of a broker."""
        return self.telemetry.collecting.leader(broker) == self.parts.peers.here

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
