"""Decides which failed tasks a retry sends, and what it reports.

Laws:

* Events select the tasks. If no event reports the failure of a kept task, its message decides.
* A retry by id sends its task whatever the events show, unless the kept failure is older than the
  task's latest event.
* A retry by id that sends nothing is refused, with the reason.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Sequence, Set
from enum import StrEnum
from typing import Final

from msgspec import Struct

from cyme.errors import Conflict
from cyme.features.tasks.reach import ChosenTask
from cyme.models.access import Caller
from cyme.models.tasks import KeptDetails, TaskState
from cyme.monitoring.listing.filters import TaskFilter, WorkerLocation, matcher
from cyme.monitoring.vitals import TaskSighting
from cyme.values import replace

#: The states of tasks that may be retried. No message is kept for a lost task.
_FAILED: Final = (TaskState.FAILURE, TaskState.LOST, TaskState.REJECTED)
_UNDER_WAY: Final = frozenset(state for state in TaskState if not state.is_final)

#: A retry names this many of the tasks that may have run again.
NAMED_MAX: Final = 10

_GAVE_WAY: Final = "gave way, to leave the broker's memory to the application"
_SEE_BUDGET: Final = "'cyme describe app' shows Cyme's budget at the broker."


class RetryState(StrEnum):
    """Whether a retry is still running, or how it ended."""

    RUNNING = "running"
    DONE = "done"
    STOPPED = "stopped"
    FAILED = "failed"


class TaskRetry(Struct, frozen=True, kw_only=True):
    """The progress of a retry of failed tasks on one broker, or of its dry run."""

    id: str
    branch: str
    broker: str  # the broker's URL, its password masked
    by: str
    dry_run: bool
    rate: float
    began_at: float
    ended_at: float | None = None
    state: RetryState = RetryState.RUNNING
    reason: str = ""  # why it failed, or other notes
    matched: int = 0  # failed tasks that match
    kept: int = 0  # those of them that were found at the broker so far
    sent: int = 0  # those that were sent again
    succeeded: int = 0  # tasks that have succeeded since they failed; they are left out
    refused: int = 0  # tasks that no queue accepts any more; their messages are kept
    #: Tasks that the broker may have accepted before the connection was lost. Their messages are
    #: kept, and this retry does not send them again.
    unsure: int = 0
    #: Matching tasks whose message was not kept; None until that is known.
    not_kept: int | None = None
    in_chord: int = 0  # kept tasks of a chord that has failed; its callback will not run
    cancelled: int = 0  # tasks that match and were cancelled; they are left out
    gave_way: int = 0  # those of ``not_kept`` whose copies are known to have given way
    app: str = ""  # the only app whose tasks it sends; empty for several
    tasks: tuple[ChosenTask, ...] = ()  # the first of those that a dry run would send

    def is_for(self, caller: Caller) -> bool:
        """Return whether a caller may see and stop it."""
        return caller.app in {None, self.app} or (not self.app and self.by == caller.name)


# --- a retry by id -------------------------------------------------------------------------------


def filter_of_task(seen: TaskSighting | None) -> TaskFilter:
    """Return where and since when to look for the message of one task."""
    if seen is None:
        return TaskFilter()  # a task's message may be kept for longer than its events
    of_app = TaskFilter(apps=None if seen.app is None else (seen.app,))
    if seen.state in _FAILED:
        return of_app
    # It may have failed since its latest event, while no branch listened.
    return replace(of_app, since=seen.at)


def is_accepted(retries: Sequence[TaskRetry]) -> bool:
    """Return whether some broker has sent the task, or still looks for it."""
    return any(each.sent or each.state is RetryState.RUNNING for each in retries)


def refusal(
    uuid: str,
    seen: TaskSighting | None,
    retries: Sequence[TaskRetry],
    why_not_kept: Callable[[], str],
) -> Conflict:
    """Return the error for a retry by id that no broker has accepted."""
    if any(each.refused for each in retries):
        return Conflict(f"The queue of the task {uuid!r} no longer exists. Its message is kept.")
    state = "" if seen is None else seen.state
    if state and state not in _FAILED:
        return Conflict(f"The task {uuid!r} has not failed: it is {state}.")
    if any(each.gave_way for each in retries):
        return Conflict(
            f"The copy of the task {uuid!r} {_GAVE_WAY}. Send it as a new task. {_SEE_BUDGET}"
        )
    failures = [each for each in retries if each.state is RetryState.FAILED]
    cause = f": {failures[0].reason}" if failures else ""
    return Conflict(
        f"The message of the task {uuid!r} was not kept, so it cannot run "
        f"again{cause}. Send it as a new task. {why_not_kept()}".strip()
    )


# --- a retry by filter ---------------------------------------------------------------------------


def failed_states(task_filter: TaskFilter) -> tuple[str, ...]:
    """Return the states of a filter whose tasks may be retried."""
    states = (TaskState.FAILURE,) if task_filter.states is None else task_filter.states
    return tuple(str(state) for state in states if state in _FAILED)


def is_unreported(seen: TaskSighting | None, failed_at: float) -> bool:
    """Return whether no event reports the failure of a kept task, or anything after it."""
    if seen is None:
        return True
    return seen.state in _UNDER_WAY and seen.at <= failed_at


def can_match_message(task_filter: TaskFilter, details: KeptDetails, selected_max: int) -> bool:
    """Return whether a filter can judge a task by its kept message alone."""
    if task_filter.failure is not None:
        return False  # only events show which group of failures a task is in
    if task_filter.limit < selected_max:
        return False  # the caller asks for the newest tasks only
    return bool(details.name)


def matches_message(
    task_filter: TaskFilter,
    uuid: str,
    failed_at: float,
    details: KeptDetails,
    *,
    apps: Set[str],
    locate: Callable[[str], WorkerLocation],
    arguments: tuple[str, str] = ("", ""),
) -> bool:
    """Return whether a kept message matches a filter.

    Args:
        apps: Those that could own it.
        arguments: Its positional and its keyword arguments, as these apps show them.
    """
    args, kwargs = arguments
    if apps.isdisjoint(task_filter.apps or apps):
        return False  # also without any app: workers of another cluster may keep tasks there too
    sighting = TaskSighting(
        uuid=uuid,
        name=details.name,
        shadow=details.shadow,
        queue=details.queue,
        group=details.group,
        worker=details.worker,
        state=TaskState.FAILURE,
        at=failed_at,
        args=args,
        kwargs=kwargs,
    )
    matches = matcher(replace(task_filter, apps=None), locate)
    return matches(sighting)


# --- what a retry reports ------------------------------------------------------------------------


def note_on_limit(count: int, limit: int) -> str:
    """Return a sentence if the limit may have cut the selected tasks off."""
    if count < limit:
        return ""
    return f"A retry takes the newest {count} tasks; more may match. Retry again."


def note_on_doubt(uuids: Sequence[str]) -> str:
    """Return a sentence about the tasks that were left out because they may have run again."""
    if not uuids:
        return ""
    named = ", ".join(uuids[:NAMED_MAX])
    if len(uuids) > NAMED_MAX:
        named += ", ..."
    return (
        f"Failed tasks left out because they may have succeeded since: {len(uuids)}. A branch did "
        "not answer, or its task history does not reach back to their failure. To send one anyway, "
        f"retry it by its id: {named}"
    )


def ended(
    retry: TaskRetry, state: RetryState, reason: str, now: float, why_not_kept: Callable[[], str]
) -> TaskRetry:
    """Return the final report of a retry."""
    report = replace(retry, state=state, reason=reason, ended_at=now)
    if state is not RetryState.DONE:
        return report  # it has not seen every message, so it cannot tell which are missing
    not_kept = retry.matched - retry.kept
    if retry.gave_way:
        count = f"{'at least ' if retry.gave_way < not_kept else ''}{retry.gave_way}"
        reason = f"{reason} Copies that {_GAVE_WAY}: {count}. {_SEE_BUDGET}".strip()
    if not_kept > retry.gave_way:
        reason = f"{reason} {why_not_kept()}".strip()
    return replace(report, reason=reason, not_kept=not_kept)


def to_forget(oldest_first: Sequence[str], running: Container[str], count_max: int) -> list[str]:
    """Return the ids of the ended retries that make room for a new one."""
    excess = max(0, len(oldest_first) + 1 - count_max)
    return [each for each in oldest_first if each not in running][:excess]
