"""Finds the open tasks that only the history has.

A ledger begins empty after a restart or a change of the leader, and it evicts tasks when it is
full. Their rows would stay open for ever.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from itertools import islice
from typing import Final

from cyme.models.tasks import TaskState
from cyme.watching.attempts.seen_task import SeenTask
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.listing.filters import TaskFilter
from cyme.watching.tasks.use_cases import FOUND_AT_A_TIME, TaskReports

#: So many of the newest tasks are read that workers had, and so many that waited. The older ones
#: follow once these are settled.
STORED_MAX: Final = 2_500

_STATES: Final = (
    (TaskState.RECEIVED.value, TaskState.STARTED.value, TaskState.RETRY.value),
    (TaskState.PENDING.value,),
)


def stored_tasks(
    reports: TaskReports, is_wanted: Callable[[TaskSnapshot], bool]
) -> Iterator[SeenTask]:
    """Yield open tasks from the histories of all branches."""
    for states in _STATES:
        rows = reports.matching(TaskFilter(states=states, limit=STORED_MAX))
        uuids = (row.uuid for row in rows if is_wanted(row))
        # A list lacks some fields, which the next write of a task must not erase.
        while some := list(islice(uuids, FOUND_AT_A_TIME)):
            found = reports.snapshots(some).values()
            yield from (SeenTask.of(each) for each in found if each.state in states)
