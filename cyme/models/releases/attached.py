"""The releases that a platform rolls out to attached workers, and their verdicts.

Such a record has a ``label``. Its two revisions are equal, so it restarts no worker.

============  ====================================================================
``first``     Its workers are on trial.
``done``      It counts as the earlier code of the next one. It may have passed.
``failed``    It has failed. Its workers run on until the platform replaces them.
``reverted``  The platform has ended or replaced its workers before the verdict.
============  ====================================================================
"""

from __future__ import annotations

from collections.abc import Sequence
from enum import StrEnum
from typing import Final

from cyme.models.records import Release, ReleaseState

#: The author of these releases.
PLATFORM: Final = "the platform"

PLATFORM_ADVICE: Final = (
    "Logs, restarts and the rollback stay with the platform that runs the workers, as with "
    "'kubectl logs' and 'kubectl rollout undo'."
)


class Verdict(StrEnum):
    """What Cyme has found of a release."""

    ABSENT = "absent"  # no worker has announced it
    PENDING = "pending"
    GOOD = "good"
    FAILED = "failed"
    UNKNOWN = "unknown"  # its trial has ended without evidence

    @property
    def is_final(self) -> bool:
        return self not in (Verdict.ABSENT, Verdict.PENDING)


def labelled(latest_first: Sequence[Release], label: str) -> Release | None:
    return next((each for each in latest_first if each.label == label), None)


def is_baseline(release: Release) -> bool:
    """Return whether the code of attached workers ran before this record, so it brought nothing."""
    return bool(release.label) and not release.tried


def is_cut_short(release: Release) -> bool:
    """Return whether a branch of 0.4 has ended a trial, as that of a deploy without instances.

    Only such a branch sets ``is_declared``, because these releases have no settings to declare.
    """
    return bool(release.label) and release.is_declared


def verdict_of(release: Release) -> Verdict:
    if release.state is ReleaseState.FIRST:
        return Verdict.PENDING
    if release.state is ReleaseState.FAILED:
        return Verdict.FAILED
    return Verdict.GOOD if release.has_passed else Verdict.UNKNOWN
