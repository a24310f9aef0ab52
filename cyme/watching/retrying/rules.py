"""Decides which failed tasks a retry sends, and what it reports.

Laws:

* Events select the tasks. If no event reports the failure of a kept task, its message decides.
* A retry by id sends its task whatever the events show, unless the kept failure is older than the
  task's latest event.
* A retry by id that sends nothing is refused, with the reason. If the failure was run again
  already, it gets the answer of that rerun instead.
* A retry by filter leaves out the errors that their tasks expect, unless it names their group.
* No argument is sent that may differ from the one of the failed task.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Iterator, Mapping, Sequence, Set
from enum import StrEnum
from shlex import join
from typing import Any, Final, NamedTuple

from msgspec import Struct

from cyme.base.text.calls import keywords_in, positional_in, why_unknown
from cyme.base.text.corrections import Correction
from cyme.base.text.urls import MASK
from cyme.base.text.words import listed
from cyme.errors import Conflict, CymeError, Fault, InvalidRequest
from cyme.models.access import Caller
from cyme.models.task_events import exception_class
from cyme.models.tasks import KeptDetails, TaskState
from cyme.values import replace, repr_without
from cyme.watching.accounts.kinds import Nature, nature_of
from cyme.watching.attempts.attempt import Attempt
from cyme.watching.attempts.reruns import UNDONE
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.listing.filters import TaskFilter, WorkerLocation, matcher
from cyme.watching.tasks.reach import ChosenTask

#: The states of tasks that may be retried. No message is kept for a lost task.
_FAILED: Final = (TaskState.FAILURE, TaskState.LOST, TaskState.REJECTED)
_UNDER_WAY: Final = frozenset(state for state in TaskState if not state.is_final)

#: A retry names this many of the tasks that may have run again.
NAMED_MAX: Final = 10

_GAVE_WAY: Final = "gave way, to leave the broker's memory to the application"
NO_WORKFLOW: Final = "A task that is sent anew has a new id, and no chain goes on after it."
_SEE_BUDGET: Final = "'cyme describe app' shows Cyme's budget at the broker."


class RetryState(StrEnum):
    """Whether a retry is still running, or how it ended."""

    RUNNING = "running"
    DONE = "done"
    STOPPED = "stopped"
    FAILED = "failed"


class RerunOptions(Struct, frozen=True, kw_only=True):
    """What a request adds to a plain retry."""

    anew: bool = False  # also send the tasks without a kept message, from their recorded arguments
    force: bool = False  # also send a task that an earlier request may have sent
    correction: Correction | None = None


PLAIN: Final = RerunOptions()


class Rerun(Struct, frozen=True, kw_only=True):
    """Who has run a failure again, and under which id."""

    successor: str
    by: str
    at: float
    request: str | None = None  # the digest of a correction

    @classmethod
    def of(cls, note: Attempt) -> Rerun:
        return cls(
            successor=note.next_uuid or note.uuid,
            by=note.next_by or "",
            at=note.next_at or 0.0,
            request=note.request,
        )


class Call(Struct, frozen=True, kw_only=True):
    """A task to send. What Cyme does not know is None, and an unknown argument is ``MASK``."""

    app: str
    name: str
    args: Sequence[Any] | None
    kwargs: Mapping[str, Any] | None
    queue: str | None

    __repr__ = repr_without("args", "kwargs")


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
    #: Tasks that the broker may have accepted, in this retry or in an earlier one that was cut off.
    #: No retry sends them again without ``force``.
    unsure: int = 0
    #: Matching tasks whose message was not kept; None until that is known.
    not_kept: int | None = None
    in_chord: int = 0  # kept tasks of a chord that has failed; its callback will not run
    cancelled: int = 0  # tasks that match and were cancelled; they are left out
    gave_way: int = 0  # those of ``not_kept`` whose copies are known to have given way
    app: str = ""  # the only app whose tasks it sends; empty for several
    tasks: tuple[ChosenTask, ...] = ()  # the first of those that a dry run would send
    repeated: int = 0  # failures that were run again already; they are left out
    expected: int = 0  # failures that their tasks have in ``throws``; they are left out
    recorded: int = 0  # those of ``not_kept`` whose whole call is recorded
    anew: bool = False  # whether it sends those too
    rerun: Rerun | None = None  # of a single task, by this retry or by an earlier one
    is_partial: bool = False  # whether more tasks may match than it has found

    def is_for(self, caller: Caller) -> bool:
        """Return whether a caller may see and stop it."""
        return caller.app in {None, self.app} or (not self.app and self.by == caller.name)


# --- a retry by id -------------------------------------------------------------------------------


def filter_of_task(seen: TaskSnapshot | None) -> TaskFilter:
    """Return where and since when to look for the message of one task."""
    if seen is None:
        return TaskFilter()  # a task's message may be kept for longer than its events
    of_app = TaskFilter(apps=None if seen.app is None else (seen.app,))
    if seen.state in _FAILED:
        return of_app
    # It may have failed since its latest event, while no branch listened.
    return replace(of_app, since=seen.at)


def is_accepted(retries: Sequence[TaskRetry]) -> bool:
    """Return whether some broker has sent the task, now or earlier, or still looks for it."""
    return any(it.sent or it.repeated or it.state is RetryState.RUNNING for it in retries)


def refusal(
    uuid: str,
    seen: TaskSnapshot | None,
    retries: Sequence[TaskRetry],
    why_not_kept: Callable[[], str],
) -> Conflict:
    """Return the error for a retry by id that no broker has accepted."""
    if any(each.refused for each in retries):
        return Conflict(f"The queue of the task {uuid!r} no longer exists. Its message is kept.")
    if any(each.unsure for each in retries):
        return Conflict(
            f"Cyme cannot tell whether the task {uuid!r} was sent again, because a request was cut "
            "off while it sent it. Check whether it has run or waits. If not, add --force."
        )
    state = "" if seen is None else seen.state
    if state and state not in _FAILED:
        return Conflict(f"The task {uuid!r} has not failed: it is {state}.")
    if any(each.recorded for each in retries):
        return Conflict(
            f"The message of the task {uuid!r} was not kept. 'cyme retry {uuid} --anew' sends it "
            f"from its recorded arguments. {NO_WORKFLOW}"
        )
    if any(each.gave_way for each in retries):
        return Conflict(
            f"The copy of the task {uuid!r} {_GAVE_WAY}. Send it as a new task. {_SEE_BUDGET}"
        )
    failures = [each for each in retries if each.state is RetryState.FAILED]
    cause = f": {failures[0].reason}" if failures else ""
    return Conflict(
        f"The message of the task {uuid!r} was not kept, so it cannot run again{cause}. If its "
        f"arguments are recorded, 'cyme correct {uuid}' names those that you must give again. "
        f"Otherwise send it as a new task. {why_not_kept()}".strip()
    )


def check_same_correction(uuid: str, rerun: Rerun, correction: Correction) -> None:
    """Raise ``Conflict`` if a failure was run again with other arguments than a correction has."""
    if rerun.request != correction.digest:
        as_task = "" if rerun.successor == uuid else f" as {rerun.successor}"
        raise Conflict(
            f"The task {uuid!r} was run again already{as_task}, by {rerun.by}, and not with this "
            "correction. Nothing was sent."
        )


# --- a task without a kept message ---------------------------------------------------------------


def call_of(task: TaskSnapshot, queue: str | None) -> Call:
    """Return the call of a task as far as it is recorded, or raise ``Conflict``."""
    if task.state not in UNDONE:
        raise Conflict(f"The task {task.uuid!r} has not failed. Its state is {task.state}.")
    if not (task.app and task.name) or task.url:
        raise Conflict(f"The history lacks the app, the name or the request of {task.uuid!r}.")
    args = positional_in(task.args)
    kwargs = keywords_in(task.kwargs)
    return Call(app=task.app, name=task.name, args=args, kwargs=kwargs, queue=queue)


def call_to_send(
    task: TaskSnapshot, call: Call, correction: Correction | None, *, has_route: bool
) -> Call:
    """Return a recorded call with its correction, or raise the error that keeps it from being sent.

    Args:
        has_route: Whether the application chooses a queue if the call has none.
    """
    queue = correction.queue if correction else None
    if task.is_broadcast and queue is None:
        raise Conflict(
            f"The task {task.uuid!r} is a broadcast, and all workers would run it again."
        )
    is_rejected = task.state == "REJECTED" or exception_class(task.exception or "") == "Reject"
    if correction is None and (is_rejected or task.state == "REVOKED"):
        why = "its queue may deliver it again" if is_rejected else "it is not meant to run"
        raise Conflict(f"The task {task.uuid!r} is {task.state}, so {why}.")
    if call.kwargs is None:
        raise Conflict(
            f"Cyme has not recorded all arguments of the task {task.uuid!r}. Send it with all of "
            f"them: 'cyme send {call.app} {call.name} ARGUMENT...'."
        )
    if call.args is None and not (correction and correction.has_all_positional):
        raise Conflict(
            f"Cyme has not recorded the positional arguments of the task {task.uuid!r}. Give all "
            f"of them: 'cyme correct {task.uuid} ARGUMENT...'."
        )
    args = correction.positional(call.args or ()) if correction else call.args or []
    kwargs = correction.keywords(call.kwargs) if correction else call.kwargs
    call = replace(call, args=args, kwargs=kwargs, queue=queue or call.queue)
    if lacks := list(_lacks_of(task, call, has_route=has_route)):
        raise _refusal_for(task.uuid, lacks, is_correction=correction is not None)
    return call


class _Lack(NamedTuple):
    """What a correction must give, with the option of ``cyme correct`` that does it."""

    fault: Fault
    option: tuple[str, str]


def _lacks_of(task: TaskSnapshot, call: Call, *, has_route: bool) -> Iterator[_Lack]:
    for at, value in enumerate(call.args or ()):
        if MASK in str(value):
            why = f"Argument {at + 1} {why_unknown(task.args or '', at)}."
            yield _Lack(Fault("args", why), ("--arg", f"{at + 1}=VALUE"))
    for name, value in (call.kwargs or {}).items():
        if MASK in str(value):
            why = f"The argument {name} {why_unknown(task.kwargs or '', name)}."
            yield _Lack(Fault("kwargs", why), ("-k", f"{name}=VALUE"))
    if not (call.queue or has_route):
        yield _Lack(Fault("queue", "No event has named the task's queue."), ("--queue", "NAME"))


def _refusal_for(uuid: str, lacks: Sequence[_Lack], *, is_correction: bool) -> CymeError:
    faults = [each.fault for each in lacks]
    causes = " ".join(each.detail for each in faults)
    options = [word for each in lacks for word in each.option]
    if is_correction:  # a whole line would lack the changes that the caller has given
        return InvalidRequest(f"{causes} Add this to the correction: {join(options)}.", faults)
    line = join(["cyme", "correct", uuid, *options])
    return Conflict(f"{causes} '{line}' sends the task with what you give.")


# --- a retry by filter ---------------------------------------------------------------------------


def failed_states(task_filter: TaskFilter) -> tuple[str, ...]:
    """Return the states of a filter whose tasks may be retried."""
    states = (TaskState.FAILURE,) if task_filter.states is None else task_filter.states
    return tuple(str(state) for state in states if state in _FAILED)


def takes_expected(task_filter: TaskFilter) -> bool:
    """Return whether a filter names its failures, so that it means the expected ones too."""
    return task_filter.failure is not None or task_filter.group is not None


def is_expected(task: TaskSnapshot) -> bool:
    """Return whether a task has failed on purpose. ``throws=(Exception,)`` excuses no defect."""
    faults_of_code = {Nature.DEFECT, Nature.MISMATCH}
    return task.is_expected and nature_of(task.exception or "") not in faults_of_code


def is_unreported(seen: TaskSnapshot | None, failed_at: float) -> bool:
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
    snapshot = TaskSnapshot(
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
    return matches(snapshot)


# --- what a retry reports ------------------------------------------------------------------------


def note_on_limit(count: int, limit: int) -> str:
    """Return a sentence if the limit may have cut the selected tasks off."""
    if count < limit:
        return ""
    return f"A retry takes the newest {count} tasks; more may match. Retry again."


def note_on_late(branches: Sequence[str]) -> str:
    """Return a sentence if the histories of some branches were not searched."""
    if not branches:
        return ""
    return f"The history of {listed(branches)} was too slow, so more tasks may match. Retry again."


def note_on_doubt(uuids: Sequence[str]) -> str:
    """Return a sentence about the tasks that were left out because they may have run again."""
    if not uuids:
        return ""
    return (
        f"Failed tasks left out because they may have succeeded since: {len(uuids)}. A branch did "
        "not answer, or its task history does not reach back to their failure. To send one anyway, "
        f"retry it by its id: {_first_of(uuids)}"
    )


def note_on_unsure(uuids: Sequence[str]) -> str:
    """Return a sentence that names the tasks whose sending was cut off."""
    return f"These tasks may have been sent: {_first_of(uuids)}" if uuids else ""


def _first_of(uuids: Sequence[str]) -> str:
    return ", ".join(uuids[:NAMED_MAX]) + (", ..." if len(uuids) > NAMED_MAX else ".")


def note_on_unsent(count: int, uuid: str, why: str) -> str:
    """Return a sentence about the tasks that cannot be sent anew, with the last as an example."""
    if count == 1:
        return f"The task {uuid} cannot be sent anew. {why}"
    return f"{count} tasks cannot be sent anew, such as {uuid}. {why}"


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
    if not_kept > max(retry.gave_way, retry.recorded * retry.anew):
        reason = f"{reason} {why_not_kept()}".strip()
    return replace(report, reason=reason, not_kept=not_kept)


def to_forget(oldest_first: Sequence[str], running: Container[str], count_max: int) -> list[str]:
    """Return the ids of the ended retries that make room for a new one."""
    excess = max(0, len(oldest_first) + 1 - count_max)
    return [each for each in oldest_first if each not in running][:excess]
