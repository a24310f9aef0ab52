"""Handles the queues of the watched broker that have no worker.

Laws:

* until a watch has seen a worker, the queues that the broker names count as those of its own app.
  They get no record, because their workers may turn out to belong to another app;
* a queue whose name no record may have, such as ``build:default``, counts for the app of its
  workers until the watch ends;
* while a queue has no worker, the watch keeps a sign at the broker. So a branch on another
  database of that server does not take the waiting tasks for its own.
"""

from __future__ import annotations

from collections.abc import Sequence
from math import inf
from typing import Final

from cyme.base.runtime.timers import timer_s
from cyme.brokers.interfaces import Inspections
from cyme.brokers.surveys import WorkerSurveys
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import InvalidRequest
from cyme.models.inspection import WATCH_SIGN
from cyme.models.latest import Latest
from cyme.models.names import DIRECT_QUEUE_PREFIX, check_name
from cyme.models.running_workers import RunningWorker
from cyme.store.groups import stored_groups
from cyme.watching.ledger.watched_apps import WatchedApps

#: Until it has seen a worker, a watch asks the broker for its queues this often, in seconds.
FIND_QUEUES_PERIOD_S: Final = timer_s(30.0)
SIGN_TIMEOUT_S: Final = 2.0
UNRECORDED_MAX: Final = 1_000


class UnconsumedQueues(UseCases):
    def __init__(
        self,
        context: Context,
        watched_apps: WatchedApps,
        surveys: WorkerSurveys,
        inspections: Inspections,
    ) -> None:
        super().__init__(context)
        self._watched_apps = watched_apps
        self._surveys = surveys
        self._inspections = inspections
        self._consumed: set[str] | None = None  # None before the first survey
        self._has_seen_worker = False
        self._named: list[str] = []
        self._asked_at = -inf
        self._unrecorded: Latest[tuple[str, str], None] = Latest(UNRECORDED_MAX)  # apps and queues

    def note(self, workers: Sequence[RunningWorker]) -> None:
        """Note the workers that a survey has found."""
        self._has_seen_worker |= bool(workers)
        self._consumed = {name for each in workers for name in each.queues}
        for worker in workers:
            for name in filter(_lacks_record_name, worker.lasting_queues):
                self._unrecorded[worker.app, name] = None

    def step(self, own_app: str) -> None:
        """Raises ``BrokerUnavailable`` if the broker does not answer."""
        if self._consumed is None:
            return
        apps = self._watched_apps.names()
        declared = {each.name for app in apps for each in self._records.queues_of(app)}
        named = () if self._has_had_workers(apps) else self._named_by_broker()
        assumed = {(own_app, name) for name in named if name not in declared}
        assumed |= {(app, name) for app, name in self._unrecorded if app in apps}
        self._find.assume_queues(sorted(assumed))
        paused = {name for app in apps for name in self._find.app(app).paused_queues}
        if not self._consumed or paused or declared - self._consumed:
            broker = self._watched_apps.broker
            self._inspections.swap_signs(broker, [WATCH_SIGN], [], timeout_s=SIGN_TIMEOUT_S)

    def _has_had_workers(self, apps: Sequence[str]) -> bool:
        records = self._records
        of_apps = (stored_groups(records, app) or records.instances_of(app) for app in apps)
        return self._has_seen_worker or any(of_apps)

    def _named_by_broker(self) -> list[str]:
        now = self._clock.monotonic()
        if now - self._asked_at >= FIND_QUEUES_PERIOD_S:
            names = self._surveys.named_queues(self._watched_apps.broker)
            self._named = [name for name in names if not name.startswith(DIRECT_QUEUE_PREFIX)]
            self._asked_at = now
        return self._named


def _lacks_record_name(name: str) -> bool:
    try:
        check_name("queue", name)
    except InvalidRequest:
        return not name.startswith(DIRECT_QUEUE_PREFIX)
    return False
