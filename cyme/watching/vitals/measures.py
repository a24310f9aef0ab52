"""The counters of a branch's parts, for ``/metrics``. Reading them sends no request."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from msgspec import Struct, field

from cyme.brokers.measures import BrokerMeasures
from cyme.models.figures.histogram import Histogram

#: The histogram buckets for the duration of a supervisor pass, in seconds.
RECONCILE_BOUNDS_S = (0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5)


class DatabaseMeasures(Struct, frozen=True, kw_only=True):
    """The counters of the database.

    Attributes:
        busy_s: The total duration of its commits, in seconds.
    """

    is_well: bool = True
    waiting: int = 0
    writes: int = 0
    commits: int = 0
    busy_s: float = 0.0


class ScheduleMeasures(Struct, frozen=True, kw_only=True):
    """When a schedule runs; moments are seconds since 1970 UTC.

    Attributes:
        due: The due time of its last checked run.
        delay_s: How long after that a worker took it; None if none did.
        next_at: When it runs next, paused or not; None for never.
    """

    app: str
    name: str
    due: float
    delay_s: float | None
    next_at: float | None


class BranchMeasures(Struct, frozen=True, kw_only=True):
    """The counters of a branch's parts.

    Attributes:
        reconciles: How long the passes of the supervisor took.
        brokers: Each broker in use, by its key, which contains no secret.
        sockets: The counters of the cluster's sockets, for passed and dropped messages, by kind.
        faults: Messages of other branches that were dropped because they violated the protocol.
        leases: The number of brokers on which it sends the runs of schedules.
    """

    restarts: int = 0
    crashes: int = 0
    reconciles: Histogram = field(default_factory=lambda: Histogram(RECONCILE_BOUNDS_S))
    brokers: Mapping[str, BrokerMeasures] = field(default_factory=dict)
    database: DatabaseMeasures = field(default_factory=DatabaseMeasures)
    sockets: Mapping[str, int] = field(default_factory=dict)
    faults: int = 0
    schedules: Sequence[ScheduleMeasures] = ()
    leases: int = 0
