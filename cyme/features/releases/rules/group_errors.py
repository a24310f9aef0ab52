"""Narrows the error record of an app to one group on trial.

The record counts by task name and release. Groups that share a task name are told apart by the
workers that have raised each kind of error.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace
from typing import Final

from cyme.features.releases.rules.errors import ErrorVerdict, judged
from cyme.models.records import Release
from cyme.models.releases.groups import GroupRelease, named_in
from cyme.monitoring.errors.comparison import Sides
from cyme.monitoring.errors.periods import Period
from cyme.monitoring.errors.record import NameRecord
from cyme.monitoring.performance.worker_releases import rejected

#: The two sides get these numbers, because a group may get the names of its app in any order.
_EARLIER: Final = 1
_NEW: Final = 2


@dataclass(frozen=True, slots=True, kw_only=True)
class GroupRuns:
    """Which runs are those of a group on trial.

    Attributes:
        new: The numbers of the records that have the name on trial.
        earlier: The numbers of the group's earlier code.
        nodes: The group's workers on trial, of which the first began at ``since``.
        failing: The tasks that the lists of those workers show with an error.
        names: The tasks that the group is known to run, beside those of its ``queues``.
    """

    new: Collection[int]
    earlier: Collection[int]
    since: float
    nodes: Collection[str]
    queues: Collection[str] = ()
    failing: Collection[str] = ()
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
    records: Sequence[NameRecord], runs: GroupRuns, sides: Sides, now: float
) -> ErrorVerdict:
    """Judge a group's errors. Other groups' runs of the earlier code still show an outage."""
    narrowed = [_narrowed(each, runs) for each in records]
    verdict = judged(narrowed, replace(sides, release=_NEW, rejected=()), now)
    own = {each.name for each in records if not each.queues.isdisjoint(runs.queues)}
    own.update(runs.names)
    return replace(verdict, unseen=tuple(name for name in verdict.unseen if name in own))


def _narrowed(record: NameRecord, runs: GroupRuns) -> NameRecord:
    raised = _raised(record, runs)
    periods = []
    for period in record.periods:
        if period.release in runs.earlier:
            periods.append(_on_side(period, _EARLIER, record.kinds))
        elif period.release in runs.new and period.last_at >= runs.since:
            periods.append(_on_side(period, _NEW, raised))
    return NameRecord(record.app, record.name, periods, record.kinds)


def _on_side(period: Period, side: int, kinds: Collection[str]) -> Period:
    """Return a period as one of a side, with only some kinds of errors."""
    return Period(
        release=side,
        first_at=period.first_at,
        last_at=period.last_at,
        succeeded=period.succeeded,
        errors={key: each for key, each in period.errors.items() if key in kinds},
        succeeded_at_retry=period.succeeded_at_retry,
    )


def _raised(record: NameRecord, runs: GroupRuns) -> Collection[str]:
    """Return the kinds of error that the group's new workers have raised."""
    raised = {
        key
        for key, kind in record.kinds.items()
        for node, at in kind.workers.items()
        if node in runs.nodes and at >= runs.since
    }
    # A kind names only its last workers, and those may all be of another group.
    return record.kinds.keys() if not raised and record.name in runs.failing else raised
