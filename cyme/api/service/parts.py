"""The parts that the use cases of the watching half work with."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Protocol

from msgspec import Struct

from cyme.base.clock import Clock
from cyme.brokers.interfaces import Inspections, LoadProbe
from cyme.brokers.keys import NamespaceOf
from cyme.brokers.monitors import Brokers
from cyme.brokers.surveys import EventSwitch, LimitReader, OpenRules, QueueBrowser, WorkerSurveys
from cyme.brokers.task_interfaces import ListenerOf, TaskGateway
from cyme.controller.application.interfaces import Machine, ReadStacks, WorkerLogs
from cyme.controller.application.known import KnownApplications
from cyme.controller.interfaces import Supervision
from cyme.controller.leaders.queue_plan import BrokersAndQueues
from cyme.models.alerts import Alert
from cyme.models.application import FindApplication
from cyme.models.branches import BranchInfo
from cyme.models.cluster import Members
from cyme.models.figures.vitals import QueueVitals
from cyme.models.records import AppName, BranchId, Broker, Instance, ScheduleName
from cyme.models.status import InstanceState
from cyme.peers.peers import Peers
from cyme.store.interfaces import OutsideStore, TokenKeeping
from cyme.store.journal.log import Journal
from cyme.store.records import RecordStore
from cyme.watching.alerts.targets import AlertTargets
from cyme.watching.cancelling.file import CancelledTasks
from cyme.watching.diagnosis.rules.findings import Finding
from cyme.watching.history.writer import HistoryWriter
from cyme.watching.ledger.task_stats import TaskLedger
from cyme.watching.mutes.shared import SharedMutes
from cyme.watching.queues.monitor import QueueMonitor
from cyme.watching.tokens.shared import SharedTokens
from cyme.watching.workers.interfaces import WorkerSource


class NewQueueMonitor(Protocol):
    """Builds the monitor of queues from what the use cases know about their consumers.

    Some use cases provide these arguments and others need the monitor, so ``Service`` builds it
    between them. ``QueueMonitor`` describes the arguments.
    """

    def __call__(
        self,
        *,
        brokers_and_queues: Callable[[], BrokersAndQueues],
        leads: Callable[[Broker], bool],
        state_of: Callable[[Instance], InstanceState],
        ledgers: Callable[[], Mapping[str, TaskLedger]],
        watched: Callable[[str], Mapping[str, frozenset[str]]],
        is_backed_off: Callable[[Broker], bool],
    ) -> QueueMonitor: ...


class Parts(Struct, frozen=True, kw_only=True):
    records: RecordStore
    find_application: FindApplication
    namespace_of: NamespaceOf
    journal: Journal
    clock: Clock
    members: Members
    peers: Peers
    default_broker: Broker
    default_result_backend: str | None  # the one that goes with the default broker, if any
    is_embedded_wanted: bool  # whether a user has chosen the embedded broker
    takes: Callable[[BranchInfo], bool] = lambda info: info.is_alive  # may get instances
    clock_behind_s: Callable[[BranchId], float] = lambda _branch: 0.0  # of another branch
    not_joined: Callable[[], str] = str  # why it is alone in spite of ``--join``; else empty
    #: The app of the unmanaged workers on the default broker; None unless they are watched.
    watched_app: str | None = None
    #: What the options of ``--watch`` set in that app; by default only the default broker.
    watched_parameters: Mapping[str, object] | None = None
    #: The templates of links that the tasks of all apps have, by name.
    watch_links: Sequence[tuple[str, str]] = ()

    supervisor: Supervision
    workers_not_ready: Callable[[], str] = str  # why a container is not ready; else empty
    starts_with_events: bool = True  # whether it switches the task events of workers on
    known_applications: KnownApplications
    machine: Machine
    log_files: WorkerLogs
    read_stacks: ReadStacks
    load: Callable[[], float]  # the recent load average of this machine
    hub_lag_s: Callable[[], float]  # the recent lag of this process's event loop
    memory_bytes: Callable[[], int]

    brokers: Brokers
    gateway: TaskGateway
    event_listeners: ListenerOf
    new_queue_monitor: NewQueueMonitor
    polled_queues: Callable[[], Sequence[QueueVitals]]  # the latest figures of that monitor
    inspections: Inspections
    surveys: WorkerSurveys
    event_switch: EventSwitch
    worker_sources: Sequence[WorkerSource] = ()  # besides the supervisor and the surveys
    browser: QueueBrowser
    limit_reader: LimitReader
    open_rules: OpenRules
    load_probe_of: Callable[[Broker], LoadProbe]

    token_store: TokenKeeping
    cluster_tokens: SharedTokens
    cancelled: CancelledTasks
    alert_targets: AlertTargets
    mutes: SharedMutes
    task_history: HistoryWriter | None  # None if the settings ask for no history
    outside_store: OutsideStore | None = None
    alerts: Callable[[], tuple[Alert, ...]]
    lasting_findings: Callable[[], list[Finding]]
    #: Called on every branch when the task of a schedule was sent by request.
    on_run_by_hand: Callable[[tuple[AppName, ScheduleName]], None]

    __repr__ = object.__repr__
