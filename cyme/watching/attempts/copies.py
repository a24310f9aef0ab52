"""The copies of a broadcast. They share one id, and each is a run of its own on one worker.

So the success of one copy mends no failure of another, as that of a redelivery does.
"""

from __future__ import annotations

from collections.abc import Sequence
from operator import attrgetter

from cyme.models.task_events import FAILED
from cyme.watching.attempts.heard import HeardAttempt


def failed_copy(attempts: Sequence[HeardAttempt]) -> HeardAttempt | None:
    """Return the latest failure among the copies of a broadcast; None for any other task."""
    if not any(each.is_copy for each in attempts):
        return None
    by_worker: dict[str, HeardAttempt] = {}
    for each in reversed(attempts):
        if each.worker in by_worker:
            break  # a retry, or a sender that uses the id again, has sent new copies to all
        by_worker[each.worker] = each
    failed = (each for each in by_worker.values() if each.kind is FAILED and not each.resent_at)
    return max(failed, key=attrgetter("reported_at"), default=None)


def least_needed_first(attempts: Sequence[HeardAttempt]) -> Sequence[HeardAttempt]:
    """Order attempts for dropping. A broadcast keeps its failure, and a receipt with its call."""
    copies = [each for each in attempts if each.is_copy]
    if not copies:
        return attempts
    failure = failed_copy(attempts)
    return sorted(attempts, key=lambda each: each is failure or each is copies[-1])
