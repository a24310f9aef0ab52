"""Decides on a worker's health from observations of the worker, and checks of its broker."""

from __future__ import annotations

from math import inf
from typing import NamedTuple

from cyme.worker_protocol import health
from cyme.worker_protocol.health import Health

#: A loop without any timer sleeps for up to ten seconds. After this many, it counts as silent.
SILENT_S = 15.0


class Observation(NamedTuple):
    """A worker at one moment.

    Attributes:
        turned_at: When its loop last made a pass; ``-inf`` before the first.
        is_connected: Whether the loop has made a pass since the last loss of the connection.
        is_blocked: Whether a task runs in the main process, where it can block the loop.
        is_idle: Whether the worker runs no task, and has no reason to leave one in a queue.
        progress: Rises with each task that the worker receives or starts.
    """

    at: float
    turned_at: float
    is_connected: bool
    is_stopping: bool
    is_blocked: bool
    is_idle: bool
    progress: int


class Suspicion(NamedTuple):
    """A possible fault. Any progress of the worker makes it another suspicion."""

    fault: Health
    progress: int


class Evidence(NamedTuple):
    """The times of the first and the last check in a row that have supported a suspicion."""

    suspicion: Suspicion | None = None
    since: float = 0.0
    until: float = 0.0

    def supported(self, suspicion: Suspicion, now: float) -> Evidence:
        return Evidence(suspicion, self.since if suspicion == self.suspicion else now, now)


def suspicion_of(seen: Observation) -> Suspicion | None:
    """Return the fault that a check of the broker could confirm."""
    apparent = _apparent_health(seen)
    if apparent is health.WAITING and not seen.is_blocked:
        return Suspicion(health.STUCK, seen.progress)
    if apparent is health.CONSUMING and seen.is_idle:
        return Suspicion(health.STALLED, seen.progress)
    return None


def health_of(seen: Observation, evidence: Evidence, fault_s: float) -> Health:
    suspicion = suspicion_of(seen)
    if suspicion and suspicion == evidence.suspicion and evidence.until - evidence.since >= fault_s:
        return suspicion.fault
    return _apparent_health(seen)


def _apparent_health(seen: Observation) -> Health:
    if seen.is_stopping:
        return health.STOPPING
    if seen.turned_at == -inf:
        return health.STARTING
    is_turning = seen.is_blocked or seen.at - seen.turned_at < SILENT_S
    return health.CONSUMING if seen.is_connected and is_turning else health.WAITING
