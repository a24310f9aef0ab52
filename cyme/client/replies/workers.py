"""The replies about apps, instances and other workers."""

from collections.abc import Mapping, Sequence

from cyme.client.info import TypedInfo


class BrokerInfo(TypedInfo):
    hostname: str | None
    port: int | None
    userid: str | None
    password: str | None
    virtual_host: str
    url: str


class WorkerInfo(TypedInfo):
    """The parameters that apps and instances share."""

    name: str
    broker: BrokerInfo | None
    result_backend: str | None
    pool: str | None
    min_concurrency: int | None
    max_concurrency: int | None
    is_enabled: bool | None
    arguments: str | None
    extra_config: str | None
    celery_app: str | None
    workdir: str | None
    python: str | None
    env: Mapping[str, str] | None
    labels: Mapping[str, str] | None
    stop_timeout: float | None
    show_arguments: bool | None
    restart_order: str | None
    max_memory: int | None
    preload: bool | None
    disabled_additions: Sequence[str] | None
    worker_command: str | None
    bundle: str | None


class AppInfo(WorkerInfo):
    told: Sequence[str]
    instances: Sequence[str]
    paused_queues: Sequence[str]
    follows_beat: bool
    version: int
    created_at: str
    updated_at: str


class MarkInfo(TypedInfo):
    """The scaler's mark on an instance."""

    is_added: bool
    is_retiring: bool
    concurrency: int | None
    until: str | None
    stopped_until: str | None


class InstanceInfo(WorkerInfo):
    app: str
    branch: str
    queues: Sequence[str]
    own: Sequence[str]
    own_env: Mapping[str, str] | None
    unset_env: Sequence[str] | None
    pinned: bool
    scaling: MarkInfo | None
    state: str
    reason: str
    change: str
    since: str
    pids: Sequence[int]
    restarts: int
    crashes: int | None
    as_of: str
    version: int
    created_at: str
    updated_at: str
    is_enabled: bool | None = True


class ConcurrencyInfo(TypedInfo):
    max: int
    min: int


class TasksInfo(TypedInfo):
    """The tasks that a worker finishes before it ends."""

    running: int
    longest_s: float


class OkInfo(TypedInfo):
    """The reply to a stop, a restart, a pause or a deletion."""

    ok: str
    tasks: TasksInfo | None
    note: str | None
    warning: str | None
    ended_policies: Sequence[str]


class FinishingTaskInfo(TypedInfo):
    uuid: str
    name: str
    began_at: str | None


class EarlierWorkerInfo(TypedInfo):
    instance: str
    app: str
    branch: str
    pid: int
    since: str
    memory_bytes: int
    processes: int
    is_ending: bool
    task_count: int | None
    tasks: Sequence[FinishingTaskInfo]


class UnmanagedTaskInfo(TypedInfo):
    uuid: str
    name: str
    began_at: str | None


class UnmanagedWorkerInfo(TypedInfo):
    node: str
    broker: str
    state: str
    seen_at: str
    queues: Sequence[str]
    apps: Sequence[str]
    slots: int | None
    pid: int | None
    uptime_s: float | None
    taken: int | None
    sends_events: bool | None
    missing_tasks: Sequence[str]
    failures: Mapping[str, int]
    discarded: int
    problems: Sequence[str]
    is_watched: bool
    busy: int | None
    running: Sequence[UnmanagedTaskInfo]
    load: Sequence[float]
    announced_app: str = ""
    additions: Sequence[str]
    announced_release: str
    missing_additions: Sequence[str]
    is_attached: bool
    app: str = ""
    group: str = ""


class RunningWorkerInfo(UnmanagedWorkerInfo):
    release: str
    pool: str
    abilities: Sequence[str]
    instance: str | None
    branch: str | None
    celery: str
    began_at: str | None
    failed: int


class WorkerGroupInfo(TypedInfo):
    name: str
    app: str
    queues: Sequence[str]
    pool: str
    slots: int | None
    release: str
    workers: Sequence[str]
    last_workers: Sequence[str]
    seen_at: str


class ControlInfo(TypedInfo):
    node: str
    answer: str


class CandidateInfo(TypedInfo):
    node: str
    pid: int
    branch: str
    celery_app: str
    manager: str
    needs_app: bool
    obstacle: str


class AdoptionInfo(TypedInfo):
    node: str
    pid: int
    boot_id: str
    branch: str
    app: str
    is_new_app: bool
    instance: str
    state: str
    reason: str
    since: str
    manager: str
    line: str
    advice: str
    notes: Sequence[str]
    parameters: Mapping[str, str]
    variables: Sequence[str]
