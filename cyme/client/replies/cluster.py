"""The replies about branches, tokens, and the records of a cluster."""

from collections.abc import Mapping, Sequence

from cyme.client.info import Info, TypedInfo


class KnownBranchInfo(TypedInfo):
    id: str
    state: str
    url: str | None
    boot: int
    incarnation: int
    since: str | None
    heard_s: float
    accused_by: str | None
    gone: bool
    instances: int


class BranchInfo(KnownBranchInfo):
    address: str | None
    port: int | None
    loglevel: str
    logfile: str | None
    numc: int
    sup_interval: float
    version: str
    labels: Mapping[str, str]
    drained: bool
    leaving: Sequence[str] | None
    capacity: int
    load: float | None
    hub_lag_s: float | None


class MemberInfo(KnownBranchInfo):
    epochs: int


class ClusterInfo(TypedInfo):
    name: str
    branch: str
    digest: str
    fenced: bool
    caught_up: bool
    branches: Sequence[MemberInfo]


class UrlsInfo(TypedInfo):
    urls: Sequence[str]
    authority: str | None


class AuthorityInfo(TypedInfo):
    certificate: str
    fingerprint: str
    earlier: Sequence[str]
    endpoint: str | None


class AddressInfo(TypedInfo):
    address: str | None
    unconfirmed: Sequence[str]


class RotationPlanInfo(TypedInfo):
    branches: Sequence[str]
    shut_out: Sequence[str]
    join_tokens: Sequence[str]
    unfinished: bool


class RotationInfo(TypedInfo):
    branches: Sequence[str]
    shut_out: Sequence[str]
    join_tokens: Sequence[str]
    unconfirmed: Sequence[str]
    stale_files: Mapping[str, str]


class TokenInfo(TypedInfo):
    """A token. A branch's own list has only the first three fields."""

    name: str
    role: str
    created_at: str
    purpose: str
    state: str
    expires_at: str | None
    app: str | None
    made_by: Sequence[str]
    branch: str | None


class AccessInfo(TypedInfo):
    tokens: Sequence[TokenInfo]
    missing: Sequence[str]


class NewTokenInfo(TypedInfo):
    name: str
    role: str
    token: str
    expires_at: str | None
    unconfirmed: Sequence[str]
    app: str | None
    warning: str


class RevocationInfo(TypedInfo):
    unconfirmed: Sequence[str]
    also_revoked: Sequence[str]
    still_valid: Sequence[str]


class InvitationInfo(TypedInfo):
    name: str
    token: str
    command: str
    expires_at: str
    warning: str


class LoginInfo(TypedInfo):
    name: str
    role: str
    token: str
    urls: Sequence[str]


class EventInfo(TypedInfo):
    id: str
    seq: int
    at: str
    kind: str
    reason: str
    app: str | None
    instance: str | None
    branch: str | None
    data: Info = Info({})  # its members depend on the kind


class MissingPeriodInfo(TypedInfo):
    since: str
    until: str
    reason: str
    detail: str


class AuditEntryInfo(TypedInfo):
    id: str
    at: str
    last_at: str
    requests: int
    kind: str
    by: str | None
    role: str | None
    address: str
    branch: str
    action: str
    method: str
    path: str
    parameters: str
    status: int
    outcome: str


class AuditInfo(TypedInfo):
    entries: Sequence[AuditEntryInfo]
    missing_periods: Sequence[MissingPeriodInfo]


class BackupInfo(TypedInfo):
    """The description of a backup. ``made_at`` is a Unix time."""

    version: str
    made_at: float
    branch: str
    fingerprint: str
    addresses: Sequence[str]
    has_history: bool
    file: str
    bytes: int
    apps: int
    instances: int
    schedules: int
    warnings: Sequence[str]
