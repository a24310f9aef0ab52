"""Decides when a branch knows enough to accept the tokens of the cluster.

Laws:

* A branch is *behind* after its start and after a pause, and accepts no token of the cluster then.
* It has caught up when it has merged the list of a branch that has caught up. Otherwise it needs
  in one round the lists of the present branches, of those that it knows, of those that they know,
  and so on. So branches that are behind do not vouch for each other while one is missing.
* A branch has *outlived* those that were absent when it last was not behind. It keeps them on its
  disk, and does not count them as known. Nor does it count a deleted one. That is safe: an outlived
  branch waits for this one, unless a third vouches for it, which then knows it. So the chain of
  known branches always leads to the last one that accepted tokens.
* A branch that was cut off may have outlived a running one by mistake. It then accepts after a
  restart what it accepted before, until the two meet.
* An unreadable file may have had a revocation, so its branch counts as missing.
* The failure of others puts no branch behind. But a branch that saw no majority may itself have
  been cut off. When a failed branch returns without a restart, it needs that branch's list first.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence

from msgspec import Struct

from cyme.models.branches import BranchInfo, BranchState
from cyme.models.records import BranchId


class Standing(Struct, frozen=True, kw_only=True):
    """How far another branch can rely on a branch's list.

    Attributes:
        is_whole: False if its file is unreadable.
        known: While it is behind, the branches whose lists it needs.
    """

    has_caught_up: bool = False
    is_whole: bool = True
    known: tuple[BranchId, ...] = ()


class CatchUp:
    """Follows the laws of catching up for the branch ``here``.

    Attributes:
        returned_at: Identifies the branch's latest start or pause.
        lost: The boot of each branch that had failed while this one saw no majority.
        outlived: The branches that it does not wait for. Its next life begins with them.
    """

    def __init__(self, here: BranchId, outlived: Iterable[BranchId] = ()) -> None:
        self.outlived = frozenset(outlived)
        self.returned_at: float | None = None
        self.lost: dict[BranchId, int] = {}
        self.is_behind = True
        self._here = here
        self._answers: Mapping[BranchId, Standing] = {}
        self._known: set[BranchId] = set()
        self._present: set[BranchId] = set()
        self._returned: set[BranchId] = set()

    @property
    def has_caught_up(self) -> bool:
        return not self.is_behind and not self._returned

    def observe(
        self,
        returned_at: float,
        infos: Sequence[BranchInfo],
        remembered: Collection[BranchId],
        parted: Collection[str] = (),
    ) -> None:
        """Note the members, and the branches of the last life that have not appeared.

        The ``parted`` branches seem to have failed, but are known to run.
        """
        if returned_at != self.returned_at:
            self.returned_at = returned_at
            self.is_behind = True
            self._answers = {}
        boots = {each.id: each.boot for each in infos}
        present = {each.id for each in infos if not each.is_absent}
        failed = {each.id for each in infos if each.state is BranchState.FAILED}
        others = frozenset({*boots, *remembered} - {self._here})
        # Two branches that leave together must not both count as the last one.
        if not self.is_behind and self._here in present:
            self.outlived = others.difference(present, parted)
        self._known = set(others - self.outlived)
        self._present = present
        sees_majority = len(present) > len(failed)
        if not sees_majority:
            self.lost |= {each: boots[each] for each in failed}
        self.lost = {each: boot for each, boot in self.lost.items() if boots.get(each) == boot}
        self._returned = present & self.lost.keys()

    def note(self, returned_at: float | None, answers: Mapping[BranchId, Standing]) -> None:
        """Note the branches whose lists one round has merged; ``returned_at`` is of its start.

        Earlier rounds do not count, because their branches may have revoked a token since.
        """
        if returned_at == self.returned_at:
            self._answers = answers
            self.lost = {each: boot for each, boot in self.lost.items() if each not in answers}
            self._returned -= answers.keys()

    def decide(self, *, is_whole: bool, is_empty: bool) -> None:
        """End being behind if the laws allow it."""
        is_vouched = any(each.has_caught_up for each in self._answers.values())
        # A new branch that has met nobody knows nothing, and must not vouch for the first it meets.
        is_new = is_empty and not self._answers
        if not is_whole or is_new:
            return
        if is_vouched or not self._missing():
            self.is_behind = False
            self.outlived -= self._present

    def awaited(self) -> list[BranchId]:
        """Return the branches that keep this one from having caught up."""
        awaited = set(self._returned)
        if self.is_behind:
            awaited |= self._missing()
        return sorted(awaited)

    def unreadable(self) -> list[BranchId]:
        return sorted(branch for branch, each in self._answers.items() if not each.is_whole)

    def standing(self, *, is_whole: bool) -> Standing:
        known_branches = () if self.has_caught_up else tuple(sorted(self._known))
        return Standing(has_caught_up=self.has_caught_up, is_whole=is_whole, known=known_branches)

    def _missing(self) -> set[BranchId]:
        """Return the branches whose lists this one needs, and did not get in the last round."""
        needed = self._known_through_others() | self._present
        received = {branch for branch, standing in self._answers.items() if standing.is_whole}
        return needed - received - {self._here}

    def _known_through_others(self) -> set[BranchId]:
        """Return the branches that this one knows, those that they know, and so on."""
        known = set(self._known)
        unvisited = list(known)
        while unvisited:
            standing = self._answers.get(unvisited.pop())
            if standing is not None:
                further = set(standing.known) - known
                known |= further
                unvisited += further
        return known
