"""Ranks the branches for a key, so that they agree on one of them without asking each other.

The ranking is a rendezvous hash (Thaler and Ravishankar, "Using name-based mappings to increase hit
rates", 1998). So a branch that joins or leaves affects only the keys for which it comes first. The
hash and the keys must never change, or branches of two releases would disagree.
"""

from __future__ import annotations

from collections.abc import Iterable
from hashlib import blake2b

from cyme.models.branches import BranchInfo, BranchState
from cyme.models.records import BranchId

#: The states in which a branch is ranked. A leaving branch hands over while it is still present.
RANKED = frozenset({BranchState.ALIVE, BranchState.SUSPECT})

_WEIGHT_BYTES = 8


def ranking(key: str, branches: Iterable[BranchInfo]) -> list[BranchId]:
    """Return the ids of the branches that can be in charge of a key, the first choice first."""
    ids = (info.id for info in branches if info.state in RANKED)
    return sorted(ids, key=lambda branch: (_weight(key, branch), branch), reverse=True)


def _weight(key: str, branch: BranchId) -> bytes:
    text = f"{len(key)}:{key}{branch}".encode("utf-8", "replace")
    return blake2b(text, digest_size=_WEIGHT_BYTES).digest()
