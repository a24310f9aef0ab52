"""All use cases of a branch, with one object for each noun."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final

from cyme.controller.applications import Applications
from cyme.controller.apps import Apps
from cyme.controller.branches import Branches
from cyme.controller.consumers import Consumers
from cyme.controller.draining import Draining
from cyme.controller.earlier_workers import EarlierWorkers
from cyme.controller.instances import Instances
from cyme.controller.leftovers import Leftovers
from cyme.controller.lookup import Lookup
from cyme.controller.moves import Moves
from cyme.controller.own_serializers import OwnSerializers
from cyme.controller.proposals import Judge, Trial
from cyme.controller.queues import Queues
from cyme.controller.statuses import InstanceStatuses
from cyme.controller.tokens import Tokens
from cyme.controller.use_cases import ControllerParts, UseCases
from cyme.controller.workers import WorkerCommands
from cyme.controller.writes import Writes
from cyme.errors import NotSupported, ProtocolError
from cyme.events.feed import Feed
from cyme.features.adoption.twins import Twins
from cyme.features.adoption.use_cases import Adoptions
from cyme.features.alerts.use_cases import Alerting
from cyme.features.cancelling.file import CancelledTasks
from cyme.features.cancelling.use_cases import TaskCancelling
from cyme.features.diagnosis.facts.broker import DiagnosisFacts
from cyme.features.diagnosis.use_cases import Diagnoses
from cyme.features.limits.per_worker import TaskLimits
from cyme.features.limits.use_cases import Limits
from cyme.features.releases.duty import ReleaseDriver
from cyme.features.releases.facts import ReleaseChecks
from cyme.features.releases.use_cases import Releases
from cyme.features.retrying.use_cases import TaskRetries
from cyme.features.scaling.duty import Scaler
from cyme.features.scaling.use_cases import Scalings
from cyme.features.schedules.application_runs import ApplicationRuns
from cyme.features.schedules.beat import BeatSchedules
from cyme.features.schedules.runs import ScheduleRuns
from cyme.features.schedules.use_cases import Schedules
from cyme.features.sending.by_name import TaskSending
from cyme.features.sending.use_cases import Tasks
from cyme.greenlets.background_pool import BackgroundPool
from cyme.greenlets.deadlines import Deadlines
from cyme.models.access import Caller
from cyme.models.records import App
from cyme.monitoring.tasks import TaskMonitor
from cyme.peers.peers import OwnerCalls
from cyme.peers.remote import RemoteCall, calls_of
from cyme.reports.events import Events
from cyme.reports.logs import Logs
from cyme.reports.running_tasks import RunningTasks
from cyme.reports.tasks import TaskReports
from cyme.reports.unmanaged_workers import UnmanagedWorkers
from cyme.reports.vitals import Vitals

#: The fraction of a calling branch's timeout that is reserved for the reply, and its maximum in
#: seconds. The caller then learns why a call took too long before it times out itself.
ANSWER_PART = 0.1
ANSWER_S_MAX = 0.5
#: Maximum number of characters of an unknown call's name that the error quotes.
NAME_CHARS_TOLD = 64

#: Every call that a branch performs for another, by name.
CALLS: Final[Mapping[str, RemoteCall]] = {
    name: call for served in UseCases.__subclasses__() for name, call in calls_of(served).items()
}


class Controller:
    def __init__(self, parts: ControllerParts) -> None:  # noqa: PLR0915 - one for each noun
        self.parts = parts
        records, members, clock = parts.records, parts.members, parts.clock
        self._records = records
        self._journal = parts.journal
        self.background = BackgroundPool()
        self.feed = Feed(
            journal=parts.journal, members=members, clock=clock, branch_id=records.branch_id
        )
        self.telemetry = TaskMonitor(
            listener_of=parts.event_listeners,
            records=records,
            members=members,
            clock=clock,
            default_broker=parts.default_broker,
            feed=self.feed,
            holders_of=parts.supervisor.task_holders,
            late_tasks=lambda app, names: self.tasks.late(app, names),  # noqa: PLW0108 - made below
            history=parts.task_history,
            queues=parts.watching.known,
        )
        self.deadlines = Deadlines(clock)
        self.judge = Judge(records, parts.default_broker)
        self.find = Lookup(records=records, default_broker=parts.default_broker)
        self.owners = OwnerCalls(
            records=records,
            members=members,
            deadlines=self.deadlines,
            background=self.background,
            leader=self.telemetry.collecting.leader,
        )
        self.writes = Writes(
            records=records, journal=parts.journal, clock=clock, deadlines=self.deadlines
        )
        self.cancelled = parts.cancelled_tasks or CancelledTasks(None, clock)
        self.application_runs = ApplicationRuns(self)
        self.adoptions = Adoptions(self)
        self.alerting = Alerting(self)
        self.applications = Applications(self)
        self.apps = Apps(self)
        self.beat_schedules = BeatSchedules(self)
        self.branches = Branches(self)
        self.consumers = Consumers(self)
        self.diagnoses = Diagnoses(self)
        self.draining = Draining(self)
        self.earlier_workers = EarlierWorkers(self)
        self.events = Events(self)
        self.facts = DiagnosisFacts(self)
        self.instances = Instances(self)
        self.leftovers = Leftovers(self)
        self.limits = Limits(self)
        self.logs = Logs(self)
        self.moves = Moves(self)
        self.own_serializers = OwnSerializers(self)
        self.queues = Queues(self)
        self.release_checks = ReleaseChecks(self)
        self.release_driver = ReleaseDriver(self)
        self.releases = Releases(self)
        self.running_tasks = RunningTasks(self)
        self.scaler = Scaler(self)
        self.scaling = Scalings(self)
        self.schedule_runs = ScheduleRuns(self)
        self.schedules = Schedules(self)
        self.statuses = InstanceStatuses(self)
        self.task_cancelling = TaskCancelling(self)
        self.task_limits = TaskLimits(self)
        self.task_reports = TaskReports(self)
        self.task_retries = TaskRetries(self)
        self.task_sending = TaskSending(self)
        self.tasks = Tasks(self)
        self.tokens = Tokens(self)
        self.twins = Twins(self)
        self.unmanaged_workers = UnmanagedWorkers(self)
        self.vitals = Vitals(self)
        self.workers = WorkerCommands(self)
        use_cases = [each for each in vars(self).values() if isinstance(each, UseCases)]
        self._served = {name: each for each in use_cases for name in CALLS if hasattr(each, name)}

    def stop(self, timeout_s: float) -> None:
        """Stop background work, and wait up to ``timeout_s`` for asynchronous writes."""
        self.draining.stop()
        self.own_serializers.stop(timeout_s)
        self.application_runs.stop(timeout_s)
        self.task_retries.stop(timeout_s)
        self.background.stop(timeout_s)
        self.feed.stop(timeout_s)

    def dry_run(self, caller: Caller) -> Trial:
        broker, now = self.parts.default_broker, self.parts.clock.wall()
        learn = self.applications.learn_serializers
        return Trial(self._records, broker, self.branches.get, caller, now, learn=learn)

    def tell_session(self, kind: str, caller: Caller, reason: str) -> None:
        """Record the start or end of a session on the page (``session.began``, ``.ended``)."""
        self._journal.record(kind, reason, by=caller.name, role=caller.role.label)

    def leads_events_of(self, app: App) -> bool:
        """Return whether this branch is the event leader of an app's broker."""
        broker = self.find.broker_of(app)
        return self.telemetry.collecting.leader(broker) == self._records.branch_id

    def later(self, write: Callable[[], None]) -> None:
        """Run a write in a background greenlet. A failure is logged.

        Raises:
            Overloaded: Too many such writes are under way.
        """
        self.background.run(write)

    def perform(self, method: str, arguments: Mapping[str, object], *, timeout_s: float) -> object:
        """Perform a call for another branch, and return its result.

        Raises:
            NotSupported: There is no such call.
            ProtocolError: The call takes other arguments.
            NotOwner: Another branch now owns the record.
            CymeError: Any error of the call itself.
        """
        call = CALLS.get(method)
        if call is None:
            raise NotSupported(
                f"Branch {self._records.branch_id!r} does not know the call "
                f"{method[:NAME_CHARS_TOLD]!r}. Run the same version of Cyme everywhere."
            )
        if not call.required <= arguments.keys() <= call.arguments.keys():
            raise ProtocolError(
                f"{method} takes {', '.join(sorted(call.arguments))}, but received other arguments."
            )
        ours_s = timeout_s - min(ANSWER_S_MAX, timeout_s * ANSWER_PART)
        return getattr(self._served[method], method)(timeout_s=ours_s, **arguments)

    def ready(self) -> list[str]:
        """Return the reasons why this branch is not ready for requests; empty if it is ready."""
        reasons = []
        if not self._records.loaded:
            reasons.append("the records are not read yet")
        fault = self._records.storage_fault()
        if fault is not None:
            reasons.append(f"the database cannot be written: {fault}")
        return reasons
