"""Finds out which host names lead to the same namespace: a virtual host, or a Redis database.

All of these names lead to the same events and queues, which must be counted once. A namespace is
identified by the key of one of its names. Each branch asks the brokers itself, and only about names
that could be the same namespace.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Final

from cyme.base.clock import Clock
from cyme.base.greenlets.periodic_task import PeriodicTask
from cyme.controller.application.released import applications_in_use, running_app
from cyme.controller.leaders.leader import brokers_in_use
from cyme.models.application import FindApplication
from cyme.models.broker import BrokerKind
from cyme.models.records import App, Broker, Instance, Record, Release
from cyme.store.records import RecordStore

#: Seconds between two checks of the names in use, because an application may name a new one.
CHECK_PERIOD_S: Final = 1.0
GATHER_CHANGES_S: Final = 0.1

#: Seconds until the brokers are asked again, and the shorter time if one did not answer.
ASK_BROKERS_PERIOD_S: Final = 300.0
UNANSWERED_S: Final = 20.0

#: Maximum number of compared names with the same kind of broker and virtual host.
NAMES_MAX: Final = 64

_LOOPBACK: Final = ("localhost", "127.", "::1")


class Namespaces(PeriodicTask):
    """Keeps the namespace of each broker's key.

    Attributes:
        identify: Returns an id for each broker that answers. It is the same within a namespace.
    """

    def __init__(
        self,
        *,
        identify: Callable[[Sequence[Broker]], Mapping[Broker, str]],
        records: RecordStore,
        find_application: FindApplication,
        clock: Clock,
        default_broker: Broker,
    ) -> None:
        self.identify = identify
        self.records = records
        self.find_application = find_application
        self.clock = clock
        self.default_broker = default_broker
        super().__init__(
            self.look,
            period_s=CHECK_PERIOD_S,
            what="comparing brokers",
            is_due=True,
            gather_s=GATHER_CHANGES_S,
        )
        self._loaded: list[object] | None = None  # None after records have changed
        self._brokers: Mapping[str, Broker] = {}
        self._ask_at = 0.0
        self._groups: Sequence[frozenset[str]] = ()
        self._owned: frozenset[str] = frozenset()
        self._namespaces: Mapping[str, str] = {}

    def start(self) -> None:
        self.records.listen(self._on_records)
        super().start()

    def namespace_of(self, key: str) -> str:
        """Return the key under which the namespace of a broker's key is known; never waits."""
        return self._namespaces.get(key, key)

    def _on_records(self, records: Sequence[Record], _here: bool) -> None:
        if any(isinstance(record, App | Instance | Release) for record in records):
            self._loaded = None
            self.wake()

    def look(self) -> None:
        """Ask the brokers if there are new names, or if the last answers are old."""
        self._refresh()
        if self.clock.monotonic() >= self._ask_at:
            self._ask()
        namespaces = {}
        for group in self._groups:
            used = group & self._brokers.keys()
            for key in used:
                namespaces[key] = min(used, key=self._rank)
        self._namespaces = namespaces

    def _refresh(self) -> None:
        apps = self.records.apps()
        lookup = self.find_application
        applications: list[object] = [*applications_in_use(self.records, self.find_application)]
        if self._loaded is not None and list(map(id, applications)) == list(map(id, self._loaded)):
            return
        self._loaded = applications
        instances = self.records.instances()
        app_of = partial(running_app, self.records)
        in_use, owners = brokers_in_use(apps, instances, self.default_broker, lookup, app_of)
        brokers = {key: broker for (key, _), broker in in_use.items()}
        if brokers != self._brokers:
            self._ask_at = 0.0
        self._brokers = brokers
        self._owned = frozenset(owners)

    def _ask(self) -> None:
        alike: defaultdict[tuple[BrokerKind, str], dict[Broker, str]] = defaultdict(dict)
        for key, broker in sorted(self._brokers.items()):
            if broker.kind.has_identity:
                alike[broker.kind, broker.virtual_host][broker] = key
        groups: list[frozenset[str]] = []
        pause_s = ASK_BROKERS_PERIOD_S
        for keys in (each for each in alike.values() if len(each) > 1):
            words = self.identify(list(keys)[:NAMES_MAX])
            silent = {key for broker, key in keys.items() if broker not in words}
            pause_s = UNANSWERED_S if silent else pause_s
            for word in set(words.values()):
                group = frozenset(keys[broker] for broker in words if words[broker] == word)
                # A node that is down stays in its cluster.
                before = [each & silent for each in self._groups if not each.isdisjoint(group)]
                groups.append(group.union(*before))
                silent -= groups[-1]
            groups += [each for each in self._groups if each <= silent]
        self._groups = groups
        self._ask_at = self.clock.monotonic() + pause_s

    def _rank(self, key: str) -> tuple[bool, bool, str]:
        """Order a namespace's names so that the branch that leads the first can reach them all.

        That branch owns a worker there. Only branches on the broker's machine reach ``localhost``.
        """
        is_local = (self._brokers[key].hostname or "localhost").startswith(_LOOPBACK)
        return key not in self._owned, not is_local, key
