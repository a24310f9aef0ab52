"""Rules: which tasks were sent, or were to be sent, and never ran?"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any, Final

from cyme.base.text.words import counted, listed
from cyme.models.running_workers import RunningWorker
from cyme.models.task_events import EXPIRED, REFUSALS, exception_class
from cyme.watching.diagnosis.rules.case import keeps_failures, more_slots, running_again
from cyme.watching.diagnosis.rules.consuming import near
from cyme.watching.diagnosis.rules.deviations import in_short
from cyme.watching.diagnosis.rules.findings import LATELY_S, TASKS_MAX, Cause, Evidence, Finding
from cyme.watching.diagnosis.rules.inputs import Facts, UnrunTask, WorkerFacts
from cyme.watching.diagnosis.rules.remedies import Remedy, RemedyAction
from cyme.watching.diagnosis.rules.rule import Fallback, Note, unless_named
from cyme.watching.ledger.baselines import SAMPLES_MIN

#: Expired tasks are a finding if they are at least this fraction of the tasks of their name.
EXPIRED_PART: Final = 0.1

#: Maximum number of workflows that one command continues. The finding then names the next ones.
CONTINUED_MAX: Final = 10

_REFUSED: Final = {
    "ContentDisallowed": (
        "it does not accept their serializer",
        "Change task_serializer of the sender, or add its serializer to accept_content.",
    ),
    "DecodeError": (
        "it cannot decode them",
        "Check the serializer of the sender, and that the workers can import what it pickles.",
    ),
}
_NO_TASK: Final = ("they are not valid tasks", "Find the program that publishes to this queue.")


def not_run(facts: Facts) -> Iterator[Finding]:
    """Yield a finding for each name and reason; the tasks of unmanaged workers have their own."""
    workers = {name: each for each in facts.workers for name in each.names}
    of_apps = {(each.app, name): each for each in facts.workers for name in each.names}

    def worker_of(task: UnrunTask) -> WorkerFacts:
        """Workers of several apps may share a node name."""
        return of_apps.get((task.app, task.instance)) or workers[task.instance]

    alike: dict[tuple[str, str, str], list[UnrunTask]] = {}
    for task in facts.not_run:
        if task.is_open:  # its worker may be gone by now
            app = next((each.app for each in facts.names if each.name == task.name), "")
            gone = RunningWorker(node=task.instance, app=app)
            workers.setdefault(task.instance, WorkerFacts(model=gone))
        if (task.is_open or task.at_s < LATELY_S) and task.instance in workers:
            alike.setdefault((worker_of(task).app, task.name, _refusal(task)), []).append(task)
    for (_, _, kind), tasks in alike.items():
        rule = {"NotRegistered": _unknown, EXPIRED: _expired, "": _broken}.get(kind, _refused)
        if finding := rule(facts, worker_of(tasks[0]), tasks):
            yield finding


def _refusal(task: UnrunTask) -> str:
    """Return why a worker has discarded a task; empty if the task has run."""
    kind = exception_class(task.exception)
    return EXPIRED if task.exception == EXPIRED else kind if kind in REFUSALS else ""


def breaks_workflow(facts: Facts, task: UnrunTask) -> bool:
    """Return whether an unusual failure has lately stopped a chord, or a chain that seldom runs.

    Among many chains, the first bad input cannot be told from a task that fails now and then.
    """
    if not _is_unusual(task):
        return False
    successes = (each.outcomes.succeeded for each in facts.names if each.name == task.name)
    return task.followers[0].is_callback or sum(successes) < SAMPLES_MIN


def _is_unusual(task: UnrunTask) -> bool:
    is_meant = task.is_usual or task.is_revoked
    return bool(task.followers) and task.at_s < LATELY_S and not (is_meant or _refusal(task))


def stopped_chains(facts: Facts) -> Iterator[Fallback]:
    """Yield a note about the latest chain of each name that has stopped and is no finding."""
    for task in {it.name: it for it in reversed(facts.not_run) if _is_unusual(it)}.values():
        command = Remedy(RemedyAction.CONTINUE, tasks=(task.uuid,)).command
        apps = (it.app for it in facts.workers if task.instance in it.names)
        rest = (
            f" ('{command}' runs the rest)" if keeps_failures(facts, next(apps, task.app)) else ""
        )
        note = Note(f"a failure of {task.name} has stopped a chain{rest}")
        yield unless_named(note, task.name)


def _unknown(facts: Facts, worker: WorkerFacts, tasks: Sequence[UnrunTask]) -> Finding | None:
    task = tasks[0]
    if task.name in worker.registered:
        return None  # it was restarted with the code that it lacked
    if not worker.registered and worker.state_s < task.at_s:
        return None  # it may run other code by now, and a deploy would take the blame
    queues = {task.queue} if task.queue else worker.queues
    knowing = [
        each
        for each in facts.workers
        if task.name in each.registered and not each.queues.isdisjoint(queues)
    ]
    other = next((each for each in knowing if each.app != worker.app), None)
    if other is not None:
        is_shared = bool(queues & worker.queues & other.queues)
        return _shared(facts, worker, other, tasks) if is_shared else None
    alike = near(task.name, worker.registered)
    hint = f"; it knows {listed(alike)}" if alike else ""
    others = [
        Evidence(f"{each.instance} knows the task, and runs different code") for each in knowing[:1]
    ]
    return _about(
        Cause.TASK_NOT_REGISTERED,
        worker,
        tasks,
        f"{worker.instance} does not know the task {task.name}, and does not run it{hint}.",
        evidence=(_count(tasks, "failed as not registered"), *others),
        remedy=Remedy(RemedyAction.RESTART_APP, app=worker.app),
        advice=(
            "A worker knows only the tasks of the code that it started with. If a restart does not "
            "help, import the task's module in the application (include, autodiscover_tasks). Then "
            f"{_running_again(facts, worker, task)}."
        ),
    )


def _running_again(facts: Facts, worker: WorkerFacts, task: UnrunTask) -> str:
    streaks = (each.errors.streak for each in facts.names if each.name == task.name)
    since = min([facts.now - LATELY_S, *(each.first_at for each in streaks if each)])
    return running_again(facts, worker.app, task.name, since)


def _shared(
    facts: Facts, worker: WorkerFacts, other: WorkerFacts, tasks: Sequence[UnrunTask]
) -> Finding:
    queue = tasks[0].queue or min(worker.queues & other.queues)
    return _about(
        Cause.QUEUE_SHARED,
        worker,
        tasks,
        f"The apps {other.app} and {worker.app} share the queue {queue}: {worker.instance} of "
        f"{worker.app} receives {tasks[0].name}, which it does not know.",
        evidence=(
            _count(tasks, "failed as not registered"),
            Evidence(f"{other.instance} of {other.app} knows it, and consumes from {queue} too"),
        ),
        remedy=Remedy(RemedyAction.DESCRIBE_APP, app=worker.app),
        advice=(
            "Give each application its own queue (task_default_queue), virtual host or database. "
            f"Then {_running_again(facts, worker, tasks[0])}."
        ),
    )


def _refused(_facts: Facts, worker: WorkerFacts, tasks: Sequence[UnrunTask]) -> Finding | None:
    task = tasks[0]
    if worker.state_s < task.at_s:
        return None  # it was restarted since, and has refused none
    why, advice = _REFUSED.get(exception_class(task.exception), _NO_TASK)
    return _about(
        Cause.MESSAGE_REFUSED,
        worker,
        tasks,
        f"{worker.instance} refuses messages{f' of {task.name}' if task.name else ''}: {why}.",
        evidence=(_count(tasks, "refused"), Evidence(task.exception, task.at_s)),
        remedy=Remedy(RemedyAction.DESCRIBE_APP, app=worker.app),
        advice=advice,
    )


def _expired(facts: Facts, worker: WorkerFacts, tasks: Sequence[UnrunTask]) -> Finding | None:
    if len(tasks) < EXPIRED_PART * (len(tasks) + tasks[-1].succeeded_since):
        return None
    return _about(
        Cause.TASKS_EXPIRED,
        worker,
        tasks,
        f"{tasks[0].instance} discards {tasks[0].name or 'messages'}: the tasks expire before the "
        "worker can start them.",
        evidence=(_count(tasks, "expired"),),
        remedy=more_slots(facts, tasks[0].queue) or worker.remedy(RemedyAction.DESCRIBE_INSTANCE),
        advice="Send them with a later 'expires', or add workers. If they expire at once, compare "
        "the clocks and time zones of the sender and the worker.",
    )


def _broken(facts: Facts, worker: WorkerFacts, tasks: Sequence[UnrunTask]) -> Finding | None:
    """Return the finding of a failed chain or chord, unless failures of its task are usual."""
    tasks = [each for each in tasks if each.is_open or breaks_workflow(facts, each)]
    if not tasks:
        return None
    task = tasks[0]
    # The failed members of one chord have the same followers, and need one continue.
    workflows = {each.followers: each.uuid for each in reversed(tasks)}
    uuids = tuple(workflows.values())[-CONTINUED_MAX:]
    return _about(
        Cause.WORKFLOW_BROKEN,
        worker,
        tasks,
        f"{why_not_sent(task)} It raised {in_short(task.exception)}.",
        evidence=(
            Evidence(f"{task.uuid} raised {task.exception} on {task.instance}", task.at_s),
            *([_count(tasks, "failed in this way")] if len(tasks) > 1 else []),
        ),
        remedy=Remedy(RemedyAction.CONTINUE, app=worker.app, task=task.uuid, tasks=uuids),
        advice="Correct the cause first. If the rest is not needed, mute this finding.",
    )


def why_not_sent(task: UnrunTask) -> str:
    """Return why the followers of a task were not sent, in a sentence."""
    names = listed(list(dict.fromkeys(each.name for each in task.followers)))
    what = "the rest of its chain"
    if all(each.is_callback for each in task.followers):
        what = "the callback of its chord"
    how = "was revoked" if task.is_revoked else "has failed"
    return f"{task.name or task.uuid} {how}, so {what} is not sent: {names}."


def _count(tasks: Sequence[UnrunTask], what: str) -> Evidence:
    last = tasks[0]
    return Evidence(f"{counted(len(tasks), 'task')} {what}, the last is {last.uuid}", last.at_s)


def _about(
    cause: Cause, worker: WorkerFacts, tasks: Sequence[UnrunTask], reason: str, **more: Any
) -> Finding:
    return Finding(
        cause=cause,
        app=worker.app,
        queue=tasks[0].queue,
        name=tasks[0].name,
        reason=reason,
        instances=tuple(dict.fromkeys(each.instance for each in tasks)),
        tasks=tuple(each.uuid for each in tasks[:TASKS_MAX]),
        **more,
    )
