"""Rule: does a worker that Cyme does not manage take the tasks of an app?"""

from __future__ import annotations

from collections.abc import Iterator

from cyme.base.text.words import counted, duration, listed
from cyme.models.running_workers import Presence, RunningWorker
from cyme.watching.diagnosis.rules.findings import Cause, Evidence, Finding
from cyme.watching.diagnosis.rules.inputs import Facts


def unmanaged_workers(facts: Facts) -> Iterator[Finding]:
    return filter(None, (_harm(facts, each) for each in facts.unmanaged))


def _is_former_worker(facts: Facts, worker: RunningWorker) -> bool:
    """Return whether it is a worker that an instance had on a branch that has left the cluster.

    The next event leader may have missed its shutdown. It would answer if it still ran.
    """
    name = worker.node.partition("@")[0]
    return not worker.has_answered and any(each.instance == name for each in facts.workers)


def _harm(facts: Facts, worker: RunningWorker) -> Finding | None:
    """Return the finding of a worker that discards tasks, sends them twice, or competes for them.

    A worker is not a finding if it is the only consumer of an app's queue and works correctly.
    """
    if worker.state is Presence.GONE or _is_former_worker(facts, worker):
        return None
    ours = {name for each in facts.workers if each.runs for name in each.queues}
    contested = [name for name in worker.shared_queues if name in ours]
    queues = listed(contested or worker.shared_queues)
    has_beat = worker.node in facts.beats
    if worker.shared_queues and (worker.discarded or (worker.missing_tasks and contested)):
        harm = f"takes tasks from {queues} and discards those that it cannot run"
    elif has_beat and facts.has_schedules:
        harm = "runs its own beat (-B), so periodic tasks are sent twice"
    elif contested and (worker.taken or worker.sends_events):
        harm = f"takes tasks from {queues}"
    else:
        return None
    process = f"it is process {worker.pid}, and has run for {duration(worker.uptime_s or 0.0)}"
    seen = (
        *worker.problems,
        has_beat and "it runs its own beat (-B), which also sends periodic tasks",
        worker.taken and f"it has started {counted(worker.taken, 'task')}",
        worker.pid and process,
    )
    age_s = facts.age(worker.seen_at)
    return Finding(
        cause=Cause.UNMANAGED_WORKER,
        app=next(iter(worker.apps), ""),
        queue=next(iter(contested or worker.shared_queues), ""),
        name=worker.node,
        reason=f"{worker.node}, a worker that Cyme does not manage, {harm}.",
        evidence=tuple(Evidence(each, age_s) for each in seen if each and isinstance(each, str)),
        command="cyme get unmanaged-workers",
        advice=(
            "Stop it on its machine, or give it its own queues. It may run different code from "
            "Cyme's workers, and Cyme does not restart it."
        ),
    )
