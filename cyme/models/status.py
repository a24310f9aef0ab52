"""The status of an instance, which replies show beside its record."""

from __future__ import annotations

from enum import StrEnum

from msgspec import Struct

#: Parts of the reason of a change that is queued, and of one that is blocked.
IN_TURN = "runs anew, one after the other"
NOT_TAKEN_UP = "what it was changed to cannot be taken up"

#: Precedes the reason why this machine cannot start a worker's successor.
NO_SUCCESSOR = "the next worker could not start"

#: Begins the reason of an instance that its branch cannot ask.
WITHOUT_BROKER = "its process is alive, but its broker does not answer"


class ChangeState(StrEnum):
    """Whether a change still has to restart the worker of an instance, and what it waits for."""

    NONE = "none"
    QUEUED = "queued"  # it waits for its turn, or for its release
    DELAYED = "delayed"  # it waits for its application to load, or for its broker
    BLOCKED = "blocked"  # no worker could start with the change


class InstanceState(StrEnum):
    """The state of an instance, from its desired and its observed state.

    ``stopped`` means that the user stopped it. ``disabled`` means that the restart policy did.
    ``unknown`` means that its broker or its owner cannot be reached.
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


class InstanceStatus(Struct, frozen=True, kw_only=True):
    """The state of an instance, and why."""

    state: InstanceState
    reason: str
    #: Its processes: the worker's main process first, and those of earlier workers last. Empty if
    #: none runs.
    pids: tuple[int, ...] = ()
    restarts: int = 0  # how often it was restarted since its branch started
    since: float = 0.0
    change: ChangeState | None = None  # None unless a supervisor reported it
    #: Whether a task keeps its worker from answering; None unless a supervisor reported it.
    is_blocked: bool | None = None
    #: How often its worker ended unasked or hung; None if its branch does not report that.
    crashes: int | None = None


UNSEEN = InstanceStatus(state=InstanceState.PENDING, reason="the supervisor has not checked it yet")
