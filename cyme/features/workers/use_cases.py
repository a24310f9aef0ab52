"""The running workers of apps and their groups, whoever has started them."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from cyme.controller.results import FreshStatus
from cyme.controller.statuses import InstanceStatuses
from cyme.controller.use_cases import UseCases
from cyme.features.workers.unmanaged_workers import UnmanagedWorkers
from cyme.models.application import Application
from cyme.models.groups import Group, group_name
from cyme.models.names import is_stand_in
from cyme.models.records import Instance
from cyme.models.running_workers import Presence, RunningWorker, groups_of
from cyme.models.status import InstanceState
from cyme.monitoring.performance.runs import FIRST_CODE
from cyme.monitoring.performance.worker_releases import release_of
from cyme.store.groups import stored_groups
from cyme.store.scaling import mark_of
from cyme.worker_protocol.additions import ADDITIONS

#: The presence of an instance's worker. In any other state, the instance has no worker.
_PRESENCES: Final = {
    InstanceState.RUNNING: Presence.RUNNING,
    InstanceState.STARTING: Presence.SILENT,
    InstanceState.UNRESPONSIVE: Presence.SILENT,
    InstanceState.STOPPING: Presence.SILENT,
    InstanceState.UNKNOWN: Presence.SILENT,
}


@dataclass(frozen=True, slots=True, kw_only=True)
class GroupReport:
    """A group of an app with the workers that it has now."""

    app: str
    group: Group
    workers: Sequence[RunningWorker]


class Workers(UseCases):
    _statuses: InstanceStatuses
    _unmanaged_workers: UnmanagedWorkers

    def all(self) -> list[RunningWorker]:
        """Return all workers by name. One that has ended is there only if tasks failed on it."""
        instances = (it for it in self._records.instances() if not is_stand_in(it.name, it.queues))
        supervised = (self.of_instance(each, self._statuses.of(each)) for each in instances)
        workers = [each for each in supervised if each.runs]
        workers += self._unmanaged_workers.list()
        return sorted(workers, key=lambda each: each.node)

    def of_app(self, app: str) -> list[RunningWorker]:
        self._find.app(app)
        return [each for each in self.all() if each.app == app]

    def groups(self, app: str | None = None) -> list[GroupReport]:
        """Return the groups of an app, or of all apps, also those that have no worker now."""
        apps = self._records.apps() if app is None else [self._find.app(app)]
        by_app: dict[str, list[RunningWorker]] = {}
        for worker in self.all():
            if worker.runs:
                by_app.setdefault(worker.app, []).append(worker)
        return [it for each in apps for it in self._groups(each.name, by_app.get(each.name, []))]

    def _groups(self, app: str, workers: Sequence[RunningWorker]) -> list[GroupReport]:
        groups = stored_groups(self._records, app) | groups_of(workers, self._clock.wall())
        return [
            GroupReport(
                app=app,
                group=groups[name],
                workers=[each for each in workers if each.group == name],
            )
            for name in sorted(groups)
        ]

    def of_instance(self, instance: Instance, fresh: FreshStatus) -> RunningWorker:
        """Return the worker of an instance. It is gone while the instance has no process."""
        status = fresh.status
        spec = self._find.effective(instance)
        queues = self._find.queues_consumed(instance)
        app = self._records.app(instance.app)
        application = self._find_application(instance, app) or Application()
        missing = dict(application.missing_additions).keys()
        installed = ADDITIONS.keys() - missing - set(spec.disabled_additions or ())
        release = release_of(instance.name, self._records.releases_of(instance.app))
        return RunningWorker(
            node=instance.node,
            broker=self._find.broker_of(instance).masked_url,
            state=_PRESENCES.get(status.state, Presence.GONE),
            seen_at=fresh.as_of,
            app=instance.app,
            apps=(instance.app,),
            group=group_name(queues),
            release="" if release == FIRST_CODE else str(release),
            pool=spec.pool or "",
            slots=mark_of(self._records, instance).concurrency or spec.max_concurrency,
            queues=queues,
            lasting_queues=queues,
            pid=status.pids[0] if status.pids else None,
            additions=tuple(sorted(installed)),
            missing_additions=tuple(sorted(missing)),
            celery=application.celery,
            instance=instance.name,
            branch=instance.owner,
        )
