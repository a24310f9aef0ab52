"""Finds the tasks that one branch knows. Those in memory replace their rows in the history."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Sequence, Set
from contextlib import suppress
from heapq import merge, nlargest, nsmallest
from itertools import chain, islice
from operator import itemgetter
from typing import Final

from cyme.base.clock import Clock
from cyme.errors import Unavailable
from cyme.values import replace
from cyme.watching.attempts.seen_task import SeenTask
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.attempts.workflows import (
    Lead,
    Leads,
    Tally,
    Ties,
    WorkflowTask,
    key_of,
    workflow_task,
)
from cyme.watching.collecting.collector import Collecting
from cyme.watching.history.history import TaskHistory
from cyme.watching.history.queries import HistoryQueries
from cyme.watching.listing.filters import TaskCount, TaskFilter, WorkerLocation, matcher
from cyme.watching.listing.merging import Matches, completed, is_outdated, lacks_beginning
from cyme.watching.listing.orders import TaskOrder
from cyme.watching.listing.positions import first_position, position_of

#: A search joins at most this many unwritten tasks with their rows. The next write joins all.
JOINED_MAX: Final = 250


def _position(task: SeenTask | TaskSnapshot) -> int:
    return position_of(task.at, task.uuid)


class KnownTasks:
    """The written tasks of a branch, and those that it has heard of since the last write."""

    def __init__(
        self,
        history: TaskHistory,
        queries: HistoryQueries,
        collecting: Collecting,
        clock: Clock,
        locate: Callable[[str], WorkerLocation],
        snapshot: Callable[[SeenTask], TaskSnapshot],
    ) -> None:
        self._history = history
        self._queries = queries
        self._collecting = collecting
        self._clock = clock
        self._locate = locate
        self._snapshot = snapshot

    def search(self, wanted: TaskFilter, limit: int, *, timeout_s: float) -> Matches:
        """Return the matching tasks that this branch knows, the newest first."""
        in_memory = self._newer_than_written()
        matches = matcher(wanted, self._locate)
        joined = self._joined(in_memory.values(), timeout_s=timeout_s)
        others = (task for task in in_memory.values() if task.uuid not in joined)
        latest = map(self._snapshot, nlargest(limit, filter(matches, others), _position))
        written = self._written(wanted, limit, in_memory.keys(), timeout_s=timeout_s)
        unwritten = sorted(
            [*latest, *filter(matches, joined.values())], key=_position, reverse=True
        )
        tasks = merge(unwritten, written.tasks, key=_position, reverse=True)
        return Matches(list(islice(tasks, limit)), written.is_late)

    def first(
        self, wanted: TaskFilter, order: TaskOrder, limit: int, *, timeout_s: float
    ) -> list[TaskSnapshot]:
        """Return the first matching tasks of an order that this branch knows."""
        in_memory = self._newer_than_written()
        matching = filter(matcher(wanted, self._locate), in_memory.values())
        latest = [self._snapshot(task) for task in nsmallest(limit, matching, order.key)]
        # The rows of the tasks in memory are outdated, and must not take the places of others.
        most = limit + min(limit, len(in_memory))
        written = self._queries.first(wanted, order, most, timeout_s=timeout_s)
        return order.first(limit, [*latest, *(it for it in written if it.uuid not in in_memory)])

    def _joined(self, tasks: Iterable[SeenTask], *, timeout_s: float) -> dict[str, TaskSnapshot]:
        """Return the tasks whose first events only the history may have, completed from it."""
        partial_tasks = nlargest(JOINED_MAX, filter(lacks_beginning, tasks), _position)
        joined = {task.uuid: self._snapshot(task) for task in partial_tasks}
        with suppress(Unavailable):
            for row in self._queries.find(list(joined), timeout_s=timeout_s):
                task = completed(joined[row.uuid], row)
                # Only a lookup by id has these.
                joined[row.uuid] = replace(
                    task, traceback=None, plan=None, outer_group=None, tries=()
                )
        return joined

    def counts(self, filters: Sequence[TaskFilter], *, timeout_s: float) -> list[TaskCount]:
        """Count the tasks that ``search`` finds with each filter."""
        in_memory = self._newer_than_written()
        in_state: dict[str, list[SeenTask]] = {}
        for task in in_memory.values():
            in_state.setdefault(task.state, []).append(task)
        latest = []
        for wanted in filters:
            tasks = chain(*(in_state.get(each, ()) for each in set(wanted.states or in_state)))
            latest.append(TaskCount(sum(map(matcher(wanted, self._locate), tasks))))
        written = self._queries.counts(filters, list(in_memory), timeout_s=timeout_s)
        return [one + other for one, other in zip(latest, written, strict=True)]

    def tied(
        self, ties: Ties, cursor: int, limit: int, *, timeout_s: float
    ) -> tuple[list[WorkflowTask], int | None]:
        """Return the tasks of some ties after a position, and the last position if more follow.

        A task may come twice: as it was written, and then as it is now.
        """
        latest = filter(ties.matcher(), self._newer_than_written().values())
        placed = ((_position(task), task) for task in latest)
        first = nsmallest(limit, (each for each in placed if each[0] > cursor), itemgetter(0))
        in_memory = [(position, self._in_workflow(task)) for position, task in first]
        written = self._queries.tied(ties, cursor, limit, timeout_s=timeout_s)
        page = sorted([*written, *in_memory], key=itemgetter(0))[:limit]
        return [task for _, task in page], page[-1][0] if len(page) == limit else None

    def leads(self, wanted: TaskFilter, *, only_open: bool, timeout_s: float) -> Leads:
        """Return the newest matching task of each key of a workflow, up to the filter's limit."""
        in_memory = self._newer_than_written().values()
        roots = {task.root for task in in_memory}
        written = self._queries.leads(wanted, only_open=only_open, timeout_s=timeout_s)
        newest = {each.key: each.position for each in written.leads}
        for task in filter(matcher(wanted, self._locate), in_memory):
            if key := key_of(task) or (task.uuid if task.uuid in roots else None):
                newest[key] = max(_position(task), newest.get(key, 0))
        leads = nlargest(wanted.limit, (Lead(position, key) for key, position in newest.items()))
        cut = leads[-1].position if len(leads) < len(newest) else 0
        return Leads(leads=tuple(leads), cursor=max(cut, written.cursor or 0) or None)

    def tally(self, ties: Ties, *, timeout_s: float) -> list[Tally]:
        """Count the tasks of some ties by their states. A state may come twice."""
        in_memory = sorted(
            filter(ties.matcher(), self._newer_than_written().values()), key=_position
        )
        counts = Counter(task.state for task in in_memory)
        latest = {task.state: task for task in in_memory}
        return [
            *(Tally(state, counts[state], it.at, it.exception) for state, it in latest.items()),
            *self._queries.tally(ties, [task.uuid for task in in_memory], timeout_s=timeout_s),
        ]

    def _in_workflow(self, task: SeenTask) -> WorkflowTask:
        where = self._locate(task.worker_id)
        return workflow_task(task, where.app, where.instance)

    def _newer_than_written(self) -> dict[str, SeenTask]:
        ledgers = self._collecting.ledgers().values()
        if self._history.is_well:  # the file has the current state of the other tasks
            waiting = (ledger.recents.waiting_again() for ledger in ledgers)
            heard = chain(self._history.unwritten(), *waiting)
        else:
            heard = chain.from_iterable(ledger.recents for ledger in ledgers)
        return {task.uuid: task for task in heard}

    def _written(
        self, wanted: TaskFilter, limit: int, outdated_ids: Set[str], *, timeout_s: float
    ) -> Matches:
        """Return the written tasks, except those in ``outdated_ids``, whose rows are outdated."""
        snapshots: list[TaskSnapshot] = []
        deadline = self._clock.monotonic() + timeout_s
        if (hint := wanted.hint) is not None:  # outdated rows must not take the places of others
            wanted = replace(wanted, hint=replace(hint, count=hint.count + len(outdated_ids)))
        while True:
            written = self._queries.search(wanted, limit, timeout_s=timeout_s)
            snapshots += [task for task in written.tasks if task.uuid not in outdated_ids]
            if written.is_late or len(written.tasks) < limit or len(snapshots) >= limit:
                return Matches(snapshots, written.is_late)
            timeout_s = deadline - self._clock.monotonic()
            if timeout_s <= 0:
                return Matches(snapshots, is_late=True)
            last = written.tasks[-1]
            wanted = replace(wanted, cursor=position_of(last.at, last.uuid))

    def find(self, uuids: Sequence[str], *, timeout_s: float) -> list[TaskSnapshot]:
        """Return the full records of tasks. Tasks that this branch does not know are left out.

        Raises:
            Unavailable: None is in memory, and the history did not answer in time.
        """
        try:
            snapshots = {task.uuid: task for task in self._queries.find(uuids, timeout_s=timeout_s)}
        except Unavailable:
            if not any(map(self.seen, uuids)):
                raise
            snapshots = {}
        for ledger in self._collecting.ledgers().values():
            for seen in filter(None, map(ledger.recents.find, uuids)):
                latest = self._snapshot(seen)
                written = snapshots.get(seen.uuid)
                # On a tie the written record wins, because it has more fields. Its time is rounded,
                # so compare positions.
                is_newer = not written or first_position(written.at) < first_position(latest.at)
                if is_newer or (written and is_outdated(written, latest)):
                    snapshots[seen.uuid] = completed(latest, written or latest)
        return list(snapshots.values())

    def seen(self, uuid: str) -> SeenTask | None:
        """Return a recent task from memory. Never waits."""
        for ledger in self._collecting.ledgers().values():
            if (task := ledger.recents.find(uuid)) is not None:
                return task
        return None
