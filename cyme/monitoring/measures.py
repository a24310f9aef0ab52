"""What the parts of a branch count of themselves, for ``/metrics``: read, never asked for."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import field

from cyme.brokers.measures import BrokerMeasures
from cyme.lazy_dataclasses import dataclass
from cyme.models.histogram import Histogram

#: Upper ends of the durations of a pass of the supervisor, in seconds.
RECONCILE_BOUNDS_S = (0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5)


@dataclass(frozen=True, slots=True, kw_only=True)
class DatabaseMeasures:
    """What is counted of the database.

    Attributes:
        busy_s: How long its commits took together, in seconds.
    """

    is_well: bool = True
    waiting: int = 0
    writes: int = 0
    commits: int = 0
    busy_s: float = 0.0


@dataclass(frozen=True, slots=True, kw_only=True)
class ScheduleMeasures:
    """When a schedule runs; moments are seconds since 1970 UTC.

    Attributes:
        due: When its last run was due that was looked at.
        delay_s: How long after that a worker took it; None if none did.
        next_at: When it runs next, paused or not; None for never.
    """

    app: str
    name: str
    due: float
    delay_s: float | None
    next_at: float | None


@dataclass(frozen=True, slots=True, kw_only=True)
class BranchMeasures:
    """What the parts of a branch count.

    Attributes:
        reconciles: How long the passes of the supervisor took.
        brokers: Each broker in use, by its key, which holds no secret.
        sockets: What passed the sockets of the cluster and what did not, by what it is.
        faults: Messages of others that were dropped as they were not of the protocol.
        leases: Of how many brokers it sends the runs of schedules.
    """

    restarts: int = 0
    reconciles: Histogram = field(default_factory=lambda: Histogram(RECONCILE_BOUNDS_S))
    brokers: Mapping[str, BrokerMeasures] = field(default_factory=dict)
    database: DatabaseMeasures = field(default_factory=DatabaseMeasures)
    sockets: Mapping[str, int] = field(default_factory=dict)
    faults: int = 0
    schedules: Sequence[ScheduleMeasures] = ()
    leases: int = 0
