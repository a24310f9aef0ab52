"""The description of a branch, as a plain value."""

from __future__ import annotations

from collections.abc import Mapping
from enum import StrEnum

from cyme.lazy_dataclasses import dataclass
from cyme.models.records import BranchId

#: How many instances one branch runs at most, unless its settings say otherwise.
INSTANCES_MAX = 1000


class BranchState(StrEnum):
    """What the other branches hold a branch to be."""

    ALIVE = "alive"
    SUSPECT = "suspect"
    FAILED = "failed"
    LEAVING = "leaving"
    LEFT = "left"


#: States in which a branch cannot be asked, as they read after 'has'.
ABSENT = {BranchState.FAILED: "failed", BranchState.LEFT: "left"}


@dataclass(frozen=True, slots=True, kw_only=True)
class BranchInfo:
    """A branch as everybody may see it."""

    id: BranchId
    state: BranchState = BranchState.ALIVE
    url: str | None = None
    port: int | None = None
    loglevel: str = "INFO"
    logfile: str | None = None
    numc: int = 2  # the value of ``--numc``, kept for the reference
    sup_interval_s: float = 60.0
    instances_max: int = INSTANCES_MAX
    version: str = ""
    labels: tuple[tuple[str, str], ...] = ()
    drained: bool = False
    #: The endpoint where other branches reach it, or None if it is in no cluster.
    address: str | None = None
    boot: int = 1  # how often it was started
    incarnation: int = 0  # how often it has spoken of itself since its start
    since: float = 0.0
    heard_s: float = 0.0  # seconds since anything was heard of it; 0 for this branch itself
    accused_by: BranchId | None = None

    @property
    def is_absent(self) -> bool:
        return self.state in ABSENT


@dataclass(frozen=True, slots=True, kw_only=True)
class BranchVitals:
    """How a branch does at this moment, as only itself can tell."""

    load: float  # the average number of processes that want a processor, over a minute
    hub_lag_s: float
    instances: int
    as_of: float
    memory_bytes: int = 0  # the resident memory of its own process, without its workers
    #: While it is drained, the instances of which a worker process is left on it, whoever owns
    #: them; None if it is not drained, or does not tell.
    leaving: tuple[str, ...] | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class ClusterView:
    """The cluster as one branch sees it."""

    name: str
    branch: BranchId
    #: Of all that this branch knows, 16 hexadecimal digits; branches that know the same have the
    #: same.
    digest: str
    fenced: bool
    branches: tuple[BranchInfo, ...]
    #: For each branch the sum of the epochs of the instances that it owns.
    epochs: Mapping[BranchId, int]
