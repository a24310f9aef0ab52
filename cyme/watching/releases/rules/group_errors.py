"""Narrows the accounts of an app to one group on trial.

Laws:

* Only the group's own runs count for the new code, however often other groups run the same task.
* Other groups' runs of the earlier code count too, because they show an outage. A group that has
  failed clearly more or less often than the one on trial is left out.
* The work of a group is compared with its own, because another group may get other inputs.
* A run has no group until its worker has answered. Its error then counts if a worker on trial has
  raised that kind.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import Final

from msgspec import Struct

from cyme.models.records import Release
from cyme.models.releases.groups import GroupRelease, group_title, named_in
from cyme.values import replace
from cyme.watching.accounts.evidence import SUGGESTIVE, has_changed
from cyme.watching.accounts.periods import Period
from cyme.watching.accounts.precedents import count_of
from cyme.watching.accounts.record import Account
from cyme.watching.accounts.samples import Sides
from cyme.watching.accounts.work import total_work
from cyme.watching.accounts.worker_counts import WorkerCounts
from cyme.watching.performance.runs import FIRST_CODE
from cyme.watching.performance.worker_releases import rejected
from cyme.watching.releases.rules.errors import ErrorVerdict, judged
from cyme.watching.releases.rules.task_sides import TaskSides

#: The two sides get these numbers, because a group may get the names of its app in any order.
#: Still earlier releases get lower ones.
_EARLIER: Final = 1
_NEW: Final = 2


class GroupRuns(Struct, frozen=True, kw_only=True):
    """Which runs are those of a group on trial.

    Attributes:
        group: Its name; empty if its workers have not answered.
        new: The numbers of the records that have the name on trial.
        earlier: The numbers of the group's earlier code.
        nodes: The group's workers on trial, of which the first began at ``since``.
        names: The tasks that the group is known to run, beside those of its ``queues``.
    """

    group: str = ""
    new: Collection[int]
    earlier: Collection[int]
    since: float
    nodes: Collection[str]
    queues: Collection[str] = ()
    names: Collection[str] = ()


def earlier_code(
    label: str, history: Sequence[GroupRelease], latest_first: Sequence[Release]
) -> list[Release]:
    """Return the records that a name is compared with. A group's own verdicts come first."""
    refused = rejected(latest_first)
    earlier = []
    for record in latest_first:
        own = named_in(history, record.label or "")
        is_kept = record.number not in refused if own is None else own.is_kept
        if is_kept and record.label != label:
            earlier.append(record)
    return earlier


def judged_in_group(
    records: Sequence[Account], runs: GroupRuns, sides: Sides, now: float
) -> ErrorVerdict:
    own = {each.name for each in records if not each.queues.isdisjoint(runs.queues)}
    own.update(runs.names)
    new = {each.name: _new_side(each, runs) for each in records}
    raised = [(it, key) for it in records for period in new[it.name] for key in period.errors]
    keys = {key for _, key in raised}
    exceptions = {record.kinds[key].exception for record, key in raised}

    def is_precedent(record: Account) -> bool:
        return any(key in keys or it.exception in exceptions for key, it in record.kinds.items())

    # The tasks of other groups matter only as precedents of an error.
    needed = [each for each in records if new[each.name] or each.name in own or is_precedent(each)]
    narrowed = [_narrowed(each, runs, new[each.name]) for each in needed]
    verdict = judged(narrowed, replace(sides, release=_NEW, rejected=()), now)
    return replace(verdict, unseen=tuple(name for name in verdict.unseen if name in own))


def sides_in_group(accounts: Sequence[Account], runs: GroupRuns, since: float) -> list[TaskSides]:
    """Return the sides of each task, with the group's title as the name of their one worker."""
    earlier = {*runs.earlier, FIRST_CODE}  # the earlier workers may name no release
    new = _counts(accounts, runs, runs.new, substitutes={""})
    old = _counts(accounts, runs, earlier, substitutes=None)
    return [
        TaskSides(
            name=account.name,
            new=new.get(account.name, ()),
            old=old.get(account.name, ()),
            baseline=[each for each in account.periods if each.release in earlier],
            since=max(since, runs.since),
        )
        for account in accounts
    ]


def _counts(
    accounts: Sequence[Account],
    runs: GroupRuns,
    releases: Collection[int],
    *,
    substitutes: Collection[str] | None,
) -> dict[str, list[WorkerCounts]]:
    """Return a group's counts by task. If it has none, return those of the tasks of its queues.

    Those may be of the groups in ``substitutes``, or with None of any group.
    """
    own: dict[str, list[WorkerCounts]] = {}
    of_queues: dict[str, list[WorkerCounts]] = {}
    for account in accounts:
        is_of_queues = not runs.queues or not account.queues.isdisjoint(runs.queues)
        for counts in account.workers.values():
            if counts.release not in releases:
                continue
            if counts.worker == runs.group:
                own.setdefault(account.name, []).append(counts)
            elif is_of_queues and (substitutes is None or counts.worker in substitutes):
                of_queues.setdefault(account.name, []).append(counts)
    title = group_title(runs.group)
    return {name: [it.renamed(title) for it in each] for name, each in (own or of_queues).items()}


def _new_side(record: Account, runs: GroupRuns) -> list[Period]:
    new = [it for it in record.periods if it.release in runs.new and it.last_at >= runs.since]
    if not new:
        return []
    return list(_on_side(new, _NEW, _own_kinds(record, new, runs), work_of={runs.group}))


def _narrowed(record: Account, runs: GroupRuns, new_side: Sequence[Period]) -> Account:
    earlier = [each for each in record.periods if each.release in runs.earlier]
    alike = dict.fromkeys(_groups_in(earlier) - _unlike(earlier, runs.group), record.kinds.keys())
    periods = [*_earlier_side(earlier, alike, runs.group), *new_side]
    periods.sort(key=lambda each: each.first_at)
    return Account(record.app, record.name, periods, record.kinds)


def _earlier_side(
    periods: Sequence[Period], kinds_by_group: Mapping[str, Collection[str]], group: str
) -> Iterator[Period]:
    """Keep the releases apart, because the baseline has only the latest ones."""
    latest = max((each.release for each in periods), default=0)
    groups = _groups_in(periods)
    work_of = {group} if group and group in groups else groups
    for each in periods:
        yield from _on_side([each], _EARLIER - (latest - each.release), kinds_by_group, work_of)


def _on_side(
    periods: Iterable[Period],
    side: int,
    kinds_by_group: Mapping[str, Collection[str]],
    work_of: Collection[str],
) -> Iterator[Period]:
    """Yield periods as those of a side, with only the errors and the work of some groups."""
    for period in periods:
        parts = [each for each in period.by_group() if each.group in kinds_by_group]
        narrowed = Period(side, period.first_at, period.last_at)
        for part in parts:
            narrowed.add(part, kinds_by_group[part.group])
        narrowed.work = total_work(each.work for each in parts if each.group in work_of)
        if parts:
            yield narrowed


def _groups_in(periods: Iterable[Period]) -> set[str]:
    return {part.group for each in periods for part in each.by_group()}


def _unlike(earlier: Sequence[Period], group: str) -> set[str]:
    """Return the groups that raised some error at another rate, while a group ran the same code."""
    until = max((it.last_at for it in earlier if group in _groups_in([it])), default=None)
    if until is None or not group:
        return set()
    totals: dict[str, Period] = {}
    for part in (it for each in earlier if each.first_at <= until for it in each.by_group()):
        totals.setdefault(part.group, Period(_EARLIER, 0, 0)).add(part, part.errors)
    own = totals[group]
    return {name for name, other in totals.items() if name and _differ(own, other)}


def _differ(one: Period, other: Period) -> bool:
    for kind in one.errors.keys() | other.errors.keys():
        if has_changed(count_of((kind,), [one]), count_of((kind,), [other]), SUGGESTIVE):
            return True
    return False


def _own_kinds(
    record: Account, new: Sequence[Period], runs: GroupRuns
) -> dict[str, Collection[str]]:
    """Return the kinds that count for the new code: in the group, and in the runs without one."""
    raised = _raised(record, runs)
    own = [part for each in new for part in each.by_group() if part.group == runs.group]
    if not (runs.group and own):
        return {"": raised}
    kinds: dict[str, Collection[str]] = {runs.group: record.kinds.keys()}
    if missed := set(raised).difference(*(each.errors for each in own)):
        kinds[""] = missed
    return kinds


def _raised(record: Account, runs: GroupRuns) -> Collection[str]:
    """Return the kinds of error that the group's new workers have raised."""
    raised = {
        key
        for key, kind in record.kinds.items()
        for node, at in kind.workers.items()
        if node in runs.nodes and at >= runs.since
    }
    # A kind names only its last workers. The runs without a group are all of such a trial.
    return raised if runs.group else record.kinds.keys()
