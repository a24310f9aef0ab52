"""Scaling by waiting time: the policy of an app, and the marks that it leaves on instances.

Both are stored as policies (``cyme.models.policies``). Callers write the policy. The scaler writes
marks, and never changes the parameters of an instance, so it does not compete with a caller or
with a fleet file.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Final

from cyme.errors import InvalidRequest
from cyme.models.pools import pool_named
from cyme.models.records import Instance, WorkerSpec

#: The kinds of the two policies.
SCALING: Final = "scaling"
MARK: Final = "scaling-mark"

WORKERS_MAX: Final = 1_000

#: A policy has these values unless the caller gives others.
WAIT_UNDER_S: Final = 30.0
WORKERS_USUAL_MIN: Final = 1
CALM_S: Final = 600.0

#: A pool grows to this size if neither Cyme nor the application sets its concurrency.
CONCURRENCY_USUAL_MAX: Final = 4


@dataclass(frozen=True, slots=True, kw_only=True)
class Bounds:
    """The longest waiting time that an app accepts, and how many workers it may have for that."""

    wait_under_s: float = WAIT_UNDER_S
    min: int = WORKERS_USUAL_MIN
    max: int
    max_concurrency: int | None = None  # None leaves it to the instances and the application
    calm_s: float = CALM_S  # the app shrinks after it has needed less for this long


@dataclass(frozen=True, slots=True, kw_only=True)
class Scaling:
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


@dataclass(frozen=True, slots=True, kw_only=True)
class Mark:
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


@dataclass(frozen=True, slots=True, kw_only=True)
class WorkerLoad:
    """A worker's answers to the scaler."""

    queues: tuple[str, ...] = ()
    slots: int | None = None
    active: int = 0
    reserved: int = 0  # tasks that wait for a slot
    begun: int = 0  # tasks that it has begun since it started
    scheduled: int | None = None  # tasks that wait for their ETA; None if it was not asked
    is_throttled: bool = False  # whether it has run a task that has a rate limit


def changed(
    scaling: Scaling, given: Mapping[str, float | None], until: float | None, now: float
) -> Scaling:
    """Return a policy after a caller's change of some fields of its ``Bounds``.

    A field that is not given keeps its value, and None resets it. A change with ``until`` leaves
    the standing bounds alone. A change without it ends the temporary bounds.
    """
    scaling = scaling.at(now)
    before = scaling.bounds if until is not None else scaling.standing or scaling.temporary
    values = {name: getattr(before, name) for name in Bounds.__dataclass_fields__ if before}
    values = {name: value for name, value in {**values, **given}.items() if value is not None}
    if "max" not in values:
        raise InvalidRequest.of("max", "is required: it limits the number of workers")
    bounds = Bounds(**values)
    if bounds.min > bounds.max:
        raise InvalidRequest.of("min", f"must not be over max, and {bounds.min} > {bounds.max}")
    if until is None:
        return Scaling(standing=bounds)
    return replace(scaling, temporary=bounds, until=until)


def concurrency_max(bounds: Bounds, effective: WorkerSpec, *, is_set: bool) -> int:
    """Return the limit to which the scaler may raise a pool.

    ``is_set`` is whether Cyme or the application sets the concurrency of the worker.
    """
    own, pool = effective.max_concurrency or 1, pool_named(effective.pool)
    if not pool.can_autoscale:
        return own
    wanted = bounds.max_concurrency or (own if is_set else CONCURRENCY_USUAL_MAX)
    return max(own, min(wanted, pool.concurrency_max))
