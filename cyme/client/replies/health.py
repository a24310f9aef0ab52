"""The replies about figures, findings and alerts."""

from collections.abc import Mapping, Sequence

from cyme.client.info import TypedInfo


class ProcessMemoryInfo(TypedInfo):
    pid: int
    proportional_bytes: int


class InstanceVitalsInfo(TypedInfo):
    cpu: float | None
    memory_bytes: int | None
    used_bytes: int | None
    processes: int
    uptime_s: float | None
    slots: int | None
    busy: int | None
    earlier_workers: int
    proportional_bytes: int | None
    by_process: Sequence[ProcessMemoryInfo]


class QueueVitalsInfo(TypedInfo):
    app: str
    name: str
    broker: str
    waiting: int | None
    depth: int | None
    reserved: int | None
    consumers: int | None
    oldest_s: float | None
    in_rate: float | None
    out_rate: float | None
    age_s: float | None
    error: str
    is_relayed: bool
    hidden: int | None
    rates_max: Sequence[float] | None


class TaskTotalsInfo(TypedInfo):
    rate: float
    failure_rate: float
    succeeded: int
    failed: int
    retried: int
    series: Sequence[Sequence[int]]


class BranchVitalsInfo(TypedInfo):
    load: float
    hub_lag_s: float
    instances: int
    memory_bytes: int


class AlertInfo(TypedInfo):
    kind: str
    subject: str
    app: str | None
    reason: str
    since: str
    holds: bool = True
    is_muted: bool = False


class ClusterVitalsInfo(TypedInfo):
    as_of: str
    instances: Mapping[str, InstanceVitalsInfo]
    queues: Sequence[QueueVitalsInfo]
    tasks: TaskTotalsInfo | None
    branches: Mapping[str, BranchVitalsInfo]
    alerts: Sequence[AlertInfo]
    missing: Sequence[str]


class AlertTargetInfo(TypedInfo):
    name: str
    origin: str
    format: str
    is_fixed: bool
    delivered: int
    waiting: int
    error: str


class AlertTestInfo(TypedInfo):
    name: str
    ok: bool
    status: int | None
    text: str
    took_s: float


class MuteInfo(TypedInfo):
    id: str
    cause: str
    subject: str
    app: str
    until: str
    note: str
    by: str


class NewMuteInfo(MuteInfo):
    ignored_by: Sequence[str]


class EvidenceInfo(TypedInfo):
    text: str
    age_s: float


class RemedyInfo(TypedInfo):
    action: str
    app: str
    instances: Sequence[str]
    queue: str
    task: str
    branch: str
    name: str
    size: int | None
    tasks: Sequence[str]


class FindingInfo(TypedInfo):
    cause: str
    queue: str
    app: str
    name: str
    reason: str
    evidence: Sequence[EvidenceInfo]
    command: str
    remedy: RemedyInfo | None
    advice: str
    instances: Sequence[str]
    tasks: Sequence[str]
    is_certain: bool
    since: str | None
    subjects: Sequence[str]
    mutes: Sequence[MuteInfo]


class BasisInfo(TypedInfo):
    """The counts behind a diagnosis."""

    queues: int
    workers: int
    running: int
    ended: int
    failed: int
    died: int
    uncounted: int
    plain: int
    postponed: int
    overdue: int
    earlier: int


class FileNoteInfo(TypedInfo):
    cause: str
    app: str
    kind: str
    name: str
    text: str


class DiagnosisInfo(TypedInfo):
    stuck: bool
    is_whole: bool = True
    summary: str
    verdict: str
    basis: BasisInfo
    findings: Sequence[FindingInfo]
    muted: Sequence[FindingInfo]
    ruled_out: Sequence[str]
    unknown: Sequence[str]
    waiting: int
    depth: int
    reserved: int
    as_of: str
    warnings: Sequence[str]
    fleet_file: Sequence[FileNoteInfo]
