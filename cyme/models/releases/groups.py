"""What a release of attached workers has shown in one group.

The record of a release stands for its name in the whole app. A platform reaches each group at its
own time, so each group has a trial of its own. It is stored as a policy (``cyme.models.policies``).
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from msgspec import Struct

from cyme.models.groups import GROUPS_MAX, Queues
from cyme.models.releases.attached import Verdict

#: The kind of the policies.
GROUP_RELEASE: Final = "group-release"

#: Each group keeps this many releases.
GROUP_RELEASES_MAX: Final = 10


class GroupRelease(Struct, frozen=True, kw_only=True):
    """One name of a release in one group. Moments are seconds since 1970 UTC.

    Attributes:
        group: Empty for the workers that have never reported their queues.
        number: That of the release's record when it reached the group.
        began_at: When its first worker in the group began.
        reached_at: When the group got it last, which a rollback renews.
        ended_at: When it got its verdict, or was taken back.
        is_taken_back: Whether the group has returned to an earlier name, or left it on trial.
        replaces: The groups whose workers it has replaced, because their queues have changed.
        is_suspect: Whether a trial without a verdict has shown signs of harm, or may have missed
            them.
        outline: Its ``packed`` outline; empty if no worker has reported it, or no trial needs it.

    The other fields are those of ``Release``.
    """

    group: str
    label: str
    number: int = 0
    queues: Queues = ()
    began_at: float = 0.0
    reached_at: float = 0.0
    ended_at: float = 0.0
    verdict: Verdict = Verdict.PENDING
    reason: str = ""
    is_taken_back: bool = False
    watch_s: float = 0.0
    waits_for: str = ""
    doubts: tuple[str, ...] = ()
    unseen: tuple[str, ...] = ()
    failed_once: tuple[str, ...] = ()
    recovered: tuple[str, ...] = ()
    replaces: tuple[str, ...] = ()
    is_suspect: bool = False
    outline: str = ""

    @property
    def is_on_trial(self) -> bool:
        return self.verdict is Verdict.PENDING

    @property
    def is_kept(self) -> bool:
        """Whether it counts as the group's earlier code in a later trial."""
        return self.verdict in (Verdict.GOOD, Verdict.UNKNOWN) and not self.is_taken_back


#: The releases of each group of an app, the one that the group runs first.
Histories = Mapping[str, Sequence[GroupRelease]]


def histories_of(releases: Iterable[GroupRelease]) -> Histories:
    histories: dict[str, list[GroupRelease]] = {}
    for each in sorted(releases, key=lambda each: (each.group, -each.reached_at)):
        histories.setdefault(each.group, []).append(each)
    return histories


def named_in(history: Iterable[GroupRelease], label: str) -> GroupRelease | None:
    return next((each for each in history if each.label == label), None)


def on_trial_in(histories: Histories) -> list[GroupRelease]:
    return [history[0] for history in histories.values() if history[0].is_on_trial]


def surplus(histories: Histories, written: Sequence[GroupRelease]) -> list[GroupRelease]:
    """Return the stored releases that make room for some that are written."""
    stored = {(it.group, it.label): it for history in histories.values() for it in history}
    stored |= {(each.group, each.label): each for each in written}
    latest_first = sorted(histories_of(stored.values()).values(), key=lambda it: -it[0].reached_at)
    of_old_groups = [each for history in latest_first[GROUPS_MAX:] for each in history]
    old = [each for history in latest_first[:GROUPS_MAX] for each in history[GROUP_RELEASES_MAX:]]
    return [each for each in (*old, *of_old_groups) if each not in written]


def group_title(group: str) -> str:
    """Return the name of a group in a sentence."""
    return f"the group {group}" if group else "a worker"
