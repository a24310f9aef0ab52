"""Which groups of an app answer for the messages in a queue.

Laws:

* The group with the fewest queues answers for a queue. Groups that are alike in that share it.
* A group without workers answers too, so that a backlog wakes it.
* A rollout that changes the queues of a group without a name leaves an empty group behind. That one
  answers for nothing, unless a caller asks for it by name.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import Final, NamedTuple

from msgspec import Struct

from cyme.models.groups import Group, Queues
from cyme.models.names import group_name

#: Two groups were found together if they were first stored within this many seconds.
FOUND_TOGETHER_S: Final = 15.0

#: No rollout lets the old and the new workers run side by side for this many seconds.
SIDE_BY_SIDE_S: Final = 1800.0


class Remembered(NamedTuple):
    """A stored group, which was first stored at ``since``."""

    group: Group
    since: float


class Claim(Struct, frozen=True):
    """A group that consumes from some queues, or would if it had a worker.

    Attributes:
        is_scaled: Whether Cyme adds its workers, and does not only measure it.
        is_attended: Whether it has workers, or a caller asks for it by name.
    """

    name: str
    queues: Queues
    is_scaled: bool = False
    is_attended: bool = True


def scaled_to_zero(
    remembered: Sequence[Remembered], running: Collection[str], asked: Collection[str]
) -> list[Group]:
    """Return the groups that have no worker, without those that another group has replaced."""
    empty = [each for each in remembered if each.group.name not in running]
    return [
        each.group
        for each in empty
        if each.group.name in asked
        or not any(_has_replaced(it, each, running) for it in remembered)
    ]


def _has_replaced(other: Remembered, empty: Remembered, running: Collection[str]) -> bool:
    if empty.group.name != group_name(empty.group.queues):
        return False  # a group with a name keeps it when its queues change
    has_outlived = other.group.name in running or other.group.seen_at > empty.group.seen_at
    shares_a_queue = not set(empty.group.queues).isdisjoint(other.group.queues)
    return has_outlived and shares_a_queue and not _ran_side_by_side(other, empty)


def _ran_side_by_side(one: Remembered, other: Remembered) -> bool:
    together_s = min(one.group.seen_at, other.group.seen_at) - max(one.since, other.since)
    were_found_together = abs(one.since - other.since) <= FOUND_TOGETHER_S
    has_one_release = one.group.release == other.group.release
    return together_s >= SIDE_BY_SIDE_S or (were_found_together and has_one_release)


def answering(claims: Sequence[Claim], queue: str) -> list[str]:
    """Return the names of the groups that answer for a queue."""
    ranks = {each.name: _rank(each) for each in claims if queue in each.queues}
    best = min(ranks.values())
    return sorted(name for name, rank in ranks.items() if rank == best)


def _rank(claim: Claim) -> tuple[bool, int, Queues, bool]:
    return not claim.is_scaled, len(claim.queues), claim.queues, not claim.is_attended


def shares(claims: Sequence[Claim], backlogs: Mapping[str, int]) -> dict[str, dict[str, int]]:
    """Return for each group its part of the backlog of each queue that it answers for."""
    parts: dict[str, dict[str, int]] = {each.name: {} for each in claims}
    for queue, backlog in backlogs.items():
        names = answering(claims, queue)
        part, rest = divmod(backlog, len(names))
        for index, name in enumerate(names):
            parts[name][queue] = part + (index < rest)
    return parts
