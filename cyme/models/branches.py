"""The description of a branch, as a plain value."""

from __future__ import annotations

import re
from collections.abc import Mapping
from enum import StrEnum

from msgspec import Struct

from cyme.base.text.urls import is_loopback, parts_of
from cyme.models.records import BranchId

#: Default maximum number of instances on one branch.
INSTANCES_MAX = 1000

#: The first two numbers of a version of Cyme.
Version = tuple[int, int]


def is_before(text: str, version: Version) -> bool:
    """Return whether a branch's version, such as ``0.7.0+g1a2b3c4d``, is earlier than another."""
    found = re.match(r"(\d+)\.(\d+)", text)
    return found is not None and (int(found[1]), int(found[2])) < version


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
