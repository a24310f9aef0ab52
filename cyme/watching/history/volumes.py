"""Decides which branches keep a volume of the history, and which of them answers for it.

A *volume* is the file that one branch has written as an event leader. It has one writer for ever,
so each of its copies is an earlier state of it, and the copy with the higher serial has more.

The argument:

* The branches that have a volume are in a total order, and only the first answers questions from
  it. So sums over all branches count it once, also those that an earlier Cyme asks for.
* A new copy never comes before its source, so making a copy does not change who answers.
* The first branch keeps a second one up to date. When either goes, the other is the first, and
  sends the whole volume to a third. So a volume outlives any number of machines that go singly.
* A branch removes its copy only when two branches before it have just confirmed theirs. Old news
  understates the serials of others, so the first two never remove theirs.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple

from cyme.models.records import BranchId


class Mark(NamedTuple):
    """A state of a volume.

    Attributes:
        serial: The number of its batches.
        life: Random for each start of the writer, which may reuse serials after a power cut.
    """

    serial: int
    life: str


class Volume(NamedTuple):
    """A volume as one branch has it. Times are in seconds since 1970.

    Attributes:
        depth: 0 for the file of the writer. A copy has one more than its source.
    """

    id: str
    writer: str
    began_at: float
    written_at: float
    mark: Mark
    depth: int = 0

    @property
    def is_copy(self) -> bool:
        return self.depth > 0


#: Returns whether two branches run on one machine.
ShareMachine = Callable[[BranchId, BranchId], bool]


def in_order(copies: Mapping[BranchId, Volume]) -> list[BranchId]:
    """Return the branches that have a volume, beginning with the one that answers for it."""

    def rank(branch: BranchId) -> tuple[bool, int, int, str]:
        volume = copies[branch]
        return volume.is_copy, -volume.mark.serial, volume.depth, branch

    return sorted(copies, key=rank)


def second_keepers(
    first: BranchId, candidates: Sequence[BranchId], share_machine: ShareMachine
) -> list[BranchId]:
    """Return the other candidates in their order, but those on the first's machine last."""
    others = (each for each in dict.fromkeys(candidates) if each != first)
    return sorted(others, key=lambda each: share_machine(first, each))


def is_spare(
    branch: BranchId, copies: Mapping[BranchId, Volume], share_machine: ShareMachine
) -> bool:
    """Return whether a branch may remove its copy."""
    if not copies[branch].is_copy:
        return False
    order = in_order(copies)
    if branch in order[:2]:
        return False
    # If the first two share a machine, the first keeps a later one up to date.
    second = second_keepers(order[0], order, share_machine)[0]
    return branch != second
