"""Rules: does any worker consume from the queue?"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from difflib import get_close_matches
from shlex import quote
from typing import Final

from cyme.base.text.words import counted, does, duration, listed
from cyme.models.inspection import DEFAULT_QUEUE
from cyme.models.status import InstanceState
from cyme.values import replace
from cyme.watching.diagnosis.rules.case import Case, CheckResult, names
from cyme.watching.diagnosis.rules.findings import Cause, Evidence, Finding
from cyme.watching.diagnosis.rules.inputs import Facts, QueueFacts, WorkerFacts
from cyme.watching.diagnosis.rules.remedies import Remedy, RemedyAction
from cyme.watching.diagnosis.rules.rule import Fallback, Note

#: The similarity from which one of two names may be a typo of the other.
_ALIKE: Final = 0.75

#: A worker learns of a new queue within this many seconds.
SETTLED_S: Final = 20.0

#: The scaler or a platform wakes an app that has no worker within this many seconds.
WAKE_S: Final = 60.0

#: For each state in which an instance does not run, a description and the remedy. If instances are
#: in several states, the first one here is reported.
_DOWN: Final = {
    InstanceState.DISABLED: ("is disabled after repeated failures", RemedyAction.START),
    InstanceState.BACKOFF: ("failed and waits for its next start", RemedyAction.LOGS),
    InstanceState.UNRESPONSIVE: ("does not answer", RemedyAction.RESTART),
    InstanceState.UNKNOWN: ("cannot be reached", RemedyAction.DESCRIBE_INSTANCE),
    InstanceState.STOPPED: ("is stopped", RemedyAction.START),
    InstanceState.STOPPING: ("is stopping", RemedyAction.START),
    InstanceState.STARTING: ("is starting", RemedyAction.LOGS),
    InstanceState.PENDING: ("waits to be started", RemedyAction.DESCRIBE_INSTANCE),
}

#: An instance in one of these states will consume in a moment.
_COMING: Final = frozenset({InstanceState.PENDING, InstanceState.STARTING})

#: The broker may still count the worker of an instance in one of these states as a consumer.
_MAY_CONSUME: Final = frozenset(_DOWN) - {InstanceState.STOPPED, InstanceState.DISABLED}

#: The states of instances that should run and do not. A diagnosis of their queues reports them.
FAILING: Final = frozenset(
    {
        InstanceState.DISABLED,
        InstanceState.BACKOFF,
        InstanceState.UNRESPONSIVE,
        InstanceState.UNKNOWN,
    }
)


def near(name: str, known: Iterable[str]) -> list[str]:
    """Return the similar names, the closest first."""
    others = sorted(set(known) - {name})
    return get_close_matches(name, others, cutoff=_ALIKE)


def slips(name: str) -> list[str]:
    """Return likely misspellings of a queue's name, and the default queue."""
    singular = name.removesuffix("s")
    spellings = [singular if singular != name else f"{name}s", name.lower(), name.capitalize()]
    spellings += [name.replace("_", "-"), name.replace("-", "_"), DEFAULT_QUEUE]
    return [each for each in dict.fromkeys(spellings) if each not in {"", name}]


def instance_down(worker: WorkerFacts) -> Finding:
    how, action = _DOWN[worker.state]
    remedy = worker.remedy(action)
    advice = ""
    if worker.state is InstanceState.DISABLED:
        advice = "Fix the cause before you start it again."
    if worker.state is InstanceState.STOPPING and worker.is_enabled:
        task = min(worker.active, key=lambda each: each.began_at or 0.0, default=None)
        how = f"waits for {task.name if task else 'its tasks'} to end before it restarts"
        remedy = worker.remedy(RemedyAction.STACK)
        advice = (
            f"If the task may be lost, '{worker.remedy(RemedyAction.RESTART_NOW).command}' ends "
            "it. With the restart order start-first, a new worker runs beside it."
        )
    if worker.state is InstanceState.STARTING and worker.failures:
        how = "is starting again after it has failed"
        how += f": {worker.failure}" if worker.failure else ""
    if not worker.model.is_supervised:
        how = worker.reason
    if not worker.is_reported:
        how = "has not been reported by its branch yet"
        advice = "This is normal just after an instance is created or moved. Ask again in a moment."
    if worker.lost_branch:
        how = f"is on the branch {worker.lost_branch}, which has {_fate(worker)}"
        remedy = Remedy(RemedyAction.DESCRIBE_BRANCH, branch=worker.lost_branch)
        advice = (
            "If the branch has ended, start it again on its machine. If it runs, check the "
            "network. Other branches will soon take over the workers that ended with it, unless "
            "they are pinned or use its embedded broker."
        )
    text = f"{worker.instance} has been in the state {worker.state} for {duration(worker.state_s)}"
    if not worker.model.is_supervised:
        text = f"its last sign was {duration(worker.state_s)} ago"
    elif worker.reason:
        text += f": {worker.reason}"
    return Finding(
        cause=Cause.INSTANCE_NOT_RUNNING,
        app=worker.app,
        reason=f"{worker.instance} {how}.",
        evidence=(Evidence(text, worker.heard_s),),
        remedy=remedy,
        advice=advice,
        instances=(worker.instance,),
    )


def _fate(worker: WorkerFacts) -> str:
    return "stopped" if worker.has_branch_left else "failed"


def instances_down(facts: Facts) -> Iterator[Fallback | Note]:
    """Yield the instances that are down, unless the findings of their queues name them."""

    def unless_listed(worker: WorkerFacts) -> Fallback:
        return Fallback(instance_down(worker), lambda it: worker.instance in it.instances)

    for worker in facts.concerned:
        if worker.lost_branch and (worker.runs or worker.is_heard):
            yield Note(
                f"no branch supervises {worker.instance}, as {worker.lost_branch} has "
                f"{_fate(worker)}"
            )
        elif worker.state in FAILING and not worker.runs:
            yield unless_listed(worker)


def paused(facts: Facts) -> Iterator[Finding]:
    for queue in (each for each in facts.queues if each.is_paused and each.depth):
        yield Finding(
            cause=Cause.QUEUE_PAUSED,
            app=queue.app,
            queue=queue.name,
            reason=f"{queue.name} is paused.",
            evidence=Case.of(facts, queue).evidence(),
            remedy=Remedy(RemedyAction.RESUME, app=queue.app, queue=queue.name),
        )


def not_running(case: Case) -> CheckResult:
    """All instances that should consume from the queue are stopped or fail to start."""
    if not case.workers:
        return None
    if case.running:
        return does(names(case.running), "run")
    is_served = case.queue.consumers or case.unmanaged or any(map(_is_coming, case.workers))
    if not case.queue.depth or is_served:
        return None
    if waking := _waking(case):
        return waking
    if not any(each.model.is_supervised for each in case.workers):
        return _no_watched_worker(case)
    worst = min(case.workers, key=lambda each: list(_DOWN).index(each.state))
    finding = instance_down(worst)
    if worst.state is InstanceState.STOPPING and worst.is_enabled:
        finding = replace(finding, remedy=case.one_more(worst), command="")
    runs = "is known to run" if worst.state is InstanceState.UNKNOWN else "runs"
    return replace(
        finding,
        reason=f"No worker of {case.queue.name} {runs}: {finding.reason}",
        evidence=(*finding.evidence, *case.evidence()),
        instances=names(case.workers),
    )


def _waking(case: Case) -> str:
    """Describe who will start a worker for the queue, or return an empty string."""
    if case.may_grow and (case.queue.oldest_s or 0.0) < WAKE_S:
        return f"the scaler starts a worker for {case.queue.name}"
    is_in_time = min(case.ended_s, case.backlog_s) < WAKE_S
    if is_in_time and any(each.is_on_demand for each in case.workers):
        return f"the platform starts workers for {case.queue.name} when tasks wait"
    return ""


def _is_coming(worker: WorkerFacts) -> bool:
    restarts = worker.state is InstanceState.STOPPING and worker.is_enabled
    is_in_time = worker.state_s < SETTLED_S + worker.loading_s
    return (restarts or worker.state in _COMING) and is_in_time


def no_consumer(case: Case) -> CheckResult:
    """No worker consumes from the queue."""
    queue = case.queue
    if consumers := _consumers(case):
        return consumers
    is_explained = queue.consumed_at or (case.workers and not case.running)
    is_settled = all(each.changed_s >= SETTLED_S for each in case.running)
    if not queue.depth or is_explained or not is_settled:
        return None
    if case.running:
        return _left_out(case)
    return _no_watched_worker(case) if _is_watched(case) else _nobody(case)


def _consumers(case: Case) -> str:
    """Describe the queue's consumers, or return an empty string if none is known."""
    queue = case.queue
    if case.consuming:
        return f"{does(names(case.consuming), 'consume')} from {queue.name}"
    if case.unmanaged:
        return f"{does(case.unmanaged, 'consume')} from {queue.name} (not managed by Cyme)"
    if queue.consumers:
        count = counted(queue.consumers, "consumer")
        if silent := [each for each in case.workers if each.state in _MAY_CONSUME]:
            return f"{queue.name} has {count}, perhaps {listed(names(silent))}"
        return f"{queue.name} has {count}, which Cyme does not manage"
    return ""


def _nobody(case: Case) -> Finding:
    """Return the finding that no worker is configured to consume from the queue."""
    queue = case.queue
    alike = near(queue.name, (name for each in case.facts.workers for name in each.queues))
    others = [each for each in case.facts.workers if alike and alike[0] in each.queues]
    owner = queue.app or queue.sender
    apps = {owner} if owner else {each.app for each in case.facts.workers}
    own = [each for each in case.facts.workers if {each.app} == apps]
    # Prefer workers with a free slot, because a busy worker would not take the tasks soon.
    candidates = (
        _knowing(case, others) or _knowing(case, own or case.facts.workers) or others or own
    )
    able = sorted(candidates, key=lambda each: (not each.has_free_slot, not each.runs))
    slip = f"; {does(names(others), 'consume')} from {alike[0]}" if others else ""
    app = queue.app or next((each.app for each in able), owner)
    action = RemedyAction.CONSUME if queue.app else RemedyAction.DECLARE_AND_CONSUME
    remedy = Remedy(action, app=app, instances=names(able[:1]), queue=queue.name)
    advice = "" if queue.app else "Or send the tasks to another queue: queue=, task_routes."
    if not app:
        advice = "Cyme cannot tell which app has these tasks. Add the queue to one of its workers."
    # Only the broker can count unmanaged workers too.
    worker = "worker" if case.facts.kind.counts_consumers else "managed worker"
    return Finding(
        cause=Cause.NO_CONSUMER,
        app=owner or app,
        reason=f"No {worker} consumes from {queue.name}{slip}.",
        evidence=case.evidence(),
        remedy=remedy if app else None,
        advice=advice,
        instances=names(others),
        is_certain=queue.consumers == 0,
    )


def _knowing(case: Case, workers: Iterable[WorkerFacts]) -> list[WorkerFacts]:
    """Return the workers that are known to have the tasks which wait. Others may discard them."""
    waiting = case.progress.next_names
    of_app = (each for each in workers if case.queue.app in {"", each.app})
    return [each for each in of_app if waiting and waiting.issubset(each.registered)]


def _is_watched(case: Case) -> bool:
    """Return whether watched workers, and not instances, should consume from the queue."""
    apps = case.facts.watched_apps
    return case.queue.app in apps if case.queue.app else bool(apps)


def strangers(facts: Facts) -> list[WorkerFacts]:
    """Return the workers that have never named their queues."""
    is_there = (each for each in facts.workers if each.runs or each.state in _COMING)
    return [each for each in is_there if not (each.answer or each.model.slots)]


def _no_watched_worker(case: Case) -> Finding | None:
    """Return the finding that tasks wait in a queue which no watched worker consumes from."""
    name = case.queue.name
    own = [each for each in case.facts.workers if case.queue.app in {"", each.app}]
    # A busy solo worker is silent, so a branch that has just begun to listen may not know it yet.
    is_early = not own and case.facts.age(case.facts.missed_at) < SETTLED_S
    if case.queue.consumers is None and (is_early or strangers(case.facts)):
        return None
    alike = near(name, (queue for each in own if each.runs for queue in each.queues))
    seen = [f"{it.instance} {it.reason} ({duration(it.state_s)} ago)" for it in case.workers]
    seen += [f"workers consume from {each}" for each in alike[:1]]
    remedy = None
    advice = f"Start a worker with -Q {quote(name)} on your platform; Cyme only watches."
    if able := _knowing(case, (each for each in own if not each.model.is_supervised)):
        worker = max(able, key=lambda each: each.has_free_slot)
        remedy = replace(worker.remedy(RemedyAction.ADD_CONSUMER), queue=name)
        advice = f"That lasts until {worker.instance} restarts. {advice}"
    # The app is part of an alert's key, and a queue without workers may lose its own.
    apps = case.facts.watched_apps
    only_app = min(apps) if len(apps) == 1 else ""
    return Finding(
        cause=Cause.NO_CONSUMER,
        app=case.queue.sender or only_app,
        reason=f"No worker consumes from {name}.",
        evidence=case.evidence(*seen),
        remedy=remedy,
        advice=advice,
        instances=names(case.workers),
        is_certain=case.queue.consumers == 0 or bool(case.workers),
    )


def _left_out(case: Case) -> Finding:
    """Return the finding that workers run without a consumer that they should have."""
    worker = case.running[0]
    name = case.queue.name
    consumed = worker.answer.queues if worker.answer else ()
    reason = f"{worker.instance} is running, but does not consume from {name} as it should."
    action = RemedyAction.RESTART
    advice = ""
    if refusal := worker.refused.get(name):
        reason = f"RabbitMQ does not let {worker.instance} use the queue {name}: {refusal}."
        action = RemedyAction.LOGS
        advice = (
            "Correct the permissions of the user (rabbitmqctl set_permissions), or the "
            "declaration of the queue. Cyme keeps trying to add it."
        )
    return Finding(
        cause=Cause.NO_CONSUMER,
        reason=reason,
        evidence=case.evidence(f"{worker.instance} consumes from {listed(consumed) or 'no queue'}"),
        remedy=worker.remedy(action),
        advice=advice,
        instances=names(case.running),
    )


def unknown(case: Case) -> Iterator[str]:
    """Yield the facts about the queue that cannot be determined, and why."""
    queue = case.queue
    if queue.depth and queue.consumers is None and not (queue.is_paused or _consumers(case)):
        kind = "unknown" if case.facts.watched_apps else "unmanaged"
        yield (
            f"whether {kind} workers consume from {queue.name} (this broker does not count "
            "consumers)"
        )
    held = (task for each in case.workers for task in each.tasks if case.came_by(task))
    unheld = queue.hidden - sum(not each.is_acknowledged for each in held) if queue.hidden else 0
    if unheld > 0:
        yield (
            f"when {counted(unheld, 'hidden message')} of {queue.name} will return (no worker "
            "reports them: they are delayed, wait for a backoff, or belong to another worker)"
        )


def unread(queues: Iterable[QueueFacts]) -> Iterator[str]:
    """Yield one text for each error or doubt, naming the queues whose depth it concerns."""
    by_error: dict[str, list[str]] = {}
    for queue in queues:
        if error := queue.error or queue.depth_doubt:
            by_error.setdefault(error, []).append(queue.name)
    for error, unreadable in by_error.items():
        yield f"how many messages wait in {listed(unreadable)}: {error}"
