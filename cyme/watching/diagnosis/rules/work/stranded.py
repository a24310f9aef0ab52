"""Rules: does Redis keep tasks for a worker that no longer has them?"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from cyme.base.text.words import counted, duration, listed
from cyme.watching.diagnosis.rules.case import Case, CheckResult, cases_of
from cyme.watching.diagnosis.rules.findings import SHOWN_MAX, Cause, Evidence, Finding
from cyme.watching.diagnosis.rules.inputs import Facts, TroubledTask
from cyme.watching.diagnosis.rules.redelivery import any_limit_s
from cyme.watching.diagnosis.rules.remedies import Remedy, RemedyAction
from cyme.watching.diagnosis.rules.rule import Note, in_queue
from cyme.watching.settling.rules.processes import may_omit_waiting
from cyme.worker_protocol.sessions.returns import DEATHS_MAX

_DELAY: Final = (
    "That delay is the application's visibility_timeout. You can shorten it, but not below the "
    "longest task and countdown."
)


def tasks_stranded(case: Case) -> CheckResult:
    """A worker was killed, and Redis gives its tasks back only after a while."""
    tasks = [
        each
        for each in case.facts.stranded
        if each.queue == case.queue.name and each.deaths < DEATHS_MAX
    ]
    if not tasks:
        return None
    instance = tasks[0].instance
    logs = Remedy(RemedyAction.LOGS, app=case.queue.app, instances=(instance,))
    return Finding(
        cause=Cause.TASKS_STRANDED,
        reason=(
            f"{instance} ended with {counted(len(tasks), 'task')} of {case.queue.name} "
            f"unacknowledged; {case.facts.kind.name} delivers them again {_when(case, tasks)}."
        ),
        evidence=_deliveries(tasks),
        remedy=logs,
        advice=f"{_DELAY} Find out why the worker ended.",
        instances=(instance,),
        tasks=tuple(each.uuid for each in tasks),
        is_certain=not any(it.may_run and it.instance == instance for it in case.facts.left),
    )


def unclaimed_tasks(facts: Facts) -> Iterator[Finding | Note]:
    """Redis keeps tasks that no worker reports, and Cyme has not seen a worker end with them."""
    explained = {each.uuid for each in (*facts.stranded, *facts.left)}
    unexplained = [each for each in facts.unclaimed if each.uuid not in explained]
    for case in cases_of(facts) if unexplained else ():
        of_queue = (each for each in unexplained if each.queue == case.queue.name)
        tasks = [each for each in of_queue if not _may_be_held(case, each)]
        if dropped := [each for each in tasks if each.instance]:
            yield in_queue(case, _dropped(case, dropped))
        elif tasks:
            yield Note(
                f"{facts.kind.name} keeps {counted(len(tasks), 'task')} of {case.queue.name} that "
                f"no worker reports, such as {tasks[0].uuid} (the tasks of a worker that has ended "
                "return only after the visibility_timeout)",
                may_be_loss=True,
            )


def _may_be_held(case: Case, task: TroubledTask) -> bool:
    """Return whether a worker of the queue may have a task that it has not listed."""
    answers = (each.answer for each in case.running)
    return bool(case.unmanaged) or any(not it or may_omit_waiting(it, task.name) for it in answers)


def _dropped(case: Case, tasks: Sequence[TroubledTask]) -> Finding:
    workers = tuple(dict.fromkeys(each.instance for each in tasks))
    return Finding(
        cause=Cause.TASKS_STRANDED,
        reason=(
            f"{listed(workers)} left {counted(len(tasks), 'task')} of {case.queue.name} "
            f"unacknowledged; {case.facts.kind.name} delivers them again {_when(case, tasks)}."
        ),
        evidence=_deliveries(tasks),
        remedy=Remedy(RemedyAction.LOGS, app=case.queue.app, instances=workers),
        advice=f"A worker drops its tasks when it loses the broker, or is killed. {_DELAY}",
        instances=workers,
        tasks=tuple(each.uuid for each in tasks),
        is_certain=False,
    )


def _when(case: Case, tasks: Sequence[TroubledTask]) -> str:
    if not any(each.answer for each in case.workers):
        return "after the visibility timeout"
    left_s = max(0.0, any_limit_s(case) - max(each.at_s for each in tasks))
    return f"in {duration(left_s)}"


def _deliveries(tasks: Sequence[TroubledTask]) -> tuple[Evidence, ...]:
    return tuple(
        Evidence(f"{each.name} was delivered to {each.instance} ({each.uuid})", age_s=each.at_s)
        for each in tasks[:SHOWN_MAX]
    )
