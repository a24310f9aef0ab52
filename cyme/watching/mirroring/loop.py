"""Merges the limits, pauses and cancelled ids of a branch with the documents at its brokers.

``cyme.worker_protocol.stored_rules`` explains why that is safe. Laws:

* A broker without attached workers gets no cancelled ids, and no periodic call. It gets the limits
  and pauses of an app, for the first such worker.
* A branch takes over the limits and pauses of the watched apps, and of apps that workers announce.
* It takes over cancelled ids only from the watched broker, because they apply to all its apps.
"""

from __future__ import annotations

import logging
from collections.abc import Mapping, Sequence
from contextlib import suppress
from itertools import chain
from typing import Final

from cyme.base.greenlets.gather import for_all
from cyme.base.greenlets.periodic_task import PeriodicTask
from cyme.base.greenlets.rate_limited_log import RateLimitedLog
from cyme.base.runtime.timers import timer_s
from cyme.base.text.words import counted
from cyme.brokers.surveys import OpenRules
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import BrokerRefused, CymeError, NotSupported
from cyme.models.records import App, Broker, Policy, Record
from cyme.models.running_workers import RunningWorker
from cyme.store.pauses import QUEUE_PAUSE
from cyme.watching.cancelling.file import CancelledTasks
from cyme.watching.limits.rules import KIND
from cyme.watching.mirroring.merging import MIRROR_TIMEOUT_S, DocumentMerger, Mirror, can_store
from cyme.watching.watch.stored_pauses import StoredPauses
from cyme.watching.workers.use_cases import Workers
from cyme.worker_protocol.additions import RULES_ADDITION
from cyme.worker_protocol.stored_rules.documents import (
    CANCELLED_DOCUMENT,
    DEFAULT_APP,
    limits_document,
    pauses_document,
)
from cyme.worker_protocol.stored_rules.store import RuleStore

logger = logging.getLogger(__name__)

#: The pause between two rounds, in seconds.
MIRROR_PERIOD_S: Final = timer_s(5.0)
#: While its rules and its workers are the same, a branch connects only this often, in seconds.
QUIET_MIRROR_PERIOD_S: Final = timer_s(60.0)
#: The pause between equal warnings, in seconds.
LOG_PERIOD_S: Final = 600.0


class Mirroring(UseCases):
    def __init__(
        self,
        context: Context,
        workers: Workers,
        cancelled: CancelledTasks,
        open_rules: OpenRules,
        pauses: StoredPauses,
    ) -> None:
        super().__init__(context)
        self._workers = workers
        self._cancelled = cancelled
        self._open_rules = open_rules
        self._pauses = pauses
        self._merger = DocumentMerger(self._context, self._workers, self._cancelled, self._pauses)
        self._mirrors: dict[Broker, Mirror] = {}
        self._changed: set[str] = set()  # apps with a changed rule that is not stored yet
        self._log = RateLimitedLog(logger, self._clock, period_s=LOG_PERIOD_S)
        self._rounds = PeriodicTask(
            self.step, period_s=MIRROR_PERIOD_S, is_due=True, what="mirroring limits and cancels"
        )

    def start(self) -> None:
        self._records.listen(self._on_records)
        self._rounds.start()

    def stop(self, timeout_s: float) -> None:
        self._rounds.stop(timeout_s)

    def step(self) -> None:
        """Merge at each broker that this branch leads and that may need it."""
        all_apps = self._apps_by_broker()
        apps = {broker: all_apps[broker] for broker in all_apps if self._leaders.is_here(broker)}
        self._mirrors = {broker: self._mirrors.get(broker) or Mirror() for broker in apps}
        self._changed &= set(chain.from_iterable(apps.values()))
        due = [broker for broker, names in apps.items() if self._is_due(broker, names)]
        warnings = for_all(due, self.store, timeout_s=2 * MIRROR_TIMEOUT_S)
        for warning in warnings.values():
            if warning:
                self._log.warn("cannot store all rules", warning)

    def store(self, broker: Broker) -> str:
        """Merge now; return a warning if attached workers will miss something."""
        try:
            left_out = self.merge(broker, MIRROR_TIMEOUT_S)
        except CymeError as exc:
            return f"An attached worker that starts now misses the latest changes. {exc.detail}"
        if not left_out:
            return ""
        return (
            f"The broker {broker.masked_url} has no room for {counted(left_out, 'cancelled id')}. "
            "An attached worker that starts later may run their tasks."
        )

    def merge(self, broker: Broker, timeout_s: float) -> int:
        """Merge now, and return how many cancelled ids have no room.

        It raises the error of a broker only if that has attached workers.
        """
        if not can_store(broker):
            return 0
        mirror = self._mirrors.setdefault(broker, Mirror())
        announced = self._announced(broker)
        apps = self._apps_by_broker().get(broker, [])
        changed = self._changed.intersection(apps)
        self._changed -= changed
        inputs = self._inputs(broker, apps)
        if inputs != mirror.inputs:
            mirror.merged.clear()  # a version may come again after a loss
        mirror.inputs = None  # a merge that fails stays due
        try:
            with self._open_rules(broker, timeout_s) as store, mirror.lock:
                mirror.has_attached = bool(
                    mirror.has_attached or announced or store.exists(CANCELLED_DOCUMENT)
                )
                for app in apps:
                    self._merge_app(store, mirror, app, is_announced=app in announced)
                if mirror.has_attached:
                    self._merger.merge_ids(
                        store, mirror, takes_over=self._workers.is_watched(broker)
                    )
            mirror.inputs = inputs
            mirror.merged_at = self._clock.monotonic()
        except CymeError as exc:
            if isinstance(exc, BrokerRefused | NotSupported):
                mirror.has_attached = bool(mirror.has_attached)  # a refusal is an answer too
            else:
                self._changed |= changed
            if mirror.has_attached or announced:
                raise
        return mirror.left_out

    def _merge_app(self, store: RuleStore, mirror: Mirror, app: str, *, is_announced: bool) -> None:
        takes_over = is_announced or self._workers.is_watched_app(app)
        if is_announced or self._may_have_limits(store, mirror, app):
            self._merger.merge_limits(store, mirror, app, takes_over=takes_over)
        if self._has_pauses(app) or (takes_over and store.exists(pauses_document(app))):
            self._merger.merge_pauses(store, mirror, app, takes_over=takes_over)

    def has_asked(self, broker: Broker) -> bool:
        """Return whether a broker has said if it has a copy, or can have none."""
        mirror = self._mirrors.get(broker, Mirror())
        return mirror.has_attached is not None or not can_store(broker)

    def catch_up(self, broker: Broker) -> bool:
        """Merge now, and return whether the broker has answered since this branch started."""
        with suppress(CymeError):  # the rounds report that
            self.merge(broker, MIRROR_TIMEOUT_S)
        return self.has_asked(broker)

    # --- where the rules are needed --------------------------------------------------------------

    def _on_records(self, records: Sequence[Record], _is_own: bool) -> None:
        for record in records:
            if isinstance(record, Policy) and record.kind in {KIND, QUEUE_PAUSE}:
                self._changed.add(record.app)
                self._rounds.wake()
            elif isinstance(record, App) and self._pauses.is_behind(record):
                self._changed.add(record.name)
                self._rounds.wake()
            elif isinstance(record, App) and self._workers.is_watched_app(record.name):
                self._rounds.wake()

    def _apps_by_broker(self) -> Mapping[Broker, Sequence[str]]:
        apps: dict[Broker, list[str]] = {}
        for app in self._records.apps():
            apps.setdefault(self._find.broker_of(app), []).append(app.name)
        return {broker: names for broker, names in apps.items() if can_store(broker)}

    def _announced(self, broker: Broker) -> set[str]:
        """Return the apps whose rules the workers on a broker read."""
        readers = (each for each in self._surveyed(broker) if RULES_ADDITION in each.additions)
        return {each.announced_app or DEFAULT_APP for each in readers}

    def _surveyed(self, broker: Broker) -> list[RunningWorker]:
        return [each for each in self._workers.recent(broker) if each.runs and each.has_answered]

    def _inputs(self, broker: Broker, apps: Sequence[str]) -> object:
        """Return what calls for a merge when it changes. A new worker may have met a loss."""
        workers = {each.id: each.additions for each in self._surveyed(broker)}
        return apps, workers, self._cancelled.moments, self._can_write()

    def _is_due(self, broker: Broker, apps: Sequence[str]) -> bool:
        mirror = self._mirrors[broker]
        if self._changed.intersection(apps):
            return True
        if mirror.has_attached or self._announced(broker):
            is_old = self._clock.monotonic() - mirror.merged_at >= QUIET_MIRROR_PERIOD_S
            return is_old or mirror.inputs != self._inputs(broker, apps)
        if mirror.has_attached is not None:
            return False  # the broker has answered that it has no attached workers
        return any(
            self._workers.is_watched_app(app)
            or self._records.policies_of(app, KIND)
            or self._has_pauses(app)
            for app in apps
        )

    def _may_have_limits(self, store: RuleStore, mirror: Mirror, app: str) -> bool:
        """Return whether the branch or the broker may have limits of an app."""
        if self._records.policies_of(app, KIND):
            return True
        if not self._workers.is_watched_app(app):
            return False
        return mirror.has_attached or store.exists(limits_document(app))

    def _has_pauses(self, name: str) -> bool:
        app = self._records.app(name)
        return bool(app and app.paused_queues) or bool(self._records.policies_of(name, QUEUE_PAUSE))
