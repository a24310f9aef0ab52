"""Finds records by name, or raises ``NotFound`` with a remedy."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from functools import partial
from typing import NamedTuple

from cyme.base.text.words import listed
from cyme.brokers.keys import Access, shares_queues
from cyme.controller.application.derived import Derived
from cyme.controller.application.released import running_app
from cyme.controller.application.specs import broker_of, effective_spec, explicit_spec
from cyme.controller.leaders.leader import brokers_in_use
from cyme.controller.leaders.queue_plan import BrokersAndQueues, queues_by_broker
from cyme.controller.proposals import queue_missing
from cyme.errors import Conflict, NotFound, NotOwner, Remedy
from cyme.models.application import Application, FindApplication
from cyme.models.names import DIRECT_QUEUE_PREFIX, RESERVED_APP_NAMES
from cyme.models.records import (
    EPOCH_STAMP,
    App,
    AppName,
    BranchId,
    Broker,
    Instance,
    Queue,
    QueueName,
    WorkerSpec,
)
from cyme.models.worker_options import suggestion
from cyme.store.records import RecordStore
from cyme.worker_protocol.additions import DISABLED, described

#: Size of the cache of effective specs. Computing one is the main cost of reading an instance.
EFFECTIVE_KEPT_MAX = 10_000


class _Effective(NamedTuple):
    instance: Instance
    app: App | None
    application: Application | None
    spec: WorkerSpec


class Lookup:
    """Finds records. If a caller also names an app, the record must belong to that app."""

    def __init__(
        self, *, records: RecordStore, find_application: FindApplication, default_broker: Broker
    ) -> None:
        self._records = records
        self._find_application = find_application
        self._default_broker = default_broker
        self._effective: dict[str, _Effective] = {}
        self._assumed: list[tuple[AppName, str]] = []
        self._strays: Mapping[str, tuple[str, ...]] = {}
        self._in_use = Derived(records, find_application, self._derive_in_use)

    def app(self, name: str) -> App:
        app = self._records.app(name)
        if app is None:
            is_reserved = name in RESERVED_APP_NAMES
            hint: str | Remedy = (
                "That name is reserved." if is_reserved else Remedy("create-app", name)
            )
            raise NotFound.of("app", name, hint)
        return app

    def instance(self, name: str, app: str | None = None) -> Instance:
        instance = self._records.instance(name)
        if instance is None and "@" in name:
            raise NotFound.of("instance", name, self._why_no_instance(name))
        if instance is None:
            raise NotFound.of("instance", name, Remedy("list", name="instances"))
        if app is not None and instance.app != app:
            self.app(app)
            raise NotFound.of(
                "instance", name, f"The app {instance.app!r} has an instance of that name."
            )
        return instance

    def _why_no_instance(self, node: str) -> str:
        instance = self._records.instance(node.partition("@")[0])
        if instance is not None and instance.node == node:
            return f"That is the worker of the instance {instance.name!r}; use that instance."
        return (
            "That is the name of a worker. If Cyme did not start it, its platform has its log and "
            "restarts it. 'cyme adopt' replaces such a worker with an instance."
        )

    def instances_of(self, app: str) -> list[Instance]:
        return self._records.instances_of(self.app(app).name)

    def owned(self, name: str, app: str | None = None) -> Instance:
        """Return an instance of this branch; raise ``NotOwner`` if another branch owns it."""
        instance = self.instance(name, app)
        if instance.owner != self._records.branch_id:
            raise NotOwner(instance.owner, instance.epoch)
        return instance

    def queue(self, app: str, name: str) -> Queue:
        """Return the declaration of a queue: Cyme's, or else that of the app's own application."""
        record = self.app(app)
        queue = self._records.queue(record.name, name) or self.own_queue(record, name)
        if queue is None:
            slip = self.slip_of_queue(record, name) or "."
            raise NotFound.of("queue", name, Remedy("declare-queue", app, name), slip)
        return queue

    def slip_of_queue(self, app: App, name: str) -> str:
        """Return ``; did you mean ...?`` if the app has a queue with a similar name."""
        application = self._find_application(None, app) or Application()
        declared_names = [queue.name for queue in self._records.queues_of(app.name)]
        return suggestion(name, [*declared_names, *(queue.name for queue in application.queues)])

    def own_queue(self, app: App, name: str) -> Queue | None:
        """Return a queue that the app's Celery application declares itself, or None."""
        application = self._find_application(None, app)
        if application is None or not application.declares(name):
            return None
        return application.declared(Queue(app=app.name, name=QueueName(name), stamp=EPOCH_STAMP))

    def queues_consumed(self, instance: Instance) -> tuple[QueueName, ...]:
        """Return the queues of an instance, or those of its application if it names none."""
        application = self._find_application(instance, self._records.app(instance.app))
        own = application.consumed if application is not None else ()
        return instance.queues or tuple(map(QueueName, own))

    def missing_addition(self, addition: str, apps: Iterable[str]) -> str:
        """Return a sentence that names the workers which lack an addition; empty if none do."""
        lacking: dict[str, list[str]] = {}
        for app in filter(None, map(self._records.app, apps)):
            instances: list[Instance | None] = [*self._records.instances_of(app.name)]
            for instance in instances or [None]:
                spec = explicit_spec(instance, app)
                reason = dict(
                    (self._find_application(instance, app) or Application()).missing_additions
                ).get(addition, DISABLED if addition in (spec.disabled_additions or ()) else "")
                name = f"the workers of {app.name}" if instance is None else instance.name
                lacking.setdefault(reason, []).append(name)
        return " ".join(
            f"In {listed(names)}, {described(addition, reason)}."
            for reason, names in lacking.items()
            if reason
        )

    def direct_or_declared(self, app: str, name: str) -> tuple[Queue, Instance | None]:
        """Return a queue of an app, and the instance if it is the direct queue of one."""
        if not name.startswith(DIRECT_QUEUE_PREFIX):
            return self.queue(app, name), None
        self.app(app)
        instance = self._records.instance(name.removeprefix(DIRECT_QUEUE_PREFIX))
        if instance is None or instance.app != app:
            raise NotFound.of("queue", name, f"The app {app!r} has no instance of that name.")
        return Queue(app=instance.app, name=QueueName(name), stamp=EPOCH_STAMP), instance

    def broker_of_queue(self, app: str, name: str) -> Broker:
        """Return the broker of a queue that can be read. A watch lists some that have no record."""
        record = self.app(app)
        if (record.name, name) in self._assumed or app in self._strays.get(name, ()):
            return self.broker_of(record)
        _, instance = self.direct_or_declared(app, name)
        return self.broker_of(record if instance is None else instance)

    def destination(self, app: str, queue: str | None) -> Queue:
        """Return the queue for a task that is sent to a queue of an app or to ``dq.<instance>``.

        None raises ``InvalidRequest``: only an application can route a task without a queue.
        """
        record = self.app(app)
        if queue is None:
            raise queue_missing(app)
        declaration, instance = self.direct_or_declared(app, queue)
        if instance is not None and not shares_queues(
            self.broker_of(instance), self.broker_of(record)
        ):
            raise Conflict(
                f"The instance {instance.name!r} uses a different broker from its app {app!r}, so "
                "tasks sent to the app do not reach it. Use a queue of the app."
            )
        application = self._find_application(None, record)
        return declaration if application is None else application.declared(declaration)

    def secrets_of(self, app: str) -> frozenset[str]:
        """Return the present and the replaced secrets of an app and its instances."""
        return self._records.secrets.of(app)

    def secrets_of_worker(self, instance: Instance) -> frozenset[str]:
        return self.secrets_of(instance.app) | self.effective(instance).secrets

    def effective(self, instance: Instance) -> WorkerSpec:
        """Return an instance's effective spec: its own over its app's over the defaults."""
        app = self._records.app(instance.app)
        release = self._records.release(instance.app)
        if app is not None and release is not None and not release.is_declared:
            app = self._records.released_app(instance)  # a deploy changes the app last
        cached = self._effective.get(instance.name)
        if cached is not None and (cached.instance is not instance or cached.app is not app):
            cached = None
        application = self._find_application(instance, app)
        if cached is not None and cached.application is application:
            return cached.spec
        spec = effective_spec(instance, app, self._default_broker, lambda *_: application)
        if len(self._effective) >= EFFECTIVE_KEPT_MAX:
            self._effective.clear()
        self._effective[instance.name] = _Effective(instance, app, application, spec)
        return spec

    def broker_of(self, record: App | Instance) -> Broker:
        """Return the broker that an app or an instance uses, wherever it is configured."""
        if isinstance(record, Instance):
            return self.effective(record).broker or self._default_broker
        return broker_of(None, record, self._default_broker, self._find_application)

    def brokers_in_use(
        self, apps: Iterable[App] | None = None, instances: Iterable[Instance] | None = None
    ) -> tuple[Mapping[Access, Broker], Mapping[str, frozenset[BranchId]]]:
        """Return the brokers of apps and instances (None for all), and the owners on each.

        See ``cyme.controller.leaders.leader``.
        """
        return brokers_in_use(
            self._records.apps() if apps is None else apps,
            self._records.instances() if instances is None else instances,
            self._default_broker,
            self._find_application,
            partial(running_app, self._records),
        )

    def brokers_and_queues(self) -> BrokersAndQueues:
        """Return the brokers in use with their queues. All callers share the result."""
        return self._in_use.get()

    def assume_queues(self, queues: Iterable[tuple[str, str]]) -> None:
        """Set the queues without a record that ``brokers_and_queues`` has too, with their apps."""
        assumed = [(AppName(app), name) for app, name in queues]
        if assumed != self._assumed:
            self._assumed = assumed
            self._in_use.expire()

    def note_strays(self, apps_by_queue: Mapping[str, tuple[str, ...]]) -> None:
        """Set the stray queues that a watch lists."""
        self._strays = apps_by_queue

    def strays(self) -> Mapping[str, tuple[str, ...]]:
        """Return the apps of each stray queue that a watch lists."""
        return self._strays

    def _derive_in_use(self, find: FindApplication) -> BrokersAndQueues:
        records = self._records
        default = self._default_broker
        apps = records.apps()
        instances = records.instances()
        app_of = partial(running_app, records)
        brokers, _ = brokers_in_use(apps, instances, default, find, app_of)
        declared = (queue for app in apps for queue in records.queues_of(app.name))
        plans = queues_by_broker(apps, declared, instances, default, find, app_of, self._assumed)
        return brokers, plans

    def context(self, app: str, queues: Iterable[str]) -> tuple[App | Queue, ...]:
        """Return this branch's records of an app and of some of its queues."""
        records = (self._records.app(app), *(self._records.queue(app, name) for name in queues))
        return tuple(record for record in records if record is not None)
