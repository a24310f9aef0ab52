"""The one rule for whether a worker should be taking tasks. The probes and the diagnosis apply it.

The probes count the tasks inside the worker, and the diagnosis counts them in the worker's answers
and events. Each caller then decides how long an obstacle may last, and what follows.
"""

from __future__ import annotations

from enum import Enum
from math import inf
from typing import NamedTuple


class Obstacle(Enum):
    """Why a worker begins no further task."""

    NONE = "none"  # so it should take any task that waits in its queues
    RUNNING = "running"  # it runs tasks
    POOL = "pool"  # it has tasks that are ready, and its pool starts none
    ETAS = "etas"  # tasks that wait for their ETA fill its prefetch count
    FIXED_PREFETCH = "fixed-prefetch"  # they fill the count that the broker keeps to
    THROTTLED = "throttled"  # tasks that wait for a rate limit or a batch fill the count


class Workload(NamedTuple):
    """The tasks that a worker has.

    Attributes:
        unacknowledged: How many of the running tasks still count towards the prefetch count.
        reserved: How many are ready, and wait for a slot.
        scheduled: How many wait for their ETA.
        throttled: How many wait for a rate limit or a batch; infinite if that may be any number.
        prefetch: Its prefetch count, which Celery raises for each task with an ETA.
        fixed_prefetch: The count before those raises, if they do not reach its consumers. That is
            so on RabbitMQ without global QoS.
    """

    running: int = 0
    unacknowledged: int = 0
    reserved: int = 0
    scheduled: int = 0
    throttled: float = 0
    prefetch: float = inf
    fixed_prefetch: float = inf


def obstacle_of(workload: Workload) -> Obstacle:
    if workload.reserved and not workload.running:
        return Obstacle.POOL
    if workload.scheduled >= workload.prefetch:
        return Obstacle.ETAS
    kept = workload.scheduled + workload.unacknowledged
    if workload.scheduled and not workload.reserved and kept >= workload.fixed_prefetch:
        return Obstacle.FIXED_PREFETCH
    most = min(workload.prefetch, workload.fixed_prefetch)
    if workload.throttled and kept + workload.throttled >= most:
        return Obstacle.THROTTLED
    return Obstacle.RUNNING if workload.running else Obstacle.NONE
