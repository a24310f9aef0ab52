"""Answers a request for a queue in the app that has the queue, if one watch has both apps.

A watch files each worker under the app that it announces. A script may know only the watch's own
app, and name the queues of all services with it. The token of an app stays within that app.
"""

from __future__ import annotations

from collections.abc import Collection

from cyme.api.operations import ApiRequest
from cyme.api.service.service import Service
from cyme.store.groups import stored_groups


class QueueApps:
    def __init__(self, service: Service, req: ApiRequest) -> None:
        self._service = service
        self._req = req

    def of_workers(self, app: str, queue: str) -> str:
        """Return the app whose workers consume from a queue. That is ``app`` in case of doubt."""
        others = [name for name, read in self._neighbours(app).items() if queue in read]
        return others[0] if len(others) == 1 and queue not in self._consumed(app) else app

    def of_declaration(self, app: str, queue: str) -> str:
        """Return the same, unless ``app`` has declared the queue itself."""
        is_declared = self._service.parts.records.queue(app, queue) is not None
        return app if is_declared else self.of_workers(app, queue)

    def of_tasks(
        self, apps: tuple[str, ...] | None, queues: Collection[str] | None
    ) -> tuple[str, ...] | None:
        """Return the apps of a filter, with those whose workers consume from its queues."""
        if not (apps and queues):
            return apps
        own = {queue for app in apps for queue in self._consumed(app)}.intersection(queues)
        # A filter applies all its queues to all its apps, so it must not gain a shared queue.
        others = (
            name
            for app in apps
            for name, read in self._neighbours(app).items()
            if read.isdisjoint(own) and not read.isdisjoint(queues)
        )
        return tuple(dict.fromkeys([*apps, *others]))

    def _neighbours(self, app: str) -> dict[str, set[str]]:
        """Return the queues of each other app of the same watch that the caller may see."""
        watched = self._service.telemetry.watched_apps
        if self._req.caller.app is not None or app not in watched:
            return {}
        return {name: self._consumed(name) for name in watched.names() if name != app}

    def _consumed(self, app: str) -> set[str]:
        records = self._service.parts.records
        find = self._service.find
        queues = {it for each in records.instances_of(app) for it in find.queues_consumed(each)}
        return queues.union(*(each.queues for each in stored_groups(records, app).values()))
