"""Tasks that have not ended, as their queues and their workers show them: plain values."""

from __future__ import annotations

from typing import NamedTuple

from cyme.lazy_dataclasses import dataclass


class OpenTask(NamedTuple):
    """A task that waits or runs. There may be very many, so it is a tuple."""

    uuid: str
    name: str
    queue: str  # empty if it is not known
    groups: tuple[str, ...] = ()
    runs: bool = False
    #: When it was sent, in seconds since 1970 UTC; only messages that Cyme sends say that.
    sent_at: float | None = None
    is_retry: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class Holdings:
    """The tasks that a worker has taken and not ended.

    Attributes:
        unlisted: How many more it may have taken, which it cannot list.
        is_current: Whether it has the commands of this release. Otherwise it does not know groups,
            and cannot confirm that it has ended a task.
    """

    tasks: tuple[OpenTask, ...] = ()
    unlisted: int = 0
    is_current: bool = True
    can_terminate: bool = True
    #: Whether its pool begins a task that waited there although the task was revoked meanwhile.
    runs_revoked: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class CancelOutcome:
    """The ids of the cancelled tasks that a worker had begun already.

    Attributes:
        running: Tasks that go on.
        ended: Tasks that began while the cancel was on its way, and are over.
        terminated: Tasks that were ended, with all of their processes.
        ending: Tasks that were sent a signal and have not ended yet.
        with_children: Terminated tasks in greenlets, during which processes started that live on.
    """

    running: frozenset[str] = frozenset()
    ended: frozenset[str] = frozenset()
    terminated: frozenset[str] = frozenset()
    ending: frozenset[str] = frozenset()
    with_children: frozenset[str] = frozenset()
