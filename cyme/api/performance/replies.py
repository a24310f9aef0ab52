"""The replies about the performance of tasks. A figure that was not measured is null."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime

from msgspec import Struct


class MeasureReply(Struct, frozen=True, kw_only=True):
    """One measure, over the ``samples`` runs that have it."""

    samples: int
    total: float
    mean: float
    largest: float


class DistributionReply(MeasureReply, frozen=True, kw_only=True):
    """One measure with its percentiles, which are exact to 5 %."""

    median: float
    p95: float


class RunCountsReply(Struct, frozen=True, kw_only=True):
    """Each try of a task is a run. ``retried`` runs have ended with a retry."""

    runs: int
    failed: int
    retried: int


class SummaryReply(RunCountsReply, frozen=True, kw_only=True):
    """Some runs of one name.

    ``peak_bytes`` is how far the memory of a run's process rose above its size at the start, and
    ``kept_bytes`` how much larger the process was afterwards. ``partial_waits`` of the waits may
    lack the time in the queue, because no event reported the sending.
    """

    partial_waits: int
    wait_s: DistributionReply | None
    run_s: DistributionReply | None
    cpu_s: DistributionReply | None
    peak_bytes: DistributionReply | None
    kept_bytes: MeasureReply | None


class RiseReply(Struct, frozen=True, kw_only=True):
    """The means of a measure, such as ``run_s``, that has clearly risen."""

    measure: str
    before: float
    after: float


class RegressionReply(Struct, frozen=True, kw_only=True):
    """A name whose tasks are clearly slower or larger since a release, or else since a day."""

    app: str | None
    name: str
    release: int | None
    changes: Sequence[RiseReply]
    summary: str


class RegressionsReply(Struct, frozen=True, kw_only=True):
    """The largest regression first. The branches in ``missing`` did not answer."""

    regressions: Sequence[RegressionReply]
    missing: Sequence[str]


class RankedNameReply(RunCountsReply, frozen=True, kw_only=True):
    """The runs of one name in a span. ``app`` is null for workers that belong to no app.

    ``time_share`` is its part of the time that all ranked names have run. ``change`` is its mean
    run time divided by that of the day before.
    """

    app: str | None
    name: str
    time_share: float
    change: float | None
    wait_s: MeasureReply | None
    run_s: MeasureReply | None
    cpu_s: MeasureReply | None
    peak_bytes: MeasureReply | None
    kept_bytes: MeasureReply | None
    regression: RegressionReply | None


class RankingReply(Struct, frozen=True, kw_only=True):
    """The first of ``count`` names. The branches in ``missing`` did not answer."""

    since: datetime
    count: int
    names: Sequence[RankedNameReply]
    missing: Sequence[str]


class PerformanceStepReply(SummaryReply, frozen=True, kw_only=True):
    """The runs that ended in the step that begins ``at``."""

    at: datetime


class ReleaseSummaryReply(SummaryReply, frozen=True, kw_only=True):
    """The runs under one release. 0 stands for the code before the app's first release."""

    release: int


class ReleaseMarkReply(Struct, frozen=True, kw_only=True):
    """When a release began, its state, and the evidence that was too thin to fail it."""

    number: int
    at: datetime
    state: str
    doubts: Sequence[str]


class BarReply(Struct, frozen=True, kw_only=True):
    """A bar of a histogram: the runs whose value is at least ``low``, and below ``high``."""

    low: float
    high: float
    runs: int


class HistogramsReply(Struct, frozen=True, kw_only=True):
    """The bars of each measure. Their widths grow by an equal factor, after a first from zero."""

    wait_s: Sequence[BarReply]
    run_s: Sequence[BarReply]
    cpu_s: Sequence[BarReply]
    peak_bytes: Sequence[BarReply]


class ExtremeReply(Struct, frozen=True, kw_only=True):
    """A task with one of the highest values of a measure."""

    uuid: str
    at: datetime
    value: float


class NamePerformanceReply(SummaryReply, frozen=True, kw_only=True):
    """The runs of one name in a span. Steps without runs are left out.

    ``compared`` has the app's last two releases, the earlier first, if both have run the name
    within the week. ``slowest`` is by ``run_s``, and ``largest`` by ``peak_bytes``. If all runs
    are in the last hour or day, the steps are those of that shorter span: they cover ``step_hours``
    from ``steps_since``.
    """

    app: str | None
    name: str
    since: datetime
    step_s: int
    step_hours: int
    steps_since: datetime
    change: float | None
    regression: RegressionReply | None
    steps: Sequence[PerformanceStepReply]
    histograms: HistogramsReply
    releases: Sequence[ReleaseMarkReply]
    compared: Sequence[ReleaseSummaryReply]
    slowest: Sequence[ExtremeReply]
    largest: Sequence[ExtremeReply]
    schedules: Sequence[str]
    has_limit: bool
    other_apps: Sequence[str | None]
    missing: Sequence[str]
