"""The loads of workers by their events, which name their worker. An answer only names its node."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from operator import attrgetter

from cyme.models.inspection import Holding
from cyme.models.running_workers import RunningWorker
from cyme.models.scaling import WorkerLoad
from cyme.watching.ledger.heard_workers import WorkerRecord
from cyme.watching.ledger.seen_workers import WorkerSeen, workers_seen
from cyme.watching.ledger.task_stats import TaskLedger


def reported_loads(
    workers: Sequence[RunningWorker], ledger: TaskLedger, now: float
) -> dict[str, WorkerLoad]:
    """Return the loads that are known, by the ids of their workers."""
    nodes = {each.node for each in workers}
    records = {each.id: each for each in ledger.present_workers(now)}
    held = (each for each in ledger.recents.held() if each.worker in nodes)
    seen = workers_seen(held, now, attrgetter("worker_id"))
    loads = {}
    for worker in workers:
        if record := records.get(worker.id):
            load = _as_heard(worker, record, seen.get(worker.id, WorkerSeen()))
        else:
            load = _as_listed(worker)
        if load is not None:
            loads[worker.id] = load
    return loads


def _as_heard(worker: RunningWorker, record: WorkerRecord, seen: WorkerSeen) -> WorkerLoad | None:
    if record.beats and not record.is_up:
        return None
    counts = Counter(each.holding for each in seen.tasks)
    return WorkerLoad(
        queues=worker.queues,
        slots=worker.slots,
        active=record.active,
        reserved=counts[Holding.RESERVED],
        begun=record.begun if worker.is_watched else worker.taken or 0,  # a watch enables events
        scheduled=counts[Holding.SCHEDULED],
    )


def _as_listed(worker: RunningWorker) -> WorkerLoad | None:
    """Return the load of a worker that has sent no event, or whose events another branch reads."""
    is_idle = worker.is_watched and worker.answers  # a task would have caused an event
    if worker.active is None and not is_idle:
        return None
    return WorkerLoad(
        queues=worker.queues, slots=worker.slots, active=worker.active or 0, begun=worker.taken or 0
    )
