"""Scaling by waiting time: the policies of an app and its groups, and the marks on instances.

All are stored as policies (``cyme.models.policies``). Callers write the app's policy, those of its
groups, and the pause. Each is a record of its own. The scaler writes marks, and never changes the
parameters of an instance, so it does not compete with a caller or with a fleet file.
"""

from __future__ import annotations

from typing import Any, Final

from msgspec import Struct

from cyme.models.groups import Queues
from cyme.models.pools import pool_named
from cyme.models.records import Instance, WorkerSpec
from cyme.values import asdict, replace

#: The kinds of the policies.
SCALING: Final = "scaling"
GROUP_SCALING: Final = "scaling-group"
PAUSE: Final = "scaling-pause"
MARK: Final = "scaling-mark"

WORKERS_MAX: Final = 1_000

#: A policy has these values unless the caller gives others.
WAIT_UNDER_S: Final = 30.0
WORKERS_USUAL_MIN: Final = 1
CALM_S: Final = 600.0

#: A pool grows to this size if neither Cyme nor the application sets its concurrency.
CONCURRENCY_USUAL_MAX: Final = 4


class Bounds(Struct, frozen=True, kw_only=True):
    """The longest waiting time that an app accepts, and how many workers it may have for that."""

    wait_under_s: float = WAIT_UNDER_S
    min: int = WORKERS_USUAL_MIN
    max: int
    max_concurrency: int | None = None  # None leaves it to the instances and the application
    calm_s: float = CALM_S  # the app shrinks after it has needed less for this long


class Scaling(Struct, frozen=True, kw_only=True):
    """The scaling policy of an app. Temporary bounds replace the standing ones until they end."""

    standing: Bounds | None = None
    temporary: Bounds | None = None
    until: float | None = None  # seconds since 1970 UTC

    def at(self, now: float) -> Scaling:
        """Return the policy without temporary bounds that have ended."""
        has_ended = self.until is not None and self.until <= now
        return Scaling(standing=self.standing) if has_ended else self

    @property
    def bounds(self) -> Bounds | None:
        return self.temporary or self.standing


class GroupBounds(Struct, frozen=True, kw_only=True):
    """The bounds that a caller has given to one group. None leaves a bound to the app."""

    wait_under_s: float | None = None
    min: int | None = None
    max: int | None = None
    max_concurrency: int | None = None
    calm_s: float | None = None

    @property
    def given(self) -> dict[str, Any]:
        return {name: value for name, value in asdict(self).items() if value is not None}

    def over(self, app: Bounds | None) -> Bounds:
        """Return the bounds that apply to the group, given those of its app."""
        # A branch of 0.2 may have deleted the policy that had the only maximum.
        app = app or Bounds(max=self.min or WORKERS_USUAL_MIN)
        # The app's minimum counts all its workers, so each group needs only one of them.
        return replace(app, **{"min": min(app.min, WORKERS_USUAL_MIN), **self.given})


class GroupScaling(Struct, frozen=True, kw_only=True):
    """The scaling policy of the workers that consume from exactly some queues; see ``Scaling``."""

    queues: Queues
    standing: GroupBounds | None = None
    temporary: GroupBounds | None = None
    until: float | None = None

    def at(self, now: float) -> GroupScaling:
        has_ended = self.until is not None and self.until <= now
        return GroupScaling(queues=self.queues, standing=self.standing) if has_ended else self

    @property
    def bounds(self) -> GroupBounds | None:
        return self.temporary or self.standing


class Pause(Struct, frozen=True, kw_only=True):
    """While an app has this, its policies stay and the scaler runs no worker for it."""

    until: float | None = None  # seconds since 1970 UTC; None lasts until a caller ends it

    def lasts_at(self, now: float) -> bool:
        return self.until is None or now < self.until


class Mark(Struct, frozen=True, kw_only=True):
    """The scaler's notes on one instance. Moments are seconds since 1970 UTC."""

    instance: str
    generation: int  # a later instance of the same name does not inherit the mark
    is_added: bool = False  # whether the scaler created the instance, and may therefore delete it
    is_retiring: bool = False  # whether it has left its queues, to be deleted when it is idle
    concurrency: int | None = None  # the limit to which the scaler has raised its pool
    until: float | None = None  # when a temporary instance retires
    stopped_until: float | None = None  # when a stopped instance starts again
    stopped_version: int = 0  # the version of its record that the stop wrote

    @classmethod
    def blank(cls, instance: Instance) -> Mark:
        return cls(instance=instance.name, generation=instance.generation)

    @property
    def is_blank(self) -> bool:
        return self == Mark(instance=self.instance, generation=self.generation)

    @property
    def is_transient(self) -> bool:
        """Whether the scaler will delete the instance."""
        return self.is_added or self.until is not None


class WorkerLoad(Struct, frozen=True, kw_only=True):
    """A worker's answers to the scaler."""

    queues: tuple[str, ...] = ()
    slots: int | None = None
    active: int = 0
    reserved: int = 0  # tasks that wait for a slot
    begun: int = 0  # tasks that it has begun since it started
    scheduled: int | None = None  # tasks that wait for their ETA; None if it was not asked
    is_throttled: bool = False  # whether it has run a task that has a rate limit


def concurrency_max(bounds: Bounds, effective: WorkerSpec, *, is_set: bool) -> int:
    """Return the limit to which the scaler may raise a pool.

    ``is_set`` is whether Cyme or the application sets the concurrency of the worker.
    """
    own = effective.max_concurrency or 1
    pool = pool_named(effective.pool)
    if not pool.can_autoscale:
        return own
    ceiling = bounds.max_concurrency or (own if is_set else CONCURRENCY_USUAL_MAX)
    return max(own, min(ceiling, pool.concurrency_max))
