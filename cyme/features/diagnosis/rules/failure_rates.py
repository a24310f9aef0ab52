"""Rule: do the tasks of a name fail more often than they usually do?

Laws:

* a name is compared with its own earlier tasks, never with a fixed rate;
* chance raises no alarm: the difference must pass a G-test at about one in two million;
* a name that only fails is a finding, however long that has lasted;
* the finding ends as soon as enough tasks in a row have succeeded.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from math import log
from shlex import quote
from typing import Final

from cyme.features.diagnosis.rules.findings import Cause, Evidence, Finding
from cyme.features.diagnosis.rules.inputs import FailingName, Tally
from cyme.features.diagnosis.rules.remedies import Remedy, RemedyAction
from cyme.monitoring.outcomes import STEP_S, NameOutcomes
from cyme.text.words import counted, duration

#: The tasks of each of these last periods are compared with all before them, in seconds.
WINDOWS_S: Final = (600.0, 120.0, 30.0)

#: Minimum number of failures, and the lower minimum if no task has succeeded.
FAILURES_MIN: Final = 5
ONLY_FAILURES_MIN: Final = 3

#: The rate must be this many times the usual rate, and exceed it by this much.
FACTOR_MIN: Final = 2.0
RISE_MIN: Final = 0.1

#: The G-test statistic from which a difference is significant.
G_MIN: Final = 25.0

#: Consecutive failures count as chance if the usual rate gives them at least this probability.
CHANCE_MIN: Final = 0.01

#: Retries are a finding when no task has succeeded for this many seconds.
RETRYING_S: Final = 30.0


def may_be_failing(outcomes: NameOutcomes, now: float) -> bool:
    """Return whether a name has failed often enough recently to be compared with its history."""
    failed = sum(step.failed for step in outcomes.steps) + outcomes.retries
    return now - outcomes.failed_at < WINDOWS_S[0] and failed >= ONLY_FAILURES_MIN


def fails_now_and_then(stats: NameOutcomes, earlier: Tally, now: float) -> bool:
    """Return whether a name had both failures and successes before the last minutes."""
    before = earlier + tally_of(stats) - tally_of(stats, since=now - WINDOWS_S[0])
    return before.failed >= ONLY_FAILURES_MIN and before.succeeded > 0


def tasks_failing(failing: FailingName, now: float) -> Finding | None:
    stats = failing.outcomes
    whole = tally_of(stats)
    for recent, period in _recent(stats, now):
        usual = failing.earlier + whole - recent
        if _is_unusual(recent, usual) and stats.successes * recent.rate < FAILURES_MIN:
            return _finding(failing, recent, period, usual, now)
    by_chance = failing.earlier.succeeded and failing.earlier.rate**whole.failed >= CHANCE_MIN
    if whole.failed >= ONLY_FAILURES_MIN and not (whole.succeeded or by_chance):
        return _finding(failing, whole, "lately", failing.earlier, now)
    if stats.retries >= FAILURES_MIN and now - stats.succeeded_at >= RETRYING_S:
        reason = f"{failing.name} is retried repeatedly and never succeeds."
        return replace(
            _about(failing, reason, f"{stats.retries} retries since the last success", now),
            remedy=None,  # no task has failed yet, so the list of failed tasks is empty
            command=f"cyme describe task {quote(failing.uuid)}",
            advice=(
                "The tasks succeed on a later retry once the cause is corrected. Until then, "
                "retry_backoff and max_retries limit the load."
            ),
        )
    return None


def _recent(stats: NameOutcomes, now: float) -> Iterator[tuple[Tally, str]]:
    """Yield several tallies of the latest tasks: the consecutive failures, then each window."""
    whole = tally_of(stats)
    yield Tally(failed=min(stats.failures, whole.failed)), "lately"
    for window_s in WINDOWS_S:
        yield tally_of(stats, since=now - window_s - STEP_S), f"in the last {duration(window_s)}"


def tally_of(stats: NameOutcomes, *, since: float = float("-inf")) -> Tally:
    steps = [step for step in stats.steps if step.at > since]
    return Tally(sum(step.succeeded for step in steps), sum(step.failed for step in steps))


def _is_unusual(recent: Tally, usual: Tally) -> bool:
    if recent.failed < FAILURES_MIN:
        return False
    if recent.rate < max(FACTOR_MIN * usual.rate, usual.rate + RISE_MIN):
        return False
    return 2 * (_fit(recent) + _fit(usual) - _fit(recent + usual)) >= G_MIN


def _fit(tally: Tally) -> float:
    """Return the log-likelihood of some outcomes at their own rate."""
    return sum(
        count * log(count / tally.ended) for count in (tally.succeeded, tally.failed) if count
    )


def _finding(failing: FailingName, recent: Tally, period: str, usual: Tally, now: float) -> Finding:
    how = "more often than usual" if usual.succeeded else "every time"
    before = (
        f"before that, {usual.failed} of {counted(usual.ended, 'task')} failed ({usual.rate:.0%})"
        if usual.ended
        else "no earlier task of this name is known"
    )
    reason = f"{failing.name} fails {how}: {recent.failed} of {recent.ended} tasks {period}."
    return _about(failing, reason, before, now)


def _about(failing: FailingName, reason: str, seen: str, now: float) -> Finding:
    stats = failing.outcomes
    last = f"the last one on {failing.instance} raised {failing.exception}"
    return Finding(
        cause=Cause.TASKS_FAILING,
        app=failing.app,
        queue=failing.queue,
        name=failing.name,
        reason=reason,
        evidence=(Evidence(last, max(0.0, now - stats.failed_at)), Evidence(seen)),
        remedy=Remedy(RemedyAction.FAILED_TASKS, app=failing.app, name=failing.name),
        advice=f"'cyme describe task {failing.uuid}' shows the traceback. Once the cause is "
        "corrected, 'cyme retry' runs the failed tasks again.",
        instances=(failing.instance,) if failing.app else (),
        tasks=(failing.uuid,),
    )
