"""Rules: which harm leaves no ordinary failure behind?

Laws:

* a death and a loss are never usual, so their rules have no baseline;
* whoever ends an instance without waiting for its tasks means to lose them;
* a retry that cures an error has done its job. A new share of such retries is a note, and a
  finding only while its queue falls behind;
* tasks that send no events are no fault, but Cyme cannot say that they end well.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from functools import partial
from typing import Final

from cyme.base.text.words import counted, duration, listed
from cyme.values import replace
from cyme.watching.accounts.evidence import ERRORS_MIN, Count
from cyme.watching.accounts.periods import Period
from cyme.watching.accounts.share_changes import LATEST_PERIODS, ShareChange, higher_share
from cyme.watching.diagnosis.rules.case import MINUTE_S, cases_of
from cyme.watching.diagnosis.rules.findings import LATELY_S, TASKS_MAX, Cause, Evidence, Finding
from cyme.watching.diagnosis.rules.inputs import Facts, NameFacts
from cyme.watching.diagnosis.rules.remedies import Remedy, RemedyAction
from cyme.watching.diagnosis.rules.rule import Fallback, Note
from cyme.watching.diagnosis.rules.seen import instance_of
from cyme.watching.diagnosis.rules.work.lost_work import PROVEN_S, LostWork, judged
from cyme.watching.ledger.outcomes import CASUALTIES_MAX, RETURN_S, Casualty

#: These findings of a name say more about its deaths or its errors.
_TELLING: Final = frozenset({Cause.TASK_ENDS_WORKERS, Cause.WORKER_DIFFERS, Cause.TASKS_FAILING})

_WITH_ACKS_LATE: Final = "With acks_late, the broker delivers such a task again."


def _tells_of(name: NameFacts, finding: Finding) -> bool:
    return finding.name == name.name and finding.cause in _TELLING


# --- deaths and losses ---------------------------------------------------------------------------


def dying_tasks(facts: Facts) -> Iterator[Fallback]:
    """The pool's process ends while it runs a task, as by a segfault or for lack of memory."""
    for name in facts.names:
        if tasks := [it for it in _casualties(facts, name) if it.death]:
            yield Fallback(_of_deaths(facts, name, tasks), partial(_tells_of, name))


def _of_deaths(facts: Facts, name: NameFacts, tasks: Sequence[Casualty]) -> Finding | Note:
    clause = f"{_counted(name, tasks)} died in the pool ({tasks[-1].death})"
    # One signal to a whole pool ends several tasks at once.
    if len({int(each.at) for each in tasks}) < ERRORS_MIN:
        return Note(clause)
    periods = (each for each in name.errors.periods if each.last_at >= tasks[0].at)
    succeeded = sum(each.succeeded for each in periods)
    return replace(
        _finding(name, tasks, Cause.TASKS_DYING),
        reason=f"{name.name} keeps dying with the process that runs it: {tasks[-1].death}.",
        evidence=(
            Evidence(
                f"{_counted(name, tasks)} died in the last {duration(facts.age(tasks[0].at))}, "
                f"and {succeeded} succeeded"
            ),
            _last(facts, name, tasks),
        ),
        remedy=Remedy(RemedyAction.FAILED_TASKS, app=name.app, name=name.name),
        advice="SIGKILL usually means lack of memory, and SIGSEGV or SIGABRT a fault in a C "
        "extension. PYTHONFAULTHANDLER=1 makes the worker log the place of such a fault.",
        may_pass=tasks[-1].at - tasks[0].at < MINUTE_S,
    )


def lost_tasks(facts: Facts) -> Iterator[Finding]:
    """A whole worker has ended while it ran tasks, and the broker does not deliver them again."""
    returning = {each.uuid for each in facts.stranded}
    returning |= {each.uuid for each in facts.left if each.is_unacknowledged}
    for name in facts.names:
        lost = (it for it in _casualties(facts, name) if not it.death and it.uuid not in returning)
        gone = (each for each in lost if facts.age(each.at) >= RETURN_S)
        if tasks := [each for each in gone if not _was_ordered(facts, name, each)]:
            yield _of_losses(facts, name, tasks)


def frozen_tasks(facts: Facts) -> Iterator[Finding]:
    """A worker with tasks has fallen silent, and the broker still has its connection."""
    for worker in facts.workers if facts.frozen else ():
        if tasks := [each for each in facts.frozen if each.instance == worker.instance]:
            yield Finding(
                cause=Cause.TASKS_LOST,
                app=worker.app,
                reason=f"{counted(len(tasks), 'task')} may be lost with {worker.instance}, which "
                "is silent and still connected.",
                evidence=(Evidence(f"it has started {tasks[0].name} ({tasks[0].uuid})"),),
                advice="Check its machine. A worker that is only frozen, or that a task blocks, "
                "will finish its tasks.",
                instances=(worker.instance,),
                tasks=tuple(each.uuid for each in tasks[:TASKS_MAX]),
                is_certain=False,
            )


def _was_ordered(facts: Facts, name: NameFacts, task: Casualty) -> bool:
    """Return whether Cyme itself has ended the worker of a task, as for a restart or a deletion."""
    if name.app in facts.watched_apps:
        return False
    own = (each for each in facts.workers if each.instance == instance_of(task.worker))
    return not any(each.failures or each.lost_branch for each in own)


def _of_losses(facts: Facts, name: NameFacts, casualties: Sequence[Casualty]) -> Finding:
    lost = [each for each in casualties if not each.may_have_ended]
    tasks = lost or casualties
    workers = listed(list(dict.fromkeys(_worker_of(name, each) for each in tasks)))
    finding = replace(
        _finding(name, tasks, Cause.TASKS_LOST), evidence=(_last(facts, name, tasks),)
    )
    if not lost:
        return replace(
            finding,
            reason=f"{_counted(name, tasks)} may be lost with {workers}.",
            remedy=Remedy(RemedyAction.UNKNOWN_TASKS, app=name.app, name=name.name),
            advice=f"Such a task may also have ended just before its worker. Check what it has "
            f"done before you send it again. {_WITH_ACKS_LATE}",
            is_certain=False,
        )
    is_watched = name.app in facts.watched_apps
    advice = "Cyme has no copy of a lost task, so the application must send it again."
    if is_watched:  # only its silence shows its end
        advice = f"Check that the worker has ended, and has not only lost the broker. {advice}"
    return replace(
        finding,
        reason=f"{_counted(name, tasks)} {'is' if len(tasks) == 1 else 'are'} lost with {workers}.",
        remedy=Remedy(RemedyAction.LOST_TASKS, app=name.app, name=name.name),
        advice=f"{advice} {_WITH_ACKS_LATE}",
        is_certain=not is_watched,
    )


def _casualties(facts: Facts, name: NameFacts) -> Iterator[Casualty]:
    return (it for it in name.outcomes.casualties.values() if facts.age(it.at) < LATELY_S)


def _finding(name: NameFacts, tasks: Sequence[Casualty], cause: Cause) -> Finding:
    return Finding(
        cause=cause,
        app=name.app,
        queue=name.queue,
        name=name.name,
        reason="",
        tasks=tuple(each.uuid for each in reversed(tasks)),
    )


def _counted(name: NameFacts, tasks: Sequence[Casualty]) -> str:
    more = " or more" if len(tasks) >= CASUALTIES_MAX else ""
    return f"{counted(len(tasks), 'task')}{more} of {name.name}"


def _worker_of(name: NameFacts, task: Casualty) -> str:
    return name.workers.get(task.worker, task.worker)


def _last(facts: Facts, name: NameFacts, tasks: Sequence[Casualty]) -> Evidence:
    last = tasks[-1]
    return Evidence(f"the last is {last.uuid} on {_worker_of(name, last)}", facts.age(last.at))


# --- errors that retries cure --------------------------------------------------------------------


def cured_errors(facts: Facts) -> Iterator[Fallback]:
    """Many more tasks of a name than before succeed only at a retry."""
    behind = {each.queue.name for each in cases_of(facts) if each.is_overloaded}
    for name in facts.each_name():
        if not name.errors.kinds or facts.age(name.errors.last_at) >= LATELY_S:
            continue
        if not any(each.succeeded_at_retry for each in name.errors.periods[-LATEST_PERIODS:]):
            continue
        if change := higher_share(name.errors.periods, _cured):
            for each in judged(facts, _of_cures(name, change, is_behind=name.queue in behind)):
                yield replace(each, unless=partial(_tells_of, name))


def _cured(period: Period) -> Count:
    return Count(period.succeeded_at_retry, period.succeeded)


def _of_cures(name: NameFacts, change: ShareChange, *, is_behind: bool) -> LostWork:
    kinds = name.errors.kinds
    key = max(kinds, key=lambda key: sum(it.period.of((key,)).recovered for it in change.after))
    finding = Finding(
        cause=Cause.TASKS_FAILING,
        app=name.app,
        queue=name.queue,
        name=name.name,
        reason=f"{change.count.rate:.0%} of the tasks of {name.name} succeed only at a retry, up "
        f"from {change.baseline.rate:.0%}: {kinds[key].message}.",
        evidence=(Evidence(f"each retry takes a slot again, and {name.queue} falls behind"),),
        remedy=Remedy(RemedyAction.DESCRIBE_TASK, name.app, task=kinds[key].task),
        advice="Correct the cause. 'cyme get failures --state cured' lists such errors.",
    )
    return LostWork(
        finding=finding,
        usual_until=change.usual_until,
        since=change.since,
        baseline_s=change.baseline_s,
        is_proven=is_behind and change.is_decisive(PROVEN_S),
    )


# --- tasks without events ------------------------------------------------------------------------


def eventless_tasks(facts: Facts) -> Iterator[Note]:
    """Workers have taken tasks with ``send_events = False``, or with their own ``Strategy``."""
    taken: Counter[str] = Counter()
    for worker in facts.concerned:
        taken.update(worker.answer.eventless if worker.answer else {})
    for name in facts.names:  # a Strategy may send the events itself
        if name.outcomes.succeeded or name.outcomes.last:
            del taken[name.name]
    if taken:
        yield Note(
            f"Cyme cannot see how {counted(taken.total(), 'task')} of {listed(sorted(taken))} "
            "ended (such tasks send no events, so only the workers' logs have their errors)",
            is_unknown=True,
        )
