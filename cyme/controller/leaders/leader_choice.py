"""Chooses the event leader of each broker.

Every branch chooses on its own, and chooses again as branches, records and applications change.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from functools import partial
from typing import Final, NamedTuple

from cyme.base.clock import Clock
from cyme.brokers.keys import Access, NamespaceOf, broker_key
from cyme.controller.application.released import applications_in_use, running_app
from cyme.controller.leaders.leader import brokers_in_use, leader_of
from cyme.models.application import Application, FindApplication
from cyme.models.records import BranchId, Broker
from cyme.peers.peers import Peers
from cyme.store.records import RecordStore
from cyme.values import replace

#: The maximum seconds that the reading of a changed application takes.
APPLICATION_READ_S_MAX: Final = 60.0


class _Cut(NamedTuple):
    """Until when a branch cannot reach the brokers of some keys."""

    until: float
    keys: Collection[str]


class LeaderChoice:
    def __init__(
        self,
        records: RecordStore,
        find_application: FindApplication,
        namespace_of: NamespaceOf,
        peers: Peers,
        clock: Clock,
        default_broker: Broker,
    ) -> None:
        self._records = records
        self._find_application = find_application
        self._namespace_of = namespace_of
        self._peers = peers
        self._clock = clock
        self._default_broker = default_broker
        self._brokers: Mapping[Access, Broker] = {}
        self._owners: Mapping[str, frozenset[BranchId]] = {}
        self._has_relayed = False
        self._cuts: dict[BranchId, _Cut] = {}
        self._is_outdated = True
        self._applications: list[Application | None] = []
        self._changed_at = clock.monotonic()

    def note_change(self) -> None:
        """Note that records have changed."""
        self._is_outdated = True
        self._changed_at = self._clock.monotonic()

    def note_applications(self) -> None:
        """Look for a newly loaded application, which may name another broker than was assumed."""
        loaded = applications_in_use(self._records, self._find_application)
        if list(map(id, loaded)) != list(map(id, self._applications)):
            self._applications = loaded
            self._is_outdated = True

    def is_reading(self) -> bool:
        """Return whether a changed application is being read, so its broker is not known yet."""
        is_recent = self._clock.monotonic() < self._changed_at + APPLICATION_READ_S_MAX
        return None in self._applications and is_recent

    def has_relayed(self) -> bool:
        """Return whether any broker in use carries no events itself."""
        self._refresh()
        return self._has_relayed

    def leader(self, broker: Broker) -> BranchId | None:
        return self.leader_of_key(broker_key(broker))

    def leaders(self) -> set[BranchId]:
        leaders = {self.leader_of_key(key) for key in self.keys_in_use()}
        return {branch for branch in leaders if branch is not None}

    def leader_of_key(self, key: str) -> BranchId | None:
        self._refresh()
        key = self._namespace_of(key)
        able = self._peers.infos()
        owners = self._owners.get(key, frozenset())
        cut_off = self.cut_off(key)
        if self._default_broker.is_embedded and key == broker_key(self._default_broker):
            # This key stands for each machine's own broker, which no other machine can read.
            is_near = partial(self._peers.share_machine, self._peers.here)
            owners = frozenset(filter(is_near, owners)) or owners
        leader = leader_of(key, able, owners)
        if leader not in cut_off:
            return leader
        return leader_of(key, [each for each in able if each.id not in cut_off], owners) or leader

    def keys_in_use(self) -> set[str]:
        self._refresh()
        return {key for key, _ in self._brokers}

    def note_cut(self, branch: BranchId, keys: Collection[str], *, for_s: float) -> None:
        """Let others lead the brokers that a branch cannot reach."""
        now = self._clock.monotonic()
        self._cuts = {each: cut for each, cut in self._cuts.items() if cut.until > now}
        self._cuts[branch] = _Cut(now + for_s, keys)

    def cut_off(self, key: str) -> set[BranchId]:
        """Return the branches that cannot reach a broker."""
        now = self._clock.monotonic()
        namespace_of = self._namespace_of
        return {
            branch
            for branch, cut in self._cuts.items()
            if cut.until > now and namespace_of(key) in map(namespace_of, cut.keys)
        }

    def _refresh(self) -> None:
        if self._is_outdated:
            self._is_outdated = False
            self._brokers, self._owners = brokers_in_use(
                self._records.apps(),
                self._records.instances(),
                self._default_broker,
                self._find_application,
                partial(running_app, self._records),
            )
            self._has_relayed = not all(each.kind.carries_events for each in self._brokers.values())

    def by_namespace(self) -> Iterator[tuple[Access, Broker]]:
        """Return the brokers by the keys of their namespaces, those with the key's own host first.

        If a broker has nodes, the URL also lists the other names, so it works while one is down.
        """
        self._refresh()
        namespace_of = self._namespace_of
        others = [
            ((namespace_of(key), options), broker)
            for (key, options), broker in self._brokers.items()
            if namespace_of(key) != key
        ]
        for access, broker in self._brokers.items():
            if namespace_of(access[0]) == access[0]:
                urls = sorted(
                    other.url
                    for (key, _), other in others
                    if key == access[0]
                    and other.kind.has_nodes
                    and _login_of(other) == _login_of(broker)
                )
                yield access, replace(broker, url=";".join([broker.url, *urls]))
        yield from others


def _login_of(broker: Broker) -> tuple[object, ...]:
    """Return the settings that all URLs of a list share. Each URL has its own credentials."""
    options = broker.options
    return broker.scheme, options.ssl, options.login_method, options.directory
