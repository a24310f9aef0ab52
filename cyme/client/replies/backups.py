"""The result of a backup. The client reads it from the file, so the API has no type for it."""

from collections.abc import Sequence

from cyme.client.info import TypedInfo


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
