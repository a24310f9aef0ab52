"""Finds the tasks that wait for groups without workers."""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

from cyme.base.greenlets.gather import for_all
from cyme.controller.use_cases import Context, UseCases
from cyme.store.groups import stored_groups
from cyme.watching.ledger.watched_apps import WatchedApps
from cyme.watching.queues.monitor import QueueMonitor
from cyme.watching.releases.attached.facts import AttachedFacts

#: The timeout for reading all queues, in seconds, and how many are read at a time.
READ_TIMEOUT_S: Final = 3.0
AT_A_TIME: Final = 4

#: A poll of a queue is used for this many seconds, because a gate asks several times a second.
FRESH_S: Final = 2.0


class StrandedQueues(UseCases):
    def __init__(
        self,
        context: Context,
        attached_facts: AttachedFacts,
        watched_apps: WatchedApps,
        queue_monitor: QueueMonitor,
    ) -> None:
        super().__init__(context)
        self._attached_facts = attached_facts
        self._watched_apps = watched_apps
        self._queue_monitor = queue_monitor

    def of(self, app: str, groups: Collection[str]) -> dict[str, list[str]]:
        """Return the queues of some groups that have no worker, and are not known to be empty."""
        if not groups:
            return {}
        stored = stored_groups(self._records, app)
        queues = {name: stored[name].queues for name in groups if name in stored}
        unread = {queue for own in queues.values() for queue in own} - self._consumed()
        unread.difference_update(self._find.app(app).paused_queues)
        are_empty = for_all(
            sorted(unread),
            lambda queue: self._is_empty(app, queue),
            at_once_max=AT_A_TIME,
            timeout_s=READ_TIMEOUT_S,
        )
        filled = {queue for queue in unread if not are_empty.get(queue)}
        by_group = {name: [it for it in own if it in filled] for name, own in queues.items()}
        return {name: own for name, own in by_group.items() if own}

    def _consumed(self) -> set[str]:
        consumed: set[str] = set()
        for app in self._watched_apps.names():
            has_workers = self._attached_facts.groups(app)
            for name, group in stored_groups(self._records, app).items():
                consumed.update(group.queues if has_workers.get(name) else ())
        return consumed

    def _is_empty(self, app: str, queue: str) -> bool:
        broker = self._watched_apps.broker
        for age_s, depth in self._queue_monitor.polled(broker, queue)[-1:]:
            if age_s < FRESH_S:
                return depth == 0
        vitals = self._queue_monitor.look(broker, app, queue, timeout_s=READ_TIMEOUT_S)
        return vitals.depth == 0 or vitals.is_missing
