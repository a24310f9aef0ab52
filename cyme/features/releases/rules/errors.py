"""What the errors of its tasks mean for a release. ``cyme.monitoring.accounts`` weighs them."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from math import inf

from cyme.features.releases.rules import work
from cyme.features.releases.rules.work import WorkVerdict
from cyme.monitoring.accounts.comparison import SETTLING_RUNS, Severity, compare
from cyme.monitoring.accounts.kinds import Nature
from cyme.monitoring.accounts.record import Account
from cyme.monitoring.accounts.samples import Sides


@dataclass(frozen=True, slots=True, kw_only=True)
class ErrorVerdict:
    """Each text names a task and its error.

    Attributes:
        fault: The error that fails the release.
        pending: An error that will fail it, unless it passes soon.
        is_open: Whether more runs may settle or raise a doubt.
        excused: The classes of the errors that the earlier code raised at the same time.
        succeeded: The tasks that have succeeded on the new code, or raised ``Ignore``.
        unseen: The tasks of the earlier code that have not ended on the new one, the latest first.
        work: What the tasks do differently, apart from their errors.
    """

    fault: str = ""
    pending: str = ""
    doubts: tuple[str, ...] = ()
    is_open: bool = False
    excused: tuple[str, ...] = ()
    succeeded: frozenset[str] = frozenset()
    unseen: tuple[str, ...] = ()
    work: WorkVerdict = field(default_factory=WorkVerdict)


#: No branch has answered with its record.
UNKNOWN = ErrorVerdict(doubts=("Cyme could not read the errors of the tasks",), is_open=True)


def judged(records: Sequence[Account], sides: Sides, now: float) -> ErrorVerdict:
    results = compare(records, sides, now)
    title = sides.title or sides.release

    def texts(least: Severity) -> tuple[str, ...]:
        return tuple(each.samples.text(title) for each in results if each.severity >= least)

    excused = (each.samples.kind for each in results if each.severity is Severity.EXCUSED)
    is_unconfirmed = any(each.severity is Severity.UNCONFIRMED for each in results)
    latest_first = sorted(records, key=lambda each: -each.last_at)
    return ErrorVerdict(
        fault=next(iter(texts(Severity.FAULT)), ""),
        pending=next(iter(texts(Severity.PENDING)), ""),
        doubts=texts(Severity.DOUBT),
        is_open=is_unconfirmed or bool(texts(Severity.OPEN)),
        excused=tuple(each.class_name for each in excused),
        succeeded=frozenset(each.name for each in records if _has_succeeded(each, sides)),
        unseen=tuple(it.name for it in latest_first if _is_unseen(it, sides)),
        work=work.judged(records, sides, now),
    )


def is_open_after_outage(records: Sequence[Account], sides: Sides, now: float) -> bool:
    """Return whether an error from before the broker's return has had too few runs to come again.

    Such an error does not count, because the start of the outage is not known.
    """
    if sides.since == -inf:
        return False
    for severity, samples in compare(records, replace(sides, since=-inf), now):
        is_suspect = severity >= Severity.UNCONFIRMED and samples.kind.nature is not Nature.OUTAGE
        runs_since = sum(each.runs for each in samples.new if each.first_at >= sides.since)
        if is_suspect and runs_since < SETTLING_RUNS:
            return True
    return False


def _is_unseen(record: Account, sides: Sides) -> bool:
    ran_before = any(each.succeeded for each in sides.old(record))
    return ran_before and not any(each.runs or each.work.ignored for each in sides.new(record))


def _has_succeeded(record: Account, sides: Sides) -> bool:
    periods = (each for each in sides.new(record) if each.first_at >= sides.since)
    return any(each.succeeded or each.work.ignored for each in periods)
