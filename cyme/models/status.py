"""The status of an instance, which replies show beside its record."""

from __future__ import annotations

from enum import StrEnum

from cyme.lazy_dataclasses import dataclass

#: What the reason ends with where a worker runs on as it was until it is its turn to restart.
IN_TURN = "runs anew, one after the other"

#: What the reason says before why a worker runs on as it was, as nothing runs with the change.
NOT_TAKEN_UP = "what it was changed to cannot be taken up"

#: What the reason ends with while a worker waits for its application to load before it restarts.
LOADING = "its application is being loaded"

#: What the reason ends with while a restart is put off because the broker does not answer.
WAITS_FOR_BROKER = "it restarts when its broker answers"

#: What stands before the lack of this machine for which a restart is put off.
NO_SUCCESSOR = "the next worker could not start"


class InstanceState(StrEnum):
    """Where an instance stands between the desired state and what runs.

    ``stopped`` is what the user desired; ``disabled`` is what the restart policy did; in
    ``unknown`` its broker or its owner cannot be asked.
    """

    PENDING = "pending"
    STARTING = "starting"
    RUNNING = "running"
    UNRESPONSIVE = "unresponsive"
    STOPPING = "stopping"
    STOPPED = "stopped"
    BACKOFF = "backoff"
    DISABLED = "disabled"
    UNKNOWN = "unknown"


@dataclass(frozen=True, slots=True, kw_only=True)
class InstanceStatus:
    """The state of an instance, and why."""

    state: InstanceState
    reason: str
    #: Its processes, the worker's main process first, those of earlier workers that finish their
    #: tasks last; empty when none runs.
    pids: tuple[int, ...] = ()
    restarts: int = 0  # how often it was restarted since its branch started
    since: float = 0.0


UNSEEN = InstanceStatus(state=InstanceState.PENDING, reason="the supervisor has not checked it yet")
