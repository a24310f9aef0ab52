"""Applies the checks to the facts of a broker."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from cyme.watching.review.rules import (
    commits,
    containers,
    early_acks,
    intervals,
    mixed_queues,
    overlaps,
    redelivery,
    redis_memory,
    retries,
    time_limits,
    versions,
)
from cyme.watching.review.rules.inputs import ReviewFacts
from cyme.watching.review.rules.items import Check, Item, Passed, Review, Unknown, together
from cyme.watching.review.rules.rule import (
    Doubt,
    Fine,
    Rule,
    for_each_task,
    for_each_task_with_workers,
)

RULES: Final[Mapping[Check, Rule]] = {
    Check.REDIS_FILLING: redis_memory.filling,
    Check.EARLY_ACK: for_each_task_with_workers(early_acks.lost_at_stops),
    Check.VISIBILITY_TIMEOUT_NEAR: redelivery.visibility_timeouts,
    Check.CONSUMER_TIMEOUT_NEAR: redelivery.consumer_timeouts,
    Check.TOO_MANY_PROCESSES: containers.too_many_processes,
    Check.INTERVAL_NEVER_DUE: intervals.never_due,
    Check.NO_TIME_LIMIT: for_each_task_with_workers(time_limits.unbounded),
    Check.PERIODIC_OVERLAP: for_each_task(overlaps.overlapping),
    Check.SENT_BEFORE_COMMIT: for_each_task(commits.sent_too_early),
    Check.RETRY_WITHOUT_BACKOFF: for_each_task(retries.without_backoff),
    Check.SHORT_BEHIND_LONG: for_each_task_with_workers(mixed_queues.holds_up_short_tasks),
    Check.CELERY_TOO_OLD: versions.too_old,
}


def review(facts: ReviewFacts) -> Review:
    if failure := facts.broker.failure:
        why = f"{facts.broker.broker} cannot be used: {failure}"
        return Review(unknown=(Unknown("", why),))
    return together(_outcome(check, facts) for check in Check)


def _outcome(check: Check, facts: ReviewFacts) -> Review:
    made = list(RULES[check](facts))
    return Review(
        items=tuple(each for each in made if isinstance(each, Item)),
        unknown=tuple(Unknown(check, each.why) for each in made if isinstance(each, Doubt)),
        passed=(Passed(check, check.if_passed),) if Fine() in made else (),
    )
