"""The resource kinds, with their names and table columns."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, Generic

from cyme.base.text.durations import duration_text
from cyme.cli import cells
from cyme.cli.rows import (
    ConsumerRow,
    ContextRow,
    LimitRow,
    PolicyRow,
    QueueRow,
    TokenRow,
    WorkerRow,
)
from cyme.cli.text import figures
from cyme.cli.text.columns import age, column, json_text, number, state
from cyme.cli.text.paint import state_paint
from cyme.cli.text.tables import Column, Row
from cyme.client.info import InfoT
from cyme.client.replies.apps import PastRunInfo, PeriodicTaskInfo, ScheduleInfo
from cyme.client.replies.cluster import AuditEntryInfo, BranchInfo, EventInfo
from cyme.client.replies.health import AlertInfo, AlertTargetInfo, MuteInfo
from cyme.client.replies.releases import ReleaseInfo
from cyme.client.replies.tasks import (
    FailureGroupInfo,
    ListedWorkflowInfo,
    SeenTaskInfo,
    TaskNowInfo,
)
from cyme.client.replies.workers import (
    AdoptionInfo,
    AppInfo,
    EarlierWorkerInfo,
    InstanceInfo,
    UnmanagedWorkerInfo,
    WorkerGroupInfo,
)


@dataclass(frozen=True, slots=True, eq=False)
class ResourceKind(Generic[InfoT]):
    """A resource kind: its names and its table columns."""

    shape: type[InfoT]  # the class of its rows
    plural: str
    singular: str
    short: tuple[str, ...]
    key: str  # the field that identifies an object
    columns: Sequence[Column[InfoT]]

    @property
    def names(self) -> Sequence[str]:
        return (self.plural, self.singular, *self.short)

    def name_of(self, row: Row) -> str:
        """Return an object's name as ``-o name`` prints it."""
        return f"{self.singular}/{row.get(self.key)}"

    def columns_for(self, *, wide: bool) -> Sequence[Column[InfoT]]:
        if wide:
            return [column._replace(optional=False) for column in self.columns]
        return [column for column in self.columns if not column.wide]

    def titled(self, *titles: str) -> Sequence[Column[InfoT]]:
        return [column for column in self.columns if column.title in titles]


INSTANCES: ResourceKind[InstanceInfo] = ResourceKind(
    InstanceInfo, "instances", "instance", ("inst", "in", "i", "workers"), "name",
    (
        column("NAME", lambda it: it.name, flexible=True),
        column("APP", lambda it: it.app, flexible=True),
        state(lambda it: it.state),
        column("BRANCH", lambda it: it.branch, flexible=True),
        Column("QUEUES", cells.instance_queues, flexible=True),
        Column("CONC", cells.concurrency, right=True),
        number("RESTARTS", lambda it: it.restarts),
        number("CRASHES", lambda it: it.crashes, wide=True),
        age("AGE", lambda it: it.created_at),
        age("IN STATE", lambda it: it.since, wide=True),
        column("POOL", lambda it: it.pool, wide=True),
        number("PID", lambda it: next(iter(it.pids), None), wide=True),
        column("LABELS", lambda it: it.labels, wide=True, flexible=True),
        Column("BROKER", cells.broker_url, wide=True, flexible=True),
        column("REASON", lambda it: it.reason, flexible=True, folds=True),
    ),
)  # fmt: skip
APPS: ResourceKind[AppInfo] = ResourceKind(
    AppInfo, "apps", "app", ("a",), "name",
    (
        column("NAME", lambda it: it.name, flexible=True),
        number("INSTANCES", lambda it: len(it.instances), optional=True, watch_title="MANAGED"),
        column("POOL", lambda it: it.pool, optional=True),
        Column("CONC", cells.concurrency, right=True, optional=True),
        Column("BROKER", cells.broker_url, flexible=True),
        age("AGE", lambda it: it.created_at),
        column("CELERY APP", lambda it: it.celery_app, wide=True, flexible=True),
        column("WORKDIR", lambda it: it.workdir, wide=True, flexible=True),
        column("PYTHON", lambda it: it.python, wide=True, flexible=True),
        column("RESULT BACKEND", lambda it: it.result_backend, wide=True, flexible=True),
        column("LABELS", lambda it: it.labels, wide=True, flexible=True),
    ),
)  # fmt: skip
QUEUES: ResourceKind[QueueRow] = ResourceKind(
    QueueRow, "queues", "queue", ("q",), "name",
    (
        column("NAME", lambda it: it.name, flexible=True),
        column("APP", lambda it: it.app, flexible=True, optional=True),
        number("WAITING", lambda it: it.waiting),
        number("DEPTH", lambda it: it.depth),
        number("RESERVED", lambda it: it.reserved),
        number("CONSUMERS", lambda it: it.consumers),
        number("OLDEST", lambda it: it.oldest_s, figures.age),
        number("LIMITED", lambda it: it.limited, optional=True),
        number("HIDDEN", lambda it: it.hidden, wide=True),
        number("READ", lambda it: it.age_s, figures.age, wide=True),
        cells.queue_rate(0, "IN/S", wide=True),
        cells.queue_rate(1, "OUT/S", wide=True),
        column("EXCHANGE", lambda it: it.exchange, flexible=True, wide=True),
        column("TYPE", lambda it: it.exchange_type, wide=True),
        column("ROUTING KEY", lambda it: it.routing_key, flexible=True, wide=True),
        column("OPTIONS", lambda it: it.options, flexible=True, wide=True),
        column("TROUBLE", lambda it: it.trouble, flexible=True, folds=True),
    ),
)  # fmt: skip
#: The columns for a schedule's past runs.
PAST_RUNS: Sequence[Column[PastRunInfo]] = (
    column("DUE", lambda it: it.due, write=figures.clock_time),
    state(lambda it: it.state),
    number("DELAY", lambda it: it.delay_s, write=figures.seconds),
    number("RUNTIME", lambda it: it.runtime_s, write=figures.seconds),
    column("UUID", lambda it: it.uuid),
    column("EXCEPTION", lambda it: it.exception, flexible=True, below=True),
)
SCHEDULES: ResourceKind[ScheduleInfo] = ResourceKind(
    ScheduleInfo, "schedules", "schedule", ("sched", "s"), "name",
    (
        column("NAME", lambda it: it.name, flexible=True),
        column("APP", lambda it: it.app, flexible=True),
        Column("WHEN", cells.when, flexible=True),
        Column("NEXT RUN", cells.next_run, paint=state_paint),
        cells.of_last_run("LAST RUN", PAST_RUNS[0]),
        cells.of_last_run("STATE", PAST_RUNS[1]),
        cells.of_last_run("DELAY", PAST_RUNS[2]),
        column("TASK", lambda it: it.task, flexible=True),
        column("TIMEZONE", lambda it: it.timezone, wide=True),
        column("QUEUE", lambda it: it.queue, wide=True, flexible=True),
        column("ARGS", lambda it: it.args, write=json_text, wide=True, flexible=True),
        column("KWARGS", lambda it: it.kwargs, write=json_text, wide=True, flexible=True),
        column("SOURCE", lambda it: it.source, wide=True),
        column("TROUBLE", lambda it: it.trouble, flexible=True, folds=True),
    ),
)  # fmt: skip
BRANCHES: ResourceKind[BranchInfo] = ResourceKind(
    BranchInfo, "branches", "branch", ("br", "b"), "id",
    (
        column("ID", lambda it: it.id, flexible=True),
        state(lambda it: it.state),
        column("URL", lambda it: it.url, flexible=True),
        number("INSTANCES", lambda it: it.instances),
        number("LOAD", lambda it: it.load, lambda load: f"{load:.2f}"),
        Column("DRAINED", lambda it: "yes" if it.drained else "no"),
        age("IN STATE", lambda it: it.since),
        column("VERSION", lambda it: it.version),
        number("CAPACITY", lambda it: it.capacity, wide=True),
        column("ADDRESS", lambda it: it.address, wide=True, flexible=True),
        column("LABELS", lambda it: it.labels, wide=True, flexible=True),
        number("HEARD", lambda it: it.heard_s, figures.seconds, wide=True),
        number("LAG", lambda it: it.hub_lag_s, figures.seconds, wide=True),
        number("INTERVAL", lambda it: it.sup_interval, wide=True),
        column("LOGLEVEL", lambda it: it.loglevel, wide=True),
    ),
)  # fmt: skip
CONSUMERS: ResourceKind[ConsumerRow] = ResourceKind(
    ConsumerRow, "consumers", "consumer", ("con", "c"), "queue",
    (
        column("INSTANCE", lambda it: it.instance, flexible=True),
        column("QUEUE", lambda it: it.queue, flexible=True),
        column("APP", lambda it: it.app, flexible=True),
        column("BRANCH", lambda it: it.branch, flexible=True),
        state(lambda it: it.state),
    ),
)  # fmt: skip
TASKS: ResourceKind[SeenTaskInfo] = ResourceKind(
    SeenTaskInfo, "tasks", "task", ("t",), "uuid",
    (
        column("UUID", lambda it: it.uuid),
        column("NAME", lambda it: it.name, flexible=True, main=True),
        state(lambda it: it.state),
        column("QUEUE", lambda it: it.queue, flexible=True, optional=True),
        Column("WORKER", cells.task_runner, flexible=True, optional=True),
        age("AGE", lambda it: it.at),
        number("RUNTIME", lambda it: it.get("took_s", it.runtime_s), figures.seconds),
        column("APP", lambda it: it.app, wide=True, flexible=True),
        column("RELEASE", lambda it: it.release, wide=True, flexible=True),
        column("URL", lambda it: it.url, wide=True, flexible=True),
        column("RETURNED", lambda it: it.returned, wide=True, flexible=True),
        column("SHADOW", lambda it: it.get("shadow"), wide=True, flexible=True),
        column("OWN STATE", lambda it: it.own_state, wide=True),
        column("PROGRESS", lambda it: it.progress, wide=True, flexible=True),
        column("RESULT", lambda it: it.result, wide=True, flexible=True),
        Column("ARGUMENTS", cells.task_arguments, flexible=True, main=True),
        column("EXCEPTION", lambda it: it.exception, flexible=True, below=True),
    ),
)  # fmt: skip
#: The columns for a worker's current tasks.
HELD_TASKS: Sequence[Column[TaskNowInfo]] = (
    column("UUID", lambda it: it.uuid),
    column("NAME", lambda it: it.name, flexible=True),
    column("STATE", lambda it: it.state),
    column("QUEUE", lambda it: it.queue, flexible=True),
    number("RUNS", lambda it: it.runs_s, figures.age),
    number("USUALLY", lambda it: it.usual_s, figures.seconds),
    Column("ETA", lambda it: figures.clock_time(it.eta)),
)
EVENTS: ResourceKind[EventInfo] = ResourceKind(
    EventInfo, "events", "event", ("ev", "e"), "id",
    (
        Column("AT", lambda it: figures.clock_time(it.at)),
        column("KIND", lambda it: it.kind, paint=cells.event_paint),
        Column("SUBJECT", cells.event_subject, flexible=True),
        column("APP", lambda it: it.app, wide=True, flexible=True),
        column("BRANCH", lambda it: it.branch, wide=True, flexible=True, watch_title="SERVER"),
        column("BY", lambda it: it.data.get("by"), wide=True),
        column("REASON", lambda it: it.reason, flexible=True, folds=True),
    ),
)  # fmt: skip
TOKENS: ResourceKind[TokenRow] = ResourceKind(
    TokenRow, "tokens", "token", ("tok",), "name",
    (
        column("NAME", lambda it: it.name, flexible=True),
        column("ROLE", lambda it: it.role),
        age("AGE", lambda it: it.created_at),
        Column("SCOPE", cells.token_scope),
        column("PURPOSE", lambda it: it.purpose),
        Column("EXPIRES", cells.token_expiry),
        Column("MADE BY", lambda it: next(iter(it.made_by), "")),
    ),
)  # fmt: skip
ALERTS: ResourceKind[AlertInfo] = ResourceKind(
    AlertInfo, "alerts", "alert", ("al",), "subject",
    (
        column("KIND", lambda it: it.kind),
        column("SUBJECT", lambda it: it.subject, flexible=True),
        column("APP", lambda it: it.app, flexible=True),
        age("AGE", lambda it: it.since),
        Column("REASON", cells.alert_reason, flexible=True, folds=True),
    ),
)  # fmt: skip
MUTES: ResourceKind[MuteInfo] = ResourceKind(
    MuteInfo, "mutes", "mute", (), "id",
    (
        column("CAUSE", lambda it: it.cause),
        Column("SUBJECT", lambda it: it.subject or "(all)", flexible=True),
        column("APP", lambda it: it.app, flexible=True),
        number("ENDS IN", lambda it: it.until, figures.time_left),
        column("BY", lambda it: it.by, flexible=True),
        column("NOTE", lambda it: it.note, flexible=True, folds=True),
    ),
)  # fmt: skip
PERIODIC_TASKS: ResourceKind[PeriodicTaskInfo] = ResourceKind(
    PeriodicTaskInfo, "periodic-tasks", "periodic-task", (), "name",
    (
        column("NAME", lambda it: it.name, flexible=True),
        column("APP", lambda it: it.app, flexible=True),
        number("EVERY", lambda it: it.every_s, figures.age),
        column("KNOWN FROM", lambda it: "beat_schedule" if it.is_declared else "its runs"),
        age("LAST RUN", lambda it: it.last.at if it.last else None),
        state(lambda it: it.last.state if it.last else None),
        column("LATE", lambda it: it.is_late),
    ),
)  # fmt: skip
FAILURES: ResourceKind[FailureGroupInfo] = ResourceKind(
    FailureGroupInfo, "failures", "failure", ("f",), "id",
    (
        column("ID", lambda it: it.id),
        number("COUNT", lambda it: it.count),
        column("EXCEPTION", lambda it: it.exception, flexible=True),
        column("PLACE", lambda it: it.place, flexible=True),
        column("TASKS", lambda it: it.names, flexible=True),
        column("APPS", lambda it: it.apps, wide=True, flexible=True),
        age("FIRST", lambda it: it.first_at),
        age("LAST", lambda it: it.last_at),
        Column("NEW-IN", cells.first_release, wide=True),
        column("EXAMPLE", lambda it: it.example, wide=True),
        Column("MESSAGE", cells.failure_message, flexible=True, below=True),
    ),
)  # fmt: skip
WORKFLOWS: ResourceKind[ListedWorkflowInfo] = ResourceKind(
    ListedWorkflowInfo, "workflows", "workflow", ("wf",), "uuid",
    (
        column("UUID", lambda it: it.uuid),
        column("TASKS", lambda it: it.names, flexible=True),
        state(lambda it: it.state),
        Column("PROGRESS", cells.workflow_progress),
        age("AGE", lambda it: it.began_at),
        Column("TOOK", cells.workflow_duration, right=True),
        column("APP", lambda it: it.app, wide=True, flexible=True),
        column("EXCEPTION", lambda it: it.exception, flexible=True, below=True),
    ),
)  # fmt: skip
RELEASES: ResourceKind[ReleaseInfo] = ResourceKind(
    ReleaseInfo, "releases", "release", ("rel", "r"), "number",
    (
        column("APP", lambda it: it.app, flexible=True),
        number("NUMBER", lambda it: it.number),
        state(cells.release_state),
        column("BY", lambda it: it.by),
        age("AGE", lambda it: it.created_at),
        Column("NAME", lambda it: it.label or "", flexible=True),
        Column("VERDICT", lambda it: it.verdict or ""),
        Column("CODE", lambda it: it.code_state or ""),
        Column("CHANGES", cells.release_changes, flexible=True, folds=True),
        column("KIND", lambda it: it.kind, wide=True),
        column("GATE", lambda it: it.gate, wide=True, flexible=True),
        column("FIRST", lambda it: it.first, wide=True, flexible=True),
        column("DRIVER", lambda it: it.driver, wide=True, flexible=True),
        column("REASON", lambda it: it.reason, flexible=True, folds=True),
    ),
)  # fmt: skip
ADOPTIONS: ResourceKind[AdoptionInfo] = ResourceKind(
    AdoptionInfo, "adoptions", "adoption", (), "node",
    (
        column("NODE", lambda it: it.node, flexible=True),
        state(lambda it: it.state),
        column("APP", lambda it: it.app, flexible=True),
        column("INSTANCE", lambda it: it.instance, flexible=True),
        number("PID", lambda it: it.pid, wide=True),
        column("BRANCH", lambda it: it.branch, wide=True, flexible=True),
        column("MANAGER", lambda it: it.manager, wide=True),
        column("REASON", lambda it: it.reason, flexible=True, folds=True),
        column("LINE", lambda it: it.line, wide=True, flexible=True, folds=True),
    ),
)  # fmt: skip
UNMANAGED_WORKERS: ResourceKind[UnmanagedWorkerInfo] = ResourceKind(
    UnmanagedWorkerInfo, "unmanaged-workers", "unmanaged-worker", ("unmanaged",), "node",
    (
        column("NODE", lambda it: it.node, flexible=True),
        state(lambda it: it.state),
        column("QUEUES", lambda it: it.queues, flexible=True),
        column("APPS", lambda it: it.apps, flexible=True),
        number("TAKEN", lambda it: it.taken),
        number("DISCARDED", lambda it: it.discarded),
        number("SLOTS", lambda it: it.slots, wide=True),
        number("PID", lambda it: it.pid, wide=True),
        number("UP", lambda it: it.uptime_s, figures.age, wide=True),
        column("LOAD", lambda it: " ".join(f"{each:.2f}" for each in it.load), wide=True),
        column("BROKER", lambda it: it.broker, wide=True, flexible=True),
        column("PROBLEMS", lambda it: it.problems, write=" ".join, flexible=True, folds=True),
    ),
)  # fmt: skip
#: Instances and unmanaged workers in one list. To other commands than ``get``, the plural means
#: instances.
WORKERS: ResourceKind[WorkerRow] = ResourceKind(
    WorkerRow, "workers", "worker", (), "name",
    (
        column("NAME", lambda it: it.name, flexible=True),
        column("APP", lambda it: it.app, flexible=True, optional=True),
        state(lambda it: it.state),
        column("BRANCH", lambda it: it.branch, flexible=True, optional=True, watch_title="SERVER"),
        column("QUEUES", lambda it: it.queues, flexible=True),
        number("SLOTS", lambda it: it.slots),
        number("BUSY", lambda it: it.busy),
        column("RUNNING", lambda it: [each.name for each in it.running], flexible=True),
        column("ATTACHED", lambda it: None if it.instance else it.is_attached),
        column("RELEASE", lambda it: it.release or it.announced_release, flexible=True,
               optional=True),
        column("GROUP", lambda it: it.group, wide=True, flexible=True),
        column("POOL", lambda it: it.pool, wide=True),
        number("TAKEN", lambda it: it.taken, wide=True),
        number("PID", lambda it: it.pid, wide=True),
        number("UP", lambda it: it.uptime_s, figures.age, wide=True),
        column("REASON", lambda it: it.reason, flexible=True, folds=True),
    ),
)  # fmt: skip
GROUPS: ResourceKind[WorkerGroupInfo] = ResourceKind(
    WorkerGroupInfo, "groups", "group", (), "name",
    (
        column("NAME", lambda it: it.name, flexible=True),
        column("APP", lambda it: it.app, flexible=True),
        number("WORKERS", lambda it: len(it.workers)),
        column("QUEUES", lambda it: it.queues, flexible=True),
        column("POOL", lambda it: it.pool),
        number("SLOTS", lambda it: it.slots),
        column("RELEASE", lambda it: it.release, flexible=True),
        column("LAST WORKERS", lambda it: it.last_workers, wide=True, flexible=True),
    ),
)  # fmt: skip
EARLIER_WORKERS: ResourceKind[EarlierWorkerInfo] = ResourceKind(
    EarlierWorkerInfo, "earlier-workers", "earlier-worker", ("earlier",), "instance",
    (
        column("INSTANCE", lambda it: it.instance, flexible=True),
        number("PID", lambda it: it.pid),
        column("BRANCH", lambda it: it.branch, flexible=True),
        Column("STATE", lambda it: "ending" if it.is_ending else "finishing"),
        age("AGE", lambda it: it.since),
        number("MEMORY", lambda it: it.memory_bytes, figures.size),
        number("TASKS", lambda it: it.task_count),
        column("OLDEST", lambda it: it.tasks[0].name if it.tasks else "", flexible=True),
    ),
)  # fmt: skip

LIMITS: ResourceKind[LimitRow] = ResourceKind(
    LimitRow, "limits", "limit", (), "name",
    (
        column("NAME", lambda it: it.name, flexible=True),
        column("APP", lambda it: it.app, flexible=True),
        number("AT ONCE", lambda it: it.at_once),
        column("RATE", lambda it: it.rate),
        column("PER", lambda it: it.per, flexible=True),
        number("TOTAL", lambda it: it.total),
        number("IN USE", lambda it: it.in_use),
        number("WAITING", lambda it: it.waiting),
        number("READY", lambda it: it.ready, wide=True),
        number("WAITING VALUES", lambda it: it.waiting_values, wide=True),
        column("TROUBLE", lambda it: it.trouble, flexible=True, folds=True),
    ),
)  # fmt: skip
AUDIT: ResourceKind[AuditEntryInfo] = ResourceKind(
    AuditEntryInfo, "audit", "audit", (), "id",
    (
        Column("AT", lambda it: figures.date_time(it.at)),
        column("BY", lambda it: it.by, flexible=True),
        column("ROLE", lambda it: it.role, wide=True),
        column("FROM", lambda it: it.address),
        column("BRANCH", lambda it: it.branch, wide=True, flexible=True, watch_title="SERVER"),
        column("KIND", lambda it: it.kind),
        column("OUTCOME", lambda it: it.outcome),
        number("STATUS", lambda it: it.status, wide=True),
        number("TIMES", lambda it: it.requests),
        column("ACTION", lambda it: it.action, wide=True, flexible=True),
        Column("REQUEST", cells.request, flexible=True, folds=True),
    ),
)  # fmt: skip
ALERT_TARGETS: ResourceKind[AlertTargetInfo] = ResourceKind(
    AlertTargetInfo, "alert-targets", "alert-target", (), "name",
    (
        column("NAME", lambda it: it.name),
        column("ORIGIN", lambda it: it.origin, flexible=True),
        column("FORMAT", lambda it: it.format),
        number("DELIVERED", lambda it: it.delivered),
        number("WAITING", lambda it: it.waiting),
        column("ERROR", lambda it: it.error, flexible=True, folds=True),
    ),
)  # fmt: skip
CONTEXTS: ResourceKind[ContextRow] = ResourceKind(
    ContextRow, "contexts", "context", (), "name",
    (
        Column("", lambda it: "*" if it.current else " "),
        column("NAME", lambda it: it.name, flexible=True),
        column("URLS", lambda it: it.urls, flexible=True),
        column("TOKEN", lambda it: it.token),
        column("APP", lambda it: it.app, flexible=True),
    ),
)  # fmt: skip
POLICIES: ResourceKind[PolicyRow] = ResourceKind(
    PolicyRow, "policies", "policy", ("scaling",), "name",
    (
        column("NAME", lambda it: it.name, flexible=True),
        column("APP", lambda it: it.app, wide=True, flexible=True),
        column("QUEUES", lambda it: it.queues, wide=True, flexible=True),
        number("MIN", lambda it: it.min),
        number("MAX", lambda it: it.max),
        number("WAIT UNDER", lambda it: it.wait_under, write=duration_text),
        number("MAX CONCURRENCY", lambda it: it.max_concurrency, wide=True),
        number("ENDS IN", lambda it: it.until, figures.time_left),
        column("NOTE", lambda it: it.note, flexible=True, folds=True),
    ),
)  # fmt: skip

KINDS: Sequence[ResourceKind[Any]] = (
    *(APPS, INSTANCES, QUEUES, SCHEDULES, CONSUMERS, BRANCHES, TASKS, EVENTS, ALERTS, TOKENS),
    EARLIER_WORKERS,
    FAILURES,
    LIMITS,
    MUTES,
    PERIODIC_TASKS,
    RELEASES,
    UNMANAGED_WORKERS,
    ADOPTIONS,
    WORKFLOWS,
    AUDIT,
    POLICIES,
    ALERT_TARGETS,
    CONTEXTS,
    WORKERS,
    GROUPS,
)
