"""When a branch takes instances from others: how long it waits, and which branch goes first.

Each branch computes the order of the candidates itself, by the rendezvous hash of the instance and
the branch (Thaler and Ravishankar, "Using name-based mappings to increase hit rates", 1998).
Branches that know the same members agree without communicating. Adding or removing a branch does
not change the order of the others.
"""

from __future__ import annotations

from collections.abc import Sequence
from enum import StrEnum
from functools import lru_cache
from hashlib import blake2b

from msgspec import Struct

from cyme.hosting.cluster.protocol.cluster_state import ClusterState
from cyme.models.branches import BranchState
from cyme.models.member import Statement
from cyme.models.records import App, BranchId, Instance

#: The states in which a branch takes instances. A leaving branch is present, but not for long.
TAKING = frozenset({BranchState.ALIVE, BranchState.SUSPECT})

_TAKEOVER_S = 30.0

Labels = tuple[tuple[str, str], ...]


class Availability(StrEnum):
    FREE = "free"  # no worker runs it, and this branch can
    ALIVE = "alive"  # its owner's worker answers: it is left alone
    BROKER_AWAY = "broker-away"  # the broker cannot be asked: try again later
    UNFIT = "unfit"  # this machine lacks something: another branch may have it


class OwnershipPolicy(Struct, frozen=True, kw_only=True):
    """Timeouts and limits of takeovers and moves; all times in seconds.

    Attributes:
        takeover_s: The grace period, from the later of the owner's failure and the record's
            arrival. None disables takeovers.
        majority_factor: Multiplies the grace period while more than half of the counted
            branches are failed.
        rank_s: Each candidate waits this much longer than the one before it.
        leave_s: The grace period after a branch stopped on request, and left its workers running.
        retry_s: The pause after an inconclusive check or a failed write. The pauses between
            attempts to take an instance back start with it, and double up to ``retry_s_max``.
        alive_s: The pause before a living worker of an absent branch is checked again.
        unfit_s: The pause before a branch that cannot run an instance checks again. It is short,
            because no record changes when a user repairs the code or creates the directory.
        forget_s: A home that has been unknown for this long is not expected back.
        stale_s: How long a stale branch waits for the others (``fence``).
        settle_s: How long a branch must have been unfenced before it takes an instance.
        prepare_s: The timeout for the start of a standby worker, and for a move's wait in the
            queue.
        examine_s: The timeout of a liveness check.
        write_s: The timeout of a write.
        tries_max: How often a write is tried, and how often a worker that ran here all along may
            fail to answer before this branch gives it up.
        standby_max: The most instances that are examined or prepared at the same time.
    """

    takeover_s: float | None = _TAKEOVER_S
    majority_factor: float = 6.0
    rank_s: float = 5.0
    leave_s: float = 600.0
    retry_s: float = 15.0
    retry_s_max: float = 600.0
    alive_s: float = 60.0
    unfit_s: float = 20.0
    forget_s: float = 72 * 3600.0
    stale_s: float = 90.0
    settle_s: float = 3.0
    prepare_s: float = 120.0
    examine_s: float = 30.0
    write_s: float = 30.0
    tries_max: int = 5
    standby_max: int = 8

    @property
    def minority_s(self) -> float:
        """How long a minority assumes that it is the side that is cut off."""
        return (_TAKEOVER_S if self.takeover_s is None else self.takeover_s) * self.majority_factor


def settled(now: float, view: ClusterState, policy: OwnershipPolicy) -> bool:
    """Return whether this branch has been unfenced for long enough to take instances."""
    joined_at = view.joined_at
    return not view.fenced and joined_at is not None and now >= joined_at + policy.settle_s


def takes(view: ClusterState) -> bool:
    return not view.profile.drained and view.state(view.me) in TAKING


class Room(Struct, frozen=True):
    """How many more instances may be under way, and how many more this branch may own."""

    slots: int
    instances: int


class TakeoverOrder:
    def __init__(self, policy: OwnershipPolicy) -> None:
        self._policy = policy
        self._most_failed = False
        self._able: list[tuple[BranchId, frozenset[tuple[str, str]]]] = []
        self._candidates: dict[Labels, tuple[BranchId, ...]] = {}

    def update(self, view: ClusterState, running_s: float = 0.0) -> None:
        """Follow the view of a branch that started ``running_s`` seconds ago."""
        statements = view.statements()
        self._most_failed = _most_failed(
            view, statements, is_new=running_s < self._policy.minority_s
        )
        self._able = [
            (each.branch, frozenset(each.profile.labels))
            for each in statements
            if each.state in TAKING
            and not each.profile.drained
            and view.owned(each.branch) < each.profile.instances_max
        ]
        self._candidates = {}

    def grace_s(self, view: ClusterState, owner: BranchId) -> float | None:
        """Return the grace period for the instances of a branch, in seconds.

        Return None if they must not be taken over.
        """
        match view.state(owner):
            case _ if self._policy.takeover_s is None:
                return None
            case BranchState.LEFT | None if view.has_no_workers(owner):
                return 0.0
            case BranchState.FAILED | None:
                return self._policy.takeover_s * (
                    self._policy.majority_factor if self._most_failed else 1.0
                )
            case BranchState.LEFT:
                return self._policy.leave_s
        return None

    def rank(self, branch: BranchId, instance: Instance, app: App) -> int | None:
        """Return how many candidates come before a branch; None if it is not a candidate."""
        labels = _labels(instance, app)
        if labels not in self._candidates:
            able = (id_ for id_, theirs in self._able if theirs.issuperset(labels))
            self._candidates[labels] = tuple(able)
        candidates = self._candidates[labels]
        return _rank(instance.name, branch, candidates) if branch in candidates else None


def _most_failed(view: ClusterState, statements: Sequence[Statement], *, is_new: bool) -> bool:
    """Return whether more than half of the members that have neither left nor gone are failed.

    Soon after the start, an unknown branch that owns instances counts as failed. Otherwise, after a
    power cut, the first branch to start would consider itself the whole cluster.
    """
    states = [
        each.state
        for each in statements
        if each.state is not BranchState.LEFT and not view.is_gone(each.branch)
    ]
    missed = set(view.owners() if is_new else ()).difference(view.deleted(), view.lost)
    unknown = sum(view.state(owner) is None for owner in missed)
    return 2 * (states.count(BranchState.FAILED) + unknown) > len(states) + unknown


def _labels(instance: Instance, app: App) -> Labels:
    own = instance.spec.labels
    return (app.spec.labels if own is None else own) or ()


@lru_cache(maxsize=10_000)  # every orphan is ranked once a second
def _rank(name: str, branch: BranchId, candidates: tuple[BranchId, ...]) -> int:
    mine = _score(name, branch)
    return sum(_score(name, other) > mine for other in candidates)


def _score(name: str, branch: BranchId) -> tuple[bytes, BranchId]:
    return blake2b(f"{name}\0{branch}".encode(), digest_size=8).digest(), branch
