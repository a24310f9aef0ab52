"""Compares each finding and each alert of a day with the ledger.

A cause is true only if the ledger shows what the manual says of it. Any other cause is false.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Container
from math import inf

from benchmarks.day.account import Account, Claim
from benchmarks.day.excuses import CLOSING
from benchmarks.day.honesty import OF_A_BACKLOG, RETURN_S, could_not_go_on, has_backlog, is_lost
from benchmarks.day.ledger import Attempt, Ledger, worker_name
from tests.support.days import Fault, FaultKind, Setup
from tests.support.days.faults import OF_BRANCHES
from tests.support.days.traffic import IGNORE

#: A worker is back so long after its kill or the start of its restart.
RESTART_S = 45.0
#: ``cyme why`` looks at the cluster for so long after the question.
LOOK_S = 5.0
#: The finding ``events-missing`` outlasts the last loss by so long.
MISSING_S = 90.0
#: Cyme notices within so many seconds that a task has ended without an event.
NOTICE_S = 20.0

_OF_WORKERS = {FaultKind.WORKER_RESTART, FaultKind.WORKER_KILL}
#: The causes behind the kinds of alerts that have another name.
_ALERTS = {
    "broker-lost": {"broker-away"},
    "instance-unresponsive": {"instance-not-running"},
    "queue-unconsumed": {"no-consumer", "instance-not-running"},
    "queue-stuck": {"tasks-stranded", "tasks-doubled", *OF_A_BACKLOG},
    "tasks-not-run": {"tasks-lost", "workflow-broken", "workflow-stalled", "tasks-discarded"},
}
#: Advice to repeat work, unless it asks for a check first.
_REPEATS = re.compile(
    r"(?<!before you )sends? (it|them|the tasks?|the workflow) (again|anew)", re.IGNORECASE
)


def faults(setup: Setup, ledger: Ledger, account: Account) -> dict[str, list[str]]:
    """Return the sentences of the false findings and alerts, by what is wrong."""
    tasks = ledger.by_task()
    found: defaultdict[str, dict[str, None]] = defaultdict(dict)
    for each in account.findings:
        if not _is_true(each, setup, ledger):
            found[f"false {each.cause}"][each.reason] = None
        if _REPEATS.search(each.advice) and any(_has_succeeded(tasks.get(it)) for it in each.tasks):
            found["advised to repeat work that was done"][each.reason] = None
    for each in account.alerts:
        if not _is_true_alert(each, setup, ledger, account):
            found[f"false alert {each.cause}"][each.reason] = None
    return {what: list(sentences) for what, sentences in found.items()}


def _is_true_alert(alert: Claim, setup: Setup, ledger: Ledger, account: Account) -> bool:
    """An alert quotes its finding, which has the details."""
    quoted = [it for it in account.findings if it.reason.removesuffix(".") == alert.reason]
    causes = _ALERTS.get(alert.cause, {alert.cause})
    claims = quoted[:1] or [alert._replace(cause=each) for each in causes]
    return any(_is_true(each._replace(at=alert.at), setup, ledger) for each in claims)


def _is_true(claim: Claim, setup: Setup, ledger: Ledger) -> bool:
    if claim.cause in OF_A_BACKLOG:
        runs = [each for each in ledger.attempts.values() if each.is_expected and each.started]
        return has_backlog(runs, claim.at)
    truths = _by_incidents(claim.at, setup, ledger) | _by_tasks(claim, ledger)
    return truths.get(claim.cause, False)


def _by_incidents(at: float, setup: Setup, ledger: Ledger) -> dict[str, bool]:
    """Return whether each cause that concerns a process is true at a time."""

    def lately(kinds: Container[FaultKind], for_s: float) -> list[Fault]:
        recent = (it for it in ledger.incidents if it.began_at - LOOK_S < at < it.ended_at + for_s)
        return [each.fault for each in recent if each.fault.kind in kinds]

    # No worker comes back before its broker does.
    outage_s = sum(it.ended_at - it.began_at for it in ledger.incidents if it.fault.kind in CLOSING)
    away = {each.worker for each in lately(_OF_WORKERS, RESTART_S + outage_s)}
    return {
        "broker-away": bool(lately({*CLOSING, FaultKind.PAUSE}, RETURN_S)),
        "branch-failed": bool(lately(OF_BRANCHES, RETURN_S)),
        "branch-fenced": bool(lately(OF_BRANCHES, RETURN_S)),
        "instance-not-running": bool(away),
        "no-consumer": len(away) == setup.workers or bool(lately(CLOSING, RETURN_S)),
        "events-missing": bool(lately({*CLOSING, FaultKind.PAUSE}, MISSING_S + RETURN_S)),
        "unmanaged-worker": setup.plain_workers > 0 and not setup.is_attached,
    }


def _by_tasks(claim: Claim, ledger: Ledger) -> dict[str, bool]:
    """Return whether each cause that concerns tasks is true of those that a claim names."""
    tasks = ledger.by_task()
    of_name = [each for each in tasks.values() if each[0].task.kind.name == claim.name]
    named = [tasks[each] for each in claim.tasks if each in tasks]
    errors = {it.task.attempts[n] for own in of_name for n, it in enumerate(own) if it.ended}
    steps = [it for own in named or of_name for it in own]
    is_meant = is_lost if claim.is_certain else _may_seem_lost
    losses = [is_meant(each, ledger) for each in named or of_name]
    return {
        "tasks-failing": bool(errors - {None, IGNORE}),
        "outcomes-unknown": IGNORE in errors,
        "tasks-discarded": IGNORE in errors,
        "tasks-doubled": any(len(it.started) > 1 and not it.task.kind.is_broadcast for it in steps),
        "tasks-stranded": bool(ledger.stranded) and ledger.stranded.issuperset(claim.tasks),
        "tasks-lost": all(losses) if named else any(losses),
        "workflow-broken": any(it.ended and could_not_go_on(it, ledger) for it in steps),
        "workflow-stalled": any(_is_stalled(each, ledger) for each in steps),
    }


def _may_seem_lost(attempts: list[Attempt], ledger: Ledger) -> bool:
    """Return whether a worker was killed after it had begun a task that had not long ended."""
    last = max((mark for each in attempts for mark in each.started), default=None)
    ended_at = (
        max(it.ended[-1].at if it.ended else inf for it in attempts if it.started) if last else inf
    )
    return last is not None and any(
        each.fault.kind is FaultKind.WORKER_KILL
        and worker_name(each.fault.worker or 0) == last.worker
        and last.at < each.ended_at < ended_at + NOTICE_S
        for each in ledger.incidents
    )


def _is_stalled(attempt: Attempt, ledger: Ledger) -> bool:
    """Return whether a step, or one that waits for it, has never ended."""
    later = (each for each in ledger.attempts.values() if attempt in each.after)
    return not attempt.ended or any(_is_stalled(each, ledger) for each in later)


def _has_succeeded(attempts: list[Attempt] | None) -> bool:
    return attempts is not None and bool(attempts[-1].ended) and not attempts[-1].task.attempts[-1]
