"""A member of the cluster, and the order of the statements about it.

A branch is described by its own ``Profile``, and by ``Statement``s that any branch may make about
it. The rule of SWIM (Das, Gupta and Motivala, 2002) orders the statements:

1. A later life of the branch wins over an earlier one.
2. Within one life, the higher incarnation wins.
3. Within one incarnation, the graver state wins.

A branch raises its own incarnation to refute a statement. Another branch raises it only to delete
the branch, so that the deletion wins over all earlier statements.
"""

from __future__ import annotations

from cyme.lazy_dataclasses import dataclass
from cyme.models.branches import INSTANCES_MAX, BranchState
from cyme.models.records import BranchId

#: Versions of the protocol that this program speaks, the lowest and the highest.
PROTOCOL = (1, 1)

#: How grave a word is. A branch says of itself that it is alive, leaving or gone.
GRAVITY = {
    BranchState.ALIVE: 0,
    BranchState.LEAVING: 1,
    BranchState.SUSPECT: 2,
    BranchState.FAILED: 3,
    BranchState.LEFT: 4,
}

#: States in which a branch takes part: it is listened to and may be asked.
PRESENT = frozenset({BranchState.ALIVE, BranchState.SUSPECT, BranchState.LEAVING})


@dataclass(frozen=True, slots=True, kw_only=True)
class Profile:
    """What a branch says of itself; changes only with its incarnation."""

    calls_at: str  # the endpoint of its ROUTER socket, ``tcp://host:port``
    heartbeats_at: str  # the endpoint of its PUB socket
    nonce: str = ""  # chance drawn at its start: tells two branches of one id and one boot apart
    #: The lowest and the highest version of the protocol that it speaks.
    protocol: tuple[int, int] = PROTOCOL
    url: str | None = None
    port: int | None = None
    loglevel: str = "INFO"
    logfile: str | None = None
    numc: int = 2
    sup_interval_s: float = 10.0
    instances_max: int = INSTANCES_MAX
    version: str = ""
    labels: tuple[tuple[str, str], ...] = ()
    drained: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class Statement:
    """A word about a branch."""

    branch: BranchId
    boot: int  # the life of that branch that it is about: how often it was started, from 1
    incarnation: int  # how often that life has spoken of itself, from 0
    state: BranchState
    by: BranchId
    profile: Profile

    @property
    def order(self) -> tuple[int, int, int, str]:
        """What two statements about one branch are compared by; the greater counts."""
        return (self.boot, self.incarnation, GRAVITY[self.state], self.profile.nonce)

    @property
    def deletes(self) -> bool:
        """Whether it says that the branch is gone for good: only others say so of a branch."""
        return self.state is BranchState.LEFT and self.by != self.branch

    @property
    def life(self) -> tuple[int, str]:
        """What tells this life of the branch from every other."""
        return (self.boot, self.profile.nonce)
