"""The order of offers, and what keeps a rotation from beginning."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from typing import Final

from msgspec import Struct

from cyme.base.text.words import listed
from cyme.models.branches import BranchInfo, BranchState
from cyme.models.records import BranchId
from cyme.values import repr_without

#: A branch keeps the offers of this many proposers.
OFFERS_MAX: Final = 16


class Succession(Struct, frozen=True):
    """An earlier authority's certificate, and the one that it has signed for the next, as PEM."""

    earlier: str
    signed: str


class SecretOffer(Struct, frozen=True, kw_only=True):
    """A secret that may become the cluster's."""

    number: int
    proposer: BranchId
    replaces: str  # the fingerprint of the authority in use
    secret: str
    chain: tuple[Succession, ...]  # up to this secret's authority, the oldest first
    endpoints: tuple[str, ...]  # of the branches that get it, the proposer's first

    __repr__ = repr_without("secret")

    @property
    def order(self) -> tuple[int, str]:
        return self.number, self.proposer


class SecretStanding(Struct, frozen=True, kw_only=True):
    """What a branch reports before and after a rotation."""

    fingerprint: str
    present: tuple[BranchId, ...] = ()
    parted: tuple[BranchId, ...] = ()  # those that run behind a partition
    has_offer: bool = False
    stale_file: str = ""  # the file of ``--cluster-secret``, if that has a replaced secret


def with_offer(offers: Iterable[SecretOffer], new: SecretOffer) -> tuple[SecretOffer, ...]:
    """Return the offers in their order. A proposer's offer withdraws its earlier one."""
    latest = {each.proposer: each for each in sorted((*offers, new), key=lambda it: it.order)}
    return tuple(sorted(latest.values(), key=lambda it: it.order))[-OFFERS_MAX:]


def unsettled(
    asked: Collection[BranchId],
    standings: Mapping[BranchId, SecretStanding],
    infos: Iterable[BranchInfo],
    failed_before: float,
) -> str:
    """Return why it is not clear yet which branches run; empty if it is clear.

    A branch that failed after ``failed_before`` had no time to show that it is only cut off.
    """
    if silent := sorted(set(asked) - standings.keys()):
        return f"there is no answer from {listed(silent)}"
    if unseen := sorted({it for each in standings.values() for it in each.present} - set(asked)):
        return f"the branches disagree on the state of {listed(unseen)}"
    fresh = [it.id for it in infos if it.state is BranchState.FAILED and it.since > failed_before]
    return f"{listed(fresh)} failed a moment ago, and may only be cut off" if fresh else ""
