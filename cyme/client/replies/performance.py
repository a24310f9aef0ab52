"""The replies about the time and the memory that tasks take."""

from collections.abc import Sequence

from cyme.client.info import TypedInfo


class MeasureInfo(TypedInfo):
    samples: int
    total: float
    mean: float
    largest: float


class DistributionInfo(MeasureInfo):
    median: float
    p95: float


class SummaryInfo(TypedInfo):
    runs: int
    failed: int
    retried: int
    partial_waits: int
    wait_s: DistributionInfo | None
    run_s: DistributionInfo | None
    cpu_s: DistributionInfo | None
    peak_bytes: DistributionInfo | None
    kept_bytes: MeasureInfo | None


class RiseInfo(TypedInfo):
    measure: str
    before: float
    after: float


class RegressionInfo(TypedInfo):
    app: str | None
    name: str
    release: int | None
    changes: Sequence[RiseInfo]
    summary: str


class RegressionsInfo(TypedInfo):
    regressions: Sequence[RegressionInfo]
    missing: Sequence[str]


class RankedNameInfo(TypedInfo):
    runs: int
    failed: int
    retried: int
    app: str | None
    name: str
    time_share: float
    change: float | None
    wait_s: MeasureInfo | None
    run_s: MeasureInfo | None
    cpu_s: MeasureInfo | None
    peak_bytes: MeasureInfo | None
    kept_bytes: MeasureInfo | None
    regression: RegressionInfo | None


class RankingInfo(TypedInfo):
    since: str
    count: int
    names: Sequence[RankedNameInfo]
    missing: Sequence[str]


class PerformanceStepInfo(SummaryInfo):
    at: str


class ReleaseSummaryInfo(SummaryInfo):
    release: int


class ReleaseMarkInfo(TypedInfo):
    number: int
    at: str
    state: str
    doubts: Sequence[str]


class BarInfo(TypedInfo):
    """A bar of a histogram."""

    low: float
    high: float
    runs: int


class HistogramsInfo(TypedInfo):
    wait_s: Sequence[BarInfo]
    run_s: Sequence[BarInfo]
    cpu_s: Sequence[BarInfo]
    peak_bytes: Sequence[BarInfo]


class ExtremeInfo(TypedInfo):
    """One of the slowest or largest runs."""

    uuid: str
    at: str
    value: float


class NamePerformanceInfo(SummaryInfo):
    app: str | None
    name: str
    since: str
    step_s: int
    step_hours: int
    steps_since: str
    change: float | None
    regression: RegressionInfo | None
    steps: Sequence[PerformanceStepInfo]
    histograms: HistogramsInfo
    releases: Sequence[ReleaseMarkInfo]
    compared: Sequence[ReleaseSummaryInfo]
    slowest: Sequence[ExtremeInfo]
    largest: Sequence[ExtremeInfo]
    schedules: Sequence[str]
    has_limit: bool
    other_apps: Sequence[str | None]
    missing: Sequence[str]
