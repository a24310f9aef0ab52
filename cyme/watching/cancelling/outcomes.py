"""Says in one word what a cancel by id has done to its task."""

from __future__ import annotations

from cyme.models.tasks import TaskState
from cyme.values import replace
from cyme.watching.cancelling.report import Cancelled, Outcome, combined, shortfall


def outcome_of(done: Cancelled) -> Outcome:
    """Return the outcome by the counts, and by what the leaders of the brokers have added."""
    by_rank = (
        (done.count + done.running + done.missed > 1, Outcome.GROUP),
        (done.terminated, Outcome.TERMINATED),
        (done.running, Outcome.RUNNING),
        (done.missed or done.outcome == Outcome.ENDED, Outcome.ENDED),
        (not done.is_complete, Outcome.UNCERTAIN),
        (done.outcome == Outcome.DISCARDED, Outcome.DISCARDED),
        (done.count, Outcome.WAITING),
        (done.outcome == Outcome.ALREADY_CANCELLED, Outcome.ALREADY_CANCELLED),
        (done.unread or done.outcome == Outcome.NOT_SEARCHED, Outcome.NOT_SEARCHED),
    )
    return next((outcome for holds, outcome in by_rank if holds), Outcome.NOT_FOUND)


def with_outcome(done: Cancelled, state: str | None = None) -> Cancelled:
    """Add the outcome. ``state`` is that of an end which an event has reported meanwhile."""
    if state == TaskState.REVOKED:
        return replace(done, count=1, outcome=Outcome.DISCARDED)
    if state is not None:
        done = replace(done, outcome=Outcome.ENDED)
    outcome = outcome_of(done)
    if outcome is Outcome.ENDED and not done.missed:
        done = combined([done, shortfall("The task ended before the cancel reached its worker.")])
    return replace(done, outcome=outcome)
