"""The base class of use cases."""

from __future__ import annotations

from msgspec import Struct

from cyme.base.clock import Clock
from cyme.base.greenlets.deadlines import Deadlines
from cyme.brokers.keys import NamespaceOf
from cyme.controller.embedded import EmbeddedApps
from cyme.controller.leaders.event_leaders import EventLeaders
from cyme.controller.lookup import Lookup
from cyme.controller.owners import Owners
from cyme.controller.writes import Writes
from cyme.errors import Unavailable
from cyme.models.application import FindApplication
from cyme.models.cluster import Members
from cyme.models.records import Broker
from cyme.peers.peers import Peers
from cyme.store.journal.log import Journal
from cyme.store.records import RecordStore


class Context(Struct, frozen=True, kw_only=True):
    """The records and the cluster, which all use cases read and write. It has no use case."""

    records: RecordStore
    find: Lookup
    find_application: FindApplication
    namespace_of: NamespaceOf
    writes: Writes
    journal: Journal
    clock: Clock
    deadlines: Deadlines
    default_broker: Broker
    embedded: EmbeddedApps
    members: Members
    peers: Peers
    owners: Owners
    leaders: EventLeaders

    __repr__ = object.__repr__


class UseCases:
    """The use cases of one noun.

    The constructor of a subclass receives everything else that it uses. Other branches can
    call its ``@remote`` methods once its area in ``service`` lists it in ``remote_targets``.
    """

    def __init__(self, context: Context) -> None:
        self._context = context
        self._records = context.records
        self._find = context.find
        self._writes = context.writes
        self._journal = context.journal
        self._default_broker = context.default_broker
        self._clock = context.clock
        self._deadlines = context.deadlines
        self._members = context.members
        self._peers = context.peers
        self._owners = context.owners
        self._leaders = context.leaders
        self._find_application = context.find_application
        self._namespace_of = context.namespace_of
        self._embedded = context.embedded

    def _can_write(self) -> bool:
        """Return whether this branch has current records, and can store changes of them."""
        return self._members.is_unfenced() and self._records.storage_fault() is None

    def _check_unfenced(self) -> None:
        if not self._members.is_unfenced():
            raise Unavailable(
                f"Branch {self._peers.here!r} has just started or was suspended, and is "
                "synchronizing with the cluster. Try again."
            )
