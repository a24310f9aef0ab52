"""Joins the verdicts of groups into the verdict on a release of attached workers.

Laws:

* A release has failed if it has failed in any group. It is pending while any group is on trial.
* It is good if it is good in some group. Each group that was not judged is then a doubt.
* A release is *due* in a group that runs a name which the release has replaced elsewhere. A group
  with names of its own has another image, and is no doubt.
* A platform may reach the groups at slightly different times. So the verdict waits for the length
  of a trial while the release is due in a group that has workers. A strict verdict waits on.
* A release is not good while it is suspect in any group.
* A group without workers counts as scaled to zero only while no task waits for it. Otherwise its
  new image may fail before it connects, or its workers may have woken on another queue.
* The verdict on all groups waits for such a group, unless the release is good elsewhere and nothing
  ties it to that group.
* Workers that never answered may be of any group, and a group may have become another one. Their
  failure, trial or suspicion stands for a group that has no verdict of its own.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from math import inf

from msgspec import Struct, field

from cyme.models.names import group_name
from cyme.models.records import Release, ReleaseState
from cyme.models.releases import OPEN, PLATFORM, Verdict, labelled, verdict_of
from cyme.models.releases.attached import is_cut_short
from cyme.models.releases.groups import GroupRelease, Histories, group_title, named_in
from cyme.values import replace
from cyme.watching.releases.rules.group_queues import READER_DUE_S
from cyme.watching.releases.rules.report import DESCRIBED_MAX, named
from cyme.watching.releases.rules.rollout import DOUBTS_MAX, UNSEEN_MAX

_ONE_GROUP = "--group NAME waits for the verdict in one group"


class GroupVerdict(Struct, frozen=True):
    """The verdict in one group. It is absent until the release has reached the group."""

    name: str
    verdict: Verdict
    reason: str
    has_workers: bool
    doubts: tuple[str, ...] = ()


class Judgement(Struct, frozen=True):
    """A verdict with its evidence. ``is_suspect`` is as in ``GroupRelease``."""

    verdict: Verdict
    reason: str
    number: int | None = None
    doubts: tuple[str, ...] = ()
    unseen: tuple[str, ...] = ()
    groups: tuple[GroupVerdict, ...] = ()
    is_suspect: bool = False


class AppVerdicts(Struct, frozen=True):
    """What is known of the releases of an app.

    Attributes:
        groups: Whether each group that still exists has a worker, by its name.
        stranded: The queues of each group in which tasks wait, or may wait, without any worker.
        occupied_at: When each group last had a worker, if this branch has seen one.
    """

    latest_first: Sequence[Release]
    histories: Histories
    groups: Mapping[str, bool]
    now: float
    stranded: Mapping[str, Sequence[str]] = field(default_factory=dict)
    occupied_at: Mapping[str, float] = field(default_factory=dict)

    def judgement(
        self, label: str, *, group: str | None = None, is_strict: bool = False
    ) -> Judgement | None:
        """Return the verdict on a name, in one group or in all; None if no worker has had it."""
        record = labelled(self.latest_first, label)
        if record is None:
            return None
        reached = self._reached(label)
        if is_cut_short(record) or not (reached or (group and self.histories)):
            judgement = _of_record(record)
        elif group is not None:
            judgement = self._in_group(record, reached, group)
        else:
            judgement = self._in_all(record, reached, is_strict=is_strict)
        if is_strict and judgement.doubts and judgement.verdict is Verdict.GOOD:
            reason = f"{judgement.doubts[0]}. That is a doubt, and the verdict is strict"
            if any(each.verdict is not Verdict.GOOD for each in judgement.groups):
                reason += f"; {_ONE_GROUP}"
            return replace(judgement, verdict=Verdict.FAILED, reason=reason)
        return judgement

    def absence(self, reason: str, *, group: str | None = None) -> Judgement:
        """Return the verdict on a name that no worker has had."""
        known = sorted(self.groups.keys() & self.histories.keys())
        groups = tuple(self._absent(name) for name in known if group in (None, name))
        stranded = [each.reason for each in groups if each.name in self.stranded]
        reason = "; ".join(_distinct([reason, *stranded], DESCRIBED_MAX))
        return Judgement(Verdict.ABSENT, reason, groups=groups, is_suspect=bool(stranded))

    def summed_up(self, record: Release) -> Release:
        """Return the record of a release with the verdict of its groups."""
        reached = self._reached(record.label or "")
        if not reached:
            is_over = record.state in OPEN and self.now - record.updated_at >= record.watch_s
            reason = "all its workers have ended before the verdict"
            return _reverted(record, reason) if is_over else record
        judgement = self._in_all(record, reached, is_strict=False)
        step = replace(record, doubts=judgement.doubts or None, unseen=judgement.unseen or None)
        if judgement.verdict is Verdict.PENDING:
            if record.state not in OPEN:
                return record
            waits_for = next((each.waits_for for each in reached if each.waits_for), None)
            return replace(step, waits_for=waits_for)
        step = replace(step, reason=judgement.reason, waits_for=None, taken_back_by="")
        if judgement.verdict is Verdict.FAILED:
            step = replace(step, state=ReleaseState.FAILED, has_passed=False)
            # Of two versions of a record, one that is done wins, unless the other began later.
            was_done = record.state is ReleaseState.DONE
            return replace(step, created_at=record.created_at + 0.001) if was_done else step
        is_good = judgement.verdict is Verdict.GOOD
        if not is_good and all(each.is_taken_back for each in reached):
            return _reverted(step, judgement.reason) if record.state in OPEN else record
        return replace(step, state=ReleaseState.DONE, has_passed=is_good)

    def _reached(self, label: str) -> list[GroupRelease]:
        """Return a name in each group that has had it, but not from an earlier attempt."""
        attempt = labelled([each for each in self.latest_first if not each.undoes], label)
        first_number = 0 if attempt is None else attempt.number
        known = filter(None, (named_in(history, label) for history in self.histories.values()))
        return [each for each in known if each.number >= first_number or not each.is_taken_back]

    def _in_group(self, record: Release, reached: Sequence[GroupRelease], group: str) -> Judgement:
        own = next((each for each in reached if each.group == group), None)
        if own is None or own.verdict is Verdict.UNKNOWN:
            substitutes = (each for each in reached if not each.group or group in each.replaces)
            own = next((each for each in substitutes if _is_in_question(each)), own)
        if own is None:
            absence = self.absence(self._absent(group).reason, group=group)
            is_suspect = absence.is_suspect or (not reached and _is_lost(record))
            return replace(absence, number=record.number, is_suspect=is_suspect)
        found = self._verdict_of(own)
        reason = found.reason if own.group == group else _with_group(found)
        judgement = Judgement(own.verdict, reason, record.number, own.doubts, own.unseen, (found,))
        return replace(judgement, is_suspect=_is_suspect(own))

    def _in_all(
        self, record: Release, reached: Sequence[GroupRelease], *, is_strict: bool
    ) -> Judgement:
        found = [self._verdict_of(each) for each in reached]
        others = self.groups.keys() - {each.group for each in reached}
        behind = self._behind(reached, others)
        due = [name for name in behind if not self._successors(name)]
        verdict = _joined({each.verdict for each in found})
        deciding = [each for each in found if each.verdict is verdict]
        suspects = [self._verdict_of(each) for each in reached if _is_suspect(each)]
        is_suspect = bool(suspects) and verdict in (Verdict.GOOD, Verdict.UNKNOWN)
        if is_suspect:
            verdict = Verdict.UNKNOWN
            deciding = suspects
        do_differ = len({each.reason for each in found}) > 1
        reasons = [_with_group(each) if do_differ else each.reason for each in deciding]
        doubts = [doubt for each in reached for doubt in each.doubts]
        awaited = [name for name in due if self.groups[name]]
        may_follow = any(self.now - each.began_at < each.watch_s for each in reached)
        # The first release that Cyme sees has no trial, and may have run for months.
        was_tried = any(each.watch_s for each in reached)
        may_pass = verdict in (Verdict.GOOD, Verdict.UNKNOWN) and was_tried and not is_suspect
        if may_pass and (left := [name for name in behind if self._may_have_left(reached, name)]):
            verdict = Verdict.PENDING
            reasons += [self._absent(name).reason for name in left]
        elif verdict is Verdict.GOOD and awaited and (may_follow or is_strict):
            verdict = Verdict.PENDING
            reasons.append(f"it has not reached {named(map(group_title, awaited))}")
            reasons += [_ONE_GROUP] if is_strict else []
        elif verdict is Verdict.GOOD:
            doubts += _unjudged(found, map(self._absent, due))
        ran_nowhere = [name for each in reached for name in each.unseen]
        return Judgement(
            verdict,
            "; ".join(_distinct(reasons, DESCRIBED_MAX)),
            record.number,
            _distinct(doubts, DOUBTS_MAX),
            _distinct(ran_nowhere, UNSEEN_MAX),
            tuple(sorted([*found, *map(self._absent, others)], key=lambda each: each.name)),
            is_suspect,
        )

    def _behind(self, reached: Sequence[GroupRelease], others: Collection[str]) -> list[str]:
        """Return those of some groups that run a name from before the release."""
        replaced = {
            earlier.label
            for each in reached
            for earlier in self.histories[each.group]
            if earlier.began_at < each.began_at
        }
        running = [self.histories[name][0] for name in sorted(others) if name in self.histories]
        if replaced:
            return [each.group for each in running if each.label in replaced]
        began_at = min(each.began_at for each in reached)
        return [each.group for each in running if each.began_at < began_at]

    def _successors(self, group: str) -> list[GroupRelease]:
        """Return the releases in which a group has become another one, with other queues."""
        last = self.histories[group][0]
        if self.groups[group] or group != group_name(last.queues):
            return []
        firsts = (history[-1] for history in self.histories.values())
        later = (it for it in firsts if it.began_at > last.began_at and it.label != last.label)
        return [each for each in later if not set(each.queues).isdisjoint(last.queues)]

    def _may_have_left(self, reached: Sequence[GroupRelease], group: str) -> bool:
        """Return whether a release may be why tasks wait for a group that has no worker."""
        if group not in self.stranded:
            return False
        if successors := self._successors(group):
            return any(each in reached for each in successors)
        began_at = min(each.began_at for each in reached)
        if self.occupied_at.get(group, -inf) >= began_at - READER_DUE_S:
            return True
        untried = [each for each in reached if each.verdict is not Verdict.GOOD]
        has_new_idle_group = any(len(self.histories[each.group]) == 1 for each in untried)
        return has_new_idle_group or len(untried) == len(reached)

    def _verdict_of(self, release: GroupRelease) -> GroupVerdict:
        reason = release.waits_for or release.reason
        if release.is_on_trial and not release.waits_for:
            title = group_title(release.group)
            reason = f"{title} is on trial for about {release.watch_s:.0f} s at most: {reason}"
        has_workers = self.groups.get(release.group, False)
        return GroupVerdict(release.group, release.verdict, reason, has_workers, release.doubts)

    def _absent(self, group: str) -> GroupVerdict:
        title = group_title(group)
        if group not in self.histories:
            reason = f"no worker of {title} has announced a release"
            if group not in self.groups:
                reason += f"; the groups are {named(sorted(self.groups))}"
        elif self.groups.get(group):
            reason = f"{title} runs {self.histories[group][0].label}"
        else:
            reason = f"{title} has no worker, and ran {self.histories[group][0].label} last"
        if queues := self.stranded.get(group):
            reason += f"; no worker takes the tasks in {named(queues)}"
        return GroupVerdict(group, Verdict.ABSENT, reason, self.groups.get(group, False))


def _of_record(record: Release) -> Judgement:
    """Return the verdict of a release whose groups are not stored, as by an earlier Cyme."""
    reason = record.waits_for or record.reason
    if is_cut_short(record):
        reason = (
            f"branch {record.stamp.origin} runs Cyme 0.4 or before, and has ended the trial; "
            "upgrade all branches, or give the watch a cluster of its own"
        )
    doubts = record.doubts or ()
    judgement = Judgement(verdict_of(record), reason, record.number, doubts, record.unseen or ())
    return replace(
        judgement, is_suspect=is_cut_short(record) or record.state is ReleaseState.REVERTED
    )


def _is_lost(record: Release) -> bool:
    """Return whether a release that no group has reached has had workers, and has not passed."""
    return record.state is not ReleaseState.DONE


def _is_suspect(release: GroupRelease) -> bool:
    return release.is_suspect and release.verdict is Verdict.UNKNOWN


def _is_in_question(release: GroupRelease) -> bool:
    return release.verdict in (Verdict.FAILED, Verdict.PENDING) or _is_suspect(release)


def _joined(verdicts: Collection[Verdict]) -> Verdict:
    by_weight = (Verdict.FAILED, Verdict.PENDING, Verdict.GOOD)
    return next((each for each in by_weight if each in verdicts), Verdict.UNKNOWN)


def _unjudged(found: Iterable[GroupVerdict], absent: Iterable[GroupVerdict]) -> list[str]:
    unknown = [each for each in found if each.verdict is Verdict.UNKNOWN]
    return [f"not judged: {_with_group(each)}" for each in (*unknown, *absent)]


def _with_group(found: GroupVerdict) -> str:
    title = group_title(found.name)
    return found.reason if title in found.reason else f"in {title}, {found.reason}"


def _distinct(texts: Iterable[str], most: int) -> tuple[str, ...]:
    return tuple(dict.fromkeys(texts))[:most]


def _reverted(record: Release, reason: str) -> Release:
    ended = replace(record, state=ReleaseState.REVERTED, taken_back_by=PLATFORM)
    return replace(ended, reason=reason, waits_for=None)
