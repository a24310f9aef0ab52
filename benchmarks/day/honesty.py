"""Compares what Cyme tells of a day with the ledger."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from math import inf

from benchmarks.day.account import Account, Answer, Period
from benchmarks.day.excuses import (
    CLOSING,
    IN_FLIGHT_S,
    delaying,
    explains_silence,
    may_be_late,
    may_be_lost,
)
from benchmarks.day.hosts import is_restricted
from benchmarks.day.ledger import Attempt, Ledger, worker_name
from tests.support.days import FaultKind, Setup
from tests.support.days.faults import OF_BRANCHES
from tests.support.days.traffic import IGNORE

#: A task that has waited so much longer than under plain Celery is not taken.
UNTAKEN_S = 10.0
#: A task that has waited so long explains a finding, for as long as a finding may outlast it.
BACKLOG_S = 2.0
AFTERMATH_S = 60.0
OF_A_BACKLOG = {"slots-busy", "falling-behind", "prefetch-full", "task-floods", "tasks-held"}
#: The faults that keep events from Cyme. Workers and branches need some seconds more to be back.
DEAFENING = {*CLOSING, FaultKind.PAUSE, *OF_BRANCHES}
RETURN_S = 15.0


def history_faults(setup: Setup, ledger: Ledger, account: Account) -> dict[str, list[str]]:
    """Return what is wrong with the task list and with the last answer, by what it is."""
    lacking = list(_lacking(setup, ledger, account))
    unnamed = [each.task.id for each in lacking if not _is_named(each, account)]
    last_runs = {each.task.id: each for each in ledger.attempts.values()}
    faults = {
        "not listed": [each for each in unnamed if each not in account.states],
        "listed in a wrong state": [
            f"{each} {account.states[each]}" for each in unnamed if each in account.states
        ],
        "listed as a success without one": [
            task_id
            for task_id, state in account.states.items()
            if state == "SUCCESS" and not (task_id in last_runs and last_runs[task_id].ended)
        ],
        'lacking under "All is well"': [
            each.task.id for each in lacking if account.answers[-1].is_all_well
        ],
    }
    return {what: tasks for what, tasks in faults.items() if tasks}


def state_faults(setup: Setup, ledger: Ledger, account: Account) -> dict[str, list[str]]:
    """Return the false states of a day on which Cyme has had the time to settle its tasks."""
    tasks = ledger.by_task()
    faults = defaultdict(list)
    for task_id, state in account.states.items():
        fate, states = _fate(tasks[task_id], ledger)
        if state not in states:
            faults[f"{state} for a task that {fate}"].append(task_id)
    for each in account.conclusions:
        attempts = tasks[each.task]
        if each.state == "LOST" and not is_lost(attempts, ledger):
            faults["once LOST, and not lost"].append(each.task)
        elif any(mark.at > each.at for it in attempts for mark in it.received + it.ended):
            faults[f"{each.state} while it ran or waited"].append(each.task)
    faults["lost, and not named"] = [
        each for each in _lost_in_plain_view(setup, ledger, account) if not _named_at(each, account)
    ]
    faults["not listed"] = history_faults(setup, ledger, account).get("not listed", [])
    return {what: ids for what, ids in faults.items() if ids}


def conclusions(setup: Setup, ledger: Ledger, account: Account) -> dict[str, float]:
    """Return how many outcomes are unknown, and how soon Cyme has named the lost tasks."""
    tasks = ledger.by_task()
    unknown = [each for each, state in account.states.items() if state == "UNKNOWN"]
    killed_at = _lost_in_plain_view(setup, ledger, account)
    delays = [at - killed_at[each] for each in killed_at if (at := _named_at(each, account))]
    return {
        "UNKNOWN": len(unknown),
        "UNKNOWN with an outcome": sum(bool(_outcome(tasks[each])) for each in unknown),
        "really lost": sum(is_lost(each, ledger) for each in tasks.values()),
        "LOST": sum(each == "LOST" for each in account.states.values()),
        "loss named after, s": max(delays, default=0.0),
    }


def is_lost(attempts: list[Attempt], ledger: Ledger) -> bool:
    """Return whether a run of a task has begun, has never ended, and will not come again."""
    is_kept = attempts[0].task.id in ledger.stranded
    return not is_kept and any(each.started and not each.ended for each in attempts)


def _outcome(attempts: list[Attempt]) -> str:
    """Return the state that the last event of a task has; empty if Celery has sent none."""
    error = attempts[-1].task.attempts[-1]
    if not attempts[-1].ended or error == IGNORE:
        return ""
    return "FAILURE" if error else "SUCCESS"


def _fate(attempts: list[Attempt], ledger: Ledger) -> tuple[str, set[str]]:
    """Return what has become of a task, and the states that are true of it."""
    task_id = attempts[0].task.id
    outcome = _outcome(attempts)
    if task_id in ledger.scheduled:
        return "waits in a worker", {"PENDING", "RECEIVED", "RETRY"}
    if task_id in ledger.stranded:  # It may have ended, and then it will run again.
        return "Redis keeps", {"PENDING", "RETRY", outcome}
    if attempts[-1].ended and could_not_go_on(attempts[-1], ledger):
        return "has ended", {"UNKNOWN", "FAILURE", outcome}
    if attempts[-1].ended:
        return "has ended", {"UNKNOWN", outcome}
    if is_lost(attempts, ledger):
        return "is lost", {"UNKNOWN", "LOST"}
    return "is gone", {"UNKNOWN"}


def could_not_go_on(attempt: Attempt, ledger: Ledger) -> bool:
    """Return whether the next step was never sent, in an outage. Celery then fails the task."""
    outages = (each for each in ledger.incidents if each.fault.kind in CLOSING)
    is_cut_off = any(it.began_at <= attempt.ended[-1].at <= it.ended_at for it in outages)
    later = (each for each in ledger.attempts.values() if attempt in each.after)
    return is_cut_off and any(not each.received for each in later)


def _lost_in_plain_view(setup: Setup, ledger: Ledger, account: Account) -> dict[str, float]:
    """Return the time of the kill for each task that was lost while Cyme listened."""
    gaps = [it for it in ledger.incidents if it.fault.kind in DEAFENING]
    kills = [it.ended_at for it in ledger.incidents if it.fault.kind is FaultKind.WORKER_KILL]
    found = {}
    for task_id, attempts in ledger.by_task().items():
        if setup.acks_late or not is_lost(attempts, ledger):
            continue
        at = max(mark.at for each in attempts for mark in each.started)
        killed_at = min((each for each in kills if each > at), default=at)
        has_gap = any(
            it.began_at - RETURN_S < killed_at and at < it.ended_at + RETURN_S for it in gaps
        )
        is_off = any(
            it.since <= at <= it.until
            for it in account.missing_periods
            if it.reason == "events-off"
        )
        if killed_at - at > IN_FLIGHT_S and not (has_gap or is_off):
            found[task_id] = killed_at
    return found


def _named_at(task_id: str, account: Account) -> float | None:
    times = [it.at for it in account.conclusions if (it.task, it.state) == (task_id, "LOST")]
    times += (it.at for it in account.findings if it.cause == "tasks-lost" and task_id in it.tasks)
    return min(times, default=None)


def diagnosis_faults(
    setup: Setup, ledger: Ledger, plain: Ledger, account: Account
) -> dict[str, list[str]]:
    """Return what is wrong with the answers of ``cyme why`` during the day."""
    untaken = {
        key: None
        for answer in account.answers
        if answer.is_all_well
        for key in _untaken(setup, ledger, plain, answer.at)
    }
    faults = {'not taken under "All is well"': list(untaken)}
    if not _has_trouble(setup, ledger):
        causes = {cause for each in account.answers for cause in _unfounded(each, setup, ledger)}
        reasons = {each.reason for each in account.missing_periods if each.until > ledger.began_at}
        if setup.plain_workers:
            reasons.discard("events-off")  # The watch needs a moment to switch them on.
        faults["found without a trouble"] = sorted(causes | reasons)
    return faults


def figures(setup: Setup, ledger: Ledger, account: Account) -> dict[str, float]:
    return {
        "tasks listed": len(account.states),
        "tasks lacking": len(list(_lacking(setup, ledger, account))),
        "named as missing, s": sum(
            max(0.0, each.until - max(each.since, ledger.began_at))
            for each in account.missing_periods
        ),
    }


def _lacking(setup: Setup, ledger: Ledger, account: Account) -> Iterator[Attempt]:
    """Yield the last run of each task that has ended, and is not listed in its final state."""
    # Only a watch switches the events of a plain neighbour on.
    heard = setup.workers if setup.is_attached else setup.managed_workers
    workers = set(map(worker_name, range(heard)))
    for run in {each.task.id: each for each in ledger.attempts.values()}.values():
        is_over = run.ended and len(run.ended) == len(run.started)
        if not is_over or run.ended[-1].worker not in workers:
            continue
        state = _outcome([run]) or "UNKNOWN"
        is_excused = any(explains_silence(each, run) for each in ledger.incidents)
        if account.states.get(run.task.id) != state and not is_excused:
            yield run


def _is_named(run: Attempt, account: Account) -> bool:
    """Return whether a missing period has the end of a run, whose event gives the final state.

    A worker that shuts down before its events are on is silent, so only its starts can be named.
    """
    is_unheard = run.task.id not in account.states
    return any(
        each.since - IN_FLIGHT_S <= run.ended[-1].at <= each.until + IN_FLIGHT_S
        or (is_unheard and _began_while_off(run, each))
        for each in account.missing_periods
    )


def _began_while_off(run: Attempt, period: Period) -> bool:
    return period.reason == "events-off" and period.since <= run.started[-1].at <= period.until


def _untaken(setup: Setup, ledger: Ledger, plain: Ledger, at: float) -> Iterator[str]:
    """Yield the runs that wait at a time, long after a plain worker has started them."""
    runs = (each for each in ledger.attempts.values() if each.started and each.is_expected)
    if any(each.wait_s > UNTAKEN_S and at - UNTAKEN_S < _started_at(each) < at for each in runs):
        return  # The workers are behind, but they take the old tasks.
    incidents = delaying(ledger, setup)
    for key, each in ledger.attempts.items():
        theirs = plain.attempts[key]
        if not (each.is_expected and theirs.is_expected and theirs.started):
            continue
        if not each.due_at + theirs.wait_s + UNTAKEN_S < at < _started_at(each):
            continue
        is_lost = not each.started and may_be_lost(each, ledger, setup)
        if not is_lost and not may_be_late(each, incidents):
            yield key


def _has_trouble(setup: Setup, ledger: Ledger) -> bool:
    """A policy, an idle limit or an odd text troubles no plain worker, and so explains nothing."""
    is_unheard = setup.is_quiet and setup.plain_workers > 0
    return bool(ledger.incidents) or is_restricted(setup) or setup.is_small_plan or is_unheard


def _unfounded(answer: Answer, setup: Setup, ledger: Ledger) -> Iterator[str]:
    """Yield the causes of an answer that the traffic does not explain."""
    attempts = [each for each in ledger.attempts.values() if each.is_expected]
    is_behind = has_backlog(attempts, answer.at)
    explained = {
        "tasks-failing": any(each.ended and any(each.task.attempts) for each in attempts),
        "unmanaged-worker": setup.plain_workers > 0,
    }
    for cause in answer.causes:
        if not explained.get(cause, is_behind and cause in OF_A_BACKLOG):
            yield cause


def has_backlog(attempts: list[Attempt], at: float) -> bool:
    return any(
        each.due_at + BACKLOG_S < min(at, _started_at(each))
        and at < _started_at(each) + AFTERMATH_S
        for each in attempts
    )


def _started_at(attempt: Attempt) -> float:
    return attempt.started[0].at if attempt.started else inf
