"""Applies the checks to the facts of a broker."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, NamedTuple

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


class _Entry(NamedTuple):
    rule: Rule
    if_passed: str


CHECKS: Final[Mapping[Check, _Entry]] = {
    Check.REDIS_FILLING: _Entry(
        redis_memory.filling,
        "Redis has room, and does not fill up.",
    ),
    Check.EARLY_ACK: _Entry(
        for_each_task_with_workers(early_acks.lost_at_stops),
        "No task that is acknowledged early gets lost with its workers.",
    ),
    Check.VISIBILITY_TIMEOUT_NEAR: _Entry(
        redelivery.visibility_timeouts,
        "No run or countdown comes near the visibility timeout.",
    ),
    Check.CONSUMER_TIMEOUT_NEAR: _Entry(
        redelivery.consumer_timeouts,
        "No run or countdown comes near the default consumer timeout.",
    ),
    Check.TOO_MANY_PROCESSES: _Entry(
        containers.too_many_processes,
        "The processes of each worker fit the limits of its container.",
    ),
    Check.INTERVAL_NEVER_DUE: _Entry(
        intervals.never_due,
        "No interval of a beat is overdue.",
    ),
    Check.NO_TIME_LIMIT: _Entry(
        for_each_task_with_workers(time_limits.unbounded),
        "No task without a time limit runs far longer than usual.",
    ),
    Check.PERIODIC_OVERLAP: _Entry(
        for_each_task(overlaps.overlapping),
        "No periodic task overlaps with itself.",
    ),
    Check.SENT_BEFORE_COMMIT: _Entry(
        for_each_task(commits.sent_too_early),
        "No task misses a row that its retry finds.",
    ),
    Check.RETRY_WITHOUT_BACKOFF: _Entry(
        for_each_task(retries.without_backoff),
        "No task retries in bursts without back-off.",
    ),
    Check.SHORT_BEHIND_LONG: _Entry(
        for_each_task_with_workers(mixed_queues.holds_up_short_tasks),
        "No short task waits behind a long task of another name.",
    ),
    Check.CELERY_TOO_OLD: _Entry(
        versions.too_old,
        "The workers' Celery works with the next version of the broker.",
    ),
}


def review(facts: ReviewFacts) -> Review:
    if failure := facts.broker.failure:
        why = f"{facts.broker.broker} cannot be used: {failure}"
        return Review(unknown=(Unknown("", why),))
    return together(_outcome(check, facts) for check in CHECKS)


def _outcome(check: Check, facts: ReviewFacts) -> Review:
    rule, if_passed = CHECKS[check]
    made = list(rule(facts))
    return Review(
        items=tuple(each for each in made if isinstance(each, Item)),
        unknown=tuple(Unknown(check, each.why) for each in made if isinstance(each, Doubt)),
        passed=(Passed(check, if_passed),) if Fine() in made else (),
    )
