"""Describes the workers that a platform runs, in the terms of the scaler's rules."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence

from cyme.models.groups import Queues, sorted_queues
from cyme.models.names import group_name
from cyme.models.records import App
from cyme.models.running_workers import RunningWorker
from cyme.models.scaling import WorkerLoad
from cyme.watching.scaling.rules.inputs import Worker


def namesakes_among(workers: Sequence[RunningWorker]) -> set[str]:
    counts = Counter((each.node, each.broker) for each in workers)
    return {each.id for each in workers if counts[each.node, each.broker] > 1}


def works_for(worker: RunningWorker, app: App) -> bool:
    """A worker whose app is not known works for each app whose queues it consumes from."""
    return worker.app == app.name if worker.app else app.name in worker.apps


def queues_of(worker: RunningWorker) -> Queues:
    """Return the queues that count for a worker. Only a watch reads which of them are lasting."""
    return sorted_queues(worker.lasting_queues or worker.shared_queues)


def group_of(worker: RunningWorker) -> str:
    return worker.group if worker.lasting_queues else group_name(worker.shared_queues)


def unmanaged_by_group(workers: Iterable[RunningWorker]) -> defaultdict[str, list[RunningWorker]]:
    by_group: defaultdict[str, list[RunningWorker]] = defaultdict(list)
    for each in workers:
        by_group[group_of(each)].append(each)
    return by_group


def as_workers(
    unmanaged: Iterable[RunningWorker], loads: Mapping[str, WorkerLoad], depth: int
) -> list[Worker]:
    """Describe the unmanaged workers of a group. One without an answer may be too busy for it."""
    return [_unmanaged_worker(each, loads.get(each.id), depth) for each in unmanaged]


def _unmanaged_worker(worker: RunningWorker, load: WorkerLoad | None, depth: int) -> Worker:
    slots = (load.slots if load else None) or worker.slots or 1
    # All slots of a silent worker count as busy. Without a backlog, it may as well be stopping.
    usable = slots if load or depth else 1
    return Worker(name=worker.id, slots_min=usable, slots_max=slots, is_added=True, load=load)
