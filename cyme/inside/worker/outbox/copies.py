"""The copies of failed tasks as items: their bound, and the order in which they give way."""

from __future__ import annotations

from collections import Counter

from cyme.inside.worker.outbox.backlog import Item

#: The bound of the copies that wait in a worker. A burst of large failures needs the first, and the
#: second applies while the broker takes none.
COPIES_BYTES_MAX = 16 * 1024 * 1024
STUCK_COPIES_BYTES_MAX = 3 * 1024 * 1024

#: The bound of a batch, unless it is one copy.
COPY_BATCH_BYTES = 256 * 1024


def largest_share_first(items: list[Item]) -> list[Item]:
    """Return copies in the order in which they give way.

    As at the broker, the task with the most bytes loses its oldest copy first.
    """
    shares: Counter[str] = Counter()
    share_from: dict[int, int] = {}  # the bytes of a copy and of its task's later ones
    for item in reversed(items):
        shares[item.kind] += item.size
        share_from[item.number] = shares[item.kind]
    return sorted(items, key=lambda item: -share_from[item.number])
