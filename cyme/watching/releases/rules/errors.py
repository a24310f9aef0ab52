"""What the errors of its tasks mean for a release. ``cyme.watching.accounts`` weighs them."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from msgspec import Struct, field

from cyme.models.releases.outages import Outages
from cyme.watching.accounts.comparison import Severity, compare
from cyme.watching.accounts.record import Account
from cyme.watching.accounts.samples import Sides
from cyme.watching.releases.rules import work
from cyme.watching.releases.rules.work import WorkVerdict

#: Errors do not count from this many seconds before the last sign of a broker, which may fail for
#: its workers first, until it has been back for this long.
FAILING_S = 2.0
RECONNECT_S = 5.0


class ErrorVerdict(Struct, frozen=True, kw_only=True):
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


def excused_times(outages_s: Iterable[tuple[float, float]], now: float) -> Outages:
    """Return when errors may be due to the broker, given how long ago its outages were."""
    return tuple(
        (now - began_s - FAILING_S, now - ended_s + RECONNECT_S) for began_s, ended_s in outages_s
    )


def _is_unseen(record: Account, sides: Sides) -> bool:
    ran_before = any(each.succeeded for each in sides.old(record))
    return ran_before and not any(each.runs or each.work.ignored for each in sides.new(record))


def _has_succeeded(record: Account, sides: Sides) -> bool:
    periods = (each for each in sides.new(record) if each.first_at >= sides.since)
    return any(each.succeeded or each.work.ignored for each in periods)
