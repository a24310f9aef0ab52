"""The further parts that the use cases of the hosting half work with."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence

from msgspec import Struct

from cyme.hosting.adoption.file import AdoptionFile
from cyme.hosting.adoption.interfaces import ForeignWorkers
from cyme.hosting.backups.use_cases import OwnMembers
from cyme.hosting.joining.cluster_address import ClusterAddress
from cyme.hosting.joining.use_cases import Credentials
from cyme.hosting.rotation.interfaces import Secrets
from cyme.interpreter.programs import Interpreter
from cyme.models.records import BranchId, Broker


class HostingParts(Struct, frozen=True, kw_only=True):
    interpreter: Interpreter
    foreign_workers: ForeignWorkers
    adoption_file: AdoptionFile
    #: Returns an id for each broker that answers, which is the same within a namespace.
    identify_namespaces: Callable[[Sequence[Broker]], Mapping[Broker, str]]
    backup_members: OwnMembers | None = None  # None unless the branch runs
    unheard: Callable[[], Collection[BranchId]] = tuple  # those whose heartbeats do not arrive
    credentials: Callable[[], Credentials | None] = lambda: None  # None unless it serves TLS
    secrets: Secrets | None = None  # None without a running branch
    cluster_address: ClusterAddress | None = None  # likewise
    endpoints: tuple[str, ...] = ()  # where other branches reach this one

    __repr__ = object.__repr__
