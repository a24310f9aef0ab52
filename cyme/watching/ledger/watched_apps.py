"""Which app a watched worker belongs to, and which apps a branch watches.

Laws:

* a worker belongs to the app that it announces, if that app uses the worker's broker;
* any other worker of the watched broker belongs to the watch's own app. One of another broker
  belongs to the app that uses that broker, and to none if several do;
* a node name that the workers of several apps share belongs to none of them;
* an app that the watch creates reaches the broker as the watch does, but has no application.
"""

from __future__ import annotations

import json
import shlex
from ast import literal_eval
from typing import Final, NamedTuple

from cyme.brokers.keys import NamespaceOf, broker_key, shares_queues
from cyme.controller.application.specs import broker_of
from cyme.errors import InvalidRequest
from cyme.models.application import FindApplication
from cyme.models.broker import PLAIN
from cyme.models.groups import GROUP
from cyme.models.latest import Latest
from cyme.models.names import check_name, node_of
from cyme.models.records import App, Broker
from cyme.models.scaling import GROUP_SCALING, SCALING
from cyme.models.worker_settings import read_settings
from cyme.store.records import RecordStore
from cyme.values import replace
from cyme.watching.ledger.heard_workers import WORKERS_MAX

#: Workers may announce this many apps. Those that announce another one stay in the watch's app.
ANNOUNCED_MAX: Final = 100

#: The apps of this many workers are remembered. The tasks of a worker outlive it in memory.
NODES_MAX: Final = 5 * WORKERS_MAX

#: The app of a node name follows from this many of its workers.
NAMESAKES_MAX: Final = 8


class _Claim(NamedTuple):
    """The app that a worker names, if any, and the key of the broker where it runs."""

    app: str
    key: str


class WatchedApps:
    """The apps of the workers that a branch watches.

    Attributes:
        own: The watch's own app; None if the branch watches no workers.
        changes: Grows whenever the app of a worker may have changed.
    """

    def __init__(
        self,
        own: str | None,
        *,
        records: RecordStore,
        find_application: FindApplication,
        namespace_of: NamespaceOf,
        default_broker: Broker,
    ) -> None:
        self.own = own
        self.changes = 0
        self._records = records
        self._find_application = find_application
        self._namespace_of = namespace_of
        self._default_broker = default_broker
        self._claims: Latest[str, _Claim] = Latest(NODES_MAX)  # by the id of a worker
        self._ids_by_node: Latest[str, tuple[str, ...]] = Latest(NODES_MAX)
        self._apps_elsewhere: dict[str, list[str]] = {}  # by the namespace of another broker
        # Each task event asks for its app, so an announced name is judged only in ``review``.
        self._is_accepted: dict[str, bool] = {}
        self._app_by_queue: dict[str, str] = {}

    @property
    def broker(self) -> Broker:
        """The broker of the watched workers, with the options of the watch's own app."""
        return self._broker_of(self._records.app(self.own or ""))

    def is_watched(self, broker: Broker) -> bool:
        """Return whether the workers that others start on a broker count as ordinary ones."""
        return self.own is not None and shares_queues(broker, self.broker, self._namespace_of)

    def note_event(self, key: str, worker: str, app: str) -> None:
        """Note the app that a message names. A worker of Cyme 0.5 names it only in an answer."""
        if self.own is None or (not app and worker in self._claims):
            return
        if app or key in self._apps_elsewhere or node_of(worker) in self._ids_by_node:
            self.note(key, worker, app)

    def note(self, key: str, worker: str, app: str) -> None:
        """Note the app that a worker on the broker of a key announces; empty for none."""
        if self.own is None:
            return
        if worker not in self._claims:
            self._add_namesake(worker)
        self.changes += self._claims.get(worker) != (app, key)
        self._claims[worker] = _Claim(app, key)
        is_new = bool(app) and app not in self._is_accepted
        if is_new and len(self._is_accepted) < ANNOUNCED_MAX and key not in self._apps_elsewhere:
            self._is_accepted[app] = self._accepts(app)
            self.changes += 1

    def _add_namesake(self, worker: str) -> None:
        node = node_of(worker)
        earlier = self._ids_by_node.get(node, ())
        if len(earlier) >= NAMESAKES_MAX:  # the replicas of one app must not displace another app
            one_of_each = {self._claims.get(each): each for each in earlier}
            earlier = tuple(one_of_each.values())
        self._ids_by_node[node] = (*earlier, worker)[-NAMESAKES_MAX:]

    def review(self) -> None:
        """Read the records again, which may have changed."""
        self.changes += 1
        self._review_brokers()
        announced = {each.app for each in self._claims.values()} & self._is_accepted.keys()
        self._is_accepted = {name: self._accepts(name) for name in announced}
        apps_by_queue: dict[str, list[str]] = {}
        for app in self.names():
            for queue in self._records.queues_of(app):
                apps_by_queue.setdefault(queue.name, []).append(app)
        self._app_by_queue = {
            queue: apps[0]
            for queue, apps in apps_by_queue.items()
            if len(apps) == 1 and apps[0] != self.own
        }

    def _review_brokers(self) -> None:
        self._apps_elsewhere = {}
        for app in self._records.apps() if self.own is not None else ():
            if not self._is_on_broker(app):
                namespace = self._namespace_of(broker_key(self._broker_of(app)))
                self._apps_elsewhere.setdefault(namespace, []).append(app.name)
        # The options may differ where the namespace is the same, and its events then come as one.
        self._apps_elsewhere.pop(self._namespace_of(broker_key(self.broker)), None)

    def of_queue(self, queue: str) -> str:
        """Return the app of a queue that only one announced app has; otherwise empty."""
        return self._app_by_queue.get(queue, "")

    def of_worker(self, worker: str) -> str | None:
        """Return the app of a worker that no branch has started, by its id or its node name."""
        if claim := self._claims.get(worker):
            return self._app_of(claim)
        claims = map(self._claims.get, self._ids_by_node.get(node_of(worker), ()))
        apps = {self._app_of(each) for each in claims if each} or {self.own}
        return apps.pop() if len(apps) == 1 else None

    def _app_of(self, claim: _Claim) -> str | None:
        if (apps := self._apps_elsewhere.get(claim.key)) is None:
            return claim.app if self._is_accepted.get(claim.app) else self.own
        if claim.app in apps:
            return claim.app
        return apps[0] if len(apps) == 1 else None

    def names(self) -> list[str]:
        """Return the watched apps that have a record."""
        if self.own is None:
            return []
        return [app.name for app in self._records.apps() if app.name in self]

    def __contains__(self, name: str) -> bool:
        """Return whether an app's workers are watched, also while none of them runs."""
        if self.own is None:
            return False
        if name == self.own or self._is_accepted.get(name):
            return True
        app = self._records.app(name)
        if app is None:
            return False
        may_be_watched = self._has_had_workers(app) or not self.runs_own_workers(app)
        return may_be_watched and self._is_on_broker(app)

    def runs_own_workers(self, app: App) -> bool:
        """Return whether an app has code of its own, or instances now or on demand."""
        records = self._records
        if app.spec.application_name is not None or records.instances_of(app.name):
            return True
        return any(records.policies_of(app.name, kind) for kind in (SCALING, GROUP_SCALING))

    def broker_parameters(self) -> dict[str, object] | None:
        """Return the parameters with which another app reaches the watched broker.

        Returns None if that needs the application, as TLS files or a serializer of its own do.
        """
        broker = self.broker
        options = broker.options
        needed = replace(options, transport=PLAIN.transport, accepts=PLAIN.accepts, directory="")
        needed = replace(needed, control_exchange=PLAIN.control_exchange)
        if replace(needed, event_exchange=PLAIN.event_exchange) != PLAIN:
            return None
        settings = {}
        if options.control_exchange != PLAIN.control_exchange:
            settings["control_exchange"] = options.control_exchange
        if options.event_exchange != PLAIN.event_exchange:
            settings["event_exchange"] = options.event_exchange
        try:
            if transport := literal_eval(options.transport):
                settings["broker_transport_options"] = json.dumps(transport)
            extra_config = shlex.join(f"{name}={value}" for name, value in settings.items())
            read_settings(extra_config)  # it refuses an option that contains a secret
        except (InvalidRequest, TypeError):
            return None
        if not extra_config:
            return {"broker": Broker(broker.url)}
        return {"broker": Broker(broker.url), "extra_config": extra_config}

    def _accepts(self, name: str) -> bool:
        if app := self._records.app(name):
            return self._is_on_broker(app)
        try:
            check_name("app", name)
        except InvalidRequest:
            return False
        return self.broker_parameters() is not None

    def _has_had_workers(self, app: App) -> bool:
        return bool(self._records.policies_of(app.name, GROUP))

    def _is_on_broker(self, app: App) -> bool:
        broker = self._broker_of(app)
        # 'cyme apply' resets the options that its file omits, until the watch sets them again.
        is_reset = broker.options == PLAIN and not self.runs_own_workers(app)
        if is_reset and self._has_had_workers(app):
            broker = replace(broker, options=self.broker.options)
        return shares_queues(broker, self.broker, self._namespace_of)

    def _broker_of(self, app: App | None) -> Broker:
        if app is None:
            return self._default_broker
        return broker_of(None, app, self._default_broker, self._find_application)
