"""A member of the cluster, and the order of the statements about it.

A branch is described by its own ``Profile``, and by ``Statement``s that any branch may make about
it. The rule of SWIM (Das, Gupta and Motivala, 2002) orders the statements:

1. A later life of the branch wins over an earlier one.
2. Within one life, the higher incarnation wins.
3. Within one incarnation, the more severe state wins.

A branch raises its own incarnation to refute a statement. Another branch raises it only to delete
the branch or to announce its farewell, which must win over all earlier statements.
"""

from __future__ import annotations

from msgspec import Struct

from cyme.models.branches import INSTANCES_MAX, BranchState
from cyme.models.records import BranchId

#: The lowest and the highest protocol version that this program supports.
PROTOCOL = (1, 1)

#: The severity of each state. A branch reports itself only as alive, leaving or left.
GRAVITY = {
    BranchState.ALIVE: 0,
    BranchState.LEAVING: 1,
    BranchState.SUSPECT: 2,
    BranchState.FAILED: 3,
    BranchState.LEFT: 4,
}

#: States in which a branch takes part in the cluster: others listen to it and may call it.
PRESENT = frozenset({BranchState.ALIVE, BranchState.SUSPECT, BranchState.LEAVING})


class Profile(Struct, frozen=True, kw_only=True):
    """A branch's description of itself. It changes only with the incarnation."""

    calls_at: str  # the endpoint of its ROUTER socket, ``tcp://host:port``
    heartbeats_at: str  # the endpoint of its PUB socket
    nonce: str = ""  # random at each start; distinguishes branches with the same id and boot
    #: The lowest and the highest protocol version that it supports.
    protocol: tuple[int, int] = PROTOCOL
    url: str | None = None
    port: int | None = None
    loglevel: str = "INFO"
    logfile: str | None = None
    numc: int = 2  # unused; it keeps the places of the later fields on the wire
    sup_interval_s: float = 10.0
    instances_max: int = INSTANCES_MAX
    version: str = ""
    labels: tuple[tuple[str, str], ...] = ()
    drained: bool = False


class Statement(Struct, frozen=True, kw_only=True):
    """One branch's claim about the state of a branch."""

    branch: BranchId
    boot: int  # the life that it is about: how many times that branch was started, from 1
    incarnation: int  # counts that life's statements about itself, from 0
    state: BranchState
    by: BranchId
    profile: Profile
    has_stopped_workers: bool = False  # whether it left no worker behind
    #: Only in a sync: for how many seconds it has been absent, if the sender counts it as gone.
    gone_s: float | None = None

    @property
    def order(self) -> tuple[int, int, int, str]:
        """The sort key for statements about one branch. The greater one wins."""
        return (self.boot, self.incarnation, GRAVITY[self.state], self.profile.nonce)

    @property
    def deletes(self) -> bool:
        """Whether it deletes the branch permanently. Only another branch can state that."""
        return self.state is BranchState.LEFT and self.by != self.branch

    @property
    def is_final(self) -> bool:
        """Whether the branch has left, and the others need not wait for its return."""
        return self.deletes or self.has_stopped_workers

    @property
    def life(self) -> tuple[int, str]:
        """The unique identity of this life of the branch."""
        return (self.boot, self.profile.nonce)
