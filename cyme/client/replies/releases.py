"""The replies about applications, and the releases of their code."""

from collections.abc import Sequence
from typing import Any

from cyme.client.info import TypedInfo
from cyme.client.replies.apps import QueueInfo


class SettingInfo(TypedInfo):
    name: str
    value: str | None
    origin: str


class CodeInfo(TypedInfo):
    branches: Sequence[str]
    workdir: str | None
    python: str | None
    digest: str | None


class LoadFailureInfo(TypedInfo):
    branch: str
    instances: Sequence[str]
    celery_app: str
    workdir: str | None
    since: str
    error: str
    has_fallback: bool
    summary: str


class ApplicationInfo(TypedInfo):
    celery: str | None
    settings: Sequence[SettingInfo]
    queues: Sequence[QueueInfo]
    consumed: Sequence[str]
    worker_options: Sequence[str]
    lifecycle_hooks: Sequence[str]
    restart_order: str
    restart_order_reason: str
    tasks: Sequence[str]
    deployed: Sequence[CodeInfo]
    doubts: Sequence[str]
    error: str
    load_failures: Sequence[LoadFailureInfo]
    is_loading: bool


class BundleInfo(TypedInfo):
    state: str
    branch: str
    bundle: str | None
    file: str | None
    python: str | None
    detail: str
    log: str
    python_origin: str
    file_reason: str
    extras: Sequence[str]
    groups: Sequence[str]
    build: str | None
    unused_files: Sequence[str]
    unused_extras: Sequence[str]
    unused_groups: Sequence[str]
    warnings: Sequence[str]


class SharedQueuesInfo(TypedInfo):
    app: str
    queues: Sequence[str]


class DeployPlanInfo(TypedInfo):
    state: str
    branch: str
    failed_step: str | None
    detail: str
    log: str
    settings: Sequence[SettingInfo]
    is_embedded: bool
    queues: Sequence[str]
    consumed: Sequence[str]
    periodic_tasks: Sequence[str] | None
    periodic_origin: str = ""
    shared: Sequence[SharedQueuesInfo]
    separate_broker: str | None
    start_timeout: float
    warnings: Sequence[str]
    cores: int | None
    needs_beat: bool = False


class BuildInfo(TypedInfo):
    branch: str
    state: str
    detail: str
    log: str | None


class CommandInfo(TypedInfo):
    """The command that runs before a release."""

    command: str
    branch: str
    state: str
    output: str | None
    skipped: int


class ShipmentInfo(TypedInfo):
    bundle: str | None
    commit: str | None
    has_changes: bool
    builds: Sequence[BuildInfo]
    before: CommandInfo | None


class ChangeInfo(TypedInfo):
    parameter: str
    before: Any
    after: Any


class ReleaseInfo(TypedInfo):
    number: int
    app: str
    kind: str
    state: str
    reason: str
    by: str
    changes: Sequence[ChangeInfo]
    undoes: int | None
    gate: str | None
    at_a_time: str
    first: str | None
    tried: Sequence[str]
    code: Sequence[CodeInfo]
    warnings: Sequence[str]
    waits_for: str | None
    behind: Sequence[str]
    doubts: Sequence[str]
    unseen: Sequence[str]
    passed: bool
    updated: int
    instances: int
    way_back: str
    can_go_back: bool
    driver: str
    created_at: str
    ended_at: str | None
    shipment: ShipmentInfo | None
    restores: int | None
    code_state: str | None
    can_restore: bool
    go_back_role: str | None
    restore_role: str | None
    label: str | None
    verdict: str | None


class GroupVerdictInfo(TypedInfo):
    name: str
    verdict: str
    reason: str
    has_workers: bool
    doubts: Sequence[str]


class VerdictInfo(TypedInfo):
    app: str
    release: str
    verdict: str
    reason: str
    number: int | None
    doubts: Sequence[str]
    unseen: Sequence[str]
    groups: Sequence[GroupVerdictInfo]
