"""The resource kinds, with their names and table columns."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from cyme.cli import cells
from cyme.cli.text import figures
from cyme.cli.text.columns import age, column, json_text, number, state, text_of
from cyme.cli.text.paint import Paint, state_paint
from cyme.cli.text.tables import Column, Row
from cyme.client.durations import duration_text


@dataclass(frozen=True, slots=True, eq=False)
class ResourceKind:
    """A resource kind: its names and its table columns."""

    plural: str
    singular: str
    short: tuple[str, ...]
    key: str  # the field that identifies an object
    columns: Sequence[Column]

    @property
    def names(self) -> Sequence[str]:
        return (self.plural, self.singular, *self.short)

    def name_of(self, row: Row) -> str:
        """Return an object's name as ``-o name`` prints it."""
        return f"{self.singular}/{row.get(self.key)}"

    def columns_for(self, *, wide: bool) -> Sequence[Column]:
        return [column for column in self.columns if wide or not column.wide]

    def titled(self, *titles: str) -> Sequence[Column]:
        return [column for column in self.columns if column.title in titles]


INSTANCES = ResourceKind("instances", "instance", ("inst", "in", "i", "workers"), "name", (
    column("name", flexible=True),
    column("app", flexible=True),
    state(),
    column("branch", flexible=True),
    column("queues", flexible=True),
    Column("CONC", cells.concurrency, right=True),
    number("restarts"),
    number("crashes", wide=True),
    age("created_at"),
    age("since", "IN STATE", wide=True),
    column("pool", wide=True),
    Column("PID", lambda row: text_of((row.get("pids") or [None])[0]), wide=True, right=True),
    column("labels", wide=True, flexible=True),
    Column("BROKER", cells.broker_url, wide=True, flexible=True),
    column("reason", flexible=True, folds=True),
))  # fmt: skip
APPS = ResourceKind("apps", "app", ("a",), "name", (
    column("name", flexible=True),
    cells.count_of("instances"),
    column("pool"),
    Column("CONC", cells.concurrency, right=True),
    Column("BROKER", cells.broker_url, flexible=True),
    age("created_at"),
    column("celery_app", wide=True, flexible=True),
    column("workdir", wide=True, flexible=True),
    column("python", wide=True, flexible=True),
    column("result_backend", wide=True, flexible=True),
    column("labels", wide=True, flexible=True),
))  # fmt: skip
QUEUES = ResourceKind("queues", "queue", ("q",), "name", (
    column("name", flexible=True),
    column("app", flexible=True),
    number("waiting"),
    number("depth"),
    number("reserved"),
    number("consumers"),
    number("oldest_s", "OLDEST", figures.age),
    number("limited"),
    number("hidden", wide=True),
    number("age_s", "READ", figures.age, wide=True),
    cells.queue_rate(0, "in_rate", "IN/S", wide=True),
    cells.queue_rate(1, "out_rate", "OUT/S", wide=True),
    column("exchange", flexible=True, wide=True),
    column("exchange_type", "TYPE", wide=True),
    column("routing_key", flexible=True, wide=True),
    column("options", flexible=True, wide=True),
    column("trouble", flexible=True, folds=True),
))  # fmt: skip
#: The columns for a schedule's past runs.
PAST_RUNS = (
    column("due", write=figures.clock_time),
    state(),
    number("delay_s", "DELAY", write=figures.seconds),
    number("runtime_s", "RUNTIME", write=figures.seconds),
    column("uuid"),
    column("exception", flexible=True),
)
SCHEDULES = ResourceKind("schedules", "schedule", ("sched", "s"), "name", (
    column("name", flexible=True),
    column("app", flexible=True),
    Column("WHEN", cells.when, flexible=True),
    Column("NEXT RUN", cells.next_run, paint=state_paint),
    cells.of_last_run("LAST RUN", PAST_RUNS[0]),
    cells.of_last_run("STATE", PAST_RUNS[1]),
    cells.of_last_run("DELAY", PAST_RUNS[2]),
    column("task", flexible=True),
    column("timezone", wide=True),
    column("queue", wide=True, flexible=True),
    column("args", write=json_text, wide=True, flexible=True),
    column("kwargs", write=json_text, wide=True, flexible=True),
    column("source", wide=True),
    column("trouble", flexible=True, folds=True),
))  # fmt: skip
BRANCHES = ResourceKind("branches", "branch", ("br", "b"), "id", (
    column("id", flexible=True),
    state(),
    column("url", "URL", flexible=True),
    number("instances"),
    number("load", "LOAD", lambda load: f"{load:.2f}"),
    Column("DRAINED", lambda row: "yes" if row.get("drained") else "no"),
    age("since", "IN STATE"),
    column("version"),
    number("capacity", wide=True),
    column("address", wide=True, flexible=True),
    column("labels", wide=True, flexible=True),
    number("heard_s", "HEARD", figures.seconds, wide=True),
    number("hub_lag_s", "LAG", figures.seconds, wide=True),
    number("sup_interval", "INTERVAL", wide=True),
    column("loglevel", wide=True),
))  # fmt: skip
CONSUMERS = ResourceKind("consumers", "consumer", ("con", "c"), "queue", (
    column("instance", flexible=True),
    column("queue", flexible=True),
    column("app", flexible=True),
    column("branch", flexible=True),
    state(),
))  # fmt: skip
TASKS = ResourceKind("tasks", "task", ("t",), "uuid", (
    column("uuid"),
    column("name", flexible=True),
    state(),
    column("queue", flexible=True),
    Column("INSTANCE", cells.task_runner, flexible=True),
    age("at"),
    number("runtime_s", "RUNTIME", figures.seconds),
    column("app", wide=True, flexible=True),
    column("release", wide=True, flexible=True),
    column("url", "URL", wide=True, flexible=True),
    column("returned", wide=True, flexible=True),
    column("exception", flexible=True),
))  # fmt: skip
#: The columns for a worker's current tasks.
HELD_TASKS = (
    column("uuid"),
    column("name", flexible=True),
    column("state"),
    column("queue", flexible=True),
    number("runs_s", "RUNS", figures.age),
    number("usual_s", "USUALLY", figures.seconds),
    Column("ETA", lambda row: figures.clock_time(row.get("eta"))),
)
EVENTS = ResourceKind("events", "event", ("ev", "e"), "id", (
    Column("AT", lambda row: figures.clock_time(row.get("at"))),
    column("kind", paint=lambda kind: state_paint(kind.rpartition(".")[2]) or Paint.CYAN),
    Column("SUBJECT", cells.event_subject, flexible=True),
    column("app", wide=True, flexible=True),
    column("branch", wide=True, flexible=True),
    Column("BY", lambda row: cells.event_data(row, "by"), wide=True),
    column("reason", flexible=True, folds=True),
))  # fmt: skip
TOKENS = ResourceKind("tokens", "token", ("tok",), "name", (
    column("name", flexible=True),
    column("role"),
    age("created_at"),
    Column("SCOPE", cells.token_scope),
    column("purpose"),
    Column("EXPIRES", cells.token_expiry),
    Column("MADE BY", lambda row: next(iter(row.get("made_by", ())), "")),
))  # fmt: skip
ALERTS = ResourceKind("alerts", "alert", ("al",), "subject", (
    column("kind"),
    column("subject", flexible=True),
    column("app", flexible=True),
    age("since"),
    Column("REASON", cells.alert_reason, flexible=True, folds=True),
))  # fmt: skip
MUTES = ResourceKind("mutes", "mute", (), "id", (
    column("cause"),
    Column("SUBJECT", lambda row: row["subject"] or "(all)", flexible=True),
    column("app", flexible=True),
    number("until", "ENDS IN", figures.time_left),
    column("by", flexible=True),
    column("note", flexible=True, folds=True),
))  # fmt: skip
FAILURES = ResourceKind("failures", "failure", ("f",), "id", (
    column("id"),
    number("count"),
    column("exception", flexible=True),
    column("place", flexible=True),
    column("names", "TASKS", flexible=True),
    column("apps", wide=True, flexible=True),
    age("first_at", "FIRST"),
    age("last_at", "LAST"),
    Column("NEW-IN", cells.first_release, wide=True),
    column("example", wide=True),
    column("message", flexible=True),
))  # fmt: skip
WORKFLOWS = ResourceKind("workflows", "workflow", ("wf",), "uuid", (
    column("uuid"),
    column("names", "TASKS", flexible=True),
    state(),
    Column("PROGRESS", cells.workflow_progress),
    age("began_at"),
    Column("TOOK", cells.workflow_duration, right=True),
    column("app", wide=True, flexible=True),
    column("exception", flexible=True),
))  # fmt: skip
RELEASES = ResourceKind("releases", "release", ("rel", "r"), "number", (
    column("app", flexible=True),
    number("number"),
    state(),
    column("by"),
    age("created_at"),
    Column("NAME", lambda row: row.get("label") or "", flexible=True),
    Column("VERDICT", lambda row: row.get("verdict") or ""),
    Column("CODE", lambda row: row.get("code_state") or ""),
    Column("CHANGES", cells.release_changes, flexible=True, folds=True),
    column("kind", wide=True),
    column("gate", wide=True, flexible=True),
    column("first", wide=True, flexible=True),
    column("driver", wide=True, flexible=True),
    column("reason", flexible=True, folds=True),
))  # fmt: skip
ADOPTIONS = ResourceKind("adoptions", "adoption", (), "node", (
    column("node", flexible=True),
    state(),
    column("app", flexible=True),
    column("instance", flexible=True),
    number("pid", wide=True),
    column("branch", wide=True, flexible=True),
    column("manager", wide=True),
    column("reason", flexible=True, folds=True),
    column("line", wide=True, flexible=True, folds=True),
))  # fmt: skip
UNMANAGED_WORKERS = ResourceKind("unmanaged-workers", "unmanaged-worker", ("unmanaged",), "node", (
    column("node", flexible=True),
    state(),
    column("queues", flexible=True),
    column("apps", flexible=True),
    number("taken"),
    number("discarded"),
    number("slots", wide=True),
    number("pid", wide=True),
    number("uptime_s", "UP", figures.age, wide=True),
    column("load", write=lambda load: " ".join(f"{each:.2f}" for each in load), wide=True),
    column("broker", wide=True, flexible=True),
    column("problems", write=" ".join, flexible=True, folds=True),
))  # fmt: skip
#: Instances and unmanaged workers in one list. To other commands than ``get``, the plural means
#: instances.
WORKERS = ResourceKind("workers", "worker", (), "name", (
    column("name", flexible=True),
    column("app", flexible=True),
    state(),
    column("branch", flexible=True),
    column("queues", flexible=True),
    number("slots"),
    number("busy"),
    column("running", write=lambda tasks: ",".join(each["name"] for each in tasks), flexible=True),
    column("is_attached", "ATTACHED"),
    column("announced_release", "RELEASE", flexible=True),
    number("taken", wide=True),
    number("pid", wide=True),
    number("uptime_s", "UP", figures.age, wide=True),
    column("reason", flexible=True, folds=True),
))  # fmt: skip
EARLIER_WORKERS = ResourceKind("earlier-workers", "earlier-worker", ("earlier",), "instance", (
    column("instance", flexible=True),
    number("pid"),
    column("branch", flexible=True),
    Column("STATE", lambda row: "ending" if row.get("is_ending") else "finishing"),
    age("since"),
    number("memory_bytes", "MEMORY", figures.size),
    number("task_count", "TASKS"),
    column("tasks", "OLDEST", lambda tasks: tasks[0]["name"] if tasks else "", flexible=True),
))  # fmt: skip

LIMITS = ResourceKind("limits", "limit", (), "name", (
    column("name", flexible=True),
    column("app", flexible=True),
    number("at_once"),
    column("rate"),
    column("per", flexible=True),
    number("total"),
    number("in_use"),
    number("waiting"),
    number("ready", wide=True),
    number("waiting_values", wide=True),
    column("trouble", flexible=True, folds=True),
))  # fmt: skip
AUDIT = ResourceKind("audit", "audit", (), "id", (
    Column("AT", lambda row: figures.date_time(row.get("at"))),
    column("by", flexible=True),
    column("role", wide=True),
    column("address", "FROM"),
    column("branch", wide=True, flexible=True),
    column("kind"),
    column("outcome"),
    number("status", wide=True),
    number("requests", "TIMES"),
    column("action", wide=True, flexible=True),
    Column("REQUEST", cells.request, flexible=True, folds=True),
))  # fmt: skip
ALERT_TARGETS = ResourceKind("alert-targets", "alert-target", (), "name", (
    column("name"),
    column("origin", flexible=True),
    column("format"),
    number("delivered"),
    number("waiting"),
    column("error", flexible=True, folds=True),
))  # fmt: skip
CONTEXTS = ResourceKind("contexts", "context", (), "name", (
    Column("", lambda row: "*" if row["current"] else " "),
    column("name", flexible=True),
    column("urls", flexible=True),
    column("token"),
    column("app", flexible=True),
))  # fmt: skip
POLICIES = ResourceKind("policies", "policy", ("scaling",), "name", (
    column("name", flexible=True),
    column("app", wide=True, flexible=True),
    column("queues", wide=True, flexible=True),
    number("min"),
    number("max"),
    number("wait_under", write=duration_text),
    number("max_concurrency", wide=True),
    number("until", "ENDS IN", figures.time_left),
    column("note", flexible=True, folds=True),
))  # fmt: skip

KINDS = (
    *(APPS, INSTANCES, QUEUES, SCHEDULES, CONSUMERS, BRANCHES, TASKS, EVENTS, ALERTS, TOKENS),
    EARLIER_WORKERS,
    FAILURES,
    LIMITS,
    MUTES,
    RELEASES,
    UNMANAGED_WORKERS,
    ADOPTIONS,
    WORKFLOWS,
    AUDIT,
    POLICIES,
    ALERT_TARGETS,
    CONTEXTS,
    WORKERS,
)
