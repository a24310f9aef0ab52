"""The description of a branch, as a plain value."""

from __future__ import annotations

from collections.abc import Mapping
from enum import StrEnum

from msgspec import Struct

from cyme.models.broker import BrokerKind
from cyme.models.records import BranchId
from cyme.text.urls import is_loopback, parts_of

#: Default maximum number of instances on one branch.
INSTANCES_MAX = 1000


class BranchState(StrEnum):
    """The state of a branch as the other branches see it."""

    ALIVE = "alive"
    SUSPECT = "suspect"
    FAILED = "failed"
    LEAVING = "leaving"
    LEFT = "left"


#: States in which a branch cannot be called, with the word that completes "it has ...".
ABSENT = {BranchState.FAILED: "failed", BranchState.LEFT: "left"}


class BranchInfo(Struct, frozen=True, kw_only=True):
    """The public description of a branch."""

    id: BranchId
    state: BranchState = BranchState.ALIVE
    url: str | None = None
    port: int | None = None
    loglevel: str = "INFO"
    logfile: str | None = None
    sup_interval_s: float = 60.0
    instances_max: int = INSTANCES_MAX
    version: str = ""
    labels: tuple[tuple[str, str], ...] = ()
    drained: bool = False
    #: The endpoint where other branches reach it, or None if it is in no cluster.
    address: str | None = None
    boot: int = 1  # how many times it was started
    incarnation: int = 0  # counts its statements about itself since its start
    since: float = 0.0
    heard_s: float = 0.0  # seconds since its last message; 0 for this branch itself
    accused_by: BranchId | None = None
    #: Whether it is absent and no longer counts (``cyme.hosting.cluster.protocol.departures``).
    is_gone: bool = False

    @property
    def is_absent(self) -> bool:
        return self.state in ABSENT

    @property
    def is_alive(self) -> bool:
        return self.state is BranchState.ALIVE

    @property
    def machine(self) -> str:
        """The host of its address; empty if no other machine can reach it."""
        host = parts_of(self.address or "").hostname or ""
        return "" if is_loopback(host) else host

    @property
    def relays(self) -> bool:
        """Whether its version can run and watch the workers of a relayed broker."""
        return not self.version.startswith(("0.1.", "0.2."))

    @property
    def runs_commands(self) -> bool:
        """Whether its version knows the parameter ``worker_command``."""
        return not self.version.startswith(("0.1.", "0.2.", "0.3."))

    @property
    def ships(self) -> bool:
        """Whether its version knows the parameter ``bundle``."""
        return self.runs_commands

    @property
    def knows_doubts(self) -> bool:
        """Whether its version can keep a release with a doubt, or refuse it for one."""
        return self.ships and not self.version.startswith("0.4.")

    @property
    def runs_one_off_commands(self) -> bool:
        """Whether its version knows ``cyme exec``."""
        return self.knows_doubts

    @property
    def knows_build_options(self) -> bool:
        """Whether its version knows the extras, the groups and the build command of a bundle."""
        return self.knows_doubts

    @property
    def hands_events_over(self) -> bool:
        """Whether its version passes its unfinished tasks to the next event leader."""
        return self.knows_doubts

    @property
    def knows_alert_keys(self) -> bool:
        """Whether its version resolves an incident by the stable key of its alert."""
        return self.knows_doubts and not self.version.startswith(("0.5.", "0.6."))

    @property
    def keeps_audit(self) -> bool:
        """Whether its version has the audit record."""
        return self.knows_doubts

    @property
    def pauses_tasks(self) -> bool:
        """Whether its version passes the pause of a task on to workers."""
        return self.knows_doubts and not self.version.startswith("0.5.")

    def can_use(self, kind: BrokerKind) -> bool:
        """Return whether its version can run and watch the workers on a kind of broker."""
        return self.relays or not kind.needs_local_channel


class BranchVitals(Struct, frozen=True, kw_only=True):
    """The current figures of a branch, which only that branch can measure."""

    load: float  # the machine's load average over one minute
    hub_lag_s: float
    instances: int
    as_of: float
    memory_bytes: int = 0  # the resident memory of its own process, without its workers
    #: While it is drained, the instances that still have a worker process on it, regardless of
    #: their owner. None if it is not drained or does not report this.
    leaving: tuple[str, ...] | None = None


class ClusterView(Struct, frozen=True, kw_only=True):
    """The cluster as one branch sees it."""

    name: str
    branch: BranchId
    #: A hash of this branch's shared state, as 16 hexadecimal digits. Branches that are in sync
    #: have the same digest.
    digest: str
    fenced: bool
    branches: tuple[BranchInfo, ...]
    #: For each branch the sum of the epochs of the instances that it owns.
    epochs: Mapping[BranchId, int]
    #: Whether it has had all records of another branch since its start or its last stall.
    caught_up: bool = False
