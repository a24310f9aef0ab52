"""The resource kinds, with their names and table columns."""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from typing import Any

from cyme.cli.exits import BadUsage, did_you_mean
from cyme.cli.text import figures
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


def text_of(value: object) -> str:
    """Return a value as the text of a cell; a missing value is empty."""
    match value:
        case None | "":
            return ""
        case bool():
            return "yes" if value else "no"
        case float():
            return f"{value:g}"
        case Mapping():
            return ",".join(f"{name}={text_of(each)}" for name, each in value.items())
        case list() | tuple():
            return ",".join(text_of(each) for each in value)
    return str(value)


def sorted_by(member: str, rows: Sequence[Row], *, reverse: bool) -> list[Row]:
    """Sort rows by a field of any type: missing values first, then numbers, then strings."""

    def rank(row: Row) -> tuple[int, float, str]:
        value = row.get(member)
        if value is None or isinstance(value, int | float):
            return (0 if value is None else 1, float(value or 0), "")
        return (2, 0.0, text_of(value))

    return sorted(rows, key=rank, reverse=reverse)


def json_text(value: object) -> str:
    return json.dumps(value, ensure_ascii=False)


def column(
    name: str, title: str | None = None, write: Callable[[Any], str] = text_of, **options: Any
) -> Column:
    """Return a column for a field. The title defaults to the field's name."""

    def value(row: Row) -> str:
        found = row.get(name)
        return "" if found is None else write(found)

    return Column(title or name.upper().replace("_", " "), value, **options)


def number(
    name: str, title: str | None = None, write: Callable[[Any], str] = text_of, **options: Any
) -> Column:
    return column(name, title, write, right=True, **options)


def age(name: str, title: str = "AGE", **options: Any) -> Column:
    def write(moment: object) -> str:
        return figures.age_since(moment, datetime.now(UTC))

    return number(name, title, write, **options)


def state() -> Column:
    return column("state", paint=state_paint)


def queue_rate(index: int, name: str, title: str, **options: Any) -> Column:
    """Return a column for a rate of a queue, or else for its bound at an index of ``rates_max``."""

    def value(row: Row) -> str:
        if row.get(name) is not None:
            return figures.rate(row[name])
        return f"<={figures.rate(row['rates_max'][index])}" if row.get("rates_max") else ""

    return Column(title, value, right=True, **options)


def concurrency(row: Row) -> str:
    """Return the limits of a worker's concurrency: ``4``, or ``1-10``."""
    least, most = row.get("min_concurrency"), row.get("max_concurrency")
    if most is None or least is None or least == most:
        return text_of(most if most is not None else least)
    return f"{least}-{most}"


def progress_text(progress: Mapping[str, int]) -> str:
    parts = [f"{progress['succeeded']} of {progress['total']} done"]
    others = (("failed", "failed"), ("not_sent", "not sent"))
    return ", ".join(
        parts + [f"{progress[name]} {word}" for name, word in others if progress[name]]
    )


def _progress(row: Row) -> str:
    return f"{'' if row['is_exact'] else 'about '}{progress_text(row['progress'])}"


def _took(row: Row) -> str:
    began, ended = figures.parsed(row["began_at"]), figures.parsed(row["ended_at"])
    return figures.seconds((ended - began).total_seconds()) if began and ended else ""


def _expiry(row: Row) -> str:
    if row.get("state") == "expired":
        return "expired"
    return f"in {figures.time_left(row['expires_at'])}" if row.get("expires_at") else "never"


def _broker(row: Row) -> str:
    broker = row.get("broker")
    return str(broker.get("url") or "") if isinstance(broker, Mapping) else ""


def _runner(task: Row) -> str:
    """Return a task's instance, or the node name of a worker that Cyme did not start."""
    is_received = task.get("state") != "PENDING"  # until then, the node is that of its sender
    return text_of(task.get("instance") or (task.get("worker") if is_received else None))


def _alert_reason(alert: Row) -> str:
    return ("(muted) " if alert.get("is_muted") else "") + text_of(alert.get("reason"))


def _count(name: str) -> Column:
    return Column(name.upper(), lambda row: str(len(row.get(name) or ())), right=True)


def _subject(row: Row) -> str:
    """Return an event's subject, such as ``instance/w1``."""
    if row.get("instance"):
        return f"instance/{row['instance']}"
    data = row.get("data") or {}
    if data.get("alert"):
        return f"{data['alert'].partition('-')[0]}/{text_of(data.get('subject'))}"
    nouns = ["queue", "schedule", "app"]
    if str(row.get("kind")).startswith(("branch", "cluster")):
        nouns.append("branch")  # in other events, the branch is only the observer
    names = ((noun, data.get(noun) or row.get(noun)) for noun in nouns)
    return next((f"{noun}/{name}" for noun, name in names if name), "")


def when(row: Row) -> str:
    """Return when a schedule runs, in the form in which it was defined."""
    if row.get("every") is not None:
        return f"every {duration_text(row['every'])}"
    if row.get("at"):
        return f"once, {row['at']}"
    return str(row.get("cron") or row.get("solar") or "")


def _next_run(row: Row) -> str:
    if row.get("at") and row.get("last_runs"):
        return "done"
    if not row.get("is_enabled", True):
        return "paused"
    return figures.clock_time(row["next_runs"][0]["at"]) if row.get("next_runs") else ""


def _of_last_run(title: str, column: Column) -> Column:
    """Return a schedule column that applies a run column to the last run."""

    def value(row: Row) -> str:
        return column.value(row["last_runs"][0]) if row.get("last_runs") else ""

    return replace(column, title=title, value=value)


def change_text(change: Row) -> str:
    """Return one change of a release, as ``workdir: /srv/42 -> /srv/43``.

    Secrets are masked as in the plan of ``cyme apply``, because pipelines log this text.
    """
    from cyme.client.fleet.values import without_secrets  # noqa: PLC0415 - slow to import

    parameter, _, key = change["parameter"].partition(".")
    before, after = (
        text_of(without_secrets(parameter, {key: value})[key]) if text_of(value) else "(not set)"
        for value in (change["before"], change["after"])
    )
    return f"{change['parameter']}: {before} -> {after}"


def _changes(release: Row) -> str:
    return "; ".join(map(change_text, release["changes"])) or "new code in the same place"


def _data(row: Row, name: str) -> str:
    data = row.get("data")
    return text_of(data.get(name)) if isinstance(data, Mapping) else ""


INSTANCES = ResourceKind("instances", "instance", ("inst", "in", "i", "workers"), "name", (
    column("name", flexible=True),
    column("app", flexible=True),
    state(),
    column("branch", flexible=True),
    column("queues", flexible=True),
    Column("CONC", concurrency, right=True),
    number("restarts"),
    age("created_at"),
    age("since", "IN STATE", wide=True),
    column("pool", wide=True),
    Column("PID", lambda row: text_of((row.get("pids") or [None])[0]), wide=True, right=True),
    column("labels", wide=True, flexible=True),
    Column("BROKER", _broker, wide=True, flexible=True),
    column("reason", flexible=True, folds=True),
))  # fmt: skip
APPS = ResourceKind("apps", "app", ("a",), "name", (
    column("name", flexible=True),
    _count("instances"),
    column("pool"),
    Column("CONC", concurrency, right=True),
    Column("BROKER", _broker, flexible=True),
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
    queue_rate(0, "in_rate", "IN/S", wide=True),
    queue_rate(1, "out_rate", "OUT/S", wide=True),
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
    Column("WHEN", when, flexible=True),
    Column("NEXT RUN", _next_run, paint=state_paint),
    _of_last_run("LAST RUN", PAST_RUNS[0]),
    _of_last_run("STATE", PAST_RUNS[1]),
    _of_last_run("DELAY", PAST_RUNS[2]),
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
    Column("INSTANCE", _runner, flexible=True),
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
    Column("SUBJECT", _subject, flexible=True),
    column("app", wide=True, flexible=True),
    column("branch", wide=True, flexible=True),
    Column("BY", lambda row: _data(row, "by"), wide=True),
    column("reason", flexible=True, folds=True),
))  # fmt: skip
TOKENS = ResourceKind("tokens", "token", ("tok",), "name", (
    column("name", flexible=True),
    column("role"),
    age("created_at"),
    column("scope"),
    column("purpose"),
    Column("EXPIRES", _expiry),
))  # fmt: skip
ALERTS = ResourceKind("alerts", "alert", ("al",), "subject", (
    column("kind"),
    column("subject", flexible=True),
    column("app", flexible=True),
    age("since"),
    Column("REASON", _alert_reason, flexible=True, folds=True),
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
    column("example", wide=True),
    column("message", flexible=True),
))  # fmt: skip
WORKFLOWS = ResourceKind("workflows", "workflow", ("wf",), "uuid", (
    column("uuid"),
    column("names", "TASKS", flexible=True),
    state(),
    Column("PROGRESS", _progress),
    age("began_at"),
    Column("TOOK", _took, right=True),
    column("app", wide=True, flexible=True),
    column("exception", flexible=True),
))  # fmt: skip
RELEASES = ResourceKind("releases", "release", ("rel", "r"), "number", (
    column("app", flexible=True),
    number("number"),
    state(),
    column("by"),
    age("created_at"),
    Column("CHANGES", _changes, flexible=True, folds=True),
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
#: Instances and unmanaged workers in one list. Only ``get`` knows it, so it is not in ``KINDS``.
WORKERS = ResourceKind("workers", "worker", (), "name", (
    column("name", flexible=True),
    column("app", flexible=True),
    state(),
    column("branch", flexible=True),
    column("queues", flexible=True),
    number("slots"),
    number("busy"),
    column("running", write=lambda tasks: ",".join(each["name"] for each in tasks), flexible=True),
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
)
_BY_NAME: Mapping[str, ResourceKind] = {name: kind for kind in KINDS for name in kind.names}
#: The types that may prefix a queue's name. ``a/b`` is a queue's name, not the app ``b``.
_BEFORE_QUEUES = {*QUEUES.names, *(each for kind in KINDS for each in (kind.plural, kind.singular))}


def kind_named(word: str) -> ResourceKind:
    kind = _BY_NAME.get(word.lower())
    if kind is None:
        known = [name for each in KINDS for name in (each.plural, each.singular)]
        raise BadUsage(
            f"There is no type {word!r}.{did_you_mean(word, known)} "
            f"There are {', '.join(each.plural for each in KINDS)}."
        )
    return kind


def has_type(queue: str) -> bool:
    """Return whether a word has a type prefix. A queue's own name may contain a slash."""
    first, slash, _ = queue.partition("/")
    return bool(slash) and first.lower() in _BEFORE_QUEUES


def split_types(
    words: Sequence[str], among: Sequence[ResourceKind]
) -> tuple[ResourceKind, list[str]]:
    """Return the kind and the names in ``instance w1 w2`` or ``instance/w1 instance/w2``."""
    first, _, name = words[0].partition("/")
    kind = kind_named(first)
    if kind not in among:
        raise BadUsage(
            f"This command does not apply to {kind.plural}, only to "
            f"{', '.join(each.plural for each in among)}."
        )
    names = [name] if name else []
    for word in words[1:]:
        other, slash, rest = word.partition("/")
        if kind in {QUEUES, CONSUMERS} and not has_type(word):
            slash = ""
        if not slash and "/" in words[0]:
            raise BadUsage(f"{word!r} has no type, but {words[0]!r} has one.")
        if slash and other.lower() not in _BY_NAME:
            raise BadUsage(
                f"{word!r} is not a name. If {other!r} is the app, write "
                f"'{words[0]} {rest} -a {other}'."
            )
        if slash and kind_named(other) is not kind:
            raise BadUsage(
                f"{word!r} is of another type than {words[0]!r}; use one command for each type."
            )
        names.append(rest if slash else word)
    return kind, names
