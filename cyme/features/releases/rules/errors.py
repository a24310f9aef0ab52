"""What the errors of its tasks mean for a release. ``cyme.monitoring.errors`` weighs them."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from cyme.monitoring.errors.comparison import Sides, Weight, compare
from cyme.monitoring.errors.record import NameRecord


@dataclass(frozen=True, slots=True, kw_only=True)
class ErrorVerdict:
    """Each text names a task and its error.

    Attributes:
        fault: The error that fails the release.
        pending: An error that will fail it, unless it passes soon.
        is_open: Whether more runs may settle one of the doubts.
        excused: The classes of the errors that the earlier code raised at the same time.
        unseen: The tasks of the earlier code that have not ended on the new one, the latest first.
    """

    fault: str = ""
    pending: str = ""
    doubts: tuple[str, ...] = ()
    is_open: bool = False
    excused: tuple[str, ...] = ()
    unseen: tuple[str, ...] = ()


#: No branch has answered with its record.
UNKNOWN = ErrorVerdict(doubts=("Cyme could not read the errors of the tasks",), is_open=True)


def judged(records: Sequence[NameRecord], sides: Sides, now: float) -> ErrorVerdict:
    suspects = compare(records, sides, now)

    def texts(least: Weight) -> tuple[str, ...]:
        return tuple(
            each.text(sides.title or sides.release) for each in suspects if each.weight >= least
        )

    latest_first = sorted(records, key=lambda each: -each.last_at)
    return ErrorVerdict(
        fault=next(iter(texts(Weight.FAULT)), ""),
        pending=next(iter(texts(Weight.PENDING)), ""),
        doubts=texts(Weight.DOUBT),
        is_open=bool(texts(Weight.OPEN)),
        excused=tuple(each.kind.class_name for each in suspects if each.weight is Weight.EXCUSED),
        unseen=tuple(it.name for it in latest_first if it.succeeded and not sides.new(it)),
    )
