"""The one table of all Prometheus metrics of a branch: their names, labels and descriptions.

The exported metrics, the documentation and the dashboard's queries are based on it. Names that
begin with ``celery_`` are those of celery-exporter, so that its dashboards work with Cyme.

A branch reports only its own share: the instances that it owns, and the queues and tasks of the
brokers whose event leader it is. Scrape every branch to see the whole cluster.
"""

from __future__ import annotations

from collections.abc import Mapping
from enum import StrEnum
from typing import Final

from msgspec import Struct


class MetricKind(StrEnum):
    """A Prometheus metric type."""

    COUNTER = "counter"
    GAUGE = "gauge"
    HISTOGRAM = "histogram"


class Metric(Struct, frozen=True, kw_only=True):
    """A metric. A counter's name includes ``_total``; a histogram's name has no ``_bucket``."""

    name: str
    kind: MetricKind
    help: str
    labels: tuple[str, ...] = ()

    @property
    def family(self) -> str:
        """The name of the metric family in OpenMetrics."""
        return self.name.removesuffix("_total") if self.kind is MetricKind.COUNTER else self.name

    @property
    def samples(self) -> tuple[str, ...]:
        """The names of its samples in the text format."""
        if self.kind is MetricKind.HISTOGRAM:
            return tuple(self.name + end for end in ("_bucket", "_sum", "_count"))
        return (self.name,)


def counter(name: str, text: str, *labels: str) -> Metric:
    return Metric(name=name, kind=MetricKind.COUNTER, help=text, labels=labels)


def gauge(name: str, text: str, *labels: str) -> Metric:
    return Metric(name=name, kind=MetricKind.GAUGE, help=text, labels=labels)


def histogram(name: str, text: str, *labels: str) -> Metric:
    return Metric(name=name, kind=MetricKind.HISTOGRAM, help=text, labels=labels)


_TASK = ("name", "queue_name", "hostname")

_BRANCH: Final = (
    gauge(
        "cyme_build_info",
        "Always 1; the labels identify the branch and its version",
        "version",
        "python",
    ),
    gauge("cyme_load", "The load average of the machine over one minute"),
    gauge("cyme_memory_bytes", "Resident memory of the branch's own process"),
    gauge("cyme_hub_lag_seconds", "The recent lag of the branch's event loop"),
    gauge("cyme_instances", "Instances that the branch owns", "state"),
    gauge(
        "cyme_instance_cpu_cores",
        "CPU cores that an instance's worker uses, all its processes together",
        *("app", "instance_name"),
    ),
    gauge(
        "cyme_instance_memory_bytes",
        "Resident memory of an instance's processes; a shared page counts for each of them",
        *("app", "instance_name"),
    ),
    gauge(
        "cyme_instance_used_memory_bytes",
        "Memory of an instance's processes, with shared pages counted once",
        *("app", "instance_name"),
    ),
    gauge("cyme_alerts", "Alerts that are firing on this branch", "kind"),
    counter("cyme_restarts_total", "Worker restarts, also those of deploys"),
    counter("cyme_crashes_total", "Workers that ended unasked, or hung"),
    histogram("cyme_supervisor_pass_seconds", "The duration of the supervisor's passes"),
    gauge("cyme_broker_up", "Whether a broker in use answers", "broker"),
    counter("cyme_broker_surveys_total", "Polls of a broker's workers", "broker"),
    counter("cyme_broker_survey_failures_total", "Polls that the broker did not answer", "broker"),
)

_HTTP: Final = (
    counter("cyme_http_requests_total", "Requests answered", "route", "method", "status"),
    histogram("cyme_http_request_seconds", "Time until a request was answered", "route"),
    counter("cyme_http_token_failures_total", "Requests with an unknown token"),
    gauge("cyme_event_streams", "Clients that follow events"),
)

_CLUSTER: Final = (
    gauge("cyme_cluster_members", "Branches as this one sees them", "state"),
    gauge(
        "cyme_cluster_fenced",
        "Whether the branch is fenced: it has not synchronized with the cluster yet",
    ),
    counter("cyme_cluster_messages_total", "Messages on the cluster's sockets", "outcome"),
    counter("cyme_cluster_faults_total", "Messages from other branches that violated the protocol"),
)

_DATABASE: Final = (
    gauge("cyme_database_up", "Whether the branch's database accepts writes"),
    gauge("cyme_database_writes_waiting", "Database writes that are waiting"),
    counter("cyme_database_writes_total", "Completed database writes"),
    counter("cyme_database_commits_total", "Database commits"),
    counter("cyme_database_busy_seconds_total", "The total duration of database commits"),
)

_QUEUES: Final = (
    gauge("celery_queue_length", "Messages that wait in a queue", "queue_name", "broker"),
    gauge(
        "cyme_queue_length_incomplete",
        "Whether more messages may wait in a queue than its length shows",
        *("queue_name", "broker"),
    ),
    gauge(
        "cyme_queue_reserved",
        "Tasks of a queue that workers have reserved and not started",
        *("queue_name", "broker"),
    ),
    gauge(
        "cyme_queue_waiting",
        "Tasks that wait in a queue or are reserved by its workers",
        *("queue_name", "broker"),
    ),
    gauge(
        "cyme_queue_figures_age_seconds",
        "How long ago the figures of a queue were read",
        *("queue_name", "broker"),
    ),
    gauge(
        "celery_active_consumer_count",
        "Workers that consume from a queue",
        *("queue_name", "broker"),
    ),
    gauge(
        "cyme_queue_oldest_seconds",
        "The age of the oldest message in a queue",
        *("queue_name", "broker"),
    ),
)

_SCALING: Final = (
    gauge("cyme_scaling_workers", "Workers of an app that the scaler counts", "app"),
    gauge("cyme_scaling_workers_wanted", "Workers that an app should have", "app"),
    gauge("cyme_scaling_group_workers_wanted", "Workers that a group should have", "app", "group"),
    gauge("cyme_scaling_workers_needed", "Workers that it needs now, without its bounds", "app"),
    gauge("cyme_scaling_wait_seconds", "How long a task that is sent now will wait", "app"),
)

_LIMITS: Final = (
    gauge("cyme_limit_in_use", "Running tasks of a limit", "app", "name"),
    gauge("cyme_limit_at_once", "The most tasks that may run at a time, in total", "app", "name"),
    gauge("cyme_limit_waiting", "Tasks that wait for a limit", "app", "name"),
    gauge("cyme_limit_ready", "Waiting tasks that lack only a free worker", "app", "name"),
)

_SCHEDULE = ("app", "schedule")

_SCHEDULES: Final = (
    gauge("cyme_schedule_leases", "Brokers on which this branch sends scheduled runs"),
    gauge("cyme_schedule_last_run_timestamp_seconds", "When the last run was due", *_SCHEDULE),
    gauge(
        "cyme_schedule_last_run_delay_seconds",
        "The delay from the due time of the last run until a worker received it",
        *_SCHEDULE,
    ),
    gauge("cyme_schedule_next_run_timestamp_seconds", "When the next run is due", *_SCHEDULE),
)

_TASKS: Final = (
    counter("celery_task_sent_total", "Tasks sent", *_TASK),
    counter("celery_task_received_total", "Tasks that workers received", *_TASK),
    counter(
        "celery_task_parked_total", "Tasks that workers received and a limit held back", *_TASK
    ),
    counter("celery_task_started_total", "Tasks started", *_TASK),
    counter("celery_task_succeeded_total", "Tasks that succeeded", *_TASK),
    counter("celery_task_failed_total", "Tasks that failed", *_TASK, "exception"),
    counter("celery_task_retried_total", "Task retries", *_TASK),
    counter("celery_task_revoked_total", "Tasks revoked", *_TASK),
    counter("celery_task_rejected_total", "Tasks rejected", *_TASK),
    counter(
        "cyme_tasks_lost_total", "Tasks lost because their worker ended while they ran", *_TASK
    ),
    counter(
        "cyme_tasks_requeued_total",
        "Tasks that left their worker before it acknowledged them",
        *_TASK,
    ),
    counter("cyme_tasks_unknown_total", "Tasks that ended with an unknown outcome", *_TASK),
    histogram(
        "celery_task_runtime", "The runtime of successful tasks, in seconds", "name", "queue_name"
    ),
    histogram(
        "celery_task_queue_wait_time",
        "How long tasks waited from their sending or their ETA to their start, in seconds",
        "name",
        "queue_name",
    ),
    counter("cyme_tasks_died_total", "Failed tasks whose process of the pool ended", "name"),
    counter("cyme_tasks_cured_total", "Tasks that succeeded at a retry after an error", "name"),
    histogram("cyme_task_cpu_seconds", "The processor time of a task's runs", "name"),
    histogram(
        "cyme_task_peak_memory_bytes", "How far a run raised the memory of its process", "name"
    ),
    gauge(
        "cyme_task_kept_memory_bytes",
        "How much processes grew during runs; a steady rise is a leak in one of their tasks",
        "name",
    ),
    gauge("celery_worker_up", "Whether a worker was recently seen alive", "hostname"),
    gauge("celery_worker_tasks_active", "Tasks that a worker is running", "hostname"),
    counter("cyme_task_events_total", "Task and worker events received", "broker"),
    counter("cyme_task_events_shed_total", "Events dropped because there were too many", "broker"),
    counter("cyme_task_events_unreadable_total", "Messages that were not valid events", "broker"),
    counter(
        "cyme_task_event_interruptions_total",
        "Times that the connection to the broker was lost",
        "broker",
    ),
)

#: The metrics by subject.
GROUPS: Final[Mapping[str, tuple[Metric, ...]]] = {
    "The branch and its instances": _BRANCH,
    "HTTP": _HTTP,
    "The cluster": _CLUSTER,
    "The database": _DATABASE,
    "Queues": _QUEUES,
    "Scaling": _SCALING,
    "Limits": _LIMITS,
    "Schedules": _SCHEDULES,
    "Tasks": _TASKS,
}

#: All metrics by name.
METRICS: Final[Mapping[str, Metric]] = {
    metric.name: metric for group in GROUPS.values() for metric in group
}

#: The label value that aggregates all values beyond a label's limit.
OTHER: Final = "other"
