"""Matches each task with the successful run that has sent it.

A task names only the id of its parent. Its arrival and the success of its parent may be reported in
either order, because they come from different workers.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from cyme.models.latest import Latest
from cyme.watching.accounts.work import SENT_NAMES_MAX, Sends
from cyme.watching.performance.runs import Series

#: A task that arrives after this many further successes counts for no parent.
PARENTS_MAX: Final = 20_000


class Origin(NamedTuple):
    """The task name, the release and the group of workers that a run counts for."""

    series: Series
    group: str = ""


class Parents:
    def __init__(self) -> None:
        self._succeeded: Latest[str, Origin] = Latest(PARENTS_MAX)
        self._children: Latest[str, dict[str, int]] = Latest(PARENTS_MAX)  # counted by name

    def note_success(self, uuid: str, origin: Origin) -> dict[str, Sends]:
        """Return the tasks that a run is known to have sent, by their names."""
        is_repeated = uuid in self._succeeded
        self._succeeded[uuid] = origin
        if is_repeated:  # an id that is used again, whose earlier tasks are counted
            self._children.pop(uuid, None)
        if uuid not in self._children:
            return {}
        return {name: Sends.between(0, count) for name, count in self._children[uuid].items()}

    def note_child(self, parent: str, name: str) -> tuple[Origin, Sends] | None:
        """Return what a task adds to the sends of its parent; None until that has succeeded."""
        counts = self._children.setdefault(parent, {})
        if name not in counts and len(counts) >= SENT_NAMES_MAX:
            return None
        before = counts.get(name, 0)
        counts[name] = before + 1
        if parent not in self._succeeded:
            return None
        return self._succeeded[parent], Sends.between(before, before + 1)
