"""Ranks branches."""

from __future__ import annotations

from collections.abc import Iterable
from hashlib import blake2b

from cyme.models.branches import BranchInfo, BranchState
from cyme.models.records import BranchId

#: The states in which a branch can lead. A leaving branch hands over while it is still present.
LEADING = frozenset({BranchState.ALIVE, BranchState.SUSPECT})

_WEIGHT_BYTES = 8


def leader_of(
    key: str, branches: Iterable[BranchInfo], owners: frozenset[BranchId] = frozenset()
) -> BranchId | None:
    """Return the event leader of a broker.

    Args:
        key: The broker's key, from ``broker_key``.
        owners: The branches that own an instance on the broker, and therefore reach it. If none of
            them is present, any branch may lead.

    Returns:
        None if no branch is present.
    """
    there = [info.id for info in branches if info.state in LEADING]
    able = [branch for branch in there if branch in owners] or there
    return max(able, key=lambda branch: (_weight(key, branch), branch), default=None)


def rank_of(key: str, branches: Iterable[BranchInfo], branch: BranchId) -> int:
    """Return how many branches come before a branch in the rendezvous order for a key."""
    others = [info.id for info in branches if info.state in LEADING and info.id != branch]
    mine = (_weight(key, branch), branch)
    return sum((_weight(key, other), other) > mine for other in others)


def _weight(key: str, branch: BranchId) -> bytes:
    text = f"{len(key)}:{key}{branch}".encode("utf-8", "replace")
    return blake2b(text, digest_size=_WEIGHT_BYTES).digest()
