"""Decides on a worker's health from observations of the worker, and checks of its broker."""

from __future__ import annotations

from math import inf
from typing import NamedTuple

from cyme.worker_protocol import health
from cyme.worker_protocol.health import Health
from cyme.worker_protocol.workload import Obstacle

#: A loop without any timer sleeps for up to ten seconds. After this many, it counts as silent.
SILENT_S = 15.0

#: The first connection, the first start of a pool and the end of a stop may take this many seconds.
TRANSITION_S = 300.0


class Activity(NamedTuple):
    """A worker at one moment.

    Attributes:
        turned_at: When its loop last made a pass; ``-inf`` before the first.
        is_connected: Whether the loop has made a pass since the last loss of the connection.
        is_blocked: Whether a task runs in the main process, where it can block the loop.
        has_pool: Whether its pool has got ready, as far as that is known.
        received: How many messages it has received; ``started`` counts the tasks that have begun.
    """

    at: float
    turned_at: float
    is_connected: bool
    is_stopping: bool
    is_blocked: bool
    has_pool: bool
    received: int
    started: int


class Suspicion(NamedTuple):
    """A possible fault, which counts once it has lasted ``limit_s`` seconds.

    Any progress of the worker makes it another suspicion.
    """

    fault: Health
    progress: object
    limit_s: float


class Evidence(NamedTuple):
    """The times of the first and the last check in a row that have supported a suspicion."""

    suspicion: Suspicion | None = None
    since: float = 0.0
    until: float = 0.0

    def supported(self, suspicion: Suspicion, now: float) -> Evidence:
        return Evidence(suspicion, self.since if suspicion == self.suspicion else now, now)

    @property
    def fault(self) -> Health | None:
        """The fault that the checks have proved."""
        if self.suspicion is None or self.until - self.since < self.suspicion.limit_s:
            return None
        return self.suspicion.fault


def suspicion_of(
    seen: Activity, obstacle: Obstacle | None, reserved_id: str, process_start_s: float
) -> Suspicion | None:
    """Return the fault that the worker has if nothing changes.

    Args:
        obstacle: None if it is unknown.
        reserved_id: A task that waits for the pool; the same one as long as that waits.
        process_start_s: How long the application allows for the start of a process.
    """
    apparent = apparent_health(seen)
    transition_s = max(TRANSITION_S, process_start_s)
    if apparent is health.STOPPING:
        is_waiting = obstacle is Obstacle.RUNNING
        return None if is_waiting else Suspicion(health.STOP_HANGS, None, transition_s)
    if apparent is health.STARTING:
        return Suspicion(health.STUCK, None, transition_s)
    if apparent is health.WAITING:
        return None if seen.is_blocked else Suspicion(health.STUCK, seen.received, health.FAULT_S)
    if obstacle is Obstacle.POOL:
        # Celery waits for the first processes of a pool as long as they take.
        limit_s = max(health.FAULT_S, process_start_s) if seen.started else transition_s
        return Suspicion(health.POOL_STALLED, (seen.started, reserved_id), limit_s)
    if obstacle is Obstacle.NONE:
        return Suspicion(health.STALLED, (seen.started, seen.received), health.FAULT_S)
    return None


def apparent_health(seen: Activity) -> Health:
    """Return the health of a worker against which there is no evidence."""
    if seen.is_stopping:
        return health.STOPPING
    if seen.turned_at == -inf:
        return health.STARTING
    is_turning = seen.is_blocked or seen.at - seen.turned_at < SILENT_S
    if not (seen.is_connected and is_turning):
        return health.WAITING
    return health.CONSUMING if seen.has_pool or seen.started else health.POOL_STARTING
