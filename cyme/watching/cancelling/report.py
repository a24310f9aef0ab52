"""The result of a cancel, with warnings about the tasks that it may have missed."""

from __future__ import annotations

from collections.abc import Iterable
from enum import StrEnum

from msgspec import Struct

from cyme.watching.tasks.reach import LISTED_MAX, ChosenTask


class Outcome(StrEnum):
    """What a cancel by id has done. If brokers disagree, the first one counts."""

    GROUP = "group"  # the id is that of a group, and the counts say the rest
    TERMINATED = "terminated"
    RUNNING = "running"
    ENDED = "ended"  # by itself, before the cancel reached it
    UNCERTAIN = "uncertain"  # it may still run
    DISCARDED = "discarded"  # a worker had it, and has confirmed that
    WAITING = "waiting"  # it has not started, and the worker that gets to it discards it
    ALREADY_CANCELLED = "already-cancelled"
    NOT_SEARCHED = "not-searched"  # it may be in a place that was not read
    NOT_FOUND = "not-found"


class Cancelled(Struct, frozen=True, kw_only=True):
    """The result of a cancel, or the forecast of a dry run.

    Attributes:
        count: Tasks that will not run, and running tasks that were ended.
        terminated: The running tasks among them.
        running: Tasks that had started and keep running.
        missed: Tasks that were found waiting and ran before their worker knew of the cancel.
        unread: Messages in RabbitMQ that were not read, and that the cancel reaches if they match.
        out_of_reach: An upper bound on further tasks that may match and still run. A worker
            for which no bound is known has only a warning.
        unreached: The brokers that did not answer.
        is_complete: Whether all matching tasks are cancelled, and ended if that was requested.
        warnings: Sentences that explain why the cancel is incomplete, and other notes.
        selection: Names the tasks that a dry run of a search has counted.
        tasks: The first of the tasks that it takes.
        outcome: The ``Outcome`` of a cancel by id. A leader names only one that no count shows.
    """

    count: int = 0
    terminated: int = 0
    running: int = 0
    missed: int = 0
    unread: int = 0
    out_of_reach: int = 0
    unreached: tuple[str, ...] = ()
    is_complete: bool = True
    warnings: tuple[str, ...] = ()
    selection: str | None = None
    tasks: tuple[ChosenTask, ...] = ()
    outcome: str | None = None


def combined(parts: Iterable[Cancelled]) -> Cancelled:
    """Return the sum of several results."""
    every = list(parts)
    outcomes = {each.outcome for each in every}
    return Cancelled(
        count=sum(each.count for each in every),
        terminated=sum(each.terminated for each in every),
        running=sum(each.running for each in every),
        missed=sum(each.missed for each in every),
        unread=sum(each.unread for each in every),
        out_of_reach=sum(each.out_of_reach for each in every),
        unreached=tuple(sorted({broker for each in every for broker in each.unreached})),
        is_complete=all(each.is_complete for each in every),
        warnings=tuple(dict.fromkeys(warning for each in every for warning in each.warnings)),
        tasks=tuple(task for each in every for task in each.tasks)[:LISTED_MAX],
        outcome=next((each.value for each in Outcome if each in outcomes), None),
    )


def shortfall(warning: str, out_of_reach: int = 0) -> Cancelled:
    """Return an incomplete result: some matching tasks may still run."""
    return Cancelled(out_of_reach=out_of_reach, is_complete=False, warnings=(warning,))


def remark(warning: str) -> Cancelled:
    return Cancelled(warnings=(warning,))
