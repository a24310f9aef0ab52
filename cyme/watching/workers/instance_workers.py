"""Describes the workers that branches supervise, from the statuses of their instances."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final

from cyme.brokers.keys import shares_queues
from cyme.controller.results import FreshStatus
from cyme.controller.statuses import InstanceStatuses
from cyme.controller.use_cases import Context, UseCases
from cyme.models.application import Application
from cyme.models.names import group_name, is_stand_in
from cyme.models.records import Broker, Instance
from cyme.models.running_workers import Presence, RunningWorker
from cyme.models.status import InstanceState
from cyme.store.scaling import mark_of
from cyme.watching.performance.runs import FIRST_CODE
from cyme.watching.performance.worker_releases import release_of
from cyme.worker_protocol.additions import ADDITIONS

#: The presence of an instance's worker. In any other state, the instance has no worker.
_PRESENCES: Final = {
    InstanceState.RUNNING: Presence.RUNNING,
    InstanceState.STARTING: Presence.SILENT,
    InstanceState.UNRESPONSIVE: Presence.SILENT,
    InstanceState.STOPPING: Presence.SILENT,
    InstanceState.UNKNOWN: Presence.SILENT,
}


class InstanceWorkers(UseCases):
    """The source of the supervised workers. Their statuses arrive by gossip, so it never waits."""

    def __init__(self, context: Context, statuses: InstanceStatuses) -> None:
        super().__init__(context)
        self._statuses = statuses

    def all(self) -> Sequence[RunningWorker]:
        instances = self._records.instances()
        return self._running(it for it in instances if not is_stand_in(it.name, it.queues))

    def on(self, broker: Broker) -> Sequence[RunningWorker]:
        return self._running(
            each
            for each in self._records.instances()
            if shares_queues(self._find.broker_of(each), broker, self._namespace_of)
        )

    def _running(self, instances: Iterable[Instance]) -> list[RunningWorker]:
        workers = (self.of_instance(each, self._statuses.of(each)) for each in instances)
        return [each for each in workers if each.runs]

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
            id=instance.node,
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
