"""Shows the attempts of a task."""

from __future__ import annotations

from collections.abc import Iterator

from cyme.cli.text import figures
from cyme.cli.text.clean import one_line
from cyme.client.replies.tasks import AttemptInfo, TaskDetailsInfo

_CAUSES = {
    "retry": "Celery retried it",
    "redelivery": "the broker delivered it again",
    "unknown": "it ran again; no event says why",
}


def lines_of(task: TaskDetailsInfo) -> Iterator[str]:
    """Yield the attempts, unless the task's own fields already show its only one."""
    if len(task.attempts) <= 1 and not any(each.next_cause for each in task.attempts):
        return
    yield "attempts"
    expected = 1
    for attempt in task.attempts:
        if attempt.number > expected:
            yield f"  ({attempt.number - expected} more, which the history has dropped)"
        expected = attempt.number + 1
        yield from map(one_line, _lines(attempt))
    if not task.are_attempts_whole:
        yield "  Some may be missing, because the history of a branch could not be read."


def _lines(attempt: AttemptInfo) -> Iterator[str]:
    release = attempt.release or attempt.release_number
    facts = [
        attempt.started_at and f"started {figures.clock_time(attempt.started_at)}",
        attempt.ended_at and f"ended {figures.clock_time(attempt.ended_at)}",
        attempt.worker and f"on {attempt.worker}",
        f"release {release}" if release else None,
    ]
    is_cut_off = attempt.state == "STARTED" and attempt.next_cause is not None
    state = "no end reported" if is_cut_off else attempt.state
    yield f"  {attempt.number}. {state}: {', '.join(filter(None, facts))}"
    for line in (attempt.traceback or "").splitlines():
        yield f"     {line}"
    if attempt.exception:
        yield f"     {attempt.exception}"
    if attempt.next_cause == "operator":
        at = figures.clock_time(attempt.next_at)
        done = f"sent it as {attempt.next_uuid}" if attempt.next_uuid else "retried it"
        yield f"     then the operator {attempt.next_by} {done} at {at}"
    elif attempt.next_cause:
        yield f"     then {_CAUSES.get(attempt.next_cause, attempt.next_cause)}"
