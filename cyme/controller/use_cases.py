"""The base class of use cases, and the ``remote`` mark for calls between branches.

The names, arguments and results of ``remote`` methods are the wire format, so changing one changes
the protocol. The caller's remaining time travels beside the arguments; a method that needs it takes
``timeout_s``.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING

from cyme.application.known import KnownApplications
from cyme.brokers.interfaces import Inspections, LoadProbe
from cyme.brokers.monitor import Brokers
from cyme.brokers.surveys import LimitReader, QueueBrowser, WorkerSurveys
from cyme.brokers.task_interfaces import ListenerOf, TaskGateway
from cyme.controller.interfaces import Supervision
from cyme.events.log import Journal
from cyme.features.adoption.file import AdoptionFile
from cyme.features.adoption.interfaces import ForeignWorkers
from cyme.features.alerts.targets import AlertTargets
from cyme.features.cancelling.file import CancelledTasks
from cyme.models.alerts import Alert
from cyme.models.branches import BranchInfo, BranchState
from cyme.models.clock import Clock
from cyme.models.cluster import Members
from cyme.models.records import AppName, BranchId, Broker, ScheduleName
from cyme.monitoring.history.writer import HistoryWriter
from cyme.monitoring.queues import QueueMonitor
from cyme.monitoring.unwatched import UNWATCHED, Unwatched
from cyme.store.interfaces import TokenKeeping
from cyme.store.records import RecordStore
from cyme.supervisor.interfaces import Machine, ReadStacks, WorkerLogs

if TYPE_CHECKING:
    from cyme.branch.use_cases import Controller


def is_alive(branch: BranchInfo) -> bool:
    return branch.state is BranchState.ALIVE


@dataclass(kw_only=True)
class ControllerParts:
    """The parts of a branch that its use cases work with."""

    records: RecordStore
    supervisor: Supervision
    brokers: Brokers
    tasks: TaskGateway
    journal: Journal
    members: Members
    clock: Clock
    event_listeners: ListenerOf
    default_broker: Broker
    #: The result backend that goes with the default broker, if it has one.
    default_result_backend: str | None = None
    #: Returns the recent load average of this machine.
    load: Callable[[], float] = lambda: 0.0
    #: Returns the recent lag of this process's event loop, in seconds.
    hub_lag_s: Callable[[], float] = lambda: 0.0
    memory_bytes: Callable[[], int] = lambda: 0
    watching: QueueMonitor | Unwatched = UNWATCHED
    logs: WorkerLogs | None = None  # None if worker logs cannot be read
    tokens: TokenKeeping | None = None  # None if this branch keeps no tokens
    alerts: Callable[[], tuple[Alert, ...]] = tuple
    #: Stores the open alerts of another branch, and returns the ids of those that were ended here.
    keep_alerts: Callable[[BranchId, tuple[Alert, ...]], tuple[str, ...]] = lambda *_: ()
    alert_targets: AlertTargets | None = None  # None if this branch sends no alerts
    machine: Machine | None = None  # None if this branch runs no workers
    cancelled_tasks: CancelledTasks | None = None  # None keeps them in memory only
    learning: KnownApplications | None = None  # None if no Celery application is ever loaded
    takes: Callable[[BranchInfo], bool] = is_alive  # whether a branch may be given instances
    #: Writes the task history; None if no history is kept.
    task_history: HistoryWriter | None = None
    inspections: Inspections | None = None  # inspects workers; None if workers are never asked
    load_probe_of: Callable[[Broker], LoadProbe] | None = None  # None if no app is scaled
    surveys: WorkerSurveys | None = None  # None if workers are never surveyed
    foreign_workers: ForeignWorkers | None = None  # None if no worker can be adopted
    adoptions: AdoptionFile | None = None  # None keeps them in memory only
    browser: QueueBrowser | None = None  # None if queues are never read
    limit_reader: LimitReader | None = None  # None if no broker is asked about limits
    #: Reads the stacks of this branch's workers; None if it runs none.
    read_stacks: ReadStacks | None = None
    #: Called on every branch when the task of a schedule was sent by request.
    on_run_by_hand: Callable[[AppName, ScheduleName], None] = lambda *_: None


class UseCases:
    """The use cases of one noun. ``_controller`` has those of the other nouns.

    Other branches can call the methods that are marked ``@remote``.
    """

    def __init__(self, controller: Controller) -> None:
        self._controller = controller
        self._parts = parts = controller.parts
        self._records = parts.records
        self._supervisor = parts.supervisor
        self._brokers = parts.brokers
        self._gateway = parts.tasks
        self._journal = parts.journal
        self._members = parts.members
        self._clock = parts.clock
        self._default_broker = parts.default_broker
        self._telemetry = controller.telemetry
        self._deadlines = controller.deadlines
        self._find = controller.find
        self._owners = controller.owners
        self._writes = controller.writes
