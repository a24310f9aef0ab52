"""Answers questions from the task history of this branch.

Each method runs one query on each volume for which the branch answers, and combines the results.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from heapq import nlargest, nsmallest
from itertools import chain
from operator import attrgetter, itemgetter
from typing import Final, TypeVar

from cyme.errors import Unavailable
from cyme.models.tasks import TaskState
from cyme.watching.attempts.attempt import Attempt
from cyme.watching.attempts.reruns import latest_versions
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.attempts.workflows import Leads, Tally, Ties, WorkflowTask
from cyme.watching.history import (
    attempts,
    charts,
    cured,
    order,
    performance,
    search,
    volume_file,
    workflows,
)
from cyme.watching.history.bounds import SPANS_MAX
from cyme.watching.history.chart_figures import (
    ChartFilter,
    ChartPoint,
    NameFigures,
    added_up,
    by_name,
)
from cyme.watching.history.history import TaskHistory
from cyme.watching.history.missing_periods import Span
from cyme.watching.history.period_figures import Minutes, PeriodFigures, together
from cyme.watching.listing.filters import CURED, TaskCount, TaskFilter
from cyme.watching.listing.merging import Matches, lacks_beginning, latest_by_id
from cyme.watching.listing.orders import TaskOrder
from cyme.watching.listing.positions import position_of
from cyme.watching.performance.runs import Series
from cyme.watching.performance.spans import Selection
from cyme.watching.performance.summaries import Summary, Totals

#: A reader gets at most this many records of a task that are not written yet.
UNWRITTEN_ATTEMPTS_SHOWN: Final = 50

T = TypeVar("T")


class HistoryQueries:
    def __init__(self, history: TaskHistory) -> None:
        self._history = history
        self._read = history.read_volumes

    def search(self, wanted: TaskFilter, limit: int, *, timeout_s: float) -> Matches:
        """Return the matching written tasks, the newest first; none if the file is unreadable."""
        read = cured.search if wanted.states == (CURED,) else search.search
        parts, is_whole = self._read(read, wanted, limit, timeout_s=timeout_s)
        is_late = any(each.is_late for each in parts) or (not is_whole and self._history.is_well)
        if len(parts) == 1:
            return Matches(parts[0].tasks, is_late)
        tasks = chain.from_iterable(each.tasks for each in parts)
        return Matches(nlargest(limit, tasks, lambda it: position_of(it.at, it.uuid)), is_late)

    def start_of_newest(self, wanted: TaskFilter, count: int, *, timeout_s: float) -> float:
        """Return a time from which on at least ``count`` written tasks match; else 0."""
        parts, _ = self._read(search.start_of_newest, wanted, count, timeout_s=timeout_s)
        return max(parts, default=0.0)

    def first(
        self, wanted: TaskFilter, by: TaskOrder, limit: int, *, timeout_s: float
    ) -> list[TaskSnapshot]:
        """Return the first written tasks of an order. Raises ``Unavailable`` like ``tied``."""
        parts = self._read_whole(order.first, wanted, by, limit, timeout_s=timeout_s)
        return by.first(limit, chain(*parts))

    def tied(
        self, ties: Ties, cursor: int, limit: int, *, timeout_s: float
    ) -> list[tuple[int, WorkflowTask]]:
        """Return the written tasks of some ties after a position, with their positions.

        Raises:
            Unavailable: A file did not answer in time. A workflow must not look whole then.
        """
        parts = self._read_whole(workflows.tied, ties, cursor, limit, timeout_s=timeout_s)
        return nsmallest(limit, chain(*parts), itemgetter(0))

    def leads(self, wanted: TaskFilter, *, only_open: bool, timeout_s: float) -> Leads:
        """Return the written tasks that lead to workflows. Raises like ``tied``."""
        parts = self._read_whole(workflows.leads, wanted, only_open, timeout_s=timeout_s)
        oldest_first = sorted(chain.from_iterable(part.leads for part in parts))
        newest = {lead.key: lead for lead in oldest_first}
        cursor = max((each.cursor for each in parts if each.cursor), default=None)
        return Leads(leads=tuple(sorted(newest.values(), reverse=True)), cursor=cursor)

    def tally(self, ties: Ties, left_out: Sequence[str], *, timeout_s: float) -> list[Tally]:
        """Count the written tasks of some ties, except those with the ids in ``left_out``."""
        parts, _ = self._read(workflows.tally, ties, left_out, timeout_s=timeout_s)
        return list(chain(*parts))

    def counts(
        self, filters: Sequence[TaskFilter], left_out: Sequence[str], *, timeout_s: float
    ) -> list[TaskCount]:
        """Count the written tasks of each filter, except those with the ids in ``left_out``."""
        if [each.states for each in filters] == [(CURED,)]:
            counts, is_whole = self._read(cured.count, filters[0], timeout_s=timeout_s)
            return [sum(counts, TaskCount(0, is_whole))]
        parts, is_whole = self._read(search.counts, filters, left_out, timeout_s=timeout_s)
        totals = [TaskCount(0, is_whole)] * len(filters)
        for part in parts:
            totals = [total + count for total, count in zip(totals, part, strict=True)]
        return totals

    def find(self, uuids: Sequence[str], *, timeout_s: float) -> list[TaskSnapshot]:
        """Return the full records of tasks, including those that are not written yet."""
        return list(latest_by_id(self.rows(uuids, timeout_s=timeout_s)).values())

    def rows(self, uuids: Sequence[str], *, timeout_s: float) -> list[TaskSnapshot]:
        """Return the records of tasks as they are. Several volumes may have one of a task.

        Raises:
            Unavailable: None is found, and a file did not answer in time.
        """
        waiting = self._history.unwritten_rows(uuids)
        # The file may have the end of the retry that such a record still waits for.
        whole = {it.uuid for it in waiting if not (lacks_beginning(it) or it.state == "RETRY")}
        rest = [uuid for uuid in uuids if uuid not in whole]
        if not rest:
            return waiting
        parts, is_whole = self._read(search.find, rest, timeout_s=timeout_s)
        rows = list(chain(*parts, waiting))
        if not (rows or is_whole):
            self._raise_if_slow()
        return rows

    def attempts(self, uuid: str, *, timeout_s: float) -> tuple[list[Attempt], bool]:
        """Return the records of a task's attempts, and whether all files could be read."""
        waiting = self._history.unwritten_attempts({uuid})[:UNWRITTEN_ATTEMPTS_SHOWN]
        parts, is_whole = self._read(attempts.find, uuid, timeout_s=timeout_s)
        return latest_versions(chain(waiting, *parts)), is_whole and self._history.is_well

    def notes(self, uuids: Sequence[str], *, timeout_s: float) -> tuple[list[Attempt], bool]:
        """Return the operators' notes on some tasks, and whether all files could be read."""
        unwritten = self._history.unwritten_attempts(set(uuids))
        waiting = [each for each in unwritten if each.is_operators_note]
        parts, is_whole = self._read(attempts.notes, uuids, timeout_s=timeout_s)
        return latest_versions(chain(waiting, *parts)), is_whole

    def without_news(self, since: Mapping[str, float], *, timeout_s: float) -> list[str]:
        """Return the tasks that certainly had no end and no other event here after given times.

        A task is left out if the history may have forgotten such an event, or cannot be read.
        """
        writer = self._history.writer
        if writer is None or not self._history.is_well:
            return []
        # Collect these before reading the files, because a task may be written meanwhile.
        waiting = self._history.unwritten_rows(since)
        parts, is_whole = self._read(search.find_with_oldest, [*since], timeout_s=timeout_s / 2)
        spans, has_spans = self.spans(timeout_s=timeout_s / 2)
        if not (is_whole and has_spans):
            return []
        oldest_at = 0.0
        if parts:
            _, oldest_at = parts[0]  # of the branch's own volume
        kept_since = writer.complete_since(self._history.clock.wall(), oldest_at)
        last_loss_at = max((each.until for each in spans if each.reason), default=0.0)
        complete_since = max(kept_since, last_loss_at)
        known = list(waiting)
        for written, _ in parts:
            known += written
        with_news = {
            task.uuid
            for task in known
            if TaskState(task.state).is_final or task.at > since[task.uuid]
        }
        return [
            uuid for uuid, at in since.items() if at >= complete_since and uuid not in with_news
        ]

    def spans(self, *, timeout_s: float) -> tuple[list[Span], bool]:
        """Return when the volumes listened and what they lost, and whether all could be read."""
        unwritten = self._history.unwritten_spans()
        parts, is_whole = self._read(volume_file.spans, timeout_s=timeout_s)
        latest = {(it.since, it.reason, it.broker): it for it in chain(*parts, unwritten)}
        return nlargest(SPANS_MAX, latest.values(), attrgetter("until")), is_whole

    def chart(self, wanted: ChartFilter, *, timeout_s: float) -> tuple[ChartPoint, ...]:
        parts, _ = self._read(charts.chart, wanted, self._history.clock.wall(), timeout_s=timeout_s)
        return added_up(chain(*parts))

    def names(self, wanted: ChartFilter, *, timeout_s: float) -> tuple[NameFigures, ...]:
        parts, _ = self._read(charts.names, wanted, self._history.clock.wall(), timeout_s=timeout_s)
        return by_name(chain(*parts))

    def known_names(self, *, timeout_s: float) -> list[str]:
        """Return the names of the tasks that have run. Raises ``Unavailable`` like ``tied``."""
        return list(chain(*self._read_whole(performance.names, timeout_s=timeout_s)))

    def period(
        self, minutes: Minutes, apps: tuple[str, ...] | None = None, *, timeout_s: float
    ) -> PeriodFigures:
        parts, _ = self._read(charts.period, minutes, apps, timeout_s=timeout_s)
        return together(parts)

    def totals_by_name(
        self, wanted: Selection, limit: int, *, timeout_s: float
    ) -> list[tuple[str, str, Totals]]:
        """Return the totals of each app and name. Raises ``Unavailable`` like ``tied``."""
        parts = self._read_whole(performance.totals_by_name, wanted, limit, timeout_s=timeout_s)
        return parts[0] if len(parts) == 1 else performance.added_by_name(parts, limit)

    def summaries(
        self, wanted: Selection, step_s: int, *, timeout_s: float
    ) -> list[tuple[Series, int, Summary]]:
        """Return the summaries of each series and step. Raises ``Unavailable`` like ``tied``."""
        parts = self._read_whole(performance.summaries, wanted, step_s, timeout_s=timeout_s)
        return list(chain(*parts))

    def _read_whole(self, read: Callable[..., T], *arguments: object, timeout_s: float) -> list[T]:
        """Read like ``_read``. A history that is usable but slow raises ``Unavailable``."""
        parts, is_whole = self._read(read, *arguments, timeout_s=timeout_s)
        if not is_whole:
            self._raise_if_slow()
        return parts

    def _raise_if_slow(self) -> None:
        """Raise after a read that was not whole, unless the branch works without its file."""
        if self._history.is_well:
            raise Unavailable("The task history did not answer in time. Try again.")
