"""Tells a history which tasks the caller of a search would drop anyway, so that it reads fewer."""

from __future__ import annotations

from msgspec import Struct


class Hint(Struct, frozen=True, kw_only=True):
    """A branch may ignore a hint, so the caller still tests and sorts the tasks itself.

    Attributes:
        texts: The caller keeps a task only if one of these is in its id, name, state, worker,
            arguments or result, after ``casefold``. Without texts, it may keep any task.
        sort_by: The caller keeps only the first ``count`` tasks by ``name``, ``state``,
            ``received`` or ``started``, and then by id. A minus in front reverses both.
    """

    texts: tuple[str, ...] = ()
    sort_by: str = ""
    count: int = 0
