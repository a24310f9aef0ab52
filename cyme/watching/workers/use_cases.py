"""All workers and their groups, whoever has started them."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence, Set
from itertools import chain
from math import inf

from msgspec import Struct

from cyme.brokers.keys import broker_key
from cyme.controller.results import FreshStatus
from cyme.controller.use_cases import Context, UseCases
from cyme.models.groups import Group
from cyme.models.records import Broker, Instance
from cyme.models.running_workers import RunningWorker, groups_of
from cyme.models.scaling import WorkerLoad
from cyme.store.groups import stored_groups
from cyme.watching.ledger.task_stats import TaskLedger
from cyme.watching.ledger.watched_apps import WatchedApps
from cyme.watching.workers.broker_plans import is_of_instance
from cyme.watching.workers.instance_workers import InstanceWorkers
from cyme.watching.workers.interfaces import WORKER_SURVEY_TIMEOUT_S, WorkerSource
from cyme.watching.workers.reported_loads import reported_loads
from cyme.watching.workers.watch_coverage import WatchCoverage


class GroupReport(Struct, frozen=True, kw_only=True):
    """A group of an app with the workers that it has now."""

    app: str
    group: Group
    workers: Sequence[RunningWorker]


class Workers(UseCases):
    """The one place where features find workers.

    A list that asks takes about a second. One that has ended is in a list only if tasks failed on
    it. The other methods know the workers of the brokers that this branch leads, and never wait.
    """

    def __init__(
        self,
        context: Context,
        supervised: InstanceWorkers,
        sources: Sequence[WorkerSource],  # of the workers that others have started
        apps: WatchedApps,
        coverage: WatchCoverage,
        ledgers: Callable[[], Mapping[str, TaskLedger]],  # by the keys of their brokers
    ) -> None:
        super().__init__(context)
        self._supervised = supervised
        self._sources = sources
        self._apps = apps
        self.coverage = coverage
        self._ledgers = ledgers

    # --- lists that ask --------------------------------------------------------------------------

    def all(self) -> list[RunningWorker]:
        return _by_name([*self._supervised.all(), *self.unsupervised()])

    def unsupervised(self, *, timeout_s: float = WORKER_SURVEY_TIMEOUT_S) -> list[RunningWorker]:
        return _by_name(_joined(each.ask(timeout_s=timeout_s) for each in self._sources))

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

    # --- the present knowledge -------------------------------------------------------------------

    def on(self, broker: Broker) -> list[RunningWorker]:
        """Return all workers that run on a broker."""
        return [*self._supervised.on(broker), *self._running(broker)]

    def unsupervised_on(self, broker: Broker, *, is_fresh: bool = False) -> list[RunningWorker]:
        """Return the list of one broker. With ``is_fresh``, this branch asks its workers first."""
        return _joined(each.listed(broker, is_fresh=is_fresh) for each in self._sources)

    def recent(self, broker: Broker, *, since: float | None = None) -> list[RunningWorker]:
        """Return the unsupervised workers of a broker, and those that have just ended.

        With ``since``, all that were seen from that moment on are there, for up to an hour. Most of
        those may have departed, so a periodic loop does without them.
        """
        return _joined(each.recent(broker, since) for each in self._sources)

    def watched(self, app: str | None = None, *, since: float | None = None) -> list[RunningWorker]:
        """Return the ``recent`` workers of the watched broker, or those of one app."""
        if self._apps.own is None:
            return []
        workers = self.recent(self.watched_broker, since=since)
        return [each for each in workers if app in (None, each.app)]

    def watched_lately(self, broker: Broker) -> list[RunningWorker]:
        """Return the workers of the last hour on a broker, if that is watched."""
        return self.watched(since=-inf) if self.is_watched(broker) else []

    def surveyed(self, app: str | None = None) -> list[RunningWorker]:
        """Return the watched workers that run and have answered, so they are known in full."""
        return [each for each in self.watched(app) if each.runs and each.has_answered]

    def if_only_watched(self, app: str) -> list[RunningWorker] | None:
        """Return the ``surveyed`` workers of an app; None unless others start all its workers."""
        if app not in self._apps or self._records.instances_of(app):
            return None
        return self.surveyed(app)

    def watched_tasks(self, broker: Broker, app: str | None = None) -> Set[str]:
        """Return the names of the tasks that the watched workers on a broker have registered."""
        workers = self.watched(app) if self.is_watched(broker) else ()
        return set[str]().union(*{each.registered for each in workers if each.answers})

    def watched_queues(self, key: str) -> Mapping[str, frozenset[str]]:
        """Return the queues of the watched workers on the broker of a key, by node name."""
        if self._namespace_of(key) != self._namespace_of(broker_key(self.watched_broker)):
            return {}
        queues: dict[str, frozenset[str]] = {}
        for each in self.surveyed():
            queues[each.node] = queues.get(each.node, frozenset()).union(each.queues)
        return queues

    def loads(self, broker: Broker, workers: Sequence[RunningWorker]) -> Mapping[str, WorkerLoad]:
        """Return the loads that the events of some workers show, by their ids."""
        if not workers:
            return {}
        ledger = self._ledgers().get(broker_key(broker)) or TaskLedger()
        return reported_loads(workers, ledger, self._clock.wall())

    def of_instance(self, instance: Instance, fresh: FreshStatus) -> RunningWorker:
        """Return the worker of an instance. It is gone while the instance has no process."""
        return self._supervised.of_instance(instance, fresh)

    def is_supervised(self, node: str) -> bool:
        """Return whether a branch has started the worker of a node name."""
        return is_of_instance(self._context, node)

    def expire(self, broker: Broker) -> None:
        """Note that a command has changed a worker, so that it is soon asked again."""
        for each in self._sources:
            each.expire(broker)

    def _running(self, broker: Broker) -> list[RunningWorker]:
        return [each for each in self.recent(broker) if each.runs]

    # --- what a watch covers ---------------------------------------------------------------------

    @property
    def watched_broker(self) -> Broker:
        """The broker of the watched workers, with the options of their app."""
        return self._apps.broker

    def is_watched(self, broker: Broker) -> bool:
        """Return whether the workers that others start on a broker count as ordinary ones."""
        return self._apps.is_watched(broker)

    def is_watched_app(self, app: str) -> bool:
        return app in self._apps

    def watched_apps(self) -> Sequence[str]:
        return self._apps.names()

    def app_of(self, worker: str) -> str:
        """Return the app of a watched worker, by its id or its node name."""
        return self._apps.of_worker(worker) or ""

    def is_backed_off(self, broker: Broker) -> bool:
        """Return whether a watched worker on a broker may be unable to read commands."""
        return self.coverage.is_in_doubt and self.is_watched(broker)

    def blind_spots(
        self,
        explained: Collection[str] = (),
        queues: Collection[str] = (),
        apps: Collection[str] = (),
    ) -> Sequence[str]:
        """Return what Cyme cannot see of the watched workers, and why. See ``WatchCoverage``."""
        app = self._records.app(self._apps.own or "")
        if app is None:
            return ()
        if self.coverage.awaits_load:
            return ("the watched workers (their application is still loading)",)
        spots = self.coverage.blind_spots(
            has_application=app.spec.application_name is not None,
            has_queues=bool(self._records.queues_of(app.name)),
            explained=explained,
            queues=queues,
            unconcerned=self._shared_elsewhere(queues, apps),
        )
        return list(spots)

    def _shared_elsewhere(self, queues: Collection[str], apps: Collection[str]) -> Set[str]:
        """Return the shared node names under which no worker serves some queues of some apps."""
        shared = set(self.coverage.shared)
        if not shared or not (queues or apps):
            return set()
        workers = [each for each in self.watched() if each.runs and each.node in shared]
        if queues:
            workers = [each for each in workers if not set(each.queues).isdisjoint(queues)]
        if apps:
            workers = [each for each in workers if not {each.app, *each.apps}.isdisjoint(apps)]
        return shared - {each.node for each in workers}


def _joined(by_source: Iterable[Sequence[RunningWorker]]) -> list[RunningWorker]:
    """Join the workers of the sources. The first source that knows a worker describes it."""
    workers: dict[tuple[str, str], RunningWorker] = {}
    for each in chain.from_iterable(by_source):
        workers.setdefault((each.id or each.node, each.broker), each)
    return list(workers.values())


def _by_name(workers: Sequence[RunningWorker]) -> list[RunningWorker]:
    return sorted(workers, key=lambda each: (each.node, each.broker, each.online_since))
