"""Rule: which tasks have turned to failing, and is a release or one worker the cause?

``cyme.watching.accounts.change_points`` decides what is unusual. The failed tasks are still there
when the errors have stopped, so many of them stay a finding for a while.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator, Sequence, Set
from typing import Final

from cyme.base.text.words import counted, duration, listed
from cyme.models.task_events import REFUSALS, TaskEventKind
from cyme.values import replace
from cyme.watching.accounts import change_points
from cyme.watching.accounts.change_points import ChangePoint
from cyme.watching.accounts.comparison import Severity, compare
from cyme.watching.accounts.evidence import (
    ERRORS_MIN,
    STRONG,
    Count,
    has_risen,
    total,
    with_clean_prior,
)
from cyme.watching.accounts.kinds import LOST, REJECTED
from cyme.watching.accounts.periods import failures_in
from cyme.watching.accounts.record import Kind
from cyme.watching.accounts.samples import Sides
from cyme.watching.diagnosis.rules.case import LASTING_S, MINUTE_S, keeps_failures, running_again
from cyme.watching.diagnosis.rules.findings import (
    LATELY_S,
    MANY_FAILURES,
    Cause,
    Evidence,
    Finding,
)
from cyme.watching.diagnosis.rules.inputs import Facts, NameFacts
from cyme.watching.diagnosis.rules.remedies import Remedy, RemedyAction
from cyme.watching.diagnosis.rules.rule import Fallback, Note, unless_named
from cyme.watching.ledger.outcomes import FAILED

#: If several names together have many failures, a name is a finding from this part of them.
NAMED_PART: Final = 0.1

#: The first burst of an error raises an alert if no run has succeeded for this many seconds.
UNRELIEVED_S: Final = 300.0

#: A broadcast fails on a worker if so many of its copies have failed there in a row.
COPIES_MIN: Final = 5

#: A process counts as broken after more than this many of the errors below, at any rate.
PROCESS_ERRORS_MIN: Final = 5

#: These errors describe the process that raises them, so they need no comparison with other
#: workers. It has used up its file descriptors or threads, or keeps a dead connection.
_OF_PROCESS: Final = re.compile(
    r"Too many open files(?! in system)|filedescriptor out of range|can\\?'t start new thread"
    r"|connection already closed|PendingRollbackError"
)


def failing_tasks(facts: Facts) -> Iterator[Finding]:
    others = set()
    for name in facts.each_name():
        if finding := next(_findings(facts, name), None):
            yield finding
        else:
            others.add(name.name)
    yield from _left_behind(facts, others)


def doubts_about_releases(facts: Facts) -> Iterator[Fallback]:
    """Yield a note on each new error of a release that has come again, and is no finding yet."""
    for name in facts.each_name():
        kinds = name.errors.kinds.values()
        sides = name.deployed
        recent = (each.first_release for each in kinds if facts.age(each.last_at) < LATELY_S)
        if sides and sides.release in recent and _has_come_again(name, sides):
            for severity, samples in compare([name.errors], sides, facts.now):
                is_open = samples.is_new and severity in {Severity.OPEN, Severity.PENDING}
                if is_open and samples.baseline.runs and len(samples.with_errors) > 1:
                    yield unless_named(Note(samples.text(sides.title or sides.release)), name.name)


def _has_come_again(name: NameFacts, sides: Sides) -> bool:
    periods = Counter(key for each in sides.new(name.errors) for key in each.errors)
    return any(count > 1 for count in periods.values())


def failed_before_rollbacks(facts: Facts) -> Iterator[Fallback]:
    """Yield a note on the failed tasks that a rollback has left behind. A gate is no work."""
    for name in (each for each in facts.each_name() if each.withdrawn and not each.is_gate):
        periods = (each for each in name.errors.periods if facts.age(each.last_at) < LATELY_S)
        began = [it.first_at for it in periods if it.errors and it.release in name.withdrawn]
        failures = facts.failures.get(name.name)
        if began and failures and failures.failed:
            again = running_again(facts, name.app, name.name, min(began))
            left = f"a rollback has left {counted(failures.failed, 'failed task')} of {name.name}"
            yield unless_named(Note(f"{left} ({again})"), name.name)


def _findings(facts: Facts, name: NameFacts) -> Iterator[Finding]:
    """Yield the findings of a name, the most telling first."""
    record = name.errors
    if not record.kinds:
        return
    now = facts.now
    erring = next((each for each in reversed(record.periods) if each.errors), None)
    if erring is None or erring.release in name.withdrawn:
        return
    recent = [key for key, kind in record.kinds.items() if facts.age(kind.last_at) < LATELY_S]
    for change in _change_points(name, recent, now):
        if not (change and _is_open(facts, change)):
            continue
        if finding := _of_one_worker(name, change):
            yield finding
        elif name.app and change.release is None and _OF_PROCESS.search(change.kind.exception):
            yield from _of_processes(facts, name, change)
        else:
            yield _finding(facts, name, change)
    # One worker of many hardly raises the rate of the whole app.
    if any(each.runs_s.count(FAILED) >= ERRORS_MIN for each in name.runs):
        changes = change_points.fails_more(record, recent, now, rise=0.0)
        yield from filter(None, (_of_one_worker(name, each) for each in changes))
    yield from _of_single_processes(facts, name, recent)
    yield from _of_copies(facts, name)


def _of_single_processes(facts: Facts, name: NameFacts, kinds: Sequence[str]) -> Iterator[Finding]:
    """Yield the workers with a broken process, which may get only a small part of the tasks."""
    record = name.errors
    for key in (each for each in kinds if _OF_PROCESS.search(record.kinds[each].exception)):
        if change := change_points.keeps_coming(record, key, LATELY_S):
            raised_on = _raised_on(name, change.kind, change.since)
            slots = sum(it.slots_max or 0 for it in facts.workers if it.instance in raised_on)
            # After an outage, each process may fail once before it connects again.
            if change.count.hits > max(slots, PROCESS_ERRORS_MIN):
                yield from _of_processes(facts, name, change)


def _of_copies(facts: Facts, name: NameFacts) -> Iterator[Finding]:
    """Yield the workers on which each copy of a broadcast fails, even if it always has."""
    last = name.outcomes.last
    if last is None or not last.is_broadcast or facts.age(name.outcomes.failed_at) >= LATELY_S:
        return
    failing = [it for it in name.runs if it.runs_s[-COPIES_MIN:].count(FAILED) == COPIES_MIN]
    if 0 < len(failing) < len(name.runs):
        workers = sorted({each.worker for each in failing})
        yield Finding(
            cause=Cause.WORKER_DIFFERS,
            app=name.app,
            name=name.name,
            reason=f"The broadcast {name.name} fails on {listed(workers)}: {last.exception}.",
            evidence=(Evidence(f"its last {COPIES_MIN} copies have failed there"),),
            remedy=Remedy(RemedyAction.DESCRIBE_TASK, name.app, task=last.uuid),
            advice="The copies on the other workers do not make up for these.",
            instances=tuple(workers) if name.app else (),
            may_pass=True,
        )


def _change_points(
    name: NameFacts, kinds: Sequence[str], now: float
) -> Iterator[ChangePoint | None]:
    if name.deployed and (kinds or name.errors.streak):
        yield change_points.since_release(name.errors, name.deployed, now)
    yield change_points.only_fails(name.errors, now)
    yield from change_points.fails_more(name.errors, kinds, now)


def _is_open(facts: Facts, change: ChangePoint) -> bool:
    """Return whether an error is current. That of a rare task lasts until its next run is late."""
    kind = change.kind
    has_own_rule = kind.class_name in REFUSALS or kind.exception == LOST
    gap_s = (kind.last_at - change.since) / max(1, change.count.hits - 1)
    return not has_own_rule and facts.age(kind.last_at) < max(LATELY_S, 3 * gap_s)


def _finding(facts: Facts, name: NameFacts, change: ChangePoint) -> Finding:
    kind = change.kind
    streak = name.errors.streak
    how = "fails every time" if change.is_total else "fails more often than usual"
    remedy = Remedy(RemedyAction.FAILED_TASKS, app=name.app, name=name.name)
    again = running_again(facts, name.app, name.name, change.since)
    advice = f"Once the cause is corrected, {again}."
    if change.is_total and streak and not streak.failed:
        how = "is only retried and never succeeds"
        remedy = Remedy(RemedyAction.DESCRIBE_TASK, name.app, task=kind.task)
        advice = "Until the cause is corrected, retry_backoff and max_retries limit the load."
    latest = name.outcomes.last
    is_rejected = latest and latest.uuid == kind.task and latest.kind is TaskEventKind.REJECTED
    if is_rejected or kind.exception == REJECTED:
        remedy = Remedy(RemedyAction.DESCRIBE_TASK, name.app, task=kind.task)  # it is not listed
        advice = (
            "Correct the cause. Cyme keeps no copy of a task that raises Reject, so send it again, "
            "or take it from the dead-letter queue."
        )
    if change.release is not None:
        title = name.deployed.title if name.deployed else ""
        how += f" since release {title or change.release}"
        remedy = Remedy(RemedyAction.ROLLBACK, app=name.app, size=change.release)
    baseline = change.baseline
    before = f"{baseline.hits} of {baseline.runs} did" if baseline.runs else "none succeeded"
    seen = (
        f"{change.count.hits} of {counted(int(change.count.runs), 'task')} raised that in the last "
        f"{duration(facts.age(change.since))}; before, {before}"
    )
    worker = _raised_on(name, kind, change.since)[-1]
    last = f"the last one, {kind.task} on {worker}, raised {kind.exception}"
    is_first_burst = change.is_total and not change.baseline.hits
    is_unrelieved = is_first_burst and facts.age(change.since) >= UNRELIEVED_S
    return Finding(
        cause=Cause.TASKS_FAILING,
        app=name.app,
        queue=name.queue,
        name=name.name,
        reason=f"{name.name} {how}: {kind.message}.",
        evidence=(Evidence(seen), Evidence(last, facts.age(kind.last_at))),
        remedy=remedy,
        advice=advice,
        instances=(worker,) if name.app else (),
        tasks=(kind.task,),
        may_pass=not (change.is_lasting or is_unrelieved),
    )


def _of_processes(facts: Facts, name: NameFacts, change: ChangePoint) -> Iterator[Finding]:
    """Yield the finding of the workers that have raised an error, and have not restarted since."""
    kind = change.kind
    raised_at = {name.workers.get(node, node): at for node, at in kind.workers.items()}
    suspects = (it for it in facts.workers if it.instance in _raised_on(name, kind, change.since))
    faulty = tuple(
        it.instance for it in suspects if it.runs and it.state_s > facts.age(raised_at[it.instance])
    )
    if faulty:
        yield replace(
            _finding(facts, name, change),
            reason=f"{name.name} fails on {listed(faulty)} until a restart: {kind.message}.",
            remedy=Remedy(RemedyAction.RESTART, name.app, faulty),
            command="",
            advice="Then find the code that does not release its files, threads or connections. "
            f"After the restart, {running_again(facts, name.app, name.name, change.since)}.",
            instances=faulty,
        )


def _raised_on(name: NameFacts, kind: Kind, since: float) -> list[str]:
    """Return the workers that have raised an error since some time; the latest is last."""
    since = min(since, kind.last_at)
    return [name.workers.get(node, node) for node, at in kind.workers.items() if at >= since]


def _of_one_worker(name: NameFacts, change: ChangePoint) -> Finding | None:
    """Return the finding of a worker, if the others of its queue have run the task well since."""
    raised_on = _raised_on(name, change.kind, change.since)
    for own in (each for each in name.runs if each.worker in raised_on):
        of_queue = (each for each in name.runs if each is not own and each.queue == own.queue)
        others = [each for each in of_queue if each.at > change.since]
        here, *rest = (Count(it.runs_s.count(FAILED), len(it.runs_s)) for it in (own, *others))
        are_well = all(it.rate < here.rate / 3 for it in rest)
        is_alone = len(raised_on) == 1 or not change.is_total
        if is_alone and are_well and has_risen(here, total(rest), STRONG**2):
            seen = (
                f"{here.rate:.0%} fail there, and {total(rest).rate:.0%} on "
                f"{listed([each.worker for each in others])}"
            )
            instances = (own.worker,) if own.app else ()
            return Finding(
                cause=Cause.WORKER_DIFFERS,
                app=name.app,
                name=name.name,
                queue=own.queue,
                reason=f"{name.name} fails on {own.worker}, and not on the other workers: "
                f"{change.kind.message}.",
                evidence=(Evidence(seen),),
                remedy=Remedy(RemedyAction.RESTART, own.app, instances) if own.app else None,
                advice="If a restart does not help, compare its machine and its settings with "
                "theirs.",
                instances=instances,
                may_pass=not change.is_lasting,
            )
    return None


def _left_behind(facts: Facts, names: Set[str]) -> Iterator[Finding]:
    """Yield the names that have a large part of many unusual failures, which nobody has retried."""
    failing = names & facts.failures.keys()
    unusual = [
        (name, kind, facts.failures[name.name])
        for name in facts.each_name()
        if name.name in failing and (kind := _unusual_kind(facts, name))
    ]
    counts = [failures.failed for _, _, failures in unusual]
    if sum(counts) < MANY_FAILURES:
        return
    for name, kind, failures in unusual:
        if failures.failed >= min(MANY_FAILURES, max(counts), NAMED_PART * sum(counts)):
            seen = f"{failures.succeeded} have succeeded since the first of them"
            remedy = Remedy(RemedyAction.FAILED_TASKS, app=name.app, name=name.name)
            again = running_again(facts, name.app, name.name, facts.now - LATELY_S)
            advice = f"Once the cause is corrected, {again}."
            if _may_retry(facts, name, kind):
                advice = f"The error has stopped. '{remedy.command}' lists the tasks."
                remedy = replace(remedy, action=RemedyAction.RETRY, size=int(LATELY_S / MINUTE_S))
            yield Finding(
                cause=Cause.TASKS_FAILING,
                app=name.app,
                queue=name.queue,
                name=name.name,
                reason=f"{counted(failures.failed, 'task')} of {name.name} failed in the last "
                f"{duration(LATELY_S)}, and nobody has retried them: {kind.message}.",
                evidence=(Evidence(seen, facts.age(kind.last_at)),),
                remedy=remedy,
                advice=f"{advice} If they do not matter, mute this finding.",
                may_pass=True,
            )


def _may_retry(facts: Facts, name: NameFacts, kind: Kind) -> bool:
    """Return whether the task succeeds again, and its workers keep the messages of failures."""
    has_stopped = facts.age(kind.last_at) >= LASTING_S and name.outcomes.succeeded_at > kind.last_at
    return keeps_failures(facts, name.app) and has_stopped


def _unusual_kind(facts: Facts, name: NameFacts) -> Kind | None:
    """Return the error that has failed most tasks lately, unless it always fails so many."""
    record = name.errors
    errors = [key for key, kind in record.kinds.items() if not kind.is_outcome]
    if not errors:
        return None
    now = facts.now
    failed, ended = failures_in([it for it in record.periods if now - it.last_at < LATELY_S])
    key = max(reversed(errors), key=failed.__getitem__)
    before, runs = failures_in([it for it in record.periods if now - it.last_at >= LATELY_S])
    baseline = with_clean_prior(Count(before[key], runs))
    return record.kinds[key] if has_risen(Count(failed[key], ended), baseline, STRONG) else None
