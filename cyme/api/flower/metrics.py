"""Flower's metrics and its health check, which need no password."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping
from contextlib import suppress
from itertools import chain
from typing import Final, NamedTuple

import falcon

from cyme.api.auth import Authenticator
from cyme.api.flower.counters import EventCounters
from cyme.api.flower.fleet import WatchedWorkers
from cyme.api.metering.collector import MetricsCollector
from cyme.api.metering.exposition import Family, Row, exposition
from cyme.api.metering.table import counter, gauge, histogram
from cyme.api.metrics import TEXT_FORMAT
from cyme.api.operations import ApiRequest, operation
from cyme.api.service.service import Service
from cyme.errors import CymeError
from cyme.models.access import Caller
from cyme.models.latest import Latest
from cyme.models.task_events import RECEIVED, STARTED
from cyme.watching.attempts.seen_task import SeenTask
from cyme.watching.ledger.heard_workers import WORKERS_MAX

_TASK: Final = ("worker", "task")
_ONLINE: Final = gauge("flower_worker_online", "Whether a worker is online.", "worker")
_ACTIVE: Final = gauge(
    "flower_worker_number_of_currently_executing_tasks",
    "The tasks that a worker is running.",
    "worker",
)
_EVENTS: Final = counter("flower_events_total", "The events of tasks.", *_TASK, "type")
_RUNTIMES: Final = histogram("flower_task_runtime_seconds", "The run times of tasks.", *_TASK)
_PREFETCHED: Final = gauge(
    "flower_worker_prefetched_tasks",
    "The tasks without an ETA that a worker has received and not started.",
    *_TASK,
)
_WAITED: Final = gauge(
    "flower_task_prefetch_time_seconds",
    "How long the latest running task had waited in its worker.",
    *_TASK,
)


class WorkerGauges(NamedTuple):
    is_online: bool
    active: int
    seen_at: float


class FlowerCollector:
    """The six metrics of Flower. The gauges come from the present state, so they never drift.

    Args:
        purge_s: A worker's series end when it has been offline for so many seconds; None for never.
    """

    def __init__(
        self,
        service: Service,
        fleet: WatchedWorkers,
        counters: EventCounters,
        purge_s: float | None,
    ) -> None:
        self._service = service
        self._fleet = fleet
        self._counters = counters
        self._purge_s = purge_s
        # The watch forgets a worker after an hour, which must not end the alert that it is offline.
        self._workers: Latest[str, WorkerGauges] = Latest(WORKERS_MAX)

    def workers(self) -> Mapping[str, WorkerGauges]:
        """Return the workers that are not purged, by node name."""
        known = {each.node: each for each in self._fleet.all()}
        for node in self._workers.keys() - known.keys():
            self._workers[node] = WorkerGauges(False, 0, self._workers[node].seen_at)
        active = self._fleet.active()
        for node, worker in known.items():
            self._workers[node] = WorkerGauges(worker.is_online, active[node], worker.seen_at)
        if self._purge_s is not None:
            self._purge(self._service.events.now() - self._purge_s)
        return self._workers

    def _purge(self, before: float) -> None:
        offline = {node: each for node, each in self._workers.items() if not each.is_online}
        purged = {node for node, each in offline.items() if each.seen_at <= before}
        self._counters.forget(purged)
        for node in purged:
            del self._workers[node]

    def collect(self) -> Iterator[Family]:
        workers = dict(self.workers())
        yield Family(_ONLINE, [((node,), each.is_online) for node, each in workers.items()])
        yield Family(_ACTIVE, [((node,), each.active) for node, each in workers.items()])
        yield from self._of_events()
        yield from self._of_held_tasks(workers)

    def _of_events(self) -> Iterator[Family]:
        rows = list(self._counters.rows.items())
        events: list[Row] = [
            ((*labels, f"task-{kind}"), count)
            for labels, row in rows
            for kind, count in row.events.items()
        ]
        ledgers = self._service.telemetry.collecting.ledgers().values()
        events += sum((Counter(it.own_events) for it in ledgers), Counter()).items()
        yield Family(_EVENTS, events)
        yield Family(_RUNTIMES, [(labels, it.runtimes) for labels, it in rows if it.runtimes.total])

    def _of_held_tasks(self, workers: Mapping[str, WorkerGauges]) -> Iterator[Family]:
        counts: Counter[tuple[str, str]] = Counter()
        waits_s = {}
        for task in self._held(workers):
            if task.kind is RECEIVED:
                counts[task.worker, task.name] += 1
            elif task.started_at and task.received_at:
                waits_s[task.worker, task.name] = task.started_at - task.received_at
        rows = list(self._counters.rows.items())
        yield Family(_PREFETCHED, [(at, counts[at]) for at, row in rows if row.events[RECEIVED]])
        yield Family(_WAITED, [(at, waits_s.get(at, 0)) for at, row in rows if row.events[STARTED]])

    def _held(self, workers: Mapping[str, WorkerGauges]) -> Iterator[SeenTask]:
        online = {node for node, each in workers.items() if each.is_online}
        for ledger in self._service.telemetry.collecting.ledgers().values():
            yield from (
                it for it in ledger.recents.held() if it.worker in online and not it.has_eta
            )


class FlowerMetricsResource:
    def __init__(
        self, of_flower: FlowerCollector, of_cyme: MetricsCollector, authenticator: Authenticator
    ) -> None:
        self._of_flower = of_flower
        self._of_cyme = of_cyme
        self._authenticator = authenticator

    @operation("Check whether the branch is alive", "GET /healthcheck", is_public=True, takes=None)
    def check_health(self, req: ApiRequest) -> None:
        req.resp.content_type = falcon.MEDIA_TEXT
        req.resp.text = "OK"

    @operation("Show the metrics", "GET /metrics", is_public=True, takes=None)
    def show_metrics(self, req: ApiRequest) -> None:
        """Add Cyme's own metrics only for a caller who has logged in, as they say more."""
        caller = self._logged_in(req)
        app = None if caller is None else caller.app
        if app is not None:
            families = self._of_cyme.of_app(app).collect()
        else:
            families = chain(self._of_flower.collect(), self._of_cyme.collect() if caller else ())
        req.resp.content_type = TEXT_FORMAT
        req.resp.data, _ = exposition(families, TEXT_FORMAT, with_process=app is None)

    def _logged_in(self, req: ApiRequest) -> Caller | None:
        with suppress(CymeError):
            caller = self._authenticator.caller(req.env)
            if caller.has_token or caller.is_user:
                return caller
        return None
