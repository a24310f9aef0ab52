"""Makes the remedy and the advice of a finding fit the workers of ``cyme watch``.

Logs, restarts, scaling and the rollback stay with the platform of such a worker. Any other remedy
applies if the worker announces the addition for it. If it does not, the advice names attaching.
"""

from __future__ import annotations

from collections.abc import Sequence, Set
from shlex import quote
from typing import Final

from cyme.base.text.words import listed
from cyme.models.running_workers import why_unlimited
from cyme.values import replace
from cyme.watching.diagnosis.rules.findings import Cause, Finding
from cyme.watching.diagnosis.rules.inputs import Facts, WorkerFacts
from cyme.watching.diagnosis.rules.remedies import Remedy, RemedyAction
from cyme.worker_protocol.additions import ADDITIONS

_RESTART: Final = "Restart {workers} on your platform; Cyme only watches."
_STACK: Final = "On the machine of {workers}, py-spy can show what a process waits for."
_MORE: Final = "Start another worker for {queue}, or raise the concurrency."
_RETRY: Final = "failed-tasks", "Cyme can run failed tasks again"
_LIMIT: Final = "limits", "With CYME_APP set, Cyme can limit the task"

#: The addition with which an action works, and what a worker gains by it.
_NEEDS: Final[dict[str, tuple[str, str]]] = {
    RemedyAction.STACK: ("stacks", "Cyme can show a task's stack"),
    RemedyAction.CONTINUE: _RETRY,
    RemedyAction.LIMIT_AT_ONCE: _LIMIT,
    RemedyAction.LIMIT_RATE: _LIMIT,
}

#: The same for the causes against which an addition helps.
_GAINS: Final = {
    Cause.CONSUMER_STALLED: ("probes", "A liveness probe can detect this"),
    Cause.MESSAGE_REFUSED: ("refused-messages", "A worker keeps and reports such messages"),
    Cause.TASK_NOT_REGISTERED: _RETRY,
    Cause.TASKS_FAILING: _RETRY,
    Cause.TASKS_STRANDED: ("reliable-fetch", "Such tasks return after about a minute"),
}

#: The step that takes the place of an action that does not work.
_STEPS: Final[dict[str, str]] = {
    RemedyAction.START: _RESTART,
    RemedyAction.RESTART: _RESTART,
    RemedyAction.RESTART_APP: _RESTART,
    RemedyAction.RESTART_NOW: f"{_RESTART} Its running tasks end only with the signal KILL.",
    RemedyAction.SCALE: _MORE,
    RemedyAction.SCALE_MAX: _MORE,
    RemedyAction.STACK: _STACK,
    RemedyAction.LOGS: "Read the log of {workers} on your platform, and the platform's events.",
    RemedyAction.ROLLBACK: "Roll the release back on your platform.",
    RemedyAction.LIMIT_AT_ONCE: "Route {name} to a queue that has its own workers.",
    RemedyAction.LIMIT_RATE: "Correct {name}, or the signal handler that sends it.",
    RemedyAction.CONTINUE: "Send the failed step again, with the steps after it.",
    RemedyAction.TAKE_OVER: "Restart the beat.",
    RemedyAction.DESCRIBE_INSTANCE: "",
}

#: The advice of the causes whose usual advice may need an instance.
_ADVICE: Final = {
    Cause.CONSUMER_STALLED: "This happens to Celery workers after some lost connections.",
    Cause.INSTANCE_NOT_RUNNING: "Its process may have ended, or be stopped or blocked.",
    Cause.SLOTS_BUSY: "If the tasks hang, task_time_limit ends them.",
    Cause.TASK_ENDS_WORKERS: "Usually the worker ran out of memory. Route the task to a queue with "
    "its own worker, so that other tasks are not lost with it.",
    Cause.TASK_FLOODS: "If the tasks are a mistake, stop their sender.",
    Cause.TASK_HANGS: "task_time_limit ends such tasks automatically.",
    Cause.TASK_LOOPS: "A task that raises Reject(requeue=True), or sends itself, needs an end: use "
    "retry() with max_retries.",
    Cause.TASKS_STOPPED: "Check the program that sends the task, and its connection to the broker.",
}


def for_watched(facts: Facts, finding: Finding) -> Finding:
    """Return a finding that its reader can follow. One about instances stays as it is."""
    if finding.app not in facts.watched_apps:
        return finding
    remedy = finding.remedy
    nodes = (remedy.instances if remedy else ()) or finding.instances
    workers = facts.unsupervised_by_app.get(finding.app, ())
    named = [each for each in workers if not each.names.isdisjoint(nodes)] if nodes else []
    additions = {each.model.additions for each in named or workers}
    lacks = {name for each in additions for name in ADDITIONS.keys() - each}
    if any(why_unlimited(finding.app, each.model) for each in named or workers):
        lacks.add("limits")
    action = remedy.action if remedy else ""
    if action == RemedyAction.RETRY:
        return finding  # its rule has checked that the workers keep failed tasks
    if finding.cause is Cause.TASKS_FAILING and action == RemedyAction.DESCRIBE_TASK:
        return finding  # rejected and retrying tasks leave no copies
    advice = _first_step(finding, action, named) + _ADVICE.get(finding.cause, finding.advice)
    needed, gain = _NEEDS.get(action, ("", ""))
    if remedy and remedy.action in _STEPS and not _works(remedy, needed, lacks):
        step = _STEPS[remedy.action].format(
            workers=listed(nodes) or "the workers", queue=finding.queue, name=finding.name
        )
        answering = [each.instance for each in named if each.instance in nodes and each.answer]
        command = f"cyme inspect {quote(answering[0])} active" if answering else ""
        finding = replace(finding, remedy=None, command=command)
        advice = f"{step} {advice}"
    needed, gain = _GAINS.get(finding.cause, (needed, gain))
    if needed in lacks:
        advice += f" {gain} if the application imports cyme_worker.attach."
    return replace(finding, advice=advice.strip())


def _first_step(finding: Finding, action: str, workers: Sequence[WorkerFacts]) -> str:
    """Return the sentence that comes before the advice, if there is one."""
    if finding.cause is Cause.TASKS_FAILING and action == RemedyAction.FAILED_TASKS:
        return "If a new release is the cause, roll it back on your platform. "
    may_hang = finding.cause is Cause.TASK_HANGS and action == RemedyAction.STACK
    if may_hang and all(each.model.can_terminate for each in workers):
        ending = Remedy(RemedyAction.TERMINATE, tasks=finding.tasks[:1])
        return f"If it hangs, '{ending.command}' ends it. "
    return ""


def _works(remedy: Remedy, needed: str, lacks: Set[str]) -> bool:
    names_instance = remedy.action == RemedyAction.STACK and not remedy.task
    return bool(needed) and needed not in lacks and not names_instance
