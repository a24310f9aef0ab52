"""Collects a branch's metrics for a scrape. They come from memory, except the usage of limits.

Laws:

* A label whose values have no natural bound gets one here. The rest is reported as ``other``.
* Other greenlets run between families, and within large ones, so a scrape delays no request.
"""

from __future__ import annotations

import platform
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import chain
from typing import Final

from cyme.api.auth import Authenticator
from cyme.api.metering.exposition import Family, Row
from cyme.api.metering.meter import Meter
from cyme.api.metering.table import METRICS, OTHER
from cyme.api.service.service import Service
from cyme.api.streaming.broadcaster import Broadcaster
from cyme.base.greenlets.cooperation import cooperatively
from cyme.base.runtime.build import build_version
from cyme.brokers.keys import broker_key
from cyme.models.branches import BranchState
from cyme.models.catalogue import ALERT_KINDS
from cyme.models.figures.histogram import Histogram
from cyme.models.figures.vitals import BranchFigures, QueueVitals
from cyme.models.records import Broker
from cyme.models.status import InstanceState
from cyme.models.task_events import CONCLUDED, TaskEventKind
from cyme.watching.ledger.task_metrics import NAMES_MAX
from cyme.watching.ledger.task_stats import TaskLedger
from cyme.watching.vitals.measures import BranchMeasures

#: Maximum numbers of instances, queues and workers that are reported by name.
INSTANCES_MAX: Final = 1_000
QUEUES_MAX: Final = 1_000
WORKERS_MAX: Final = 1_000

#: Timeout for the brokers to return the figures of limits, in seconds.
LIMITS_S: Final = 2.0

#: With more rows of task counters than this, all workers are reported together as ``other``.
TASK_ROWS_MAX: Final = 2_000

#: A worker that is silent for this many seconds is no longer reported, as in celery-exporter: it is
#: gone, and must not keep an alert firing. A worker of the cluster that is down because it was
#: stopped, moved or deleted is dropped at once.
WORKER_SHOWN_S: Final = 600.0

#: These counters start at 0 as soon as a worker reports any event of a task. A counter that began
#: at its first failure would hide that failure from ``rate()``, and a ratio with a missing series
#: is empty.
_FROM_ZERO: Final = (TaskEventKind.SUCCEEDED, TaskEventKind.FAILED, TaskEventKind.RETRIED)

_TASK_EVENTS: Final = {
    kind: f"cyme_tasks_{kind}_total" if kind in CONCLUDED else f"celery_task_{kind}_total"
    for kind in TaskEventKind
}


class AppCollector:
    """Keeps the samples of one app, its queues and its workers."""

    def __init__(self, whole: MetricsCollector, app: str) -> None:
        self.whole = whole
        self.app = app

    def collect(self) -> Iterator[Family]:
        service = self.whole.service
        queues = [each for each in service.vitals.figures().queues if each.app == self.app]
        yield from _of_queues(queues, service.parts.namespace_of)
        yield from _of_workers(service, self.app)
        consumed = self._consumed_alone()
        for family in self.whole.without_workers():
            names = family.metric.labels
            own = [
                (values, figure)
                for values, figure in cooperatively(family.rows)
                if self._is_own(dict(zip(names, map(str, values), strict=False)), consumed)
            ]
            if own:
                yield Family(family.metric, own)

    def _consumed_alone(self) -> set[tuple[str, str]]:
        """Return the node names of its watched workers, with each queue that no other app has."""
        workers = self.whole.service.running_workers
        watched = workers.watched_lately(workers.watched_broker)
        records = self.whole.service.parts.records
        other_apps = (each.name for each in records.apps() if each.name != self.app)
        foreign: set[str] = {queue.name for app in other_apps for queue in records.queues_of(app)}
        foreign.update(queue for each in watched if each.app != self.app for queue in each.queues)
        own = (each for each in watched if each.app == self.app)
        return {(each.node, queue) for each in own for queue in each.queues if queue not in foreign}

    def _is_own(self, labels: Mapping[str, str], consumed: set[tuple[str, str]]) -> bool:
        node = labels.get("hostname", OTHER)
        if node == OTHER:
            return labels.get("app") == self.app
        app = self.whole.service.telemetry.locate(node).app
        if app is None:  # several apps have that name, so only the queue tells their tasks apart
            return (node, labels.get("queue_name")) in consumed
        return app == self.app


class MetricsCollector:
    """Gathers the metrics of a branch."""

    def __init__(
        self,
        service: Service,
        meter: Meter,
        authenticator: Authenticator,
        streams: Broadcaster,
        measures: Callable[[], BranchMeasures],
    ) -> None:
        self.service = service
        self.meter = meter
        self.authenticator = authenticator
        self.streams = streams
        self.measures = measures

    def collect(self) -> Iterator[Family]:
        yield from self.without_workers()
        yield from _of_workers(self.service)

    def without_workers(self) -> Iterator[Family]:
        """Yield all but the workers' gauges, whose sums cannot be split by app afterwards."""
        figures = self.service.vitals.figures()
        measures = self.measures()
        ledgers = self.service.telemetry.collecting.ledgers()
        for families in (
            _of_branch(figures, measures),
            self._of_http(),
            _of_cluster(figures, measures),
            _of_database(measures),
            _of_queues(figures.queues, self.service.parts.namespace_of),
            _of_scaling(self.service),
            _of_limits(self.service),
            _of_schedules(measures),
            _of_tasks(ledgers),
            _of_harm(ledgers.values()),
            _of_task_usage(ledgers.values()),
        ):
            yield from cooperatively(families)

    def of_app(self, app: str) -> AppCollector:
        return AppCollector(self, app)

    def _of_http(self) -> Iterator[Family]:
        yield _family("cyme_http_requests_total", self.meter.requests.items())
        yield _histogram(
            "cyme_http_request_seconds",
            [((route,), each) for route, each in self.meter.durations.items()],
        )
        yield _single("cyme_http_token_failures_total", self.authenticator.unknown_tokens)
        yield _single("cyme_event_streams", self.streams.listeners)


# --- metrics by subject --------------------------------------------------------------------------


def _of_branch(figures: BranchFigures, measures: BranchMeasures) -> Iterator[Family]:
    yield _family("cyme_build_info", [((build_version(), platform.python_version()), 1)])
    yield _single("cyme_load", figures.branch.load)
    yield _single("cyme_memory_bytes", figures.branch.memory_bytes)
    yield _single("cyme_hub_lag_seconds", figures.branch.hub_lag_s)
    yield _values("cyme_instances", InstanceState, figures.states)
    for metric, figure in (
        ("cyme_instance_cpu_cores", "cpu"),
        ("cyme_instance_memory_bytes", "memory_bytes"),
        ("cyme_instance_used_memory_bytes", "used_bytes"),
    ):
        totals: dict[tuple[object, ...], float] = defaultdict(float)
        for number, (app, each) in enumerate(figures.workers):
            key = (app, each.name) if number < INSTANCES_MAX else (OTHER, OTHER)
            if (value := getattr(each, figure)) is not None:
                totals[key] += value
        yield _family(metric, totals.items())
    yield _values("cyme_alerts", ALERT_KINDS, figures.alerts)
    yield _single("cyme_restarts_total", measures.restarts)
    yield _single("cyme_crashes_total", measures.crashes)
    yield _histogram("cyme_supervisor_pass_seconds", [((), measures.reconciles)])
    brokers = measures.brokers.items()
    yield _family("cyme_broker_up", [((key,), each.is_up is True) for key, each in brokers])
    yield _family("cyme_broker_surveys_total", [((key,), each.polls) for key, each in brokers])
    yield _family(
        "cyme_broker_survey_failures_total", [((key,), each.failures) for key, each in brokers]
    )


def _of_cluster(figures: BranchFigures, measures: BranchMeasures) -> Iterator[Family]:
    yield _values("cyme_cluster_members", BranchState, figures.members)
    yield _single("cyme_cluster_fenced", figures.fenced)
    sockets = [((outcome,), count) for outcome, count in measures.sockets.items()]
    yield _family("cyme_cluster_messages_total", sockets)
    yield _single("cyme_cluster_faults_total", measures.faults)


def _of_database(measures: BranchMeasures) -> Iterator[Family]:
    database = measures.database
    yield _single("cyme_database_up", database.is_well)
    yield _single("cyme_database_writes_waiting", database.waiting)
    yield _single("cyme_database_writes_total", database.writes)
    yield _single("cyme_database_commits_total", database.commits)
    yield _single("cyme_database_busy_seconds_total", database.busy_s)


def _of_queues(
    queues: Sequence[QueueVitals], namespace_of: Callable[[str], str]
) -> Iterator[Family]:
    measured = [row for row in queues if row.depth is not None]
    keys = {url: namespace_of(broker_key(Broker(url))) for url in {row.broker for row in measured}}
    # A queue that several apps declare is one queue, even if they log in differently.
    by_labels = {(row.name, row.place(keys[row.broker])): row for row in measured}
    lengths: Counter[tuple[object, ...]] = Counter()
    consumers: Counter[tuple[object, ...]] = Counter()
    reserved: Counter[tuple[object, ...]] = Counter()
    doubted: Counter[tuple[object, ...]] = Counter()
    looks: dict[tuple[object, ...], float] = {}
    ages: dict[tuple[object, ...], float] = {}
    for number, (own_labels, row) in enumerate(by_labels.items()):
        labels = own_labels if number < QUEUES_MAX else (OTHER, OTHER)
        lengths[labels] += row.depth or 0
        reserved[labels] += row.reserved or 0
        doubted[labels] |= bool(row.depth_doubt)
        looks[labels] = max(row.age_s or 0.0, looks.get(labels, 0.0))
        consumers[labels] += row.consumers or 0
        if row.oldest_s is not None:
            ages[labels] = max(row.oldest_s, ages.get(labels, 0.0))
    yield _family("celery_queue_length", lengths.items())
    yield _family("cyme_queue_length_incomplete", doubted.items())
    yield _family("cyme_queue_reserved", reserved.items())
    yield _family("cyme_queue_waiting", [(at, lengths[at] + reserved[at]) for at in lengths])
    yield _family("cyme_queue_figures_age_seconds", looks.items())
    yield _family("celery_active_consumer_count", consumers.items())
    yield _family("cyme_queue_oldest_seconds", ages.items())


def _of_scaling(service: Service) -> Iterator[Family]:
    apps = {(app,): each.groups for app, each in service.scaler.statuses_here() if each.groups}
    for metric, figure in (
        ("cyme_scaling_workers", "workers"),
        ("cyme_scaling_workers_wanted", "wanted"),
        ("cyme_scaling_workers_needed", "needed"),
    ):
        sums = [(app, sum(getattr(each, figure) for each in own)) for app, own in apps.items()]
        yield _family(metric, sums)
    wanted = [((*app, each.name), each.wanted) for app, own in apps.items() for each in own]
    yield _family("cyme_scaling_group_workers_wanted", wanted)
    waits = {
        app: [each.wait_s for each in own if each.wait_s is not None] for app, own in apps.items()
    }
    yield _family(
        "cyme_scaling_wait_seconds", [(app, max(each_s)) for app, each_s in waits.items() if each_s]
    )


def _of_limits(service: Service) -> Iterator[Family]:
    """Yield the limits of the apps whose broker this branch leads, so each is reported once."""
    limits = service.limits
    apps = [app for app in limits.limited_apps() if service.leads_events_of(service.find.app(app))]
    usages = limits.usages(apps, timeout_s=LIMITS_S)
    rows = [((app, each.task), each) for app, of_app in usages.items() for each in of_app]
    yield _family("cyme_limit_in_use", [(at, each.in_use) for at, each in rows])
    yield _family("cyme_limit_waiting", [(at, each.waiting_count) for at, each in rows])
    yield _family("cyme_limit_ready", [(at, each.ready) for at, each in rows])
    totals = {
        (app, each.task): each.total if each.per else each.at_once
        for app in apps
        for each in limits.all(app)
    }
    yield _family("cyme_limit_at_once", [(at, most) for at, most in totals.items() if most])


def _of_schedules(measures: BranchMeasures) -> Iterator[Family]:
    yield _single("cyme_schedule_leases", measures.leases)
    for metric, figure in (
        ("cyme_schedule_last_run_timestamp_seconds", "due"),
        ("cyme_schedule_last_run_delay_seconds", "delay_s"),
        ("cyme_schedule_next_run_timestamp_seconds", "next_at"),
    ):
        samples = [((each.app, each.name), getattr(each, figure)) for each in measures.schedules]
        yield _family(metric, [(labels, value) for labels, value in samples if value is not None])


def _of_tasks(ledgers: Mapping[str, TaskLedger]) -> Iterator[Family]:
    counts = [row for ledger in ledgers.values() for row in ledger.metrics.counts()]
    together = len(counts) > TASK_ROWS_MAX
    rows: dict[TaskEventKind, dict[tuple[str, ...], int]] = {
        kind: defaultdict(int) for kind in _TASK_EVENTS
    }
    for row in cooperatively(counts):
        worker = OTHER if together else row.worker
        rows[row.kind][row.name, row.queue, worker, row.exception] += row.count
        if row.kind is not TaskEventKind.SENT:
            for kind in _FROM_ZERO:
                rows[kind][row.name, row.queue, worker, ""] += 0
    for kind, metric in _TASK_EVENTS.items():
        yield _family(metric, rows[kind].items())
    all_ledgers = ledgers.values()
    runtimes = chain.from_iterable(each.metrics.runtimes.items() for each in all_ledgers)
    yield _histogram("celery_task_runtime", runtimes)
    waits = chain.from_iterable(each.metrics.waits.items() for each in all_ledgers)
    yield _histogram("celery_task_queue_wait_time", waits)
    for metric, counted in (
        ("cyme_task_events_total", "events"),
        ("cyme_task_events_shed_total", "shed"),
        ("cyme_task_events_unreadable_total", "unreadable"),
        ("cyme_task_event_interruptions_total", "interruptions"),
    ):
        yield _family(metric, [((key,), getattr(each, counted)) for key, each in ledgers.items()])


def _of_workers(service: Service, app: str | None = None) -> Iterator[Family]:
    """Yield the gauges of all workers, or of those of one app, by node name."""

    def is_shown(worker: str) -> bool:
        return app is None or service.telemetry.locate(worker).app == app

    ledgers = service.telemetry.collecting.ledgers()
    listening = service.telemetry.collecting.listening()
    now = service.events.now()
    # Only the branch that currently listens to a broker reports its workers.
    heard = [each for key in listening if key in ledgers for each in ledgers[key].workers(now)]
    heard = [each for each in heard if is_shown(each.id)]
    heard.sort(key=lambda each: (not each.is_up, -each.seen_at))  # the departed give way first
    workers = [each for each in heard if now - each.seen_at <= WORKER_SHOWN_S][:WORKERS_MAX]
    up = {each.node: False for each in workers if service.vitals.is_to_run(each.node)}
    up |= {each.node: True for each in workers if each.is_up}  # several may share a node name
    active: Counter[str] = Counter()
    for each in workers:
        active[each.node] += each.active if each.is_up or not up.get(each.node) else 0
    # A worker that answers its branch is up too. Otherwise a new event leader would report no
    # worker until its next heartbeat, for up to a minute.
    watched = service.running_workers.watched(app)
    answering = [each.node for each in watched if each.answers]
    supervised = filter(is_shown, service.vitals.nodes_running(listening))
    for node in cooperatively(chain(supervised, answering)):
        if node in up or len(up) < WORKERS_MAX:
            up[node] = True
    yield _family("celery_worker_up", [((node,), is_up) for node, is_up in up.items()])
    yield _family("celery_worker_tasks_active", [((node,), it) for node, it in active.items()])


def _of_harm(ledgers: Iterable[TaskLedger]) -> Iterator[Family]:
    died: Counter[tuple[object, ...]] = Counter()
    cured: Counter[tuple[object, ...]] = Counter()
    for ledger in ledgers:
        for name, stats in ledger.outcomes.by_name.items():
            label = name if (name,) in died or len(died) < NAMES_MAX else OTHER
            died[label,] += stats.died
            cured[label,] += stats.cured
    yield _family("cyme_tasks_died_total", died.items())
    yield _family("cyme_tasks_cured_total", cured.items())


def _of_task_usage(ledgers: Iterable[TaskLedger]) -> Iterator[Family]:
    rows = [
        ((name,), counters) for each in ledgers for name, counters in each.metrics.usage.items()
    ]
    yield _histogram("cyme_task_cpu_seconds", [(at, each.cpu_s) for at, each in rows])
    peaks = [(at, each.peak_bytes) for at, each in rows if each.peak_bytes.up_to()[-1]]
    yield _histogram("cyme_task_peak_memory_bytes", peaks)
    kept: Counter[tuple[object, ...]] = Counter()
    for labels, each in rows:
        if each.kept_bytes is not None:
            kept[labels] += each.kept_bytes
    yield _family("cyme_task_kept_memory_bytes", kept.items())


# --- families ------------------------------------------------------------------------------------


def _family(name: str, rows: Iterable[Row]) -> Family:
    return Family(METRICS[name], list(rows))


def _single(name: str, value: float) -> Family:
    return _family(name, [((), value)])


def _values(name: str, values: Iterable[str], counts: Mapping[str, int]) -> Family:
    """Return a count for each value of a label, including counts of zero."""
    return _family(name, [((each,), counts.get(str(each), 0)) for each in values])


def _histogram(name: str, rows: Iterable[tuple[tuple[object, ...], Histogram]]) -> Family:
    """Return histograms by their labels; those with the same bounds and labels are added up."""
    by_key: dict[tuple[object, ...], Histogram] = {}
    for key, each in rows:
        by_key.setdefault(key, Histogram(each.bounds)).add(each)
    return _family(name, by_key.items())
