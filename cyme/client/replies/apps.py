"""The replies about the queues, schedules, limits and scaling of an app."""

from collections.abc import Mapping, Sequence
from typing import Any

from cyme.client.info import TypedInfo


class QueueInfo(TypedInfo):
    """The declaration of a queue. Only the list of all apps has ``app``."""

    name: str
    exchange: str | None
    exchange_type: str | None
    routing_key: str | None
    options: Any
    app: str


class WaitingTaskInfo(TypedInfo):
    uuid: str
    name: str
    sent_at: str | None
    eta: str | None
    expires: str | None
    retries: int
    args: str | None
    kwargs: str | None


class QueueTaskInfo(TypedInfo):
    uuid: str
    name: str
    stage: str
    worker: str | None
    sent_at: str | None
    eta: str | None
    runs_s: float | None
    retries: int
    args: str | None
    kwargs: str | None
    is_cancelled: bool


class StageCountsInfo(TypedInfo):
    running: int | None
    reserved: int | None
    queued: int | None
    limited: int | None
    paused: int | None
    scheduled: int | None


class QueueContentsInfo(TypedInfo):
    tasks: Sequence[QueueTaskInfo]
    counts: StageCountsInfo
    needs_peek: bool
    notes: Sequence[str]


class PurgedInfo(TypedInfo):
    purged: int
    limited: int | None


class NextRunInfo(TypedInfo):
    at: str
    note: str


class PastRunInfo(TypedInfo):
    due: str
    uuid: str
    state: str | None
    delay_s: float | None
    runtime_s: float | None
    exception: str | None


class ScheduleInfo(TypedInfo):
    app: str
    name: str
    task: str
    args: Any
    kwargs: Any
    queue: str | None
    priority: int | None
    expires: float | None
    cron: str | None
    every: float | None
    solar: str | None
    at: str | None
    timezone: str
    missed: str
    overlap: str
    is_enabled: bool = True
    source: str
    hook: str
    next_runs: Sequence[NextRunInfo]
    last_runs: Sequence[PastRunInfo]
    last_success: PastRunInfo | None
    trouble: str


class TakenOverInfo(TypedInfo):
    entry: str
    name: str
    done: str
    why: str
    missed: str | None


class LimitInfo(TypedInfo):
    app: str
    name: str
    at_once: int | None
    rate: str | None
    per: str | None
    total: int | None
    is_deleted: bool
    in_use: int | None
    waiting: int | None
    ready: int | None
    waiting_values: int | None
    waiting_by_queue: Mapping[str, int] | None
    warning: str
    is_paused: bool
    paused_for: Sequence[str]
    paused: int | None


class StorageInfo(TypedInfo):
    used_bytes: int | None
    budget_bytes: int | None
    broker_used_bytes: int | None
    broker_limit_bytes: int | None
    failed_tasks: int | None
    results: int | None
    gave_way: int | None
    note: str


class BoundsInfo(TypedInfo):
    wait_under: float
    min: int
    max: int
    max_concurrency: int | None
    calm: float
    own: Sequence[str]


class ScalingInfo(BoundsInfo):
    """A scaling policy. Only that of a group has ``queues``."""

    app: str
    queues: Sequence[str]
    until: str | None
    standing: BoundsInfo | None
    is_paused: bool
    paused_until: str | None
    updated_at: str


class GroupInfo(TypedInfo):
    """The load of one group of workers."""

    queues: Sequence[str]
    workers: int
    wanted: int
    needed: int
    slots: int
    waiting: int
    arrival_rate: float
    runtime_s: float | None
    wait_s: float | None
    obstacle: str
    name: str


class WantedInfo(TypedInfo):
    app: str
    wanted: int
    workers: int
    waiting: int
    obstacles: Sequence[str]
    groups: Sequence[GroupInfo]
    branch: str
    is_outdated: bool
    as_of: str
