"""Turns a workflow into rows for a time axis, and folds what would be too long.

A fold keeps what an operator looks for: the task that was asked about, then failed tasks, running
ones and the slowest. One row sums up the others, so the rows always account for every task.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from heapq import nlargest
from typing import Final

from msgspec import Struct

from cyme.watching.attempts.workflows import WorkflowTask
from cyme.watching.workflows.rules.shape import (
    FAILED,
    PLANNED,
    SUCCESS,
    UNKNOWN,
    Progress,
    Shape,
    Step,
    progress_of,
    steps_in,
)

MEMBERS_DEFAULT: Final = 10
MEMBERS_MAX: Final = 500

#: A chain of up to this many steps is not folded.
CHAIN_MIN: Final = 40

#: After this many rows, all further groups are folded whole.
ROWS_MAX: Final = 1_000

_NOTHING: Final = WorkflowTask("")


class Span(Struct, frozen=True):
    """A time in which a task waited or ran, in seconds since 1970 UTC.

    Attributes:
        kind: ``wait``, ``run``, or ``try`` for an earlier run that failed or asked for a retry.
    """

    kind: str
    began_at: float
    ended_at: float


class Row(Struct, frozen=True, kw_only=True):
    """A ``task``, a ``group``, or the ``more`` tasks that a fold leaves out.

    Attributes:
        uuid: None for a fold, and for a step whose id Celery has not chosen yet.
        follows: Whether it waits for the previous row of its depth.
        has_whole_wait: Whether it is known when the task was sent. Otherwise its first wait may
            lack the time in the queue.
        progress: That of its tasks, unless it is one task.
    """

    kind: str
    depth: int
    state: str
    uuid: str | None = None
    name: str = ""
    follows: bool = False
    app: str | None = None
    retries: int = 0
    exception: str | None = None
    spans: Sequence[Span] = ()
    has_whole_wait: bool = False
    progress: Progress | None = None


class _Pen(Struct, frozen=True):
    focus: str
    members: int
    now: float
    rows: list[Row]

    def lanes(self, lanes: Sequence[list[Step]], depth: int, ready_at: float | None) -> None:
        shown = self._chosen(lanes, self.members)
        for lane in lanes:
            if id(lane) in shown:
                self._lane(lane, depth, ready_at)
        self._more([each for each in lanes if id(each) not in shown], depth, follows=False)

    def _lane(self, lane: Sequence[Step], depth: int, ready_at: float | None) -> None:
        parts = [[step] for step in lane]
        shown = self._chosen(parts, max(self.members, CHAIN_MIN))
        hidden: list[list[Step]] = []
        for part in parts:
            if id(part) in shown:
                self._more(hidden, depth, follows=bool(hidden) and hidden[0] is not parts[0])
                hidden = []
                self._step(part[0], depth, ready_at, follows=part is not parts[0])
            else:
                hidden.append(part)
            ready_at = _end_of(part[0])
        self._more(hidden, depth, follows=bool(hidden) and hidden[0] is not parts[0])

    def _step(self, step: Step, depth: int, ready_at: float | None, *, follows: bool) -> None:
        uuid = None if " " in step.uuid and step.task is None else step.uuid
        if step.is_group:
            if not (step.lanes or step.size):
                return  # an earlier plan had another id for it
            self.rows.append(self._sum("group", [[step]], depth, follows=follows, uuid=uuid))
            # Its members were sent together.
            first = [each.began_at for each in self.rows[-1].spans]
            self.lanes(step.lanes, depth + 1, ready_at or min(first, default=None))
            rest = Step("", is_group=True, size=step.unlisted, state=step.state)
            self._more([[rest]] if rest.size else [], depth + 1, follows=False)
            return
        task = step.task or _NOTHING
        self.rows.append(
            Row(
                kind="task",
                depth=depth,
                state=step.state,
                uuid=uuid,
                name=step.name,
                follows=follows,
                app=task.app or None,
                retries=task.retries,
                exception=task.exception or None,
                spans=_spans(step, ready_at, self.now),
                has_whole_wait=task.sent_at is not None or (follows and ready_at is not None),
            )
        )
        self.lanes(step.lanes, depth + 1, None)

    def _more(self, lanes: Sequence[list[Step]], depth: int, *, follows: bool) -> None:
        if lanes:
            self.rows.append(self._sum("more", lanes, depth, follows=follows, uuid=None))

    def _sum(
        self, kind: str, lanes: Sequence[list[Step]], depth: int, *, follows: bool, uuid: str | None
    ) -> Row:
        steps = list(steps_in(lanes))
        progress = progress_of(steps)
        times = period_of(steps, self.now)
        is_planned = times is None and not progress.not_sent
        return Row(
            kind=kind,
            depth=depth,
            state=PLANNED if is_planned else progress.state,
            uuid=uuid,
            follows=follows,
            spans=() if times is None else (Span("run", *times),),
            progress=progress,
        )

    def _chosen(self, lanes: Sequence[list[Step]], count: int) -> set[int]:
        """Return the identities of the lanes to show. One lane is never folded alone."""
        if len(self.rows) >= ROWS_MAX:
            return set()
        chosen = lanes if len(lanes) <= count + 1 else nlargest(count, lanes, key=self._interest)
        return set(map(id, chosen))

    def _interest(self, lane: list[Step]) -> tuple[int, float]:
        rank = 0
        run_s = 0.0
        for step in steps_in((lane,)):
            if (task := step.task) is not None:
                run_s += (task.ended_at or self.now) - (task.started_at or self.now)
            if step.uuid == self.focus:
                rank = 3
            elif step.state in FAILED:
                rank = max(rank, 2)
            elif step.state == "STARTED":
                rank = max(rank, 1)
        return rank, run_s


def rows_of(shape: Shape, *, focus: str, members: int, now: float) -> list[Row]:
    """Return the rows of a workflow, with at most ``members`` of each group."""
    pen = _Pen(focus, members, now, [])
    pen.lanes(shape.lanes, 0, None)
    return pen.rows


def period_of(steps: Iterable[Step], now: float) -> tuple[float, float] | None:
    """Return from when to when some steps were under way; None if none of them was."""
    tasks = [(step.task, step.is_replaced) for step in steps if step.task is not None]
    if not tasks:
        return None
    ends = (task.at if is_replaced else task.ended_at or now for task, is_replaced in tasks)
    return min(task.began_at for task, _ in tasks), max(ends)


def _end_of(step: Step) -> float | None:
    """Return when a step succeeded, which is when the next one was sent."""
    if step.is_group:
        ends = [_end_of(lane[-1]) for lane in step.lanes]
        return max(filter(None, ends), default=None) if all(ends) else None
    task = step.task
    return task.ended_at if task is not None and step.state == task.state == SUCCESS else None


def _spans(step: Step, ready_at: float | None, now: float) -> list[Span]:
    """Return the waits and runs of a task. ``ready_at`` is when it was sent, if that is known."""
    task = step.task
    if task is None:
        return []
    spans: list[Span] = []
    since: float | None = min(task.began_at, ready_at or now)
    for received_at, started_at, ended_at, state in task.tries:
        spans.append(Span("wait", since or received_at, started_at))
        spans.append(Span("run" if state == "STARTED" else "try", started_at, ended_at))
        # After a failure nothing waits, until somebody sends the task again.
        since = ended_at if state == "RETRY" else None
    end = task.at if step.is_replaced else task.ended_at or now
    if task.state == UNKNOWN:  # its time is that of the conclusion
        end = task.started_at or task.began_at
    since = since or task.received_at or task.at
    started = task.started_at if task.started_at and task.started_at >= since else None
    if started is not None and task.state == "RETRY":
        spans += [Span("wait", since, started), Span("try", started, task.at)]
        since = task.at
        started = None
    spans.append(Span("wait", since, started or end))
    if started is not None:
        spans.append(Span("run", started, end))
    return [each for each in spans if each.kind != "wait" or each.ended_at > each.began_at]
