"""Check: has a worker more processes than the limits of its container can carry?"""

from __future__ import annotations

from collections.abc import Iterator
from math import ceil
from shlex import quote
from statistics import median
from typing import Final

from cyme.base.text.sizes import rounded_size
from cyme.base.text.words import does
from cyme.models.inspection import Container
from cyme.watching.review.rules.inputs import ReviewedWorker, ReviewFacts
from cyme.watching.review.rules.items import Check, Item
from cyme.watching.review.rules.rule import Doubt, Fine, Statement

#: The quota is too small if it has run out in this part of the periods in which the container ran.
THROTTLED_PART: Final = 0.25
#: A period is usually 0.1 s long. The worker's own start must not decide.
THROTTLED_MIN: Final = 200

#: The processes may need this part of the memory.
MEMORY_PART: Final = 0.9
#: So many runs of a task show how much memory it needs.
RUNS_MIN: Final = 3


def too_many_processes(facts: ReviewFacts) -> Iterator[Statement]:
    workers = [each for each in facts.workers if each.settings.has_processes]
    if plain := [each.name for each in workers if each.settings.container is None]:
        yield Doubt(f"{does(plain, 'report')} no limits; 'import cyme_worker.attach' adds them")
    for worker in workers:
        if container := worker.settings.container:
            yield _of_memory(facts, worker, container) or _of_quota(worker, container) or Fine()


def _of_memory(facts: ReviewFacts, worker: ReviewedWorker, container: Container) -> Item | None:
    slots = worker.facts.slots_max or 1
    peaks = _peaks(facts, worker)
    if not container.memory_bytes or not peaks or slots == 1:
        return None
    task = max(peaks, key=peaks.__getitem__)
    # The processes share the memory of the main one, and a run's peak comes on top of that.
    shared = worker.settings.main_bytes
    own = peaks[task]
    if shared + slots * own <= MEMORY_PART * container.memory_bytes:
        return None
    fitting = max(1, int((MEMORY_PART * container.memory_bytes - shared) / own))
    return _item(
        worker,
        f"a memory limit of {rounded_size(container.memory_bytes)}",
        f"A run of {task} typically needs {rounded_size(own)}.",
        f"With {fitting + 1} such runs at once, the kernel may kill a process.",
        fitting,
    )


def _peaks(facts: ReviewFacts, worker: ReviewedWorker) -> dict[str, float]:
    """Return the typical peak of memory of each task that the worker runs."""
    peaks = {}
    for task in facts.tasks:
        measured = [each.peak_bytes for each in task.runs if each.peak_bytes]
        if len(measured) >= RUNS_MIN and any(each is worker for each in task.workers):
            peaks[task.name] = median(measured)
    return peaks


def _of_quota(worker: ReviewedWorker, container: Container) -> Item | None:
    fitting = ceil(container.processors)
    if not fitting or (worker.facts.slots_max or 1) <= fitting:
        return None
    if container.throttled < max(THROTTLED_MIN, THROTTLED_PART * container.periods):
        return None
    part = container.throttled / container.periods
    return _item(
        worker,
        f"a quota of {container.processors:g} CPU",
        f"The quota ran out in {part:.0%} of the periods in which the container ran.",
        "Each run takes longer already, and a stalled worker can miss its heartbeats and probes.",
        fitting,
    )


def _item(worker: ReviewedWorker, limit: str, seen: str, distance: str, fitting: int) -> Item:
    model = worker.facts.model
    least = worker.settings.least_slots
    kept = fitting if least is None else min(least, fitting)
    if model.is_supervised:
        cure = f"cyme autoscale {quote(worker.name)} {fitting} {kept}"
        advice = "That gives the instance fewer processes."
    elif least is None:
        cure = f"--concurrency {fitting}"
        advice = (
            "End the worker's command with that. Celery's default ignores a container's limits."
        )
    else:  # an autoscaler overrides --concurrency
        cure = f"--autoscale {fitting},{kept}"
        advice = "End the worker's command with that."
    # Pods come and go, so their group gives the item a name that lasts.
    subject = worker.name if model.is_supervised else model.group or worker.name
    return Item(
        check=Check.TOO_MANY_PROCESSES,
        app=model.app,
        subject=subject,
        reason=f"{worker.name} has {worker.facts.slots_max} processes and {limit}.",
        evidence=(seen,),
        distance=distance,
        cure=cure,
        advice=f"{advice} Or raise the limit.",
        weight=(worker.facts.slots_max or 1) / fitting,
    )
