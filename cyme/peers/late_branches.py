"""Collects the branches that an answer lacks, because they did not reply in time.

``Peers.ask_all`` leaves such a branch out, and any use case may call it at any depth. So the list
belongs to the context of the request, which ``for_all`` passes on to its greenlets.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Final

from cyme.models.records import BranchId

_COLLECTORS: Final = ContextVar[tuple[set[BranchId], ...]]("late branches", default=())


@contextmanager
def late_branches(*, is_private: bool = False) -> Iterator[set[BranchId]]:
    """Yield a set that gets each branch which is late for a question within this block.

    With ``is_private``, the outer blocks do not get them, because the caller may ask again.
    """
    late: set[BranchId] = set()
    token = _COLLECTORS.set((late,) if is_private else (*_COLLECTORS.get(), late))
    try:
        yield late
    finally:
        _COLLECTORS.reset(token)


def note_late(branches: Iterable[BranchId]) -> None:
    late = set(branches)
    for each in _COLLECTORS.get():
        each.update(late)
