"""Tasks that have not ended, as their queues and their workers show them: plain values."""

from __future__ import annotations

from msgspec import Struct

from cyme.base.text.arguments import Unmasked


class OpenTask(Struct, frozen=True, gc=False):
    """A task that waits or runs. There may be very many, so the garbage collector skips them."""

    uuid: str
    name: str
    queue: str  # empty if it is not known
    groups: tuple[str, ...] = ()
    runs: bool = False
    #: When it was sent, in seconds since 1970 UTC. Only messages that Cyme sends have this.
    sent_at: float | None = None
    is_retry: bool = False
    unmasked: Unmasked | None = None  # its arguments, as the headers of its message have them
    shadow: str = ""


class Holdings(Struct, frozen=True, kw_only=True):
    """The tasks that a worker has received and not finished.

    Attributes:
        unlisted: How many more it may have taken, which it cannot list.
        is_current: Whether it has the commands of this release. Otherwise it does not know groups,
            and cannot confirm that it has ended a task.
    """

    tasks: tuple[OpenTask, ...] = ()
    unlisted: int = 0
    is_current: bool = True
    can_terminate: bool = True
    #: Whether its pool still starts a task that was revoked while it waited in the pool.
    runs_revoked: bool = False
    #: Why it lacks Cyme's addition for cancels, if it reports that.
    why_not_current: str = ""


class CancelOutcome(Struct, frozen=True, kw_only=True):
    """The ids of the cancelled tasks that a worker had already started.

    Attributes:
        running: Tasks that keep running.
        ended: Tasks that began while the cancel was on its way, and are over.
        terminated: Tasks that were ended, with all of their processes.
        ending: Tasks that were sent a signal and have not ended yet.
        with_children: Terminated tasks in greenlets, during which processes started that still run.
        out_of_reach: Tasks that their own ``Strategy`` had taken. They may wait, run or be over.
    """

    running: frozenset[str] = frozenset()
    ended: frozenset[str] = frozenset()
    terminated: frozenset[str] = frozenset()
    ending: frozenset[str] = frozenset()
    with_children: frozenset[str] = frozenset()
    out_of_reach: frozenset[str] = frozenset()
